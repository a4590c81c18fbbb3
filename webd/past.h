/* The figures of the last hour, day and week, and what has happened then: in DIR/figures, a file of
 * fixed size. It holds only numbers and names of processes, and nothing depends on it: a record
 * that a crash has torn is left out, and without the file the past begins anew. */
#pragma once

#include <jansson.h>

#include "common/histogram.h"
#include "common/log.h"

#define PAST_HOUR_SLOTS 360u /* of 10 seconds */
#define PAST_DAY_SLOTS  288u /* of 5 minutes */
#define PAST_WEEK_SLOTS 336u /* of 30 minutes */
#define PAST_MARKS      256u
#define PAST_TEXT_LEN   48u

/* Of a stretch of time. */
struct past_figures {
    uint64_t measured_ms;                        /* so much of it the counters were watched */
    uint64_t appended, read;                     /* events */
    uint64_t disk_free_bytes, stored_bytes;      /* at its end */
    uint64_t append_times[HISTOGRAM_BOUNDS + 1]; /* as the counts of a histogram */
    uint64_t read_times[HISTOGRAM_BOUNDS + 1];
};

/* Each record begins with the CRC32C of its other bytes. Little-endian. */
struct past_slot {
    uint64_t crc;
    uint64_t at_ms; /* its begin, since 1970 */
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
    int fd; /* -1: it is only in memory */
    const struct log *log;
    /* As in the file. A period's slot for a time is that time, counted in slots, modulo their
     * number. */
    struct {
        struct past_slot slots[PAST_HOUR_SLOTS + PAST_DAY_SLOTS + PAST_WEEK_SLOTS];
        struct past_mark marks[PAST_MARKS];
    } file;
};

/* Where the file can't be had, the log says so. */
void past_open(struct past *past, const char *dir, const struct log *log);
/* Adds what was measured around this time. */
void past_add(struct past *past, uint64_t at_ms, const struct past_figures *figures);
/* Replaces the oldest mark, unless this one is there already. */
void past_mark(struct past *past, uint64_t at_ms, const char *text);
/* period: "hour", "day" or "week"; else NULL. Times are milliseconds since 1970. */
json_t *past_json(const struct past *past, const char *period, uint64_t now_ms);
