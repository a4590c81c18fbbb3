/* Writes the note on too few or too many buckets. */
#include "netd/cluster/size_notes.h"

#define BUCKETS_USUAL        4U
#define BUCKETS_PER_NODE_MAX 4U

void size_notes_pack(const struct cluster_view *view, uint32_t partition_count, struct buf *out)
{
    const uint32_t nodes = view->nodes_shown, buckets = view->bucket_count;
    struct buf text = {0};
    uint32_t best = BUCKETS_USUAL;
    while (best < nodes)
        best *= 2;
    if (nodes > BUCKETS_USUAL && 2 * nodes >= 3 * buckets) {
        buf_printf(&text,
                   "%u nodes have only %u bucket%s to lead: %u would spread appends over all",
                   nodes, buckets, buckets == 1 ? "" : "s", best);
        if (best <= partition_count)
            buf_printf(&text, " (sierradb restore --buckets)");
        else
            buf_printf(&text, ", but partition.count allows %u at most", partition_count);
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
