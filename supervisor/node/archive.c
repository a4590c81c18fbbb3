/* The supervisor's side of archiving. It takes the reports of archived, and answers with the term
 * and the commit index of each bucket that this node leads. From both it derives the archive's
 * metrics, and the archive's part of the node's note (note.c).
 *
 * The lag follows from the buckets' own counters, so it also grows while archived is down. So does
 * the age of the recovery point, which is worked out from netd's reports. */
#include "common/clock.h"
#include "proto/roster_records.h"
#include "supervisor/node/first_start.h"
#include "supervisor/node/internal.h"

#define NS_PER_MS 1000000U
/* A joined node learns its generation within this time, unless its cluster was never restored. */
#define GENERATION_MS_MAX    10000U
#define CLUSTER_MS_MAX       1000U  /* the longest pause between requests for netd's report */
#define POSITION_MS_MAX      10000U /* the same for the store's position */
#define ADVICE_NODES_LEN_MAX 100U
/* An erasure may wait this long beyond archive.undo_ms and archive.storage_keeps_ms. */
#define ERASURE_GRACE_MS (3 * UINT64_C(86400000))

struct backlog {
    uint64_t lag_ms, bytes;
};

static void advise_empty_node(struct node *node, struct span members);
static void pack_members(const struct node *node, struct buf *out);
static struct backlog find_backlog(const struct node *node, struct buf *buckets);

static bool is_on(const struct node *node)
{
    return node->config->archive.url[0] != '\0' && !node->joins;
}

static uint32_t bucket_of_child(const struct node *node, const struct node_child *child)
{
    return node->supervisor.children[child->number].index;
}

struct rec_shipped_bucket archive_find_shipped(struct span buckets, uint32_t bucket)
{
    struct rec_shipped_bucket shipped;
    while (rec_next_shipped_bucket(&buckets, &shipped) == ERR_OK) {
        if (shipped.bucket == bucket)
            return shipped;
    }
    return (struct rec_shipped_bucket){.bucket = bucket, .waits = ARCHIVE_WAIT_CHECK};
}

static struct rec_shipped_bucket find_shipped(const struct node *node,
                                              const struct node_child *child)
{
    return archive_find_shipped(buf_span(&node->archive.buckets), bucket_of_child(node, child));
}

static void replace(struct buf *kept, struct span text)
{
    kept->len = 0;
    buf_append_span(kept, text);
}

void archive_on_report(struct node *node, const struct msg_archive_req *report)
{
    struct archive_report *kept = &node->archive;
    replace(&kept->buckets, report->buckets);
    replace(&kept->error, report->error);
    replace(&kept->stats, report->stats);
    replace(&kept->checks, report->checks);
    kept->prefix = report->prefix <= ARCHIVE_PREFIX_USED ? (enum archive_prefix)report->prefix
                                                         : ARCHIVE_PREFIX_UNKNOWN;
    advise_empty_node(node, report->members);
    helper_on_report(node->helpers[HELPER_ARCHIVE]);
    archive_stop_on_report(node, report);
    for (unsigned i = 1; i < node->supervisor.count; i++)
        archive_on_stats(node, &node->children[i]);
}

/* Members beyond network.peers may be running the store, so a restore must not be recommended. The
 * advice is also shown to anybody who asks for readiness, so only the log has the addresses. */
static void advise_empty_node(struct node *node, struct span members)
{
    struct rec_archive_members record;
    struct rec_node_entry entry;
    struct buf nodes = {0};
    struct buf addresses = {0};
    struct buf advice = {0};
    if (rec_next_archive_members(&members, &record) != ERR_OK)
        return;
    while (rec_next_node_entry(&record.nodes, &entry) == ERR_OK) {
        if (entry.node < node->config->node.count || entry.removed)
            continue;
        buf_printf(&addresses, "%s%.*s", nodes.len > 0 ? "," : "", (int)entry.address.len,
                   (const char *)entry.address.ptr);
        buf_printf(&nodes, "%s%lu", nodes.len > 0 ? "," : "", entry.node);
    }
    if (nodes.len > 0) {
        buf_printf(&advice,
                   "this node is empty, but its archive names further members (%.*s). %s Only if "
                   "all have lost their data, see docs/operate/archive.md#restore-a-lost-cluster",
                   (int)min_u64(nodes.len, ADVICE_NODES_LEN_MAX), (char *)nodes.ptr,
                   node->config->node.count > 1 ? "It waits for a node with data."
                                                : FIRST_START_REPLACE ".");
        buf_append_zeros(&advice, 1);
    }
    if (nodes.len > 0 && !span_equal(buf_span(&advice), buf_span(&node->archive.advice)))
        log_warn(&node->log, "node.has_members", "nodes=%.*s addresses=%.*s", (int)nodes.len,
                 (char *)nodes.ptr, (int)addresses.len, (char *)addresses.ptr);
    replace(&node->archive.advice, buf_span(&advice));
    buf_release(&nodes);
    buf_release(&addresses);
    buf_release(&advice);
}

