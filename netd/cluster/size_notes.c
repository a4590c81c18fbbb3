/* A store has too few buckets if one is busy or large, and there are fewer than BUCKETS_USUAL or
 * than nodes. Beyond that, a split would only put more logs on the same disks. A cluster has too
 * many above BUCKETS_PER_NODE_MAX for each node. Shares are uneven if two nodes differ by more than
 * one replica or leader. Each note names its remedy, and none changes the cluster's state. */
#include "netd/cluster/size_notes.h"

#include "proto/split.h"

#define BUCKETS_USUAL        4U
#define BUCKETS_PER_NODE_MAX 4U
/* A split copies a log of this size in about a quarter of an hour, at the default rate. */
#define LARGE_LOG_GIB 64U

/* Prints why more buckets would help, and returns false if nothing calls for them. Appends also
 * wait for a slow disk or during a failure, which a split doesn't cure. */
static bool print_need(const struct cluster_view *view, struct buf *text)
{
    bool is_busy = false;
    bool has_other_cause = view->problem_count > 0;
    for (uint32_t i = 0; i < view->node_count; i++) {
        is_busy |= view->nodes[i].alive && (view->nodes[i].overloads >> OVERLOAD_APPENDS & 1) != 0;
        has_other_cause |= view->stalls[i].counts[STALL_SLOW_DISK] > 0;
    }
    if (is_busy && !has_other_cause)
        buf_printf(text, "a bucket is too busy for its appends");
    for (uint32_t i = 0; i < view->replica_count && text->len == 0; i++) {
        const struct rec_report_replica *replica = &view->replicas[i];
        if (replica->bytes >> 30 >= LARGE_LOG_GIB)
            buf_printf(text, "bucket %lu has a log of %lu GiB", replica->bucket,
                       replica->bytes >> 30);
    }
    return text->len > 0;
}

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
    if (nodes != 2 && buckets < best && print_need(view, &text)) { /* Two nodes can't split. */
        if (next > buckets)
            buf_printf(&text, ": `sierradb cluster buckets %u` divides its work", next);
        else
            buf_printf(&text, ", and partition.count allows no split");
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
