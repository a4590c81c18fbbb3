/* A second archived uploads the children that this node divides in a split (split_rules.h) into the
 * plan's next generation, and the switch waits until it has nearly caught up. So the children's
 * first cut follows the switch within seconds (archived/core/succession.h).
 *
 * Invariants:
 * 1. The process starts only once the parents have a recovery point. That proves that archive.url
 *    is this store's, and that the children will get cuts.
 * 2. The process is told to stop when its plan is replaced or no divider is left, and the next one
 *    starts only after it has ended.
 *
 * split.c waits for that end before it removes the children's directory, and erasures wait for the
 * removal, so no late upload brings erased content back. */
#include "supervisor/node/internal.h"

#define LAG_MS_MAX 5000U
/* The switch waits while the rest of the upload would take longer than this at
 * archive.bytes_per_s. */
#define REST_S_MAX 3U

static bool is_divider(const struct node *node, unsigned number);
static bool is_near(const struct node *node, unsigned number, uint64_t *rest_bytes);

bool archive_next_turn(void *ctx)
{
    struct node *node = ctx;
    struct helper *helper = node->helpers[HELPER_STAGED_ARCHIVE];
    struct staged_upload *upload = &node->staged_upload;
    bool divides = false;
    for (unsigned i = node->supervisor.count; i < node->supervisor.end; i++)
        divides |= is_divider(node, i);
    const uint64_t generation = divides ? node->meta->split.plan.next_generation : 0;
    if (upload->generation != 0 && upload->generation != generation) {
        helper_close(helper);
        buf_release(&upload->buckets);
        buf_release(&upload->error);
        *upload = (struct staged_upload){0};
    }
    /* While a live file is broken, a new archived could take a key that isn't in force. */
    if (upload->generation == 0 && divides && helper_has_ended(helper) &&
        node->live_files.problem.len == 0 && node->archive_health.point.state == RECOVERY_KNOWN &&
        helper_begin(helper, node->config, buf_span(&node->meta->packed_plan)))
        upload->generation = generation;
    return !helper_has_ended(helper);
}

/* Answers the second archived's request with the dividers' commit points. These uploads take no
 * cuts, so the last counters of the processes are recent enough. A request may be left over from
 * the process of an earlier plan. */
void archive_next_answer(struct node *node, const struct msg_archive_req *request,
                         struct buf *answer)
{
    struct staged_upload *upload = &node->staged_upload;
    struct buf points = {0};
    const bool is_current = request->next_generation == upload->generation;
    if (is_current) {
        upload->buckets.len = upload->error.len = 0;
        buf_append_span(&upload->buckets, request->buckets);
        buf_append_span(&upload->error, request->error);
        upload->reported_ms = node_now_ms();
        helper_on_report(node->helpers[HELPER_STAGED_ARCHIVE]);
    }
    for (unsigned i = node->supervisor.count; i < node->supervisor.end && is_current; i++) {
        if (request->wants_points && is_divider(node, i))
            archive_pack_point(node, i, 0, &points);
    }
    msg_pack_archive_reply(answer,
                           &(struct msg_archive_reply){.generation = request->next_generation,
                                                       .cpu_ppm = shares_of(node).cpu_ppm,
                                                       .format = node->meta->format,
                                                       .points = buf_span(&points)});
    buf_release(&points);
}

bool archive_next_is_awaited(void *ctx)
{
    const struct node *node = ctx;
    const struct staged_upload *upload = &node->staged_upload;
    uint64_t rest_bytes = 0;
    if (node->config->archive.url[0] == '\0' || !split_is_open(&node->meta->split))
        return false;
    const struct msg_split_plan *plan = &node->meta->split.plan;
    unsigned lagging = 0;
    for (uint32_t child = 0; child < plan->children; child++)
        lagging += split_nodes(plan, child).nodes[0] == node->meta->node_index;
    if (lagging == 0)
        return false;
    for (unsigned i = node->supervisor.count; i < node->supervisor.end; i++)
        lagging -= is_divider(node, i) && is_near(node, i, &rest_bytes);
    return lagging > 0 || upload->error.len > 0 ||
           node_now_ms() - upload->reported_ms > LAG_MS_MAX ||
           rest_bytes > REST_S_MAX * node->config->archive.bytes_per_s;
}

static bool is_divider(const struct node *node, unsigned number)
{
    const struct supervised *staged = &node->supervisor.children[number];
    return !staged->released &&
           split_nodes(&node->meta->split.plan, staged->index).nodes[0] == node->meta->node_index;
}

/* Whether the upload of this child is at most LAG_MS_MAX behind. Adds its remaining bytes to
 * *rest_bytes. A divider may copy much faster than its log is uploaded, so only counters from after
 * the end of the copying tell how much is left. */
static bool is_near(const struct node *node, unsigned number, uint64_t *rest_bytes)
{
    const struct child_stats *stats = &node->children[number].stats;
    const struct rec_shipped_bucket shipped = archive_find_shipped(
        buf_span(&node->staged_upload.buckets), node->supervisor.children[number].index);
    const uint64_t copied_ms = splitter_copied_ms(node->splitter);
    if (copied_ms == 0 || stats->answered_ms <= copied_ms || stats->bucket.commit_idx == 0 ||
        shipped.state != ARCHIVE_SHIPS)
        return false;
    *rest_bytes += archive_pending_bytes(&stats->bucket, &shipped);
    return shipped.idx >= stats->bucket.commit_idx ||
           node_now_ms() <= shipped.current_ms + LAG_MS_MAX;
}
