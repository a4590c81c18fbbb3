/* The supervisor's part in a split. split_rules.c decides, and this file acts:
 *
 * 1. It stores each plan from netd in meta.json.
 * 2. It checks its limits and its disk, and runs its staged replicas of the children in DIR/next.
 *    If they can't go on, it reports a failure, for which the cluster cancels the plan.
 * 3. At the switch it writes meta.json and restarts. The parents then move to DIR/previous. It
 *    holds the switch while the restart would fail (launch_check), or a file is broken that the
 *    new processes would need (live_files.h).
 * 4. A thread removes DIR/next after a cancel, and DIR/previous once the children serve.
 *
 * netd acts on a plan only when split_stored brings it back, and that message names only a plan
 * that is on the disk. Staged processes run only for the newest plan: any change of it kills
 * them. */
#include <pthread.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/generation.h"
#include "common/layout.h"
#include "proto/client/control.h"
#include "proto/names.h"
#include "supervisor/node/allowance.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/swap.h"

/* The interval at which the staged replicas, their disk and a running removal are checked. */
#define LOOK_MS 100U
/* The programs are executed at this interval while a plan is open. */
#define EXECUTE_MS 1000U
/* A switch or a removal that the disk has refused is tried again after this time. */
#define RETRY_MS 2000U
/* Readiness overlooks starting processes for at most this time after a switch. */
#define SWITCH_MS_MAX 30000U
/* A new log begins by writing megabytes of zeros. While clients append, the staged replicas start
 * this far apart, so that those writes don't queue up ahead of the clients' syncs. */
#define STAGGER_MS 120U

static void try_switch(struct node *node, uint64_t now_ms);
static void end_switch_if_due(struct node *node, uint64_t now_ms);
static void watch_files(struct node *node);
static void check_restart(struct node *node, bool was_held);
static void watch_replicas(struct node *node);
static bool has_log(const struct node *node, uint32_t child);
static void explain_loss(uint32_t child, struct buf *why);
static void do_chore(struct node *node);
static unsigned count_own(const struct node *node);
static void record_next(struct node *node);
static void start_replicas(struct node *node);
static bool check_limits(const struct node *node, struct buf *why);
static void fail(struct node *node, struct buf *why);
static bool do_buckets_serve(const struct node *node, struct span replicas);
static void begin_removal(struct node *node, const char *name);
static void *remove_in_thread(void *ctx);
static void end_removal(struct node *node, uint64_t now_ms);
static void tell_netd(struct node *node);

void split_on_plan(struct node *node, const struct msg_split_plan *plan)
{
    struct meta *meta = node->meta;
    const struct split_store store = {.generation = meta_has_generation(meta) ? meta->generation
                                                                              : GENERATION_NONE,
                                      .bucket_count = meta->bucket_count,
                                      .partition_count = meta->partition_count};
    const enum split_verdict verdict = split_judge(&meta->split, &store, plan);
    if (verdict == VERDICT_IGNORE || node->stop_ms != 0 || node->split.switched.len > 0)
        return;
    if (verdict == VERDICT_SWITCH) {
        msg_pack_split_plan(&node->split.switched, plan);
        try_switch(node, node_now_ms());
        return;
    }
    supervisor_unstage(&node->supervisor);
    node->split.failure.len = 0;
    node->split.permille = node->split.rounds = node->split.copied_ms = node->split.look_ms = 0;
    node->split.execute_ms = 0;
    meta_set_plan(meta, plan);
    log_info(&node->log, "split.plan", "number=%lu phase=%s buckets=%lu reason=\"%.*s\"",
             plan->number, split_phase_name(plan->phase), plan->children, (int)plan->reason.len,
             (const char *)plan->reason.ptr);
}

void split_on_netd(struct node *node)
{
    node->split.told.len = 0;
    live_files_note_key(&node->split.files, node->config);
    if (node->stop_ms == 0)
        watch_files(node);
    tell_netd(node);
}

void split_on_log_replaced(struct node *node, uint32_t child)
{
    struct buf why = {0};
    explain_loss(child, &why);
    fail(node, &why);
}

