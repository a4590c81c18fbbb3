/* Writes the notes on slow disks, on overload, and on merges that are behind. */
#include "netd/cluster/strain_notes.h"

#include "netd/cluster/overloads.h"

/* Of so many nodes; a cluster is usually overloaded as a whole. */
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

void strain_notes_pack(const struct cluster_view *view, struct buf *out)
{
    for (uint32_t i = 0, noted = 0; i < view->node_count && noted < NOTED_NODES_MAX; i++) {
        const size_t before = out->len;
        if (view->nodes[i].alive)
            note_node(view, &view->nodes[i], out);
        noted += out->len > before;
    }
}
