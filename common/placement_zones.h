/* The private interface of placement.c and placement_zones.c. Others use common/placement.h. */
#pragma once

#include <string.h>
#include <xxhash.h>

#include "common/placement.h"

/* The score for rendezvous hashing: a bucket prefers the nodes with the highest scores. */
static inline uint64_t placement_score(uint32_t bucket, uint32_t node)
{
    uint8_t key[8];
    memcpy(key, &bucket, sizeof bucket);
    memcpy(key + 4, &node, sizeof node);
    return XXH3_64bits(key, sizeof key);
}

/* Places `copies` replicas of each bucket on the nodes of RANK_WANTED, of which there must be at
 * least `copies`. It spreads each bucket over zones, and balances replicas and leaders over nodes.
 * `ranks` is indexed by node, and `ret_buckets` by bucket. */
void placement_by_zones(const enum placement_rank *ranks, const struct roster *roster,
                        uint32_t copies, uint32_t bucket_count, struct placement *ret_buckets);
