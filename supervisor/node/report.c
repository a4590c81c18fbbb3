/* What `sierradb status` shows: the core's view of each process, its own statistics, its memory. */
#include <unistd.h>

#include "supervisor/node/internal.h"
#include "supervisor/node/ready.h"
#include "supervisor/node/stats.h"
#include "supervisor/node/usage.h"

/* Shorter times give no useful rate. */
#define RATE_MS_MIN 500

static void pack_readiness(const struct node *node, struct buf *waits_for, struct buf *problems);
static enum readiness readiness_of(const struct node *node, unsigned number,
                                   char why[static READY_WHY_LEN]);
static const char *pack_processes(const struct node *node, struct buf *out);
static void pack_process(const struct node *node, unsigned number, struct buf *out);
static void pack_web(const struct node *node, struct buf *out);
static uint64_t rate(uint64_t now, uint64_t before, uint64_t ms);

void report_on_stats(struct node_child *child, const struct msg_stats_reply *reply, uint64_t now_ms)
{
    struct child_stats *stats = &child->stats;
    stats->answered_ms = now_ms;
    stats->answered_id = reply->req_id;
    buf_clear(&stats->text, 4096);
    buf_append_span(&stats->text, reply->text);
    uint64_t level = 0;
    stats_find(reply->text, "ready", &level);
    child->comes &= level == 0;
    uint64_t appends = 0, reads = 0, ms = now_ms - stats->rated_ms;
    if (ms < RATE_MS_MIN)
        return;
    stats_find(reply->text, "appends", &appends);
    stats_find(reply->text, "reads", &reads);
    if (stats->rated_ms != 0) {
        stats->appends_per_ks = rate(appends, stats->appends, ms);
        stats->reads_per_ks = rate(reads, stats->reads, ms);
    }
    stats->appends = appends;
    stats->reads = reads;
    stats->rated_ms = now_ms;
}

void report_forget(struct node_child *child)
{
    buf_release(&child->stats.text);
    child->stats = (struct child_stats){0};
}

static uint64_t rate(uint64_t now, uint64_t before, uint64_t ms)
{
    return now < before ? 0 : (now - before) * 1000000 / ms;
}

void report_status(const struct node *node, struct buf *answer)
{
    struct buf processes = {0}, waits_for = {0}, problems = {0};
    const char *state = pack_processes(node, &processes);
    pack_readiness(node, &waits_for, &problems);
    if (problems.len > 0 && node->supervisor.children[0].state == CHILD_UP)
        state = "degraded";
    msg_pack_status_reply(answer,
                          &(struct msg_status_reply){
                              .version = span_str(SIERRADB_VERSION),
                              .state = span_str(state),
                              .cluster_id = node->meta->cluster_id,
                              .dir = span_str(node->config->dir),
                              .client_address = span_str(node->config->network.client_address),
                              .node = node->config->node.index,
                              .node_count = max_u64(node->config->node.count, node->config->listed),
                              .waits_for = buf_span(&waits_for),
                              .problems = buf_span(&problems),
                              .processes = buf_span(&processes),
                          });
    buf_release(&processes);
    buf_release(&waits_for);
    buf_release(&problems);
}

bool report_is_ready(const struct node *node)
{
    struct buf waits_for = {0}, problems = {0};
    pack_readiness(node, &waits_for, &problems);
    bool ready = waits_for.len == 0;
    buf_release(&waits_for);
    buf_release(&problems);
    return ready;
}

/* What the node waits for, and what is wrong and won't be well by itself. */
static void pack_readiness(const struct node *node, struct buf *waits_for, struct buf *problems)
{
    const struct supervisor *s = &node->supervisor;
    char why[READY_WHY_LEN] = "the node is stopping";
    struct rec_report_problem problem = {.text = span_str(why)};
    if (s->stopping != STOP_NONE)
        rec_pack_report_problem(waits_for, &problem);
    for (unsigned i = 0; i < s->count && s->stopping == STOP_NONE; i++) {
        if (s->children[i].released)
            continue;
        enum readiness readiness = readiness_of(node, i, why);
        if (readiness == READY_SOON && node->children[i].comes)
            continue;
        problem.text = span_str(why);
        if (readiness != READY)
            rec_pack_report_problem(readiness == READY_SOON ? waits_for : problems, &problem);
    }
    if (stats_find_text(buf_span(&node->children[0].stats.text), "refused", &problem.text))
        rec_pack_report_problem(waits_for, &problem);
    if (stats_find_text(buf_span(&node->children[0].stats.text), "users_file", &problem.text))
        rec_pack_report_problem(problems, &problem);
}