static bool is_outdated(const struct node *node, uint64_t asked_ms, uint64_t age_ms_max)
{
    return is_on(node) && !node->meta->is_unborn && node->stop_ms == 0 &&
           node_now_ms() - asked_ms >= min_u64(2 * node->config->archive.interval_ms, age_ms_max);
}

/* Whether the supervisor must ask for the store's position itself. archived asks each interval, but
 * only while the node leads a bucket. */
bool archive_wants_position(const struct node *node)
{
    return is_outdated(node, node->archive_health.position_asked_ms, POSITION_MS_MAX);
}

bool archive_wants_cluster(const struct node *node)
{
    return is_outdated(node, node->archive_health.cluster_asked_ms, CLUSTER_MS_MAX);
}

void archive_on_cluster(struct node *node, const struct msg_cluster_reply *cluster)
{
    struct archive_health *health = &node->archive_health;
    struct rec_report_node peer = {0};
    struct buf buckets = {0};
    if (!is_on(node))
        return;
    recovery_point_on_cluster(&health->point, cluster, node->config->bucket.count,
                              (int64_t)node_now_ms(), clock_wall_ms());
    (void)archive_find_peer(cluster, &peer);
    health->peer = peer.node;
    health->storages_differ = archive_erasures_of(cluster, 0).waits == ARCHIVE_WAIT_SHARED;
    replace(&health->peer_checks, gossip_note_of(peer.note).checks);
    const uint64_t bytes = find_backlog(node, &buckets).bytes;
    if (bytes == 0 || bytes > health->peak_bytes) {
        health->peak_bytes = bytes;
        health->peak_ms = node_now_ms();
    }
    buf_release(&buckets);
}

/* Updates the child's archived_ms and erasing_ms. A bucket whose process is down keeps its
 * times. */
void archive_on_stats(struct node *node, struct node_child *child)
{
    if (!is_on(node) || child->stats.text.len == 0)
        return;
    const struct rec_shipped_bucket shipped = find_shipped(node, child);
    if (!child->stats.bucket.leads)
        child->archived_ms = 0;
    else if (child->archived_ms == 0 || shipped.idx >= child->stats.bucket.commit_idx)
        child->archived_ms = max_u64(child->archived_ms, child->stats.answered_ms);
    else
        child->archived_ms = max_u64(child->archived_ms, shipped.current_ms);
    if (!child->stats.bucket.leads || shipped.erased_idx >= child->stats.bucket.erased_idx)
        child->erasing_ms = 0;
    else if (child->erasing_ms == 0 || shipped.erased_idx > child->gone_idx)
        child->erasing_ms = child->stats.answered_ms;
    child->gone_idx = max_u64(child->gone_idx, shipped.erased_idx);
}

/* The point's idx is also 0 until the bucket has confirmed a commit index in a log that has begun.
 * `rewrites` changes whenever compaction may have rewritten segments, and so also with each
 * restart. */
void archive_pack_point(const struct node *node, unsigned number, uint64_t req_id, struct buf *out)
{
    const struct node_child *child = &node->children[number];
    const struct rec_bucketd_state *state = &child->stats.bucket;
    const bool has_point = child->stats.answered_id >= req_id && state->backup_by_ns != 0 &&
                           state->backup_idx >= LOG_BEGUN_IDX;
    const struct rec_archive_point point = {.bucket = bucket_of_child(node, child),
                                            .term = state->term,
                                            .idx = has_point ? state->backup_idx : 0,
                                            .segment = state->backup_segment,
                                            .offset = state->backup_offset,
                                            .confirmed_ms = state->backup_by_ns / NS_PER_MS,
                                            .erased_idx = state->erased_idx,
                                            .rewrites = node->supervisor.children[number].boot +
                                                        state->rewrites};
    if (state->leads)
        rec_pack_archive_point(out, &point);
}

