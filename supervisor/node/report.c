/* What `sierradb status` shows: the core's view of each process, its own statistics, its memory. */
#include <stdio.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/generation.h"
#include "proto/faults.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/ready.h"
#include "supervisor/node/stats.h"
#include "supervisor/node/usage.h"

/* Shorter times give no useful rate. */
#define RATE_MS_MIN 500
/* A failover ends sooner, so an older hold waits for a bucket that is down. */
#define HOLD_MS_MAX 5000

#define RIVAL_RECENT_S 86400U

static bool pack_readiness(const struct node *node, struct buf *waits_for, struct buf *problems);
static void pack_netd_faults(struct span stats, struct buf *waits_for, struct buf *problems);
static unsigned pack_old_holds(const struct node *node, struct buf *problems);
static void pack_text(struct buf *list, struct span text);
static struct ready_word word_of(const struct node *node, unsigned number);
static const char *pack_processes(const struct node *node, struct buf *out);
static void pack_process(const struct node *node, unsigned number, struct buf *out);
static void pack_helper(const struct helper *helper, struct buf *out);
static uint64_t rate(uint64_t now, uint64_t before, uint64_t ms);

void report_on_stats(struct node_child *child, const struct msg_stats_reply *reply, uint64_t now_ms)
{
    struct child_stats *stats = &child->stats;
    stats->answered_ms = now_ms;
    stats->answered_id = reply->req_id;
    buf_clear(&stats->text, 4096);
    buf_append_span(&stats->text, reply->text);
    struct span state = reply->state;
    if (child->number == 0 && rec_next_netd_state(&state, &stats->netd) != ERR_OK)
        stats->netd = (struct rec_netd_state){0};
    if (child->number != 0 && rec_next_bucketd_state(&state, &stats->bucket) != ERR_OK)
        stats->bucket = (struct rec_bucketd_state){0};
    child->comes &= !stats->bucket.is_ready;
    uint64_t appends = child->number == 0 ? stats->netd.appends : stats->bucket.appends;
    uint64_t reads = stats->bucket.reads, ms = now_ms - stats->rated_ms;
    if (ms < RATE_MS_MIN)
        return;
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
    struct buf processes = {0}, waits_for = {0}, problems = {0}, note = {0}, notes = {0};
    note_pack(node, &note);
    reload_pack_note(node, &notes);
    report_pack_rival(node, false, &notes);
    const char *state = pack_processes(node, &processes);
    bool faulty = pack_readiness(node, &waits_for, &problems);
    if (faulty && node->supervisor.children[0].state == CHILD_UP)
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
                              .note = buf_span(&note),
                              .notes = buf_span(&notes),
                          });
    buf_release(&notes);
    buf_release(&processes);
    buf_release(&note);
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

unsigned report_hidden_faults(const struct node *node, struct buf *problems)
{
    unsigned count = 0;
    for (unsigned i = 0; i < node->supervisor.count; i++) {
        const struct supervised *c = &node->supervisor.children[i];
        struct ready_word word = word_of(node, i);
        char why[READY_WHY_LEN], text[READY_WHY_LEN + 32];
        if (c->released || !ready_is_hidden_fault(c, &word))
            continue;
        ready_process(c, &word, why);
        snprintf(text, sizeof text, "node %u: %s", node->config->node.index, why);
        pack_text(problems, span_str(text));
        count++;
    }
    if (node->meta->is_unborn)
        pack_text(problems, span_str(empty_node_waits_for(node)));
    return count + node->meta->is_unborn + pack_old_holds(node, problems) +
           report_pack_rival(node, true, problems);
}

/* The node goes on serving, because the other store may be a mere drill. A node that has just
 * joined may have learnt its generation since archived's report. */
unsigned report_pack_rival(const struct node *node, bool is_recent, struct buf *list)
{
    const uint64_t later = archive_checks_of(buf_span(&node->archive.checks)).later_generation;
    const uint64_t start_s = (clock_wall_ms() - (node_now_ms() - node->started_ms)) / 1000;
    char text[256];
    if (later <= node->meta->generation ||
        is_recent != (generation_time_s(later) + RIVAL_RECENT_S > start_s))
        return 0;
    snprintf(text, sizeof text,
             "a restored store uses this archive too. If it replaces this one, stop this one now. "
             "If it was a drill, stop that, and run `sierradb archive remove %s`",
             generation_name(later).text);
    pack_text(list, span_str(text));
    return 1;
}

/* What the node waits for, and what is wrong and won't be well by itself. True: there is a fault,
 * in either list. */
static bool pack_readiness(const struct node *node, struct buf *waits_for, struct buf *problems)
{
    const struct supervisor *s = &node->supervisor;
    unsigned buckets = 0, lost = 0;
    bool faulty = false;
    const bool is_switching = node->launch.was_ready;
    if (s->stopping != STOP_NONE && !is_switching)
        pack_text(waits_for, span_str("the node is stopping"));
    else if (node->meta->is_unborn)
        pack_text(waits_for, span_str(empty_node_waits_for(node)));
    if (node->join.why.len > 0)
        pack_text(problems, buf_span(&node->join.why));
    for (unsigned i = 0; i < s->count && s->stopping == STOP_NONE; i++) {
        if (s->children[i].released)
            continue;
        char why[READY_WHY_LEN];
        struct ready_word word = word_of(node, i);
        enum readiness readiness = ready_process(&s->children[i], &word, why);
        bool counts = i > 0 && !node->children[i].comes;
        buckets += counts;
        lost += counts && ready_is_lost(&s->children[i], &word);
        if (readiness == READY ||
            (readiness == READY_SOON && (node->children[i].comes || is_switching)))
            continue;
        bool waits = readiness != READY_NOT_SOON && !node->children[i].comes;
        faulty |= readiness != READY_SOON;
        pack_text(waits ? waits_for : problems, span_str(why));
    }
    if (buckets > 0 && lost == buckets)
        pack_text(waits_for, span_str("no bucket of this node takes appends"));
    pack_netd_faults(buf_span(&node->children[0].stats.text), waits_for, problems);
    pack_old_holds(node, problems);
    report_pack_rival(node, true, problems);
    return faulty || problems->len > 0;
}

