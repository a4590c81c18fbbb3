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
#include "supervisor/node/split.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/generation.h"
#include "common/layout.h"
#include "proto/client/control.h"
#include "proto/names.h"
#include "supervisor/node/allowance.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/swap.h"

/* The interval at which the staged replicas, their disk and a running removal are checked. */
#define LOOK_MS 100U
/* The programs are executed at this interval while a plan is open. */
#define EXECUTE_MS 1000U
/* A switch or a removal that the disk has refused is tried again after this time. */
#define RETRY_MS 2000U
/* A new log begins by writing megabytes of zeros. While clients append, the staged replicas start
 * this far apart, so that those writes don't queue up ahead of the clients' syncs. */
#define STAGGER_MS 120U

/* A thread removes DIR/next or DIR/previous. It alone touches `result` and `error` until it ends.
 */
struct split_removal {
    const char *dir;
    const char *name; /* NULL: no removal runs */
    pthread_t thread;
    enum err result;
    struct buf error;
};

/* What the node knows of a split beyond meta.json. */
struct splitter {
    struct split_host host;
    struct buf failure;  /* why the node can't carry out the open plan; empty: it can */
    struct buf switched; /* a split_plan with VERDICT_SWITCH; empty: none has come */
    struct buf told;     /* the last split_stored on this link to netd */
    struct split_removal removal;
    bool children_serve;       /* as in split_facts */
    uint64_t permille, rounds; /* of netd's last report_split */
    uint64_t copied_ms;        /* since when `permille` is 1000; 0: it isn't */
    uint64_t look_ms;          /* when the disk and the removal are examined next */
    uint64_t execute_ms;       /* when launch_check executes the programs next */
    uint64_t retry_ms;         /* what the disk has refused isn't tried before this time */
};

static void try_switch(struct splitter *split, uint64_t now_ms);
static void watch_files(struct splitter *split, uint64_t now_ms);
static void check_restart(struct splitter *split, bool was_held, uint64_t now_ms);
static void watch_replicas(struct splitter *split);
static bool has_log(const struct splitter *split, uint32_t child);
static void explain_loss(uint32_t child, struct buf *why);
static void do_chore(struct splitter *split, bool is_uploading, uint64_t now_ms);
static unsigned count_own(const struct splitter *split);
static void record_next(struct splitter *split);
static void start_replicas(struct splitter *split, uint64_t now_ms);
static bool check_limits(const struct splitter *split, struct buf *why);
static void fail(struct splitter *split, struct buf *why);
static bool do_buckets_serve(const struct splitter *split, struct span replicas);
static void begin_removal(struct splitter *split, const char *name, uint64_t now_ms);
static void *remove_in_thread(void *ctx);
static void end_removal(struct splitter *split, uint64_t now_ms);
static void tell_netd(struct splitter *split);

struct splitter *splitter_new(const struct split_host *host)
{
    struct splitter *split = malloc(sizeof *split);
    ASSERT(split != NULL);
    *split = (struct splitter){.host = *host};
    return split;
}

void splitter_on_plan(struct splitter *split, const struct msg_split_plan *plan, uint64_t now_ms)
{
    struct meta *meta = split->host.meta;
    const struct split_store store = {.generation = meta_has_generation(meta) ? meta->generation
                                                                              : GENERATION_NONE,
                                      .bucket_count = meta->bucket_count,
                                      .partition_count = meta->partition_count};
    const enum split_verdict verdict = split_judge(&meta->split, &store, plan);
    if (verdict == VERDICT_IGNORE || split->host.is_stopping(split->host.ctx) ||
        split->switched.len > 0)
        return;
    if (verdict == VERDICT_SWITCH) {
        msg_pack_split_plan(&split->switched, plan);
        try_switch(split, now_ms);
        return;
    }
    supervisor_unstage(split->host.supervisor);
    split->failure.len = 0;
    split->permille = split->rounds = split->copied_ms = split->look_ms = 0;
    split->execute_ms = 0;
    meta_set_plan(meta, plan);
    log_info(split->host.log, "split.plan", "number=%lu phase=%s buckets=%lu reason=\"%.*s\"",
             plan->number, split_phase_name(plan->phase), plan->children, (int)plan->reason.len,
             (const char *)plan->reason.ptr);
}

void splitter_on_netd(struct splitter *split, uint64_t now_ms)
{
    split->told.len = 0;
    live_files_note_key(split->host.files, split->host.config);
    if (!split->host.is_stopping(split->host.ctx))
        watch_files(split, now_ms);
    tell_netd(split);
}

void splitter_on_log_replaced(struct splitter *split, uint32_t child)
{
    struct buf why = {0};
    explain_loss(child, &why);
    fail(split, &why);
}

