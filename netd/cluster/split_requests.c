/* Any node's netd serves `sierradb cluster buckets`, for one request at a time:
 *
 * 1. It checks the count, the members, the leaders, and the archive settings and free disk space in
 *    each node's gossiped note. It waits for an election, and for the note of a new netd.
 * 2. It begins the cluster's membership list, if there is none.
 * 3. It has bucket 0 commit the plan, and then answers.
 *
 * --cancel has bucket 0 commit the end of the open plan instead. A request for the count of a plan
 * that is open or has succeeded is granted at once, so that the command can be repeated. */
#include <inttypes.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/generation.h"
#include "netd/cluster/internal.h"
#include "proto/gossip_note.h"

#define COMMIT_MS 15000U
/* A request that couldn't reach bucket 0 is sent again, until it has waited this long. */
#define RESEND_MS 10000U
/* That wait is bounded: a quorum may be lost, or a supervisor hang. */
#define SETTLE_MS 5000U
/* A child needs so many tenths of its share of the log, for its indexes and merges too. Sorted runs
 * that hold the events need more. */
#define SPACE_TENTHS           15U
#define SPACE_WITH_RUNS_TENTHS 24U

static void cancel(struct cluster *cluster, struct msg_split_plan plan, struct buf *why);
static bool may_begin(struct cluster *cluster, uint64_t children, struct buf *why);
static bool check_members(struct cluster *cluster, uint32_t children, struct buf *why);
static void check_nodes(const struct cluster_view *view, struct buf *why);
static bool is_settled(const struct cluster_view *view);
static void check_leaders(const struct cluster_view *view, struct buf *why);
static void check_archives(const struct cluster *cluster, const struct cluster_view *view,
                           struct buf *why);
static void check_replicas(struct cluster *cluster, struct cluster_view *view, uint32_t children,
                           struct buf *why);
static void submit_plan(struct cluster *cluster, uint32_t children);
static uint64_t next_number(const struct split *split);
static struct placement *place(const struct cluster *cluster, uint32_t count, bool is_switched);
static uint64_t estimate_child(struct cluster *cluster, uint32_t children);
static uint64_t largest_log(struct cluster *cluster);
static void on_committed(struct call *call, const struct msg *reply);
static uint64_t waited_ms(const struct cluster *cluster);
static void answer(struct cluster *cluster, uint64_t req_id, struct span refusal);

void split_on_request(struct cluster *cluster, const struct msg_change_req *request)
{
    struct split *split = &cluster->split;
    if (split->request.req_id != 0) {
        answer(cluster, request->req_id, span_str("another such command is under way: try again"));
        return;
    }
    split->request = *request;
    split->request_ms = netd_env_ms(cluster->config.env);
    split->command.cluster = cluster;
    split->command.call.done = on_committed;
    split_retry_request(cluster);
}

void split_retry_request(struct cluster *cluster)
{
    struct split *split = &cluster->split;
    const struct msg_change_req *request = &split->request;
    const struct msg_split_plan plan = split->newest.plan;
    const bool is_open = split->newest.packed.len > 0 && plan.phase == SPLIT_OPEN;
    const bool has_switched = split->newest.packed.len > 0 && plan.phase == SPLIT_SWITCHED;
    const bool is_repeat = is_open || has_switched
                               ? request->node == plan.children
                               : request->node == cluster->bucket_count && split->has_switched;
    struct buf why = {0};
    if (request->req_id == 0 || split->command.is_running)
        return;
    if (request->change == NODE_CANCEL_BUCKETS && is_open) {
        cancel(cluster, plan, &why);
    } else if (request->change == NODE_CANCEL_BUCKETS && has_switched) {
        buf_printf(&why,
                   "no split is under way: the store has switched to %" PRIu64
                   " buckets, which can't be undone",
                   plan.children);
    } else if (request->change == NODE_CANCEL_BUCKETS) {
        buf_printf(&why, "no split is under way: the store has %u bucket%s", cluster->bucket_count,
                   cluster->bucket_count == 1 ? "" : "s");
    } else if (is_repeat) {
        answer(cluster, request->req_id, (struct span){0});
    } else if (has_switched && plan.children > cluster->bucket_count) {
        buf_printf(&why, "this node is about to switch to %" PRIu64 " buckets: try again",
                   plan.children);
    } else if (is_open) {
        buf_printf(&why,
                   "a split into %" PRIu64 " buckets is under way: wait for it, or use --cancel",
                   plan.children);
    } else if (may_begin(cluster, request->node, &why)) {
        submit_plan(cluster, (uint32_t)request->node);
    }
    if (why.len > 0)
        answer(cluster, request->req_id, buf_span(&why));
    buf_release(&why);
}