/* /readyz shows waits_for to anybody, so the details go among the problems. */
static void pack_netd_faults(struct span stats, struct buf *waits_for, struct buf *problems)
{
    struct span why;
    if (stats_find_text(stats, "refused", &why))
        pack_text(waits_for, why);
    for (enum fault fault = 0; fault < FAULT_KINDS; fault++) {
        const struct fault_kind *kind = fault_kind(fault);
        char name[48];
        snprintf(name, sizeof name, "why_%s", kind->name);
        if (!stats_find_text(stats, name, &why))
            continue;
        if (kind->unready)
            pack_text(waits_for, span_str(kind->text));
        pack_text(problems, why);
    }
}

/* The text has no age, so that the console recognises it in both of its sources. */
static unsigned pack_old_holds(const struct node *node, struct buf *problems)
{
    unsigned count = 0;
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        uint64_t age_ms = node->children[i].stats.bucket.oldest_hold_ms;
        char text[160];
        if (node->supervisor.children[i].state != CHILD_UP || node->supervisor.children[i].silent ||
            age_ms < HOLD_MS_MAX)
            continue;
        snprintf(text, sizeof text,
                 "bucket %u: a transaction has held keys for over %u s; `sierradb transactions` "
                 "names the bucket that it waits for",
                 node->supervisor.children[i].index, HOLD_MS_MAX / 1000);
        pack_text(problems, span_str(text));
        count++;
    }
    return count;
}

static void pack_text(struct buf *list, struct span text)
{
    rec_pack_report_problem(list, &(struct rec_report_problem){.text = text});
}

static struct ready_word word_of(const struct node *node, unsigned number)
{
    const struct supervised *c = &node->supervisor.children[number];
    const struct child_stats *stats = &node->children[number].stats;
    return (struct ready_word){
        .replicated = c->kind == CHILD_BUCKETD && config_has_others(node->config),
        .told = stats->bucket.is_replicated,
        .level = stats->bucket.is_ready,
        .stale = stats->bucket.is_stale,
        .damaged = stats->bucket.is_damaged,
        .holed = stats->bucket.is_holed,
        .full = stats->bucket.is_disk_full,
        .untold = c->kind == CHILD_NETD && stats->text.len == 0,
        .flush_waits_ms = stats->bucket.flush_waits_ms,
    };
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
    for (unsigned i = 0; i < s->end; i++) {
        const struct supervised *c = &s->children[i];
        if (c->released)
            continue;
        if (c->kind != CHILD_STAGED && (c->silent || (i > 0 && c->state != CHILD_UP)) &&
            s->stopping == STOP_NONE)
            state = "degraded";
        pack_process(node, i, out);
    }
    for (unsigned i = 0; i < HELPER_KINDS; i++)
        pack_helper(node->helpers[i], out);
    return s->children[0].state != CHILD_UP && s->stopping == STOP_NONE ? "starting" : state;
}

uint64_t report_memory_of(const struct node *node, unsigned number)
{
    const struct process *process = node->children[number].process;
    const uint64_t own = process != NULL ? usage_unshared_bytes(process_pid(process)) : 0;
    if (node->supervisor.children[number].kind != CHILD_BUCKETD)
        return own;
    return own + shelves_bytes(&node->shelves, node_shelf_of(node, number));
}

static void pack_process(const struct node *node, unsigned number, struct buf *out)
{
    const struct supervised *c = &node->supervisor.children[number];
    static const char *const kinds[] = {
        [CHILD_NETD] = "netd", [CHILD_BUCKETD] = "bucket", [CHILD_STAGED] = "staged"};
    const struct node_child *child = &node->children[number];
    char name[24], why[READY_WHY_LEN];
    supervised_name(c, name);
    struct ready_word word = word_of(node, number);
    ready_process(c, &word, why);
    struct rec_status_process r = {
        .name = span_str(name),
        .kind = span_str(kinds[c->kind]),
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
        r.rss_bytes = report_memory_of(node, number);
    }
    rec_pack_status_process(out, &r);
}

static void pack_helper(const struct helper *helper, struct buf *out)
{
    struct helper_state h;
    if (!helper_state(helper, &h))
        return;
    rec_pack_status_process(out, &(struct rec_status_process){
                                     .name = span_str(h.name),
                                     .kind = span_str(h.name),
                                     .state = span_str(h.pid == 0 ? "backoff"
                                                       : h.silent ? "silent"
                                                                  : "up"),
                                     .restarts = h.restarts,
                                     .pid = (uint64_t)h.pid,
                                     .uptime_ms = h.pid != 0 ? node_now_ms() - h.started_ms : 0,
                                     .rss_bytes = h.pid != 0 ? usage_of(h.pid).rss_bytes : 0,
                                 });
}
