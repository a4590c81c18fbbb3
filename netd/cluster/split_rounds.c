/* The coordinator of a split, and what the operator is told of it.
 *
 * Each node tallies the gossip of all nodes, but only the one that leads SPLIT_BUCKET acts on it.
 * When every staged replica is ready, it begins a round: it raises the step, which fences the
 * parents. It switches when every divider has copied all entries up to that fence (closed_step).
 * Otherwise it lifts the fence after ROUND_MS, and the pause before the next round doubles. It
 * cancels a plan that can't succeed.
 *
 * The bucket checks each change against its log, so a coordinator with old news does no harm. */
#include <inttypes.h>

#include "common/generation.h"
#include "netd/cluster/internal.h"
#include "proto/archive.h"

#define ROUND_MS       1500U
#define PAUSE_MS_MIN   1000U
#define PAUSE_DOUBLING 6U /* The pause doubles at most so often, to about a minute. */
#define CALL_MS        1000U

static enum split_stage stage_of(const struct cluster *cluster, uint32_t node);
static bool coordinates(const struct cluster *cluster);
static void find_failure(const struct cluster *cluster, struct buf *why);
static bool is_alive(const struct cluster *cluster, uint32_t node);
static void on_answer(struct call *call, const struct msg *reply);
static void explain_wait(const struct cluster *cluster, const struct split_tally *tally,
                         struct buf *out);

struct split_tally rounds_tally(const struct cluster *cluster)
{
    const struct split *split = &cluster->split;
    const struct msg_split_plan *plan = &split->newest.plan;
    struct split_tally tally = {.stage = STAGE_READY, .permille = 1000, .open_node = VIEW_NONE};
    for (uint32_t child = 0; child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        const struct rec_split_node *divider = &split->words[nodes.nodes[0]].said;
        const bool is_current = divider->revision == split_revision(plan);
        tally.permille = min_u64(tally.permille, is_current ? divider->permille : 0);
        if (!is_current || divider->closed_step != split->step)
            tally.open_node = nodes.nodes[0];
        for (uint32_t i = 0; i < nodes.count; i++) {
            const enum split_stage stage = stage_of(cluster, nodes.nodes[i]);
            if (stage < tally.stage || !is_alive(cluster, nodes.nodes[i]))
                tally.last_node = nodes.nodes[i];
            tally.stage = stage < tally.stage ? stage : tally.stage;
        }
    }
    /* A node without children restarts at the switch, too. */
    for (uint32_t node = 0; cluster->peers != NULL && node < peers_count(cluster->peers); node++) {
        if (split->words[node].awaits_file.len > 0 && is_alive(cluster, node)) {
            tally.stage = tally.stage < STAGE_COPYING ? tally.stage : STAGE_COPYING;
            tally.last_node = node;
        }
    }
    return tally;
}

void rounds_coordinate(struct cluster *cluster, const struct split_tally *tally)
{
    struct split *split = &cluster->split;
    const uint64_t waited_ms = netd_env_ms(cluster->config.env) - split->step_ms;
    const bool is_fenced = split_is_fenced(split->step);
    if (is_fenced && tally->open_node != VIEW_NONE)
        split->late_node = tally->open_node;
    if (!coordinates(cluster) || split->round.is_running || split->step == SPLIT_STEP_SWITCHED)
        return;
    struct msg_split_plan plan = split->newest.plan;
    struct buf why = {0};
    find_failure(cluster, &why);
    plan.reason = span_of(why.ptr, min_u64(why.len, SPLIT_REASON_LEN_MAX));
    const uint64_t pause_ms = split->failed_rounds == 0
                                  ? 0
                                  : PAUSE_MS_MIN << min_u64(split->failed_rounds, PAUSE_DOUBLING);
    split->round.cluster = cluster;
    split->round.call.done = on_answer;
    if (is_fenced && why.len == 0 && tally->open_node == VIEW_NONE)
        rounds_submit(&split->round, SPLIT_SWITCH, &plan, CALL_MS);
    else if (is_fenced && (why.len > 0 || waited_ms >= ROUND_MS))
        rounds_submit(&split->round, SPLIT_RESUME, &plan, CALL_MS);
    else if (!is_fenced && why.len > 0)
        rounds_submit(&split->round, SPLIT_CANCEL, &plan, CALL_MS);
    else if (!is_fenced && tally->stage == STAGE_READY && waited_ms >= pause_ms)
        rounds_submit(&split->round, SPLIT_FENCE, &plan, CALL_MS);
    buf_release(&why);
}

void rounds_submit(struct split_call *call, enum split_change change,
                   const struct msg_split_plan *plan, uint64_t timeout_ms)
{
    struct cluster *cluster = call->cluster;
    struct netd_env *env = cluster->config.env;
    struct msg_split_req req = {.step = cluster->split.step, .change = change};
    call->plan.len = 0;
    msg_pack_split_plan(&call->plan, plan);
    req.plan = buf_span(&call->plan);
    env->ops->random(env, &req.random, sizeof(uint32_t));
    call->call = (struct call){.done = call->call.done,
                               .deadline_ms = netd_env_ms(env) + timeout_ms,
                               .msg = {.tag = TAG_split_req, .u.split_req = req}};
    call->is_running = true;
    router_submit(cluster->config.router, SPLIT_BUCKET, &call->call);
}

bool rounds_some_peer_lags(const struct cluster *cluster)
{
    const uint64_t revision = split_revision(&cluster->split.newest.plan);
    for (uint32_t node = 0; cluster->peers != NULL && node < peers_count(cluster->peers); node++) {
        if (peers_boot(cluster->peers, node) != 0 &&
            cluster->split.words[node].said.revision < revision)
            return true;
    }
    return false;
}