bool split_wants_cluster(const struct node *node)
{
    const struct split_state *state = &node->meta->split;
    return split_is_open(state) || (state->has_previous && !node->split.children_serve);
}

void split_on_cluster(struct node *node, const struct msg_report_reply *report)
{
    struct span list = report->split;
    struct rec_report_split split;
    if (rec_next_report_split(&list, &split) == ERR_OK) {
        node->split.permille = split.permille;
        node->split.rounds = split.rounds;
    }
    if (node->split.permille < 1000 || node->split.copied_ms == 0)
        node->split.copied_ms = node->split.permille < 1000 ? 0 : node_now_ms();
    node->split.children_serve = do_buckets_serve(node, report->replicas);
}

void split_print_stats(const struct node *node, struct buf *out)
{
    const struct split_state *state = &node->meta->split;
    const bool is_open = split_is_open(state);
    buf_printf(out,
               "buckets %u\nsplit_open %d\nsplit_percent %lu\nsplit_rounds %lu\n"
               "split_leftovers %d\n",
               node->meta->bucket_count, is_open, is_open ? node->split.permille / 10 : 0,
               is_open ? node->split.rounds : 0, split_has_leftovers(state));
}

void split_fill_spec(const struct node *node, uint32_t child, struct process_spec *spec)
{
    ASSERT(split_is_staged(&node->meta->split));
    spec->had_log = meta_had_staged_log(node->meta, child);
    spec->listed = false;
    spec->sharers = count_own(node);
    spec->config_fd = process_config_fd(node->config, false, buf_span(&node->meta->packed_plan));
}

uint64_t split_turn(struct node *node, uint64_t now_ms)
{
    struct node_split *split = &node->split;
    if (!node->is_started || node->stop_ms != 0)
        return UINT64_MAX;
    end_switch_if_due(node, now_ms);
    if (split->switched.len > 0) {
        if (now_ms >= split->retry_ms)
            try_switch(node, now_ms);
        return split->retry_ms;
    }
    if (now_ms >= split->look_ms) {
        split->look_ms = now_ms + LOOK_MS;
        end_removal(node, now_ms);
        watch_replicas(node);
        watch_files(node);
    }
    if (!split_has_plan(&node->meta->split))
        return UINT64_MAX;
    if (split->files.problem.len == 0 || split->upload.generation != 0)
        archive_next_turn(node); /* A new archived would take a key that isn't in force. */
    if (now_ms >= split->retry_ms)
        do_chore(node);
    tell_netd(node);
    const bool is_active = supervisor_has_staged(&node->supervisor) ||
                           split_is_open(&node->meta->split) || split->removal.name != NULL ||
                           node->meta->unsaved;
    return is_active ? split->look_ms : UINT64_MAX;
}

/* The parents never take another write, so a node that can't restart or write the file has
 * nothing to do but to try again. */
static void try_switch(struct node *node, uint64_t now_ms)
{
    struct msg_split_plan plan;
    struct buf error = {0};
    ASSERT(split_plan_read(buf_span(&node->split.switched), &plan));
    node->split.retry_ms = now_ms + RETRY_MS;
    if (!launch_check(&node->launch, node->config, true, &error)) {
        log_error(&node->log, "split.held",
                  "reason=\"%.*s\" effect=\"the node serves no clients until that is repaired\"",
                  (int)error.len, (const char *)error.ptr);
    } else if (meta_switch(node->meta, &plan, &error) == ERR_OK) {
        log_info(&node->log, "split.switched", "buckets=%lu generation=%s", plan.children,
                 generation_name(plan.next_generation).text);
        node->launch.was_ready = report_is_ready(node);
        life_reload(node, "the store has switched to more buckets");
    } else {
        log_error(&node->log, "meta.not_saved",
                  "error=\"%.*s\" effect=\"the node can't switch to the new buckets\"",
                  (int)error.len - 1, (const char *)error.ptr);
    }
    buf_release(&error);
}

/* A node that was ready at the switch of a split stays so while its processes start (report.c),
 * because all nodes switch at once, and requests wait meanwhile. That ends as soon as it is ready
 * in fact, or after SWITCH_MS_MAX. */
