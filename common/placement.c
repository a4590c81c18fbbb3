/* Rendezvous hashing: the nodes with the highest scores for a bucket hold it. */
#include "common/placement.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/bytes.h"
#include "common/placement_zones.h"

/* ranks NULL: all nodes are wanted. */
static unsigned choose(uint32_t bucket, const enum placement_rank *ranks, uint32_t node_count,
                       uint32_t copies, uint32_t ret_nodes[static REPLICAS_MAX])
{
    ASSERT(node_count > 0 && copies > 0 && copies <= REPLICAS_MAX);
    struct standing {
        enum placement_rank rank;
        uint64_t score;
    } best[REPLICAS_MAX];
    unsigned count = 0;
    for (uint32_t node = 0; node < node_count; node++) {
        struct standing its = {ranks != NULL ? ranks[node] : RANK_WANTED,
                               placement_score(bucket, node)};
        unsigned at = count;
        /* Behind its equals: of the same score the lower node comes first. */
        while (at > 0 && (best[at - 1].rank != its.rank ? best[at - 1].rank > its.rank
                                                        : best[at - 1].score < its.score))
            at--;
        if (at == copies || its.rank == RANK_NONE)
            continue;
        count += count < copies;
        for (unsigned i = count - 1; i > at; i--) {
            best[i] = best[i - 1];
            ret_nodes[i] = ret_nodes[i - 1];
        }
        best[at] = its;
        ret_nodes[at] = node;
    }
    return count;
}

unsigned placement_replicas(uint32_t bucket, uint32_t node_count, uint32_t factor,
                            uint32_t ret_nodes[static REPLICAS_MAX])
{
    return choose(bucket, NULL, node_count, factor, ret_nodes);
}

void placement_count(uint32_t bucket_count, uint32_t node_count, uint32_t factor,
                     struct placement_share *ret_shares)
{
    memset(ret_shares, 0, node_count * sizeof *ret_shares);
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        uint32_t nodes[REPLICAS_MAX];
        unsigned count = placement_replicas(bucket, node_count, factor, nodes);
        ret_shares[nodes[0]].leads++;
        for (unsigned i = 0; i < count; i++)
            ret_shares[nodes[i]].holds++;
    }
}

bool placement_holds(uint32_t bucket, uint32_t node_count, uint32_t factor, uint32_t node)
{
    uint32_t nodes[REPLICAS_MAX];
    unsigned count = placement_replicas(bucket, node_count, factor, nodes);
    for (unsigned i = 0; i < count; i++) {
        if (nodes[i] == node)
            return true;
    }
    return false;
}

unsigned placement_own(const struct config *c, uint32_t *ret_buckets)
{
    if (c->bucket.ids_count > 0) {
        memcpy(ret_buckets, c->bucket.ids, c->bucket.ids_count * sizeof *ret_buckets);
        return c->bucket.ids_count;
    }
    unsigned count = 0;
    for (uint32_t bucket = 0; bucket < c->bucket.count; bucket++) {
        if (placement_holds(bucket, c->node.count, c->replication.factor, c->node.index))
            ret_buckets[count++] = bucket;
    }
    return count;
}

/* The hash chooses who holds a bucket. Of the best rank among them, the node leads that leads the
 * fewest so far: with few buckets the hash would give one node most of the work. */
void placement_wanted(const enum placement_rank *ranks, uint32_t node_count, uint32_t factor,
                      uint32_t bucket_count, struct placement *ret_buckets)
{
    uint32_t leads[NODE_COUNT_MAX] = {0}, copies = (uint32_t)max_u64(factor, LISTED_COPIES_MIN);
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        uint32_t *nodes = ret_buckets[bucket].nodes;
        unsigned count = choose(bucket, ranks, node_count, copies, nodes), first = 0;
        ASSERT(count > 0);
        for (unsigned i = 1; i < count && ranks[nodes[i]] == ranks[nodes[0]]; i++) {
            if (leads[nodes[i]] < leads[nodes[first]])
                first = i;
        }
        uint32_t leader = nodes[first];
        memmove(nodes + 1, nodes, first * sizeof *nodes);
        nodes[0] = leader;
        leads[leader]++;
        ret_buckets[bucket].count = count;
    }
}

void placement_of_roster(const enum placement_rank *ranks, const struct roster *roster,
                         uint32_t factor, uint32_t bucket_count, struct placement *ret_buckets)
{
    uint32_t wanted = 0, copies = (uint32_t)max_u64(factor, LISTED_COPIES_MIN);
    for (uint32_t node = 0; node < roster->count; node++)
        wanted += ranks[node] == RANK_WANTED;
    if (wanted >= copies && (roster->is_even || roster_is_zoned(roster)))
        placement_by_zones(ranks, roster, copies, bucket_count, ret_buckets);
    else
        placement_wanted(ranks, roster->count, factor, bucket_count, ret_buckets);
}

bool placement_has(const struct placement *placement, uint32_t node)
{
    for (uint32_t i = 0; i < placement->count; i++) {
        if (placement->nodes[i] == node)
            return true;
    }
    return false;
}

unsigned placement_own_count(const struct config *c, const struct roster *roster)
{
    enum placement_rank ranks[NODE_COUNT_MAX];
    for (uint32_t node = 0; node < roster->count; node++) {
        const struct roster_entry *entry = &roster->entries[node];
        ranks[node] = !entry->listed ? RANK_NONE : entry->removed ? RANK_REMOVED : RANK_WANTED;
    }
    struct placement *wanted = calloc(c->bucket.count, sizeof *wanted);
    ASSERT(wanted != NULL);
    placement_of_roster(ranks, roster, c->replication.factor, c->bucket.count, wanted);
    unsigned count = 0;
    for (uint32_t bucket = 0; bucket < c->bucket.count; bucket++)
        count += placement_has(&wanted[bucket], c->node.index);
    free(wanted);
    return count;
}
