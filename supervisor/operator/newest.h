/* Finds the last events of several sources (sources.h) together, for `sierradb tail`. It scans each
 * source backwards, and merges them by timestamp. A source's own events keep their order, whatever
 * timestamps their clients gave them. */
#pragma once

#include "proto/resp_client.h"
#include "supervisor/operator/sources.h"

/* A zeroed struct is empty. */
struct newest {
    struct newest_event *events; /* the oldest first */
    size_t count, read;          /* read: how many of them newest_read has dealt with */
    bool is_cut;                 /* the search timed out, so events may be missing */
};

/* Finds the last `wanted` events of the selection before the sources' ends. A filter may skip many
 * events, so the search stops after seconds_max, unless that is 0. ERR_DOWN: the connection is
 * lost. *why explains any other error. */
enum err newest_find(struct newest *newest, struct resp_client *client,
                     const struct sources *sources, uint64_t wanted, unsigned seconds_max,
                     struct buf *why);
/* Fetches the events that were found, oldest first, and passes the values of `fields` to take().
 * Events that were deleted meanwhile are skipped. After ERR_DOWN, another call resumes. */
enum err newest_read(struct newest *newest, struct resp_client *client,
                     const struct sources *sources, const char *const fields[],
                     unsigned fields_count, void (*take)(void *ctx, const struct span values[]),
                     void *ctx, struct buf *why);
/* Returns the version, sequence or position of the oldest event found. There must be one. */
uint64_t newest_first(const struct newest *newest);
void newest_release(struct newest *newest);