static void end_switch_if_due(struct node *node, uint64_t now_ms)
{
    if (!node->launch.was_ready)
        return;
    node->launch.was_ready = false;
    node->launch.was_ready = now_ms - node->started_ms < SWITCH_MS_MAX && !report_is_ready(node);
}

/* Looks at the live files while a restart may come, and otherwise drops their copies. */
static void watch_files(struct node *node)
{
    struct live_files *files = &node->split.files;
    const bool is_open = split_is_open(&node->meta->split);
    const bool was_held = files->problem.len > 0;
    if (is_open || node->meta->is_unborn)
        live_files_look(files, node->config, node->launch.copies);
    else if (node->children[0].link_up) /* netd has got the copies. */
        live_files_forget(files, node->launch.copies);
    if (is_open && files->problem.len == 0)
        check_restart(node, was_held);
    if (is_open && files->problem.len > 0 && !was_held)
        log_warn(&node->log, "split.held",
                 "reason=\"%.*s\" effect=\"the switch waits until that file is usable\"",
                 (int)files->problem.len, (const char *)files->problem.ptr);
}

/* Adds an obstacle to the restart as the problem of the live files, whose next look clears it. */
static void check_restart(struct node *node, bool was_held)
{
    const struct config *config = node->config;
    struct node_split *split = &node->split;
    struct buf *problem = &split->files.problem;
    const uint64_t now_ms = node_now_ms();
    const bool executes = was_held || now_ms >= split->execute_ms;
    if (executes)
        split->execute_ms = now_ms + EXECUTE_MS;
    if (launch_check(&node->launch, config, executes, problem) && config->archive.url[0] != '\0' &&
        access(layout_path(config->run_dir, CONTROL_SOCKET).text, F_OK) != 0)
        buf_printf(problem,
                   "%s/" CONTROL_SOCKET
                   " was deleted, and uploads need it: reload that node with SIGUSR2",
                   config->run_dir);
    problem->len = min_u64(problem->len, LIVE_FILES_PROBLEM_BYTES_MAX);
    if (problem->len > 0)
        split->look_ms = split->execute_ms;
}

/* --- Staged replicas --- */

static void watch_replicas(struct node *node)
{
    const struct supervisor *s = &node->supervisor;
    struct buf why = {0};
    bool is_any_wanted = false;
    for (unsigned i = s->count; i < s->end && why.len == 0; i++) {
        const struct supervised *c = &s->children[i];
        if (c->released)
            continue;
        is_any_wanted = true;
        if (c->reported_down || c->unstable)
            buf_printf(&why, "the process of its new bucket %u keeps crashing: its log says why",
                       c->index);
        else if (meta_had_staged_log(node->meta, c->index) && !has_log(node, c->index))
            explain_loss(c->index, &why);
        else if (node->children[i].stats.bucket.is_disk_full)
            buf_printf(&why, "its disk is full: free or add disk space");
    }
    if (why.len > 0 ||
        (is_any_wanted && !split_check_disk(datadir_measure_disk(node->config->dir), 0, &why)))
        fail(node, &why);
}

static bool has_log(const struct node *node, uint32_t child)
{
    const struct layout_path next = layout_path(node->config->dir, SPLIT_DIR_NEXT);
    return access(layout_path(layout_bucket(next.text, child).text, "segments/newest").text,
                  F_OK) == 0;
}

static void explain_loss(uint32_t child, struct buf *why)
{
    buf_printf(why, "files of its new bucket %u were removed, replaced or cut", child);
}

static void do_chore(struct node *node)
{
    const struct split_state *state = &node->meta->split;
    const struct split_facts facts = {.is_saved = !node->meta->unsaved,
                                      .is_busy =
                                          supervisor_has_staged(&node->supervisor) ||
                                          !helper_has_ended(node->helpers[HELPER_STAGED_ARCHIVE]) ||
                                          node->split.removal.name != NULL,
                                      .has_failed = node->split.failure.len > 0,
                                      .has_children = count_own(node) > 0,
                                      .children_serve = node->split.children_serve};
    switch (split_next_chore(state, &facts)) {
    case CHORE_REMOVE_NEXT:
        begin_removal(node, SPLIT_DIR_NEXT);
        break;
    case CHORE_REMOVE_PREVIOUS:
        begin_removal(node, SPLIT_DIR_PREVIOUS);
        break;
    case CHORE_RECORD_NEXT:
        record_next(node);
        break;
    case CHORE_START:
        start_replicas(node);
        break;
    case CHORE_NONE:
        break;
    }
}