/* A fenced log takes no cancel, so the request waits for the end of the round. */
static void cancel(struct cluster *cluster, struct msg_split_plan plan, struct buf *why)
{
    plan.reason = span_str(SPLIT_REASON_OPERATOR);
    if (!split_is_fenced(cluster->split.step))
        rounds_submit(&cluster->split.command, SPLIT_CANCEL, &plan, COMMIT_MS);
    else if (cluster->split.is_stuck || waited_ms(cluster) >= RESEND_MS)
        buf_printf(why, "the switch has begun and is stuck, so it can't be cancelled now: see "
                        "`sierradb cluster status`");
}

/* If this returns false without a reason, it waits for a leader or a note. */
static bool may_begin(struct cluster *cluster, uint64_t children, struct buf *why)
{
    const struct config *config = cluster->config.config;
    if (!split_check_count(children, cluster->bucket_count, config->partition.count, why))
        return false;
    return check_members(cluster, (uint32_t)children, why) &&
           (cluster->peers == NULL || changes_begin_list(cluster, why));
}

static bool check_members(struct cluster *cluster, uint32_t children, struct buf *why)
{
    struct cluster_view view;
    cluster_get_view(cluster, &view);
    if (cluster->config.config->bucket.ids_count > 0)
        buf_printf(why, "this node runs only the buckets of bucket.ids: leave the key out");
    else if (cluster_generation(cluster) == GENERATION_NONE)
        buf_printf(why, "this node hasn't reached its cluster yet");
    else
        check_nodes(&view, why);
    const bool may_judge = is_settled(&view) || waited_ms(cluster) >= SETTLE_MS;
    if (may_judge) { /* Each of these checks keeps an earlier refusal. */
        check_leaders(&view, why);
        check_archives(cluster, &view, why);
    }
    if (why->len == 0 && may_judge)
        check_replicas(cluster, &view, children, why);
    view_release(&view);
    return why->len == 0 && may_judge;
}

static void check_nodes(const struct cluster_view *view, struct buf *why)
{
    uint32_t members = 0;
    for (uint32_t node = 0; node < view->node_count && why->len == 0; node++) {
        if (!view_shows(view, node) || view->nodes[node].removed != 0)
            continue;
        members++;
        if (!view->nodes[node].alive)
            buf_printf(why, "node %u is unreachable: start it, or use `sierradb cluster remove %u`",
                       node, node);
    }
    if (why->len == 0 && members == 2)
        buf_printf(why, "a cluster of two nodes can't be split: add a third one first");
    for (uint32_t i = 0; i < view->replica_count && why->len == 0; i++) {
        if (view->replicas[i].damaged)
            buf_printf(why,
                       "bucket %" PRIu64 " is corrupt on node %" PRIu64 ": see sierradb verify",
                       view->replicas[i].bucket, view->replicas[i].node);
    }
}

/* A healthy bucket has no leader for a moment whenever its leadership is transferred. */
static bool is_settled(const struct cluster_view *view)
{
    for (uint32_t node = 0; node < view->node_count; node++) {
        if (view_shows(view, node) && view->nodes[node].alive && view->nodes[node].note.len == 0)
            return false;
    }
    return view->buckets_led == view->bucket_count;
}

static void check_leaders(const struct cluster_view *view, struct buf *why)
{
    for (uint32_t i = 0; i < view->bucket_count && why->len == 0; i++) {
        if (view->buckets[i].leader == VIEW_NONE)
            buf_printf(why, "bucket %u has no leader: see sierradb cluster status", i);
    }
}