void archive_answer(const struct node *node, uint64_t req_id, struct buf *answer)
{
    struct buf points = {0};
    struct buf members = {0};
    uint64_t ended_plan = 0;
    const bool may_ship =
        meta_has_generation(node->meta) || node_now_ms() - node->started_ms >= GENERATION_MS_MAX;
    for (unsigned i = 1; i < node->supervisor.count && may_ship; i++) {
        const struct node_child *child = &node->children[i];
        archive_pack_point(node, i, req_id, &points);
        if (!child->stats.bucket.leads || bucket_of_child(node, child) != 0)
            continue;
        pack_members(node, &members);
        if (split_has_plan(&node->meta->split) && !split_is_open(&node->meta->split))
            ended_plan = node->meta->split.plan.next_generation;
    }
    const struct msg_archive_reply reply = {.is_waiting = node->meta->is_unborn,
                                            .generation = node->meta->generation,
                                            .format = node->meta->format,
                                            .points = buf_span(&points),
                                            .is_stopping = archive_stop_is_asked(node),
                                            .wanted_position = archive_stop_wanted(node),
                                            .last_position = archive_last_position(node, req_id),
                                            .peer = node->archive_health.peer,
                                            .peer_checks =
                                                buf_span(&node->archive_health.peer_checks),
                                            .members = buf_span(&members),
                                            .ended_plan = ended_plan,
                                            .cpu_ppm = shares_of(node).cpu_ppm};
    msg_pack_archive_reply(answer, &reply);
    buf_release(&points);
    buf_release(&members);
}

/* A single node packs nothing. A cluster without a list has the members of its bootstrap. */
static void pack_members(const struct node *node, struct buf *out)
{
    const struct meta *meta = node->meta;
    struct roster bootstrap = {0};
    struct buf nodes = {0};
    if (meta->roster.count == 0 && meta->node_count > 1)
        roster_add_birth(&bootstrap, node->config, true);
    roster_pack(meta->roster.count > 0 ? &meta->roster : &bootstrap, &nodes);
    if (nodes.len > 0)
        rec_pack_archive_members(
            out, &(struct rec_archive_members){.generation = meta->generation,
                                               .cluster_id = meta->cluster_id,
                                               .node_count = meta->node_count,
                                               .replication_factor = meta->replication_factor,
                                               .bucket_count = meta->bucket_count,
                                               .partition_count = meta->partition_count,
                                               .nodes = buf_span(&nodes)});
    roster_release(&bootstrap);
    buf_release(&nodes);
}

/* The bytes are estimated from the mean size of an entry. */
uint64_t archive_pending_bytes(const struct rec_bucketd_state *state,
                               const struct rec_shipped_bucket *shipped)
{
    if (shipped->idx >= state->commit_idx)
        return 0;
    return (uint64_t)((double)state->log_bytes / (double)state->commit_idx *
                      (double)(state->commit_idx - shipped->idx));
}

static struct backlog find_backlog(const struct node *node, struct buf *buckets)
{
    const uint64_t now_ms = node_now_ms();
    struct backlog backlog = {0};
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        const struct node_child *child = &node->children[i];
        if (child->archived_ms == 0 || node->supervisor.children[i].released)
            continue;
        const struct rec_shipped_bucket shipped = find_shipped(node, child);
        const uint64_t commit_idx = child->stats.bucket.commit_idx;
        rec_pack_shipped_bucket(buckets, &shipped);
        if (shipped.idx >= commit_idx)
            continue;
        backlog.lag_ms = max_u64(backlog.lag_ms, now_ms - min_u64(now_ms, child->archived_ms));
        backlog.bytes += archive_pending_bytes(&child->stats.bucket, &shipped);
    }
    return backlog;
}

/* Estimates the time to upload the backlog, at the rate at which it has shrunk, or else at the
 * highest that is allowed. */
static uint64_t estimate_upload_ms(const struct node *node, uint64_t bytes)
{
    const struct archive_health *health = &node->archive_health;
    const double ms_per_byte =
        bytes < health->peak_bytes
            ? (double)(node_now_ms() - health->peak_ms) / (double)(health->peak_bytes - bytes)
            : 1000.0 / (double)node->config->archive.bytes_per_s;
    return (uint64_t)((double)bytes * ms_per_byte);
}

