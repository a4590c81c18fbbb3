/* Positions: one order over the events of all buckets (docs/guides/order.md). Pure.
 *
 * A position is roughly the time at which a node received the append, in nanoseconds since 1970.
 * The numbers are divided into *ticks* of POSITION_TICK. Each bucket owns a range in every tick,
 * its *lane*, so no two buckets choose the same position. An *old* event is one that was stored
 * without a position. It has a computed one, below POSITION_FLOOR. */
#pragma once

#include <stdint.h>

#include "common/bytes.h"

#define POSITION_TICK 4096u
/* Stored positions begin here, in 1974. */
#define POSITION_FLOOR (UINT64_C(1) << 57)
/* The end of a store with only old events: above all computed positions, and below stored ones. */
#define POSITION_OLD_END (POSITION_FLOOR - 1)
/* The lowest computed position. Its id's first part is above every id of a consumer group. */
#define POSITION_OLD_FIRST (UINT64_C(1) << 40)
#define POSITION_MAX       ((uint64_t)INT64_MAX)
/* A position's id in Redis's commands is <position / this>-<position % this>. */
#define POSITIONS_PER_MS UINT64_C(1000000)
/* A *bound* is a log entry that makes durable a promise to store no further event up to some
 * position. It is written this far ahead, so that it covers the next promises too. */
#define POSITION_BOUND_AHEAD       (250 * POSITIONS_PER_MS)
#define POSITION_BOUND_AHEAD_QUIET (1000 * POSITIONS_PER_MS)

/* A bucket's numbers within each tick. */
struct lane {
    uint32_t start, width;
};

/* bucket_count is a power of two. Doubling it halves each lane. */
static inline struct lane position_lane(uint32_t bucket, uint32_t bucket_count)
{
    struct lane lane = {.width = POSITION_TICK};
    for (uint32_t rest = bucket; lane.width > POSITION_TICK / bucket_count; rest >>= 1) {
        lane.width >>= 1;
        if (rest & 1)
            lane.start |= lane.width;
    }
    return lane;
}

/* Returns the first position for a transaction of `count` events: the lane's first number from
 * `least` on at which they all fit. If they exceed a lane's width, they begin at a lane's start. */
static inline uint64_t position_place(struct lane lane, uint64_t least, uint64_t count)
{
    uint64_t from = max_u64(least, POSITION_FLOOR);
    uint64_t begin = from - from % POSITION_TICK + lane.start;
    uint64_t latest = begin + lane.width - min_u64(count, lane.width);
    return from <= latest ? max_u64(from, begin) : begin + POSITION_TICK;
}

/* The position of event `index` of a transaction that position_place has put at `first`. */
static inline uint64_t position_in_transaction(struct lane lane, uint64_t first, uint64_t index)
{
    for (; index >= lane.width; index -= lane.width)
        first += POSITION_TICK;
    return first + index;
}

/* Computes the position of an old event. */
static inline uint64_t position_of_old(uint64_t partition, uint64_t sequence)
{
    return POSITION_OLD_FIRST + (sequence << 16) + partition;
}

static inline uint64_t position_old_sequence(uint64_t position)
{
    return (position - POSITION_OLD_FIRST) >> 16;
}

static inline uint32_t position_old_partition(uint64_t position)
{
    return (uint16_t)position;
}

/* Whether the number may be an old event's position, or a checkpoint from one below it to two
 * above. With millions of old events in a partition, their positions look like Unix milliseconds,
 * but few times have a valid partition in their low 16 bits. */
static inline bool position_may_be_old(uint64_t number, uint32_t partition_count)
{
    return position_old_partition(number + 1) <= partition_count + 2;
}

/* Returns any event's position. `stored` is 0 for an old event. */
static inline uint64_t position_of(uint64_t stored, uint64_t partition, uint64_t sequence)
{
    return stored != 0 ? stored : position_of_old(partition, sequence);
}