static unsigned count_own(const struct node *node)
{
    uint32_t children[BUCKET_COUNT_MAX];
    return split_own_children(&node->meta->split.plan, node->meta->node_index, children);
}

/* The switch renames DIR/buckets, which fails if that is a mount point, and would leave the
 * parents' files behind if it is a link. */
static void record_next(struct node *node)
{
    static const char *const names[] = {SPLIT_DIR_NEXT, SPLIT_DIR_PREVIOUS};
    const char *dir = node->config->dir;
    struct buf why = {0};
    struct stat own;
    struct stat other;
    for (unsigned i = 0; i < sizeof names / sizeof *names && why.len == 0; i++) {
        if (lstat(layout_path(dir, names[i]).text, &other) == 0)
            buf_printf(&why, "`%s` in its data directory is in the way: move it elsewhere",
                       names[i]);
    }
    if (why.len == 0 && stat(dir, &own) == 0 &&
        lstat(layout_path(dir, "buckets").text, &other) == 0 &&
        (S_ISLNK(other.st_mode) || other.st_dev != own.st_dev))
        buf_printf(&why, "`buckets` in its data directory is a link or a mount point, so it can't "
                         "be replaced: keep the whole directory on one file system");
    const uint64_t needed_bytes = count_own(node) * node->meta->split.plan.child_bytes;
    if (why.len == 0 && check_limits(node, &why) &&
        (needed_bytes == 0 ||
         split_check_disk(datadir_measure_disk(node->config->dir), needed_bytes, &why)))
        meta_record_next(node->meta);
    else
        fail(node, &why);
}

/* The limits are checked again, because the node may have restarted with other settings. */
static void start_replicas(struct node *node)
{
    const struct layout_path next = layout_path(node->config->dir, SPLIT_DIR_NEXT);
    struct buf why = {0};
    if (!check_limits(node, &why) ||
        datadir_make(layout_path(next.text, "buckets").text, &why) != ERR_OK) {
        fail(node, &why);
        return;
    }
    uint32_t children[BUCKET_COUNT_MAX];
    const struct msg_split_plan *plan = &node->meta->split.plan;
    const unsigned count = split_own_children(plan, node->meta->node_index, children);
    log_info(&node->log, "split.copying", "buckets=%lu replicas_here=%u", plan->children, count);
    const uint64_t pause_ms = shares_of(node).cpu_ppm != 0 ? STAGGER_MS : 0;
    for (unsigned i = 0; i < count; i++)
        supervisor_stage(&node->supervisor, children[i], node_now_ms(), i * pause_ms);
    watch_replicas(node); /* A process would soon replace a lost log by an empty one. */
}

/* Open files and the sockets' paths must suffice for the parents and the children together. */
static bool check_limits(const struct node *node, struct buf *why)
{
    const struct meta *meta = node->meta;
    struct config both = *node->config;
    both.bucket.count = (uint32_t)(meta->bucket_count + meta->split.plan.children);
    if (both.bucket.ids_count > 0) {
        buf_printf(why, "bucket.ids is set: start the node without that");
        return false;
    }
    return split_check_count(meta->split.plan.children, meta->bucket_count, meta->partition_count,
                             why) &&
           allowance_check_files(&both, resources_open_files(), why) == ERR_OK &&
           datadir_check_run_dir(&both, why) == ERR_OK;
}

/* Takes `why`, and keeps its first line. The files stay until the plan is cancelled, because the
 * switch may already be decided. */