static uint64_t recovery_age_ms(const struct node *node)
{
    return (uint64_t)((int64_t)node_now_ms() - node->archive_health.point.at_ms);
}

/* Returns the archive's current error, or an empty text. */
static struct span find_error(const struct node *node)
{
    struct helper_state archived;
    if (is_on(node) && node->stop_ms == 0 &&
        (!helper_state(node->helpers[HELPER_ARCHIVE], &archived) || archived.pid == 0 ||
         archived.silent))
        return span_str("sierradb-archived doesn't run, or doesn't report: see the log");
    return node->archive.error.len > 0 ? buf_span(&node->archive.error) : archive_next_error(node);
}

bool archive_is_empty(const struct node *node)
{
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        const struct rec_bucketd_state *state = &node->children[i].stats.bucket;
        if (!node->supervisor.children[i].released &&
            (state->events > 0 || state->segments != 1 || state->is_damaged || state->is_holed))
            return false;
    }
    return true;
}

struct rec_gossip_note archive_describe(const struct node *node, struct buf *buckets,
                                        struct buf *stop)
{
    const struct backlog backlog = find_backlog(node, buckets);
    struct rec_gossip_note note = {.is_empty = archive_is_empty(node),
                                   .archives = is_on(node),
                                   .lag_ms = backlog.lag_ms,
                                   .error = find_error(node),
                                   .buckets = buf_span(buckets),
                                   .checks = buf_span(&node->archive.checks)};
    if (is_on(node) && !node->meta->is_unborn) {
        note.recovery = node->archive_health.point.state;
        note.recovery_ms = recovery_age_ms(node);
        note.upload_ms = estimate_upload_ms(node, backlog.bytes);
    }
    if (archive_stop_is_asked(node))
        rec_pack_archive_stop(stop, &node->archive_stopping.status);
    note.stop = buf_span(stop);
    return note;
}

static unsigned count_stuck_erasures(const struct node *node)
{
    const uint64_t wait_ms_max =
        node->config->archive.undo_ms + node->config->archive.storage_keeps_ms + ERASURE_GRACE_MS;
    unsigned count = 0;
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        const struct node_child *child = &node->children[i];
        const bool is_stuck = child->erasing_ms != 0 &&
                              (archive_wait_needs_operator(find_shipped(node, child).waits) ||
                               node_now_ms() - child->erasing_ms > wait_ms_max);
        const bool is_unconfirmed = node->archive_health.storages_differ &&
                                    child->stats.bucket.leads && child->stats.bucket.erased_idx > 0;
        count += (is_stuck || is_unconfirmed) && !node->supervisor.children[i].released;
    }
    return count;
}

/* The result is also 0 if some bucket's archive has another history. */
uint64_t archive_print_stats(const struct node *node, struct buf *out)
{
    struct buf buckets = {0};
    struct rec_shipped_bucket shipped;
    unsigned diverged = 0;
    if (!is_on(node))
        return 0;
    const struct backlog backlog = find_backlog(node, &buckets);
    for (struct span list = buf_span(&buckets); rec_next_shipped_bucket(&list, &shipped) == ERR_OK;)
        diverged += archive_state_text(shipped.state) != NULL;
    buf_printf(out, "lag_ms %lu\npending_bytes %lu\ndiverged %u\n", backlog.lag_ms, backlog.bytes,
               diverged);
    const struct rec_archive_checks checks = archive_checks_of(buf_span(&node->archive.checks));
    const bool is_restorable = node->archive_health.point.state == RECOVERY_KNOWN;
    buf_printf(out,
               "recovery_ms %lu\nunrestorable %d\ndamaged %d\nfailing %d\nerasures_stuck %u\n"
               "scrubbed_ms %lu\n",
               recovery_age_ms(node), !is_restorable, checks.damage.len > 0,
               find_error(node).len > 0 || checks.peer_error.len > 0, count_stuck_erasures(node),
               checks.scrubbed_ms);
    buf_append_span(out, buf_span(&node->archive.stats));
    buf_release(&buckets);
    return is_restorable && diverged == 0 ? clock_wall_ms() - recovery_age_ms(node) : 0;
}
