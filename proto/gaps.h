/* Remembers where filters have found nothing, so that a poll from an old checkpoint doesn't scan
 * the same events again. Only committed events count, and these never begin to pass a filter,
 * unless it asks for erased ones. Pure.
 *
 * A gap at the end of a log may be open: it grows with each new event, until one passes. So a quiet
 * filter's reader scans nothing at all, and an append costs one look at an index (clues.h).
 *
 * The memory is bounded: the filters that were used least recently are forgotten. */
#pragma once

#include <sys/queue.h>

#include "proto/clues.h"

#define GAPS_BYTES_MAX (16U << 20)
/* In place of a partition and its sequences: all events, by their positions. */
#define GAP_OF_ORDER UINT32_MAX
#define GAP_OPEN     UINT64_MAX

/* Whose gaps they are. */
struct gap_reader {
    const struct filter *filters[2]; /* the second may be NULL; with one, no gap is open */
    bool skips_erased;               /* and schedules, as consumer groups do */
};

/* No event from `from` on and below `to` is wanted. */
struct gap {
    uint32_t partition;
    uint64_t from, to;
};

/* It must not move. */
struct gaps {
    struct hash_index by_filter;
    TAILQ_HEAD(, filter_gaps) by_use; /* the least recent first */
    struct clues clues;               /* of filters that have open gaps */
    uint64_t bytes;
    uint64_t unused_for; /* events */
};

void gaps_init(struct gaps *gaps, uint64_t hash_seed);
void gaps_release(struct gaps *gaps);

/* The gap that this sequence or position lies in. */
bool gaps_find(struct gaps *gaps, const struct gap_reader *reader, uint32_t partition,
               uint64_t number, struct gap *ret_gap);
/* An open gap must begin at or before the end of its log. was_costly: if not, it only extends a gap
 * that is known. */
void gaps_add(struct gaps *gaps, const struct gap_reader *reader, struct gap gap, bool was_costly);

/* While this holds, each new event must be shown, or gaps_close_all be called before it. */
static inline bool gaps_are_open(const struct gaps *gaps)
{
    return gaps->clues.sets > 0;
}
void gaps_show_event(struct gaps *gaps, uint32_t partition, uint64_t sequence, uint64_t position,
                     const struct filter_event *event);
/* end_of: the next sequence of a partition; for GAP_OF_ORDER, a position behind the last event. */
void gaps_close_all(struct gaps *gaps, uint64_t (*end_of)(void *ctx, uint32_t partition),
                    void *ctx);