/* A child is uploaded by the node that copies it from its parent, and that may be any node. */
static void check_archives(const struct cluster *cluster, const struct cluster_view *view,
                           struct buf *why)
{
    const bool archives = cluster->config.config->archive.url[0] != '\0';
    for (uint32_t node = 0; node < view->node_count && why->len == 0; node++) {
        const struct span note = view->nodes[node].note;
        if (node == cluster->self || !view_shows(view, node) || view->nodes[node].removed != 0 ||
            gossip_note_of(note).archives == archives)
            continue;
        if (note.len == 0)
            buf_printf(why,
                       "node %u hasn't reported whether it has archive.url: check that it answers "
                       "`sierradb status`, and try again",
                       node);
        else
            buf_printf(why,
                       "node %u has archive.url, but node %u reports none: set it on all nodes",
                       archives ? cluster->self : node, archives ? node : cluster->self);
    }
}

/* Checks that each node can build its replicas of the children. A removed node gets some where too
 * few others remain. The free space of other nodes is that of their last heartbeat. Each supervisor
 * checks its disk again when it gets the plan, and while it copies. A first membership list may
 * give the parents further replicas, which need space too. */
static void check_replicas(struct cluster *cluster, struct cluster_view *view, uint32_t children,
                           struct buf *why)
{
    const uint64_t child_bytes = estimate_child(cluster, children);
    const uint64_t parent_bytes = estimate_child(cluster, cluster->bucket_count);
    const uint32_t parents = cluster_is_listed(cluster) ? 0 : cluster->bucket_count;
    struct placement *wanted = place(cluster, children, true);
    struct placement *listed = place(cluster, cluster->bucket_count, false);
    struct buf lack = {0};
    for (uint32_t node = 0; node < view->node_count && why->len == 0; node++) {
        const struct rec_gossip_note note = gossip_note_of(view->nodes[node].note);
        const struct split_disk disk = {note.disk_free_bytes, note.disk_size_bytes};
        uint64_t needed_bytes = 0;
        for (uint32_t child = 0; child < children; child++)
            needed_bytes += placement_has(&wanted[child], node) ? child_bytes : 0;
        for (uint32_t parent = 0; parent < parents; parent++) {
            if (placement_has(&listed[parent], node) && view_replica(view, parent, node) == NULL)
                needed_bytes += parent_bytes;
        }
        if (needed_bytes > 0 && !view->nodes[node].alive)
            buf_printf(why,
                       "node %u is gone, and no other node can take its replicas: add one first "
                       "(`sierradb cluster add`)",
                       node);
        else if (needed_bytes > 0 && !split_check_disk(disk, needed_bytes, &lack))
            buf_printf(why, "node %u: %.*s", node, (int)lack.len, (const char *)lack.ptr);
    }
    buf_release(&lack);
    free(listed);
    free(wanted);
}

/* A generation's name holds its time, by which restores order generations. So the children's must
 * be later than the parents', even if the clock has gone back. */
static void submit_plan(struct cluster *cluster, uint32_t children)
{
    struct netd_env *env = cluster->config.env;
    const uint64_t generation = cluster_generation(cluster);
    const uint64_t time_s = max_u64(netd_env_wall_s(env), generation_time_s(generation) + 1);
    uint32_t random;
    env->ops->random(env, &random, sizeof random);
    struct placement *wanted = place(cluster, children, true);
    struct buf nodes = {0};
    for (uint32_t child = 0; child < children; child++) {
        ASSERT(wanted[child].count == wanted[0].count);
        split_add_nodes(&nodes, &wanted[child]);
    }
    const struct msg_split_plan plan = {.number = next_number(&cluster->split),
                                        .generation = generation,
                                        .next_generation = generation_new(time_s, random),
                                        .parents = cluster->bucket_count,
                                        .children = children,
                                        .replicas = wanted[0].count,
                                        .nodes = buf_span(&nodes),
                                        .child_bytes = estimate_child(cluster, children)};
    rounds_submit(&cluster->split.command, SPLIT_PLAN, &plan, COMMIT_MS);
    buf_release(&nodes);
    free(wanted);
}