bool splitter_wants_report(const struct splitter *split)
{
    const struct split_state *state = &split->host.meta->split;
    return split_is_open(state) || (state->has_previous && !split->children_serve);
}

void splitter_on_report(struct splitter *split, const struct msg_report_reply *report,
                        uint64_t now_ms)
{
    struct span list = report->split;
    struct rec_report_split progress;
    if (rec_next_report_split(&list, &progress) == ERR_OK) {
        split->permille = progress.permille;
        split->rounds = progress.rounds;
    }
    if (split->permille < 1000 || split->copied_ms == 0)
        split->copied_ms = split->permille < 1000 ? 0 : now_ms;
    split->children_serve = do_buckets_serve(split, report->replicas);
}

uint64_t splitter_copied_ms(const struct splitter *split)
{
    return split->copied_ms;
}

void splitter_print_stats(const struct splitter *split, struct buf *out)
{
    const struct split_state *state = &split->host.meta->split;
    const bool is_open = split_is_open(state);
    buf_printf(out,
               "buckets %u\nsplit_open %d\nsplit_percent %lu\nsplit_rounds %lu\n"
               "split_leftovers %d\n",
               split->host.meta->bucket_count, is_open, is_open ? split->permille / 10 : 0,
               is_open ? split->rounds : 0, split_has_leftovers(state));
}

void splitter_fill_spec(const struct splitter *split, uint32_t child, struct process_spec *spec)
{
    ASSERT(split_is_staged(&split->host.meta->split));
    spec->had_log = meta_had_staged_log(split->host.meta, child);
    spec->listed = false;
    spec->sharers = count_own(split);
    spec->config_fd =
        process_config_fd(split->host.config, false, buf_span(&split->host.meta->packed_plan));
}

uint64_t splitter_turn(struct splitter *split, uint64_t now_ms)
{
    if (split->host.is_stopping(split->host.ctx))
        return UINT64_MAX;
    if (split->switched.len > 0) {
        if (now_ms >= split->retry_ms)
            try_switch(split, now_ms);
        return split->retry_ms;
    }
    if (now_ms >= split->look_ms) {
        split->look_ms = now_ms + LOOK_MS;
        end_removal(split, now_ms);
        watch_replicas(split);
        watch_files(split, now_ms);
    }
    if (!split_has_plan(&split->host.meta->split))
        return UINT64_MAX;
    const bool is_uploading = split->host.turn_upload(split->host.ctx);
    if (now_ms >= split->retry_ms)
        do_chore(split, is_uploading, now_ms);
    tell_netd(split);
    const bool is_active = supervisor_has_staged(split->host.supervisor) ||
                           split_is_open(&split->host.meta->split) || split->removal.name != NULL ||
                           split->host.meta->unsaved;
    return is_active ? split->look_ms : UINT64_MAX;
}

/* The parents never take another write, so a node that can't restart or write the file has
 * nothing to do but to try again. */
static void try_switch(struct splitter *split, uint64_t now_ms)
{
    struct msg_split_plan plan;
    struct buf error = {0};
    ASSERT(split_plan_read(buf_span(&split->switched), &plan));
    split->retry_ms = now_ms + RETRY_MS;
    if (!launch_check(split->host.launch, split->host.config, true, &error)) {
        log_error(split->host.log, "split.held",
                  "reason=\"%.*s\" effect=\"the node serves no clients until that is repaired\"",
                  (int)error.len, (const char *)error.ptr);
    } else if (meta_switch(split->host.meta, &plan, &error) == ERR_OK) {
        log_info(split->host.log, "split.switched", "buckets=%lu generation=%s", plan.children,
                 generation_name(plan.next_generation).text);
        split->host.on_switched(split->host.ctx);
    } else {
        log_error(split->host.log, "meta.not_saved",
                  "error=\"%.*s\" effect=\"the node can't switch to the new buckets\"",
                  (int)error.len - 1, (const char *)error.ptr);
    }
    buf_release(&error);
}

/* Looks at the live files while a restart may come, and otherwise drops their copies. */
static void watch_files(struct splitter *split, uint64_t now_ms)
{
    struct live_files *files = split->host.files;
    const bool is_open = split_is_open(&split->host.meta->split);
    const bool was_held = files->problem.len > 0;
    if (is_open || split->host.meta->is_unborn)
        live_files_look(files, split->host.config, split->host.launch->copies);
    else if (split->host.netd_outbox(split->host.ctx) != NULL) /* netd has got the copies. */
        live_files_forget(files, split->host.launch->copies);
    if (is_open && files->problem.len == 0)
        check_restart(split, was_held, now_ms);
    if (is_open && files->problem.len > 0 && !was_held)
        log_warn(split->host.log, "split.held",
                 "reason=\"%.*s\" effect=\"the switch waits until that file is usable\"",
                 (int)files->problem.len, (const char *)files->problem.ptr);
}

