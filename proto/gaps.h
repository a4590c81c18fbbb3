/* Remembers *gaps*: ranges in which a filter has matched no event, so that a poll from an old
 * checkpoint doesn't scan them again. Gaps cover only committed events. These can begin to match
 * only if the filter asks for the type `$erased`, so such a filter gets no gaps. Pure.
 *
 * A gap at the end of a log may be *open*: it grows with each new event, until one matches. Until
 * then the filter's reader scans nothing, and an append costs one search of an index (clues.h).
 *
 * The memory is bounded: the filters that were used least recently are forgotten. */
#pragma once

#include <sys/queue.h>

#include "proto/clues.h"

#define GAPS_BYTES_MAX (16U << 20)
/* The `partition` of a gap in the global order, whose bounds are positions, not sequences. */
#define GAP_OF_ORDER UINT32_MAX
/* The `to` of an open gap. */
#define GAP_OPEN UINT64_MAX

/* The key of a set of gaps. Readers with equal filters and flag share their gaps. */
struct gap_reader {
    const struct filter *filters[2]; /* the second may be NULL; readers with two open no gaps */
    bool skips_erased;               /* skips erased events and schedules, as consumer groups do */
};

/* No event in [from, to) matches. */
struct gap {
    uint32_t partition;
    uint64_t from, to;
};

/* The struct must not move after gaps_init. */
struct gaps {
    struct hash_index by_filter;
    TAILQ_HEAD(, filter_gaps) by_use; /* the least recent first */
    struct clues clues;               /* indexes the filters that have open gaps */
    uint64_t bytes;
    uint64_t unused_for; /* the events shown since a reader last used any gaps */
};

void gaps_init(struct gaps *gaps, uint64_t hash_seed);
void gaps_release(struct gaps *gaps);

/* Finds the gap that contains this sequence or position. Returns false if none is known. */
bool gaps_find(struct gaps *gaps, const struct gap_reader *reader, uint32_t partition,
               uint64_t number, struct gap *ret_gap);
/* Records a gap, and merges it with those that it touches. One that touches none is kept only if
 * its scan `was_costly`. An open gap must begin at or before the end of its log. */
void gaps_add(struct gaps *gaps, const struct gap_reader *reader, struct gap gap, bool was_costly);

/* Whether any gap is open. If so, the caller must pass each new event to gaps_show_event, or call
 * gaps_close_all before that event. */
static inline bool gaps_are_open(const struct gaps *gaps)
{
    return gaps->clues.sets > 0;
}
void gaps_show_event(struct gaps *gaps, uint32_t partition, uint64_t sequence, uint64_t position,
                     const struct filter_event *event);
/* Closes all open gaps where `end_of` says: at a partition's next sequence or, for GAP_OF_ORDER, at
 * a position after the last event. */
void gaps_close_all(struct gaps *gaps, uint64_t (*end_of)(void *ctx, uint32_t partition),
                    void *ctx);