/* Nodes ignore a plan whose number isn't above that of the last one. A node that has just joined
 * may know that one only from the revision, twice the number, in the other nodes' gossip. */
static uint64_t next_number(const struct split *split)
{
    uint64_t last = split->newest.plan.number;
    for (uint32_t node = 0; split->words != NULL && node < NODE_COUNT_MAX; node++)
        last = max_u64(last, split->words[node].said.revision / 2);
    return last + 1;
}

/* Returns the nodes of each of `count` buckets, in an array that the caller frees. The switch turns
 * on even placement, so the children are built where that will keep them. A cluster without a
 * membership list is about to begin one with the nodes of its bootstrap. */
static struct placement *place(const struct cluster *cluster, uint32_t count, bool is_switched)
{
    const struct config *config = cluster->config.config;
    struct placement *wanted = calloc(count, sizeof *wanted);
    ASSERT(wanted != NULL);
    if (cluster->peers == NULL && !cluster_is_listed(cluster)) {
        for (uint32_t bucket = 0; bucket < count; bucket++)
            wanted[bucket] = (struct placement){.count = 1, .nodes = {cluster->self}};
        return wanted;
    }
    const bool is_listed = cluster_is_listed(cluster);
    enum placement_rank ranks[NODE_COUNT_MAX];
    struct roster bootstrap = {0};
    if (!is_listed)
        roster_add_birth(&bootstrap, config, false);
    struct roster roster = is_listed ? cluster->roster : bootstrap;
    roster.is_even |= is_switched;
    for (uint32_t node = 0; node < roster.count; node++)
        ranks[node] = is_listed ? cluster->moves.ranks.list[node] : RANK_WANTED;
    placement_of_roster(ranks, &roster, config->replication.factor, count, wanted);
    roster_release(&bootstrap);
    return wanted;
}

/* Returns the disk space for one replica of a child, as if all parents were as large as the
 * largest. A log also allocates space ahead of its end, and for its next segment. */
static uint64_t estimate_child(struct cluster *cluster, uint32_t children)
{
    const struct config *config = cluster->config.config;
    const uint64_t tenths =
        config_run_content(config) >= RUN_CONTENT_EVENTS ? SPACE_WITH_RUNS_TENTHS : SPACE_TENTHS;
    const uint64_t share = largest_log(cluster) * cluster->bucket_count / max_u64(children, 1);
    return (share * tenths / 10) + (2 * min_u64(config->segment.size_bytes, WAL_STEP_MAX));
}

static uint64_t largest_log(struct cluster *cluster)
{
    struct cluster_view view;
    uint64_t bytes = 0;
    cluster_get_view(cluster, &view);
    for (uint32_t i = 0; i < view.replica_count; i++)
        bytes = max_u64(bytes, view.replicas[i].bytes);
    for (uint32_t i = 0; i < cluster->bucket_count; i++) /* A single node's view has no sizes. */
        bytes = max_u64(bytes, cluster->locals[i].last.bytes);
    view_release(&view);
    return bytes;
}

/* ERR_DOWN and ERR_BUSY say that nothing was stored, so the next tick may repeat the request. */
static void on_committed(struct call *call, const struct msg *reply)
{
    struct split_call *own = (struct split_call *)call;
    const bool has_failed = reply->tag == TAG_fail_reply;
    own->is_running = false;
    const uint64_t error = has_failed ? reply->u.fail_reply.error : ERR_OK;
    if ((error == ERR_DOWN || error == ERR_BUSY) && waited_ms(own->cluster) < RESEND_MS)
        return;
    answer(own->cluster, own->cluster->split.request.req_id,
           has_failed ? reply->u.fail_reply.text : (struct span){0});
}

static uint64_t waited_ms(const struct cluster *cluster)
{
    return netd_env_ms(cluster->config.env) - cluster->split.request_ms;
}

static void answer(struct cluster *cluster, uint64_t req_id, struct span refusal)
{
    if (req_id == cluster->split.request.req_id)
        cluster->split.request.req_id = 0;
    msg_pack_change_reply(cluster->config.supervisor_outbox(cluster->config.ctx),
                          &(struct msg_change_reply){.req_id = req_id, .refusal = refusal});
}
