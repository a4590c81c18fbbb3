/* The cluster's traffic and the progress of its named readers, for monitoring. Each node measures
 * its own clients, and tells the others with its heartbeats. Nothing of it is stored, and no
 * decision depends on it. The module is pure. */
#pragma once

#include "common/histogram.h"
#include "common/limits.h"
#include "netd/peers/peers.h"

/* A reader that has stopped is shown for so long. */
#define READER_KEPT_MS (24ULL * 3600 * 1000)

/* The counters of this node's traffic since netd's start. */
struct traffic_counts {
    uint64_t appended, read, pushed;
    struct histogram append_times;
};

/* A zeroed struct is empty. */
struct activity {
    struct known_reader {
        struct rec_named_reader record; /* the record's name has only a length */
        uint8_t name[READER_NAME_LEN_MAX];
    } readers[READERS_MAX];
    uint32_t reader_count;

    struct traffic_counts counted;
    uint64_t counted_ms; /* loop time */
    struct rec_traffic traffic;
};

/* Records a read, unless a later one of this reader is known. A full table drops the reader that
 * was seen longest ago. */
void activity_note_reader(struct activity *activity, const struct rec_named_reader *reader);
bool activity_is_due(const struct activity *activity, uint64_t now_ms);
/* Ends a period; call it when activity_is_due. `peers` is NULL on a single node, and `time_ms` is
 * Unix time. */
void activity_tick(struct activity *activity, struct peers *peers,
                   const struct traffic_counts *counts, uint64_t now_ms, uint64_t time_ms);
/* Appends the lines of stats_reply for all nodes together. */
void activity_print(const struct activity *activity, const struct peers *peers, uint64_t time_ms,
                    struct buf *out);
