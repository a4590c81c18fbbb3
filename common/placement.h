/* Which nodes hold a bucket's replicas: rendezvous hashing over the nodes' indexes. All code that
 * places, routes or counts replicas asks here. The result depends only on the arguments, so that
 * all nodes agree without asking each other.
 *
 * The hash alone moves buckets only to a node that is added, never between older nodes, but it
 * gives the nodes unequal shares. A list that has zones or is even corrects the shares. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "common/config.h"
#include "common/limits.h"
#include "common/roster.h"

/* --- At a cluster's birth, and as long as it has no list of its nodes --- */

/* Writes the nodes that hold the bucket's replicas, the first choice for its leadership first, and
 * returns how many: the lesser of factor (REPLICAS_MAX at most) and node_count. */
unsigned placement_replicas(uint32_t bucket, uint32_t node_count, uint32_t factor,
                            uint32_t ret_nodes[static REPLICAS_MAX]);
/* What a node holds of all buckets, and of how many it is the first choice. */
struct placement_share {
    uint32_t holds, leads;
};
/* Of each node: ret_shares has room for node_count. */
void placement_count(uint32_t bucket_count, uint32_t node_count, uint32_t factor,
                     struct placement_share *ret_shares);
bool placement_holds(uint32_t bucket, uint32_t node_count, uint32_t factor, uint32_t node);
/* The buckets that run on this node, always in the same order; returns how many. ret_buckets has
 * room for bucket.count. */
unsigned placement_own(const struct config *config, uint32_t *ret_buckets);

/* --- With a list --- */

/* So many replicas outlive the loss of one. */
#define LISTED_COPIES_MIN 3u

/* A node gets copies only where there are too few of the ranks before its own. */
enum placement_rank {
    RANK_WANTED,
    RANK_REMOVED,
    RANK_SILENT, /* for cluster.replace_after_ms */
    RANK_GONE,   /* removed, and not heard */
    RANK_NONE    /* no node has this index */
};

/* The nodes that should hold a bucket; the first one should lead. */
struct placement {
    uint32_t count;
    uint32_t nodes[REPLICAS_MAX];
};

/* Of all buckets. ranks: of each index below node_count; one at least isn't RANK_NONE. factor: of
 * the birth; 3 copies are the least. */
void placement_wanted(const enum placement_rank *ranks, uint32_t node_count, uint32_t factor,
                      uint32_t bucket_count, struct placement *ret_buckets);
/* The same for the nodes of a list. Where its zones count and enough nodes are wanted, each
 * bucket's replicas are spread over the zones, and nodes hold and lead equally many. In an even
 * list whose zones don't count, the wanted nodes differ by one replica and one leader at most. */
void placement_of_roster(const enum placement_rank *ranks, const struct roster *roster,
                         uint32_t factor, uint32_t bucket_count, struct placement *ret_buckets);
bool placement_has(const struct placement *placement, uint32_t node);
/* How many buckets this node should hold while all nodes of the list are there. */
unsigned placement_own_count(const struct config *config, const struct roster *roster);
