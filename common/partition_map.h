/* Maps partitions to buckets, round-robin. Pure.
 *
 * A bucket numbers its own partitions in ascending order, from 0: these are its slots. With twice
 * as many buckets, the partitions of bucket b are in b and b + bucket_count. tests/tidy.py refuses
 * this arithmetic in any other file. */
#pragma once

#include <stdint.h>

static inline uint32_t bucket_of(uint32_t partition, uint32_t bucket_count)
{
    return partition % bucket_count;
}

static inline uint32_t slot_of(uint32_t partition, uint32_t bucket_count)
{
    return partition / bucket_count;
}

static inline uint32_t partition_at(uint32_t bucket, uint32_t slot, uint32_t bucket_count)
{
    return (slot * bucket_count) + bucket;
}

/* The partition in the next slot of the same bucket. It may be beyond the last partition. */
static inline uint32_t partition_after(uint32_t partition, uint32_t bucket_count)
{
    return partition + bucket_count;
}

/* How many partitions a bucket has. */
static inline uint32_t slot_count(uint32_t bucket, uint32_t bucket_count, uint32_t partition_count)
{
    return bucket >= partition_count ? 0 : ((partition_count - bucket - 1) / bucket_count) + 1;
}

/* An upper bound of slot_count over all buckets. */
static inline uint32_t slot_count_bound(uint32_t bucket_count, uint32_t partition_count)
{
    return (partition_count / bucket_count) + 1;
}
