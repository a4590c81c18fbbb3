/* The last events of several streams or partitions together, by time. Events of one of them stay in
 * their order, whatever times their clients gave them. */
#pragma once

#include "proto/resp_client.h"
#include "supervisor/operator/sources.h"

/* A zeroed struct is empty. */
struct newest {
    struct newest_event *events; /* the oldest first */
    size_t count, read;
    bool is_cut; /* the time was over before all was looked at */
};

/* Finds the last `wanted` events of the selection that stand before the sources' ends. A filter may
 * pass over many for them: seconds_max 0 looks at all, if need be. ERR_DOWN: the connection has
 * ended. Any other error: *why says it. */
enum err newest_find(struct newest *newest, struct resp_client *client,
                     const struct sources *sources, uint64_t wanted, unsigned seconds_max,
                     struct buf *why) MUST_CHECK;
/* Gives each event that was found to take(), as the values of these fields. After ERR_DOWN it goes
 * on where it was. */
enum err newest_read(struct newest *newest, struct resp_client *client,
                     const struct sources *sources, const char *const fields[],
                     unsigned fields_count, void (*take)(void *ctx, const struct span values[]),
                     void *ctx, struct buf *why) MUST_CHECK;
/* The number that the oldest of them has in its source. There is at least one. */
uint64_t newest_first(const struct newest *newest);
void newest_release(struct newest *newest);
