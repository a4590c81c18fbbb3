/* Writes the notes of `sierradb cluster status` on strain: slow disks, overload, and merges and
 * trims by age that are behind. Only live nodes get notes, and a note never changes the cluster's
 * state. */
#include "netd/cluster/strain_notes.h"

#include "netd/cluster/overloads.h"
#include "proto/age_delay.h"

/* Only this many nodes get notes, because a cluster is usually overloaded as a whole. */
#define NOTED_NODES_MAX 10U

static void note_node(const struct cluster_view *view, const struct rec_report_node *node,
                      struct buf *out)
{
    const struct view_stalls stalls = view->stalls[node->node];
    struct buf text = {0};
    if (stalls.counts[STALL_SLOW_DISK] > 0 && stalls.counts[STALL_DISK] == 0) {
        buf_printf(&text,
                   "node %lu: the disk is slow for %u of its %lu buckets: a write took longer than "
                   "replication.election_timeout_ms, or a read hung",
                   node->node, stalls.counts[STALL_SLOW_DISK], node->replicas);
        view_pack_line(&text, out);
    }
    for (enum overload kind = 0; kind < OVERLOAD_KINDS; kind++) {
        if ((node->overloads >> kind & 1) == 0)
            continue;
        buf_printf(&text, "node %lu is overloaded: %s", node->node, overload_text(kind));
        view_pack_line(&text, out);
    }
    for (enum merge_lag lag = MERGE_LAG_NONE + 1; lag < MERGE_LAG_KINDS; lag++) {
        if (stalls.merge_lags[lag] == 0)
            continue;
        buf_printf(&text, "node %lu, in %u of its %lu buckets: %s", node->node,
                   stalls.merge_lags[lag], node->replicas, merge_lag_text(lag));
        view_pack_line(&text, out);
    }
    buf_release(&text);
}

static void note_age_delays(const struct cluster_view *view, struct buf *out)
{
    uint64_t delay_s = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->bucket_count; i++) {
        const uint32_t leader = view->buckets[i].leader;
        const uint64_t own_s = leader != VIEW_NONE ? view->replicas[leader].age_delay_s : 0;
        delay_s = max_u64(delay_s, own_s);
        count += own_s > 0;
    }
    if (count == 0)
        return;
    struct buf text = {0};
    buf_printf(&text, "in %u of %u buckets, ", count, view->bucket_count);
    age_delay_print(delay_s, &text);
    view_pack_line(&text, out);
    buf_release(&text);
}

void strain_notes_pack(const struct cluster_view *view, struct buf *out)
{
    note_age_delays(view, out);
    for (uint32_t i = 0, noted = 0; i < view->node_count && noted < NOTED_NODES_MAX; i++) {
        const size_t before = out->len;
        if (view->nodes[i].alive)
            note_node(view, &view->nodes[i], out);
        noted += out->len > before;
    }
}

uint64_t strain_notes_others_delay_s(const struct cluster_view *view, uint32_t self)
{
    uint64_t delay_s = 0;
    for (uint32_t i = 0; i < view->bucket_count; i++) {
        const uint32_t leader = view->buckets[i].leader;
        if (leader != VIEW_NONE && view->replicas[leader].node != self)
            delay_s = max_u64(delay_s, view->replicas[leader].age_delay_s);
    }
    return delay_s;
}