/* Adds an obstacle to the restart as the problem of the live files, whose next look clears it. */
static void check_restart(struct splitter *split, bool was_held, uint64_t now_ms)
{
    const struct config *config = split->host.config;
    struct buf *problem = &split->host.files->problem;
    const bool executes = was_held || now_ms >= split->execute_ms;
    if (executes)
        split->execute_ms = now_ms + EXECUTE_MS;
    if (launch_check(split->host.launch, config, executes, problem) &&
        config->archive.url[0] != '\0' &&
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

static void watch_replicas(struct splitter *split)
{
    const struct supervisor *s = split->host.supervisor;
    struct buf why = {0};
    bool is_any_wanted = false;
    for (unsigned i = s->count; i < s->end && why.len == 0; i++) {
        const struct supervised *c = &s->children[i];
        if (c->released)
            continue;
        const struct rec_bucketd_state *state = split->host.state_of(split->host.ctx, i);
        is_any_wanted = true;
        if (c->reported_down || c->unstable)
            buf_printf(&why, "the process of its new bucket %u keeps crashing: its log says why",
                       c->index);
        else if (meta_had_staged_log(split->host.meta, c->index) && !has_log(split, c->index))
            explain_loss(c->index, &why);
        else if (state != NULL && state->is_disk_full)
            buf_printf(&why, "its disk is full: free or add disk space");
    }
    if (why.len > 0 || (is_any_wanted &&
                        !split_check_disk(datadir_measure_disk(split->host.config->dir), 0, &why)))
        fail(split, &why);
}

static bool has_log(const struct splitter *split, uint32_t child)
{
    const struct layout_path next = layout_path(split->host.config->dir, SPLIT_DIR_NEXT);
    return access(layout_path(layout_bucket(next.text, child).text, "segments/newest").text,
                  F_OK) == 0;
}

static void explain_loss(uint32_t child, struct buf *why)
{
    buf_printf(why, "files of its new bucket %u were removed, replaced or cut", child);
}

static void do_chore(struct splitter *split, bool is_uploading, uint64_t now_ms)
{
    const struct split_state *state = &split->host.meta->split;
    const struct split_facts facts = {.is_saved = !split->host.meta->unsaved,
                                      .is_busy = supervisor_has_staged(split->host.supervisor) ||
                                                 is_uploading || split->removal.name != NULL,
                                      .has_failed = split->failure.len > 0,
                                      .has_children = count_own(split) > 0,
                                      .children_serve = split->children_serve};
    switch (split_next_chore(state, &facts)) {
    case CHORE_REMOVE_NEXT:
        begin_removal(split, SPLIT_DIR_NEXT, now_ms);
        break;
    case CHORE_REMOVE_PREVIOUS:
        begin_removal(split, SPLIT_DIR_PREVIOUS, now_ms);
        break;
    case CHORE_RECORD_NEXT:
        record_next(split);
        break;
    case CHORE_START:
        start_replicas(split, now_ms);
        break;
    case CHORE_NONE:
        break;
    }
}

static unsigned count_own(const struct splitter *split)
{
    uint32_t children[BUCKET_COUNT_MAX];
    return split_own_children(&split->host.meta->split.plan, split->host.meta->node_index,
                              children);
}

/* The switch renames DIR/buckets, which fails if that is a mount point, and would leave the
 * parents' files behind if it is a link. */
static void record_next(struct splitter *split)
{
    static const char *const names[] = {SPLIT_DIR_NEXT, SPLIT_DIR_PREVIOUS};
    const char *dir = split->host.config->dir;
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
    const uint64_t needed_bytes = count_own(split) * split->host.meta->split.plan.child_bytes;
    if (why.len == 0 && check_limits(split, &why) &&
        (needed_bytes == 0 ||
         split_check_disk(datadir_measure_disk(split->host.config->dir), needed_bytes, &why)))
        meta_record_next(split->host.meta);
    else
        fail(split, &why);
}

/* The limits are checked again, because the node may have restarted with other settings. */
static void start_replicas(struct splitter *split, uint64_t now_ms)
{
    const struct layout_path next = layout_path(split->host.config->dir, SPLIT_DIR_NEXT);
    struct buf why = {0};
    if (!check_limits(split, &why) ||
        datadir_make(layout_path(next.text, "buckets").text, &why) != ERR_OK) {
        fail(split, &why);
        return;
    }
    uint32_t children[BUCKET_COUNT_MAX];
    const struct msg_split_plan *plan = &split->host.meta->split.plan;
    const unsigned count = split_own_children(plan, split->host.meta->node_index, children);
    log_info(split->host.log, "split.copying", "buckets=%lu replicas_here=%u", plan->children,
             count);
    const uint64_t pause_ms = split->host.has_appends(split->host.ctx) ? STAGGER_MS : 0;
    for (unsigned i = 0; i < count; i++)
        supervisor_stage(split->host.supervisor, children[i], now_ms, i * pause_ms);
    watch_replicas(split); /* A process would soon replace a lost log by an empty one. */
}

/* Open files and the sockets' paths must suffice for the parents and the children together. */
static bool check_limits(const struct splitter *split, struct buf *why)
{
    const struct meta *meta = split->host.meta;
    struct config both = *split->host.config;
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
static void fail(struct splitter *split, struct buf *why)
{
    const uint8_t *end = memchr(why->ptr, '\n', why->len);
    if (end != NULL)
        why->len = (size_t)(end - why->ptr);
    log_warn(split->host.log, "split.failed", "reason=\"%.*s\" effect=\"the plan is cancelled\"",
             (int)why->len, (const char *)why->ptr);
    buf_release(&split->failure);
    split->failure = *why;
    supervisor_unstage(split->host.supervisor);
}

/* --- Leftovers --- */

/* A single node's parents are the only other copy of the events, so they stay until each child has
 * proved that it opens. The replicas come in the order of their buckets. */
static bool do_buckets_serve(const struct splitter *split, struct span replicas)
{
    struct rec_report_replica replica;
    uint64_t led = 0; /* the buckets below this one have leaders */
    while (rec_next_report_replica(&replicas, &replica) == ERR_OK)
        led += replica.bucket == led && replica.leads;
    bool do_serve = led == split->host.meta->bucket_count;
    for (unsigned i = 1; i < split->host.supervisor->count; i++) {
        const struct rec_bucketd_state *state = split->host.state_of(split->host.ctx, i);
        do_serve &= split->host.supervisor->children[i].released ||
                    (state != NULL && !state->is_damaged && !state->is_holed);
    }
    return do_serve;
}

/* The thread takes no signal, so that life_hold_signals holds them for the whole process. */
static void begin_removal(struct splitter *split, const char *name, uint64_t now_ms)
{
    struct split_removal *removal = &split->removal;
    sigset_t all;
    sigset_t before;
    *removal = (struct split_removal){.dir = split->host.config->dir, .name = name};
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int error = pthread_create(&removal->thread, NULL, remove_in_thread, removal);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error == 0)
        return;
    log_warn(split->host.log, "split.not_removed", "directory=%s error=\"%s\"", name,
             strerror(error));
    removal->name = NULL;
    split->retry_ms = now_ms + RETRY_MS;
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

static void end_removal(struct splitter *split, uint64_t now_ms)
{
    struct split_removal *removal = &split->removal;
    if (removal->name == NULL || pthread_tryjoin_np(removal->thread, NULL) != 0)
        return;
    if (removal->result != ERR_OK) {
        log_warn(split->host.log, "split.not_removed", "directory=%s error=\"%.*s\"", removal->name,
                 (int)removal->error.len - 1, (const char *)removal->error.ptr);
        split->retry_ms = now_ms + RETRY_MS;
    } else {
        log_info(split->host.log, "split.removed", "directory=%s", removal->name);
        if (strcmp(removal->name, SPLIT_DIR_NEXT) == 0)
            meta_forget_next(split->host.meta);
        else
            meta_forget_previous(split->host.meta);
    }
    buf_release(&removal->error);
    removal->name = NULL;
}

/* --- netd --- */

static void tell_netd(struct splitter *split)
{
    const struct meta *meta = split->host.meta;
    struct buf *outbox = split->host.netd_outbox(split->host.ctx);
    if (meta->saved_plan.len == 0 || outbox == NULL)
        return;
    const bool has_switched = meta->split.parent_generation != GENERATION_NONE;
    struct buf now = {0};
    msg_pack_split_stored(&now,
                          &(struct msg_split_stored){
                              .plan = buf_span(&meta->saved_plan),
                              .has_switched = has_switched,
                              .parent_generation = has_switched ? meta->split.parent_generation : 0,
                              .has_leftovers = split_has_leftovers(&meta->split),
                              .awaits_archive = split->host.awaits_upload(split->host.ctx),
                              .failure = buf_span(&split->failure),
                              .awaits_file = buf_span(&split->host.files->problem)});
    if (!span_equal(buf_span(&now), buf_span(&split->told)))
        buf_append_span(outbox, buf_span(&now));
    buf_release(&split->told);
    split->told = now;
}
