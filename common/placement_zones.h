/* What placement.c and placement_zones.c share. Others use common/placement.h. */
#pragma once

#include <string.h>
#include <xxhash.h>

#include "common/placement.h"

/* The higher, the more the bucket belongs on that node. */
static inline uint64_t placement_score(uint32_t bucket, uint32_t node)
{
    uint8_t key[8];
    memcpy(key, &bucket, sizeof bucket);
    memcpy(key + 4, &node, sizeof node);
    return XXH3_64bits(key, sizeof key);
}

/* Over the nodes of RANK_WANTED. There are `copies` of them at least. */
void placement_by_zones(const enum placement_rank *ranks, const struct roster *roster,
                        uint32_t copies, uint32_t bucket_count, struct placement *ret_buckets);
