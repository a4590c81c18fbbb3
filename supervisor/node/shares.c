/* Divides what the node's background work may take. The buckets that merge share runs.bytes_per_s
 * evenly, which is a limit only if somebody has set it. While clients append, the buckets' workers
 * and the archive share the budget of CPU time (common/budget.h). */
#include "common/budget.h"
#include "common/config_keys.h"
#include "supervisor/node/internal.h"

struct msg_shares shares_of(const struct node *node)
{
    uint64_t merging = 0, workers = node->config->archive.url[0] != '\0', appends = 0;
    for (unsigned i = 0; i < node->supervisor.end; i++) {
        merging += node->children[i].working.is_merging;
        workers += node->children[i].working.workers;
        appends += node->children[i].working.has_appends;
    }
    return (struct msg_shares){
        .bytes_per_s = node->config->runs.bytes_per_s / max_u64(merging, 1),
        .is_limit = config_where_of(node->config, "runs", "bytes_per_s") != NULL,
        .cpu_ppm = appends > 0 ? budget_divide(uv_available_parallelism(), workers) : 0};
}

void shares_on_working(struct node_child *child, struct msg_working working)
{
    const struct node *node = child->node;
    child->working = working;
    const struct msg_shares shares = shares_of(node);
    if (working.workers > 0)
        log_debug(&node->log, "budget.divided", "cpu_ppm=%lu", shares.cpu_ppm);
    for (unsigned i = 0; i < node->supervisor.end; i++) {
        const struct node_child *at = &node->children[i];
        if ((at->working.is_merging || at->working.workers > 0) && at->link_up)
            msg_pack_shares(link_outbox(at->link), &shares);
    }
}
