/* Keeps the history of the console's charts in DIR/figures, a file of fixed size. The last hour,
 * day and week are each a ring of *slots*, which add up the metrics of one interval. *Marks* label
 * moments such as restarts and elections.
 *
 * The file holds only numbers and those labels, and nothing depends on it. It is never synced: a
 * record that a crash has torn is dropped, and without the file the history begins anew. */
#pragma once

#include <jansson.h>

#include "common/histogram.h"
#include "common/log.h"

#define PAST_HOUR_SLOTS 360u /* 10 seconds each */
#define PAST_DAY_SLOTS  288u /* 5 minutes each */
#define PAST_WEEK_SLOTS 336u /* 30 minutes each */
#define PAST_MARKS      256u
#define PAST_TEXT_LEN   48u

/* The metrics of one interval. */
struct past_figures {
    uint64_t measured_ms;                        /* the time that samples cover */
    uint64_t appended, read;                     /* counts of events */
    uint64_t disk_free_bytes, stored_bytes;      /* the last sample's values */
    uint64_t append_times[HISTOGRAM_BOUNDS + 1]; /* latency histogram, not cumulative */
    uint64_t read_times[HISTOGRAM_BOUNDS + 1];
};

/* Each record begins with the CRC32C of its other bytes. Little-endian. */
struct past_slot {
    uint64_t crc;
    uint64_t at_ms; /* the interval's start, in Unix time */
    struct past_figures figures;
};
_Static_assert(sizeof(struct past_slot) == 344, "fixed layout");

struct past_mark {
    uint64_t crc;
    uint64_t at_ms;
    char text[PAST_TEXT_LEN];
};
_Static_assert(sizeof(struct past_mark) == 64, "fixed layout");

struct past {
    int fd; /* -1: the history is only in memory */
    const struct log *log;
    /* The file's contents. A time's slot in a ring is the time divided by the ring's interval,
     * modulo its number of slots. */
    struct {
        struct past_slot slots[PAST_HOUR_SLOTS + PAST_DAY_SLOTS + PAST_WEEK_SLOTS];
        struct past_mark marks[PAST_MARKS];
    } file;
};

/* Loads or creates the file. If that fails, logs a warning and keeps the history in memory. */
void past_open(struct past *past, const char *dir, const struct log *log);
/* Adds a sample to the slot for at_ms in each ring. */
void past_add(struct past *past, uint64_t at_ms, const struct past_figures *figures);
/* Adds a mark in place of the oldest, unless one with this time and text exists. */
void past_mark(struct past *past, uint64_t at_ms, const char *text);
/* Returns a new object with the slots and marks of the last "hour", "day" or "week", or NULL for
 * any other period. Times are Unix milliseconds. */
json_t *past_json(const struct past *past, const char *period, uint64_t now_ms);
