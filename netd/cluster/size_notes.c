/* A cluster of three or more nodes has too few buckets if some node can lead none. It has too many
 * above BUCKETS_PER_NODE_MAX for each node. Shares are uneven if two nodes differ by more than one
 * replica or leader. Each note names its remedy, and none changes the cluster's state. */
#include "netd/cluster/size_notes.h"

#include "proto/split.h"

#define BUCKETS_USUAL        4U
#define BUCKETS_PER_NODE_MAX 4U

void size_notes_pack(const struct cluster_view *view, uint32_t partition_count, struct buf *out)
{
    const uint32_t nodes = view->nodes_shown, buckets = view->bucket_count;
    struct buf text = {0};
    uint32_t best = BUCKETS_USUAL;
    while (best < nodes)
        best *= 2;
    uint32_t next = (uint32_t)min_u64(best, (uint64_t)buckets * SPLIT_FACTOR_MAX);
    while (next > partition_count)
        next /= 2;
    if (nodes >= LISTED_COPIES_MIN && nodes > buckets) {
        buf_printf(&text, "%u nodes have only %u bucket%s to lead", nodes, buckets,
                   buckets == 1 ? "" : "s");
        if (next > buckets)
            buf_printf(&text, ": `sierradb cluster buckets %u` spreads the appends over %s of them",
                       next, next >= nodes ? "all" : "more");
        else
            buf_printf(&text, ", and partition.count allows no more");
    } else if (nodes > 1 && buckets > BUCKETS_PER_NODE_MAX * nodes) {
        buf_printf(
            &text,
            "%u buckets are many for %u nodes: each syncs its own log, so %u would take more "
            "appends. They suit a cluster that will grow to %u nodes or more",
            buckets, nodes, best, buckets / 2);
    }
    view_pack_line(&text, out);
    buf_release(&text);
}

/* Judges the target placement, so that neither a move nor a failover brings the note. */
void size_notes_pack_uneven(const struct cluster_view *view, bool balances_leaders, struct buf *out)
{
    const struct roster *roster = view->roster;
    if (view->nodes_shown < LISTED_COPIES_MIN ||
        (roster != NULL && (roster->is_even || roster_is_zoned(roster))))
        return;
    struct placement_share shares[NODE_COUNT_MAX] = {0};
    for (uint32_t i = 0; i < view->bucket_count; i++) {
        const struct rec_report_replica *replicas = &view->replicas[view->buckets[i].first];
        shares[replicas[0].node].leads++;
        for (uint32_t k = 0; k < view->buckets[i].wanted; k++)
            shares[replicas[k].node].holds++;
    }
    struct placement_share least = {UINT32_MAX, UINT32_MAX};
    struct placement_share most = {0};
    for (uint32_t node = 0; node < view->node_count; node++) {
        if (!view->nodes[node].alive || view->nodes[node].removed != 0)
            continue;
        least.holds = (uint32_t)min_u64(least.holds, shares[node].holds);
        least.leads = (uint32_t)min_u64(least.leads, shares[node].leads);
        most.holds = (uint32_t)max_u64(most.holds, shares[node].holds);
        most.leads = (uint32_t)max_u64(most.leads, shares[node].leads);
    }
    struct buf text = {0};
    if (most.holds > least.holds + 1ULL)
        buf_printf(&text, "nodes hold between %u and %u replicas", least.holds, most.holds);
    else if (balances_leaders && most.leads > least.leads + 1ULL)
        buf_printf(&text, "nodes lead between %u and %u buckets", least.leads, most.leads);
    if (text.len > 0)
        buf_printf(&text, ": `sierradb cluster rebalance` makes that even%s",
                   view->copies < LISTED_COPIES_MIN ? ", and gives each bucket 3 replicas" : "");
    view_pack_line(&text, out);
    buf_release(&text);
}