static void fail(struct node *node, struct buf *why)
{
    const uint8_t *end = memchr(why->ptr, '\n', why->len);
    if (end != NULL)
        why->len = (size_t)(end - why->ptr);
    log_warn(&node->log, "split.failed", "reason=\"%.*s\" effect=\"the plan is cancelled\"",
             (int)why->len, (const char *)why->ptr);
    buf_release(&node->split.failure);
    node->split.failure = *why;
    supervisor_unstage(&node->supervisor);
}

/* --- Leftovers --- */

/* A single node's parents are the only other copy of the events, so they stay until each child has
 * proved that it opens. The replicas come in the order of their buckets. */
static bool do_buckets_serve(const struct node *node, struct span replicas)
{
    struct rec_report_replica replica;
    uint64_t led = 0; /* the buckets below this one have leaders */
    while (rec_next_report_replica(&replicas, &replica) == ERR_OK)
        led += replica.bucket == led && replica.leads;
    bool do_serve = led == node->meta->bucket_count;
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        const struct child_stats *stats = &node->children[i].stats;
        do_serve &= node->supervisor.children[i].released ||
                    (stats->text.len > 0 && !stats->bucket.is_damaged && !stats->bucket.is_holed);
    }
    return do_serve;
}

/* The thread takes no signal, so that life_hold_signals holds them for the whole process. */
static void begin_removal(struct node *node, const char *name)
{
    struct split_removal *removal = &node->split.removal;
    sigset_t all;
    sigset_t before;
    *removal = (struct split_removal){.dir = node->config->dir, .name = name};
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int error = pthread_create(&removal->thread, NULL, remove_in_thread, removal);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error == 0)
        return;
    log_warn(&node->log, "split.not_removed", "directory=%s error=\"%s\"", name, strerror(error));
    removal->name = NULL;
    node->split.retry_ms = node_now_ms() + RETRY_MS;
}

static void *remove_in_thread(void *ctx)
{
    struct split_removal *removal = ctx;
    if (strcmp(removal->name, SPLIT_DIR_PREVIOUS) == 0) {
        removal->result = swap_remove_parents(removal->dir, &removal->error);
        return NULL;
    }
    removal->result =
        datadir_remove(layout_path(removal->dir, removal->name).text, &removal->error);
    if (removal->result == ERR_OK)
        removal->result = datadir_sync_dir(removal->dir, &removal->error);
    return NULL;
}

static void end_removal(struct node *node, uint64_t now_ms)
{
    struct split_removal *removal = &node->split.removal;
    if (removal->name == NULL || pthread_tryjoin_np(removal->thread, NULL) != 0)
        return;
    if (removal->result != ERR_OK) {
        log_warn(&node->log, "split.not_removed", "directory=%s error=\"%.*s\"", removal->name,
                 (int)removal->error.len - 1, (const char *)removal->error.ptr);
        node->split.retry_ms = now_ms + RETRY_MS;
    } else {
        log_info(&node->log, "split.removed", "directory=%s", removal->name);
        if (strcmp(removal->name, SPLIT_DIR_NEXT) == 0)
            meta_forget_next(node->meta);
        else
            meta_forget_previous(node->meta);
    }
    buf_release(&removal->error);
    removal->name = NULL;
}

/* --- netd --- */

static void tell_netd(struct node *node)
{
    const struct meta *meta = node->meta;
    struct node_split *split = &node->split;
    if (meta->saved_plan.len == 0 || !node->children[0].link_up)
        return;
    const bool has_switched = meta->split.parent_generation != GENERATION_NONE;
    struct buf now = {0};
    msg_pack_split_stored(&now,
                          &(struct msg_split_stored){
                              .plan = buf_span(&meta->saved_plan),
                              .has_switched = has_switched,
                              .parent_generation = has_switched ? meta->split.parent_generation : 0,
                              .has_leftovers = split_has_leftovers(&meta->split),
                              .awaits_archive = archive_next_is_awaited(node),
                              .failure = buf_span(&split->failure),
                              .awaits_file = buf_span(&split->files.problem)});
    if (!span_equal(buf_span(&now), buf_span(&split->told)))
        buf_append_span(link_outbox(node->children[0].link), buf_span(&now));
    buf_release(&split->told);
    split->told = now;
}