struct span rounds_report(struct cluster *cluster, struct buf *notes)
{
    struct split *split = &cluster->split;
    const struct msg_split_plan *plan = &split->newest.plan;
    struct rec_report_split report = {.plan = buf_span(&split->newest.packed),
                                      .permille = plan->phase == SPLIT_SWITCHED ? 1000 : 0,
                                      .rounds = split->failed_rounds};
    struct buf wait = {0}, text = {0};
    split->report.len = 0;
    if (report.plan.len == 0)
        return report.plan;
    report.is_spreading = split_revision(&split->stored.plan) < split_revision(plan) ||
                          rounds_some_peer_lags(cluster);
    if (plan->phase == SPLIT_OPEN) {
        const struct split_tally tally = rounds_tally(cluster);
        explain_wait(cluster, &tally, &wait);
        report.permille = tally.permille;
        report.waits_for = buf_span(&wait);
        buf_printf(&text,
                   "%" PRIu64 " bucket%s being split into %" PRIu64 ": %" PRIu64 " %% copied%s",
                   plan->parents, plan->parents == 1 ? " is" : "s are", plan->children,
                   tally.permille / 10, wait.len > 0 ? "; " : "");
        buf_append_span(&text, report.waits_for);
        view_pack_line(&text, notes);
    }
    rec_pack_report_split(&split->report, &report);
    buf_release(&wait);
    buf_release(&text);
    return buf_span(&split->report);
}

void rounds_note_generation(const struct cluster_view *view, struct buf *notes)
{
    struct buf text = {0};
    for (uint32_t node = 0; node < view->node_count && text.len == 0; node++) {
        const struct span checks = gossip_note_of(view->nodes[node].note).checks;
        const uint64_t left = archive_checks_of(checks).left_generation;
        if (left != 0 && view->nodes[node].alive)
            buf_printf(&text,
                       "the archive keeps a generation that the store doesn't use, and erasures "
                       "wait until you run `sierradb archive remove %s`",
                       generation_name(left - 1).text);
    }
    view_pack_line(&text, notes);
    buf_release(&text);
}

/* Returns the stage that the node has reported. It counts as still copying if it is unreachable, or
 * if its report is about another revision of the plan. */
static enum split_stage stage_of(const struct cluster *cluster, uint32_t node)
{
    const struct rec_split_node *said = &cluster->split.words[node].said;
    const bool is_current = said->revision == split_revision(&cluster->split.newest.plan);
    return is_current && is_alive(cluster, node) && said->stage <= STAGE_READY
               ? (enum split_stage)said->stage
               : STAGE_COPYING;
}

static bool coordinates(const struct cluster *cluster)
{
    const struct local_bucket *local = &cluster->locals[SPLIT_BUCKET];
    return local->linked && local->known && local->last.role == VIEW_LEADER;
}

/* The children keep the nodes of the plan until the switch. So they must not have fewer replicas
 * than their parents have by now, and none on a node that is gone for good. */
static void find_failure(const struct cluster *cluster, struct buf *why)
{
    const struct split *split = &cluster->split;
    const struct msg_split_plan *plan = &split->newest.plan;
    const uint32_t count = cluster->peers != NULL ? peers_count(cluster->peers) : cluster->self + 1;
    for (uint32_t node = 0; node < count && why->len == 0; node++) {
        const struct split_word *word = &split->words[node];
        const struct roster_entry *entry = roster_find(&cluster->roster, node);
        if (word->said.revision == split_revision(plan) && word->failure.len > 0)
            buf_printf(why, "node %u: %.*s", node, (int)word->failure.len,
                       (const char *)word->failure.ptr);
        else if (entry != NULL && entry->removed && !is_alive(cluster, node) &&
                 split_has_node(plan, node))
            buf_printf(why, "node %u was removed, and had some of the new buckets", node);
    }
    if (why->len == 0 && cluster_is_listed(cluster) &&
        cluster->moves.wanted[SPLIT_BUCKET].count > plan->replicas)
        buf_printf(why, "nodes have joined, so the new buckets need more replicas");
}

static bool is_alive(const struct cluster *cluster, uint32_t node)
{
    return node == cluster->self ||
           (cluster->peers != NULL && peers_boot(cluster->peers, node) != 0);
}

/* A success shows as a new step or plan. After a failure, the next tick decides again. */
static void on_answer(struct call *call, const struct msg *)
{
    ((struct split_call *)call)->is_running = false;
}

static void explain_wait(const struct cluster *cluster, const struct split_tally *tally,
                         struct buf *out)
{
    const struct split *split = &cluster->split;
    const uint32_t node = tally->last_node;
    const struct buf *file = &split->words[node].awaits_file;
    if (split->is_stuck)
        buf_printf(out, "the switch is stuck, and clients wait: see the cluster's problems");
    else if (tally->stage < STAGE_READY && !is_alive(cluster, node))
        buf_printf(out, "waiting for node %u, which is unreachable", node);
    else if (file->len > 0)
        buf_printf(out, "waiting for a file on node %u: %.*s", node, (int)file->len,
                   (const char *)file->ptr);
    else if (split->failed_rounds > 0)
        buf_printf(out, "%" PRIu64 " attempt%s to switch failed, the last because node %u was late",
                   split->failed_rounds, split->failed_rounds == 1 ? "" : "s", split->late_node);
    else if (tally->stage == STAGE_COPYING && tally->permille == 1000 &&
             split->words[node].said.awaits_archive != 0)
        buf_printf(out, "waiting for node %u to upload its new buckets to the archive", node);
    else if (tally->stage == STAGE_NEAR)
        buf_printf(out, "waiting for the indexes and merges on node %u", node);
    else if (tally->stage == STAGE_COPYING && tally->permille == 1000)
        buf_printf(out, "waiting for node %u to catch up", node);
}
