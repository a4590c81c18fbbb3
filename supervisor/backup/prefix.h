/* Writes the first entries of a segment as a sealed segment of their own. */
#pragma once

#include "bucketd/core/log/decode.h"
#include "common/cli/progress.h"
#include "supervisor/files/tree.h"

#define PREFIX_INTACT UINT64_MAX

struct prefix {
    struct disk *from, *to; /* a bucket's directories; may be the same */
    const struct wal_config *wal;
    uint64_t segment;
    /* The last entry. PREFIX_INTACT: the one before the first corruption, whatever its chain. */
    uint64_t idx, chain;
    struct pace *pace;         /* may be NULL */
    struct progress *progress; /* gets `bytes` in all; may be NULL */
    uint64_t bytes;
};

/* Where a log ends, and how many events it has up to there. */
struct log_end {
    struct wal_point last;
    uint64_t events;
    uint64_t reached, high;   /* see struct wal_stamps; 0 also where only a footer was read */
    struct wal_voters voters; /* only from adopt_read_end */
};

static inline struct log_end log_end_of(const struct wal_state *state)
{
    return (struct log_end){.last = wal_state_point(state),
                            .events = state->events,
                            .reached = state->stamps.reached,
                            .high = state->stamps.high};
}

/* ERR_NOTFOUND: there is no such segment. ERR_CORRUPT: it doesn't have that entry, or nothing tells
 * how it begins. After an error `to` is as it was. */
enum err prefix_write(const struct prefix *prefix, struct log_end *ret_end);