static enum readiness readiness_of(const struct node *node, unsigned number,
                                   char why[static READY_WHY_LEN])
{
    const struct supervised *c = &node->supervisor.children[number];
    const struct child_stats *stats = &node->children[number].stats;
    struct span text = buf_span(&stats->text);
    uint64_t level = 0, stale = 0, damaged = 0, holed = 0;
    struct ready_word word = {
        .replicated = c->kind == CHILD_BUCKETD && config_has_others(node->config),
        .told = stats_find(text, "ready", &level),
    };
    stats_find(text, "stale", &stale);
    stats_find(text, "damaged", &damaged);
    stats_find(text, "holed", &holed);
    word.level = level != 0;
    word.stale = stale != 0;
    word.damaged = damaged != 0;
    word.holed = holed != 0;
    return ready_process(c, &word, why);
}

/* Returns the node's state. */
static const char *pack_processes(const struct node *node, struct buf *out)
{
    const struct supervisor *s = &node->supervisor;
    const char *state = s->stopping != STOP_NONE ? "stopping" : "up";
    rec_pack_status_process(
        out, &(struct rec_status_process){.name = span_str("supervisor"),
                                          .kind = span_str("supervisor"),
                                          .state = span_str(state),
                                          .boot = node->boot,
                                          .pid = (uint64_t)getpid(),
                                          .uptime_ms = node_now_ms() - node->started_ms,
                                          .rss_bytes = usage_of(getpid()).rss_bytes});
    for (unsigned i = 0; i < s->count; i++) {
        const struct supervised *c = &s->children[i];
        if (c->released)
            continue;
        if ((c->silent || (i > 0 && c->state != CHILD_UP)) && s->stopping == STOP_NONE)
            state = "degraded";
        pack_process(node, i, out);
    }
    pack_web(node, out);
    return s->children[0].state != CHILD_UP && s->stopping == STOP_NONE ? "starting" : state;
}

static void pack_process(const struct node *node, unsigned number, struct buf *out)
{
    const struct supervised *c = &node->supervisor.children[number];
    const struct node_child *child = &node->children[number];
    char name[24], why[READY_WHY_LEN];
    supervised_name(c, name);
    readiness_of(node, number, why);
    struct rec_status_process r = {
        .name = span_str(name),
        .kind = span_str(c->kind == CHILD_NETD ? "netd" : "bucket"),
        .index = c->index,
        .state = span_str(supervised_state_name(c)),
        .boot = c->boot,
        .restarts = c->restarts,
        .linked = c->introduction == INTRODUCTION_UP,
        .waits_for = span_str(why),
        .appends_per_ks = child->stats.appends_per_ks,
        .reads_per_ks = child->stats.reads_per_ks,
        .stats = buf_span(&child->stats.text),
        .stats_age_ms = node_now_ms() - child->stats.answered_ms,
    };
    if (child->process != NULL) {
        int pid = process_pid(child->process);
        r.pid = (uint64_t)pid;
        r.uptime_ms = node_now_ms() - c->started_ms;
        r.rss_bytes = usage_of(pid).rss_bytes;
    }
    rec_pack_status_process(out, &r);
}

static void pack_web(const struct node *node, struct buf *out)
{
    struct web_state web;
    if (!web_state(node->web, &web))
        return;
    rec_pack_status_process(out, &(struct rec_status_process){
                                     .name = span_str("webd"),
                                     .kind = span_str("webd"),
                                     .state = span_str(web.pid == 0 ? "backoff"
                                                       : web.silent ? "silent"
                                                                    : "up"),
                                     .restarts = web.restarts,
                                     .pid = (uint64_t)web.pid,
                                     .uptime_ms = web.pid != 0 ? node_now_ms() - web.started_ms : 0,
                                     .rss_bytes = web.pid != 0 ? usage_of(web.pid).rss_bytes : 0,
                                 });
}
