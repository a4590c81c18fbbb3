/* Positions: one order over the events of all buckets (docs/guides/order.md). Pure.
 *
 * A position is about the nanoseconds since 1970 at which a node received the append. The numbers
 * are cut into ticks, and each bucket owns a lane in every tick, so no two buckets choose the same
 * one. Events that were stored without a position have a computed one below POSITION_FLOOR. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "common/bytes.h"

#define POSITION_TICK 4096u
/* Stored positions begin here, in 1974. */
#define POSITION_FLOOR (UINT64_C(1) << 57)
/* Behind all computed positions, and before all stored ones: the end of a store without these. */
#define POSITION_OLD_END (POSITION_FLOOR - 1)
/* The lowest computed position. Its id's first part is above every id of a consumer group. */
#define POSITION_OLD_FIRST (UINT64_C(1) << 40)
#define POSITION_MAX       ((uint64_t)INT64_MAX)
/* A position's id in Redis's commands is <position / this>-<position % this>. */
#define POSITIONS_PER_MS UINT64_C(1000000)
/* A bound in the log lies so far above the promise that needs it; further in a quiet bucket. */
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

/* Where a transaction of `count` events begins: the lane's first number from `least` on at which
 * they all fit, or the start of a whole lane if they are more than a lane holds. */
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

/* Of an event that stores none. */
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

/* In a partition with millions of such events, their positions look like Unix milliseconds, but few
 * times end in the number of a partition. A checkpoint may lie one below a position, or two above.
 */
static inline bool position_may_be_old(uint64_t number, uint32_t partition_count)
{
    return position_old_partition(number + 1) <= partition_count + 2;
}

/* stored: 0 if the event has none. */
static inline uint64_t position_of(uint64_t stored, uint64_t partition, uint64_t sequence)
{
    return stored != 0 ? stored : position_of_old(partition, sequence);
}
