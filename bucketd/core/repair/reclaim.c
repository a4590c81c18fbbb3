/* Drives the passes of compaction. reclaim.h says what each carries out.
 *
 * The current merge of runs first completes its file, which it would otherwise lose. The phases of
 * a pass are:
 *
 *   LEAVE -> RUNS -> for each segment: PLAN [-> EMPTY -> RELEASE] -> NOTE
 *
 * Planning runs in the core's thread, in short steps. All other work on files runs in one job at a
 * time, paced by `bytes_per_s`.
 *
 * Invariants:
 * - A segment's new file takes its place only after the runs and the lookup tables of tags
 *   (`terms`) have lost the same content. A trimmed event that left its segment first could never
 *   be found in them again.
 * - A pass is recorded only if no segment has failed. After a failure it still goes through the
 *   other segments, and the next pass plans the whole log.
 *
 * `goal` is what NOTE will record, and `done` what the last pass has.
 *
 * A pass without erasures *goes back* before it rewrites a segment: it first empties the settled
 * prepares that lead up to it, from the segment `back_from` to `back_end`. Otherwise a trimmed
 * event would survive in its prepare, where no erasure finds it. Below `clear`, that is done
 * already. */
#include "bucketd/core/repair/reclaim.h"

#include <inttypes.h>

#include "bucketd/core/repair/reclaim_job.h"
#include "bucketd/core/repair/reclaim_plan.h"
#include "bucketd/core/repair/reclaim_timing.h"

#define NS_PER_S 1000000000ULL
/* A plan is made in the core's thread, in steps of about a tenth of a millisecond. The unit of cost
 * is a look at one version. */
#define STEP_COST   2048U
#define STREAM_COST 32U
#define WAIT_NS     1000000U
/* A pass without erasures leaves the newest segment only if that is at least 1/LEFT_PART full. */
#define LEFT_PART 16U
/* A checkpoint (reclaim.h) comes after this many events of `$deletions`. */
#define CHECKPOINT_EVENTS 8192U

static void begin_pass(struct reclaim *reclaim);
static void begin_scope(struct reclaim *reclaim);
static void begin_checkpoint(struct reclaim *reclaim);
static void begin_note(struct reclaim *reclaim);
static void end_pass(struct reclaim *reclaim, uint64_t now, enum err err);
static void step(struct reclaim *reclaim, uint64_t now);
static void keep_open_prepares(struct reclaim *reclaim);
static void begin_segment(struct reclaim *reclaim, uint64_t segment);
static void plan(struct reclaim *reclaim, uint64_t now);
static enum err find_scope(struct reclaim *reclaim);
static enum err plan_some(struct reclaim *reclaim);
static bool must_leave_runs(const struct reclaim *reclaim);
static bool leave_runs(struct reclaim *reclaim);
static enum err check_terms(struct reclaim *reclaim);
static void drop_terms(struct reclaim *reclaim, uint32_t terms);
static enum err terms_dropped(const struct reclaim *reclaim);
static void place(struct reclaim *reclaim, uint64_t now);
static void fail_segment(struct reclaim *reclaim, enum err err);
static void start(struct reclaim *reclaim, enum reclaim_phase phase);
static void on_done(struct job *job);

static bool may_have_tags(const struct segment *part)
{
    const bool is_in_memory = part->index != NULL && !index_in_files(part->index);
    return is_in_memory ? index_term_count(part->index) > 0 : !part->untagged;
}

void reclaim_init(struct reclaim *reclaim, const struct reclaim_config *config)
{
    *reclaim =
        (struct reclaim){.job = {.work = reclaim_job_work, .done = on_done, .kind = JOB_BUILD},
                         .config = *config,
                         .due_ns = UINT64_MAX,
                         .busy_since_ns = UINT64_MAX,
                         .wait.link = PAGER_NO_LINK,
                         .wal = *wal_settings(config->wal)};
}

void reclaim_release(struct reclaim *reclaim)
{
    pager_wait_release(&reclaim->wait);
    segment_compaction_release(&reclaim->compaction);
    scope_release(&reclaim->scope);
    erased_clear(&reclaim->goal);
    buf_release(&reclaim->open);
}

uint64_t reclaim_turn(struct reclaim *reclaim, uint64_t now, bool gives_way)
{
    const struct deletions *deletions = reclaim->config.deletions;
    reclaim_timing_update(reclaim, now);
    if (reclaim->running || reclaim->wait.pending)
        return UINT64_MAX;
    if (gives_way) {
        if (reclaim->phase == RECLAIM_IDLE)
            return UINT64_MAX;
        end_pass(reclaim, now, ERR_AGAIN);
        return now; /* The repair begins in the next turn. */
    }
    if (reclaim->phase == RECLAIM_IDLE && now >= max_u64(reclaim->due_ns, reclaim->not_before_ns)) {
        if (reclaim_timing_yields(reclaim, now))
            return reclaim->yields_until_ns;
        if (!run_jobs_close_file(reclaim->config.runs))
            return UINT64_MAX;
        reclaim->began_ns = now;
        begin_pass(reclaim);
    }
    if (reclaim->phase == RECLAIM_IDLE && now >= reclaim->not_before_ns &&
        deletions->newer >= CHECKPOINT_EVENTS && erasures_count(&deletions->waiting) == 0 &&
        deletions_are_known(deletions)) {
        reclaim->began_ns = now;
        begin_checkpoint(reclaim);
        return UINT64_MAX;
    }
    if (reclaim->phase != RECLAIM_IDLE && now >= reclaim->not_before_ns)
        step(reclaim, now);
    if (reclaim->phase == RECLAIM_IDLE)
        return max_u64(reclaim->due_ns, reclaim->not_before_ns);
    bool waits = reclaim->running || reclaim->wait.pending || reclaim->phase <= RECLAIM_RUNS;
    return waits ? UINT64_MAX : max_u64(now, reclaim->not_before_ns);
}

/* --- a pass --- */

static void begin_pass(struct reclaim *reclaim)
{
    struct deletions *deletions = reclaim->config.deletions;
    struct wal *wal = reclaim->config.wal;
    deletions_begin_pass(deletions, &reclaim->goal);
    reclaim->due_ns = UINT64_MAX;
    reclaim->checkpointed = 0;
    reclaim->goal_rises = deletions->rises;
    reclaim->erases = erasures_count(&deletions->waiting) > 0;
    if (deletions->heritage != deletions->done.heritage) {
        reclaim->erases = true;
        reclaim->goal.heritage = deletions->heritage;
        reclaim->goal.heritage_idx = reclaim->goal.idx;
    }
    /* A heritage alone must not cost a store that never deletes its quarantined logs. */
    reclaim->removes_aside = reclaim->erases && deletions_are_used(deletions);
    const struct segments *segments = reclaim->config.segments;
    reclaim->trims = deletions->rises != reclaim->rises &&
                     (deletions->has_any || segments->may_have_trims || segments->holed);
    reclaim->failed = deletions_are_known(deletions) ? ERR_OK : ERR_CORRUPT;
    reclaim->disk_id = wal_disk_id(wal);
    const bool large = wal_durable(wal).offset >= reclaim->wal.segment_bytes / LEFT_PART;
    const bool leaves = reclaim->erases || (reclaim->trims && large);
    reclaim->end = leaves ? wal_leave(wal) : wal_segment(wal);
    if (reclaim->erases) {
        reclaim->goal.uncut = reclaim->end;
        reclaim->goal.stamp = run_stamp_of(buf_span(&reclaim->goal.fingerprints));
    }
    reclaim->back_end = reclaim->clear = 0;
    reclaim->has_trimmed = false;
    reclaim->phase = RECLAIM_LEAVE;
    begin_scope(reclaim);
}

/* Chooses the first segment of the scope. Trimmed events in the log's newest segment had to wait,
 * whenever they were trimmed. A pass with trims therefore plans all segments since the last such
 * pass. A pass that minds tags needs all trims since the last pass with erasures, including those
 * that passes in between have left. */
static void begin_scope(struct reclaim *reclaim)
{
    struct deletions *deletions = reclaim->config.deletions;
    const struct segments *segments = reclaim->config.segments;
    const struct erased *done = &deletions->done;
    reclaim->minds_tags = false;
    for (uint32_t i = 0; reclaim->erases && i < segments->count; i++)
        reclaim->minds_tags |= may_have_tags(&segments->list[i]);
    reclaim->trims |= reclaim->minds_tags;

    uint64_t from = reclaim->has_failed ? 0 : reclaim->end;
    if (reclaim->trims)
        from = min_u64(from, done->planned_end);
    if (reclaim->minds_tags)
        from = min_u64(from, done->minds_tags ? done->uncut : 0);
    scope_begin(&reclaim->scope, &deletions->touched, from);
    if (reclaim->minds_tags || (reclaim->trims && reclaim->rises == UINT64_MAX))
        scope_find_trims(&reclaim->scope, reclaim->end);

    if (reclaim->trims)
        reclaim->goal.planned_end = (uint32_t)min_u64(reclaim->end, INT32_MAX);
    reclaim->goal.minds_tags |= reclaim->erases;
    reclaim->has_failed = false;
}

/* The next full pass stays due when it was, and still finds the trims. The entry that is reported
 * as erased stays too, because the archive checks its objects whenever that entry rises. */
static void begin_checkpoint(struct reclaim *reclaim)
{
    struct deletions *deletions = reclaim->config.deletions;
    reclaim->checkpointed += deletions->newer;
    deletions_begin_pass(deletions, &reclaim->goal);
    reclaim->goal.idx = deletions->done.idx;
    reclaim->goal_rises = reclaim->rises;
    reclaim->erases = reclaim->removes_aside = reclaim->trims = false;
    reclaim->disk_id = wal_disk_id(reclaim->config.wal);
    begin_note(reclaim);
}

/* Lists the editions that the catalog knows, which are those that the pass has relied on. The job
 * reads the others. */
static void begin_note(struct reclaim *reclaim)
{
    const struct segments *segments = reclaim->config.segments;
    const uint64_t sealed = wal_durable(reclaim->config.wal).segment;
    for (const struct segment *part = segments->list; part->number < sealed; part++) {
        const struct erased_edition noted = {
            .segment = part->number, .edition = part->has_edition ? part->edition : EDITION_UNREAD};
        if (part->number != part[1].number)
            BUF_PUSH(struct erased_edition, &reclaim->goal.editions, noted);
    }
    start(reclaim, RECLAIM_NOTE);
}

static void end_pass(struct reclaim *reclaim, uint64_t now, enum err err)
{
    const struct env *env = reclaim->config.env;
    run_jobs_end_compaction(reclaim->config.runs);
    if (reclaim->compaction.rewrite.disk != NULL) {
        segment_compaction_release(&reclaim->compaction);
        const enum err removed = rewrite_remove(env->disk);
        (void)removed; /* The next new file would replace it anyway. */
    }
    segment_compaction_release(&reclaim->compaction);
    scope_release(&reclaim->scope);
    reclaim->phase = RECLAIM_IDLE;
    reclaim->has_dropped_terms = false;
    reclaim->lacks_room = err == ERR_FULL;
    if (err != ERR_OK) {
        reclaim_timing_on_failed(reclaim, now, err);
        return;
    }
    reclaim_timing_on_done(reclaim, now);
    reclaim->rises = reclaim->goal_rises;
    reclaim->config.runs->config.runs->stamp = reclaim->goal.stamp;
    reclaim->trusts_runs |= reclaim->erases && reclaim->minds_tags;
    if (reclaim->erases)
        reclaim->config.on_erased(reclaim->config.ctx, reclaim->goal.idx);
    log_debug(env->log, "deletion.done", "idx=%" PRIu64, reclaim->goal.idx);
    deletions_end_pass(reclaim->config.deletions, &reclaim->goal);
}

static void step(struct reclaim *reclaim, uint64_t now)
{
    if (reclaim->phase == RECLAIM_LEAVE) {
        reclaim->lacks_room = wal_disk_full(reclaim->config.wal);
        if (wal_durable(reclaim->config.wal).segment < reclaim->end)
            return;
        keep_open_prepares(reclaim);
        if (reclaim->erases)
            run_jobs_erase(reclaim->config.runs, &reclaim->config.deletions->waiting,
                           RUNS_ANY_SEGMENT, reclaim->config.bytes_per_s);
        reclaim->phase = RECLAIM_RUNS;
    }
    if (reclaim->phase == RECLAIM_RUNS && !reclaim->has_trimmed) {
        const enum err err = reclaim->erases ? run_jobs_erased(reclaim->config.runs) : ERR_OK;
        if (err == ERR_AGAIN)
            return;
        reclaim->failed = reclaim->failed != ERR_OK ? reclaim->failed : err;
        begin_segment(reclaim, reclaim->erases || reclaim->trims ? 0 : reclaim->end);
    }
    if (reclaim->phase == RECLAIM_PLAN) {
        plan(reclaim, now);
        return;
    }
    if (must_leave_runs(reclaim) && !leave_runs(reclaim))
        return;
    if (reclaim->compaction.state == COMPACTION_WRITTEN)
        place(reclaim, now);
    else
        start(reclaim,
              reclaim->compaction.state == COMPACTION_NEEDLESS ? RECLAIM_RELEASE : RECLAIM_EMPTY);
}

/* Lists the prepares that must keep their content. The pass's segments are sealed, so each of
 * their prepares either has a hold (it is still open), or is settled for good. */
static void keep_open_prepares(struct reclaim *reclaim)
{
    const struct holds *holds = reclaim->config.holds;
    struct erased *goal = &reclaim->goal;
    buf_release(&reclaim->open);
    for (const struct hold *hold = TAILQ_FIRST(&holds->all);
         hold != NULL && hold->at.segment < reclaim->end; hold = TAILQ_NEXT(hold, by_age)) {
        const struct kept_prepare kept = {hold->idx, hold->prepare.transaction_id};
        buf_append(&reclaim->open, &kept, sizeof kept);
        goal->uncut = min_u64(goal->uncut, hold->at.segment);
    }
    reclaim->kept = (struct kept){.list = BUF_ITEMS(struct kept_prepare, &reclaim->open),
                                  .count = BUF_COUNT(struct kept_prepare, &reclaim->open),
                                  .all = holds->incomplete};
    if (holds->incomplete && reclaim->erases)
        reclaim->failed = ERR_CORRUPT;
}

/* --- a segment --- */

static void begin_segment(struct reclaim *reclaim, uint64_t segment)
{
    const struct segments *segments = reclaim->config.segments;
    const uint64_t seed = segments->config.hash_seed;
    uint32_t part = 0;
    reclaim->phase = RECLAIM_PLAN;
    reclaim->cursor = (struct stream_cursor){.segment = segment};
    reclaim->version = 0;
    reclaim->has_trimmed = false;
    reclaim->back_end = segment < reclaim->back_end ? reclaim->back_end : 0;
    segment_compaction_release(&reclaim->compaction);
    reclaim->compaction = (struct segment_compaction){
        .config = reclaim->wal,
        .segment = segment,
        .disk_id = reclaim->disk_id,
        .hash_seed = seed,
        .plan.seed = seed,
        .sample.seed = seed + reclaim->goal.idx,
        .kept = reclaim->kept,
        .is_only_copy = !wal_config_replicated(&reclaim->wal),
        .minds_tags = reclaim->minds_tags && segments_find_part(segments, segment, &part) &&
                      may_have_tags(&segments->list[part]),
        .minds_cuts = (reclaim->erases || reclaim->back_end > 0) &&
                      segment >= reclaim->config.deletions->done.uncut,
    };
}

static void plan(struct reclaim *reclaim, uint64_t now)
{
    struct pager *pager = reclaim->config.segments->config.pager;
    const uint64_t used_ns = env_cpu_ns(reclaim->config.env);
    pager_enter(pager, &reclaim->wait);
    const enum err err = scope_is_known(&reclaim->scope) ? plan_some(reclaim) : find_scope(reclaim);
    pager_leave(pager, err == ERR_AGAIN);
    if (err == ERR_AGAIN || reclaim->running)
        return;
    const enum err outcome = reclaim->failed != ERR_OK ? reclaim->failed : terms_dropped(reclaim);
    if (reclaim->cursor.segment < reclaim->end) {
        reclaim_timing_charge(reclaim, now, env_cpu_ns(reclaim->config.env) - used_ns, now);
    } else if (reclaim->failed == ERR_OK && outcome == ERR_AGAIN) {
        reclaim->not_before_ns = now + WAIT_NS;
    } else if (outcome != ERR_OK) {
        end_pass(reclaim, now, outcome);
    } else {
        reclaim->is_whole = reclaim->config.is_whole(reclaim->config.ctx);
        begin_note(reclaim);
    }
}

/* find_scope and plan_some fail only with the pager's ERR_AGAIN. */
static enum err find_scope(struct reclaim *reclaim)
{
    struct segments *segments = reclaim->config.segments;
    for (uint32_t cost = 0; cost < STEP_COST && !scope_is_known(&reclaim->scope);
         cost += STREAM_COST) {
        const enum err err = scope_step(&reclaim->scope, segments);
        if (err != ERR_OK)
            return err;
        pager_progress(segments->config.pager);
    }
    return ERR_OK;
}

static enum err plan_some(struct reclaim *reclaim)
{
    struct stream_cursor *cursor = &reclaim->cursor;
    struct segment_compaction *compaction = &reclaim->compaction;
    for (uint32_t cost = 0; cost < STEP_COST && cursor->segment < reclaim->end; cost++) {
        if (reclaim_plan_next_version(reclaim))
            continue;
        cost += STREAM_COST;
        const struct stream_cursor before = *cursor;
        enum err err = reclaim_plan_next_stream(reclaim);
        if (err == ERR_NOTFOUND && check_terms(reclaim) == ERR_AGAIN)
            err = ERR_AGAIN;
        if (err == ERR_OK) {
            pager_progress(reclaim->config.segments->config.pager);
        } else if (err == ERR_AGAIN) {
            *cursor = before;
            return err;
        } else if (err == ERR_NOTFOUND && (compaction->planned > 0 || compaction->minds_cuts)) {
            struct env *env = reclaim->config.env;
            compaction->edition = wal_new_disk_id(env);
            /* used if the old header is damaged */
            compaction->start.begun_ms = env->ops->clock_ms(env);
            start(reclaim, RECLAIM_EMPTY);
            return ERR_OK;
        } else {
            if (err != ERR_NOTFOUND)
                fail_segment(reclaim, err);
            begin_segment(reclaim, cursor->segment + 1);
        }
    }
    return ERR_OK;
}

/* A run that was put back from a copy of the directory may have trimmed events that its segment has
 * lost since. The pass's stamp, which NOTE writes into the runs to show that they don't predate
 * it, would vouch for that run, so the first pass after a start that promises the end of trimmed
 * events with tags also takes those from the runs. */
static bool must_leave_runs(const struct reclaim *reclaim)
{
    const bool doubts_runs = reclaim->minds_tags && !reclaim->trusts_runs;
    return reclaim->has_trimmed &&
           (reclaim->compaction.state == COMPACTION_WRITTEN ||
            (reclaim->compaction.state == COMPACTION_NEEDLESS && doubts_runs));
}

/* Takes the planned events out of the runs. Returns true once no run has their content. */
static bool leave_runs(struct reclaim *reclaim)
{
    struct segment_compaction *compaction = &reclaim->compaction;
    if (reclaim->phase != RECLAIM_RUNS)
        run_jobs_erase(reclaim->config.runs, &compaction->plan, compaction->segment,
                       reclaim->config.bytes_per_s);
    const enum err err = run_jobs_erased(reclaim->config.runs);
    reclaim->phase = err == ERR_AGAIN ? RECLAIM_RUNS : RECLAIM_EMPTY;
    reclaim->has_trimmed = err == ERR_AGAIN;
    if (err != ERR_OK && err != ERR_AGAIN) {
        fail_segment(reclaim, err);
        compaction->state = COMPACTION_NEEDLESS;
    }
    return err == ERR_OK;
}

/* Drops a table of terms that counts other terms than the current segment. A repair just before a
 * crash, or an older version, may have left such a table. The only error is the pager's
 * ERR_AGAIN. */
static enum err check_terms(struct reclaim *reclaim)
{
    const struct segments *segments = reclaim->config.segments;
    struct index_counts counts = {.terms = UINT32_MAX};
    uint32_t i = 0;
    if (reclaim->config.terms->tables->count == 0 ||
        !segments_find_part(segments, reclaim->cursor.segment, &i))
        return ERR_OK;
    const struct segment *segment = &segments->list[i];
    const struct format_salt salt = wal_salt(&reclaim->wal, segment->number);
    if (segment->index != NULL && !index_in_files(segment->index))
        counts.terms = segment->damaged ? UINT32_MAX : index_term_count(segment->index);
    else if (index_peek(&segments->config.pager->disk, &salt, &counts) == ERR_AGAIN)
        return ERR_AGAIN;
    drop_terms(reclaim, counts.terms);
    pager_progress(segments->config.pager);
    return ERR_OK;
}

static void drop_terms(struct reclaim *reclaim, uint32_t terms)
{
    reclaim->has_dropped_terms |=
        table_jobs_drop_erased(reclaim->config.terms, (uint32_t)reclaim->cursor.segment, terms);
}

/* Returns ERR_OK if no file of a dropped table is left, ERR_AGAIN while some are being removed, and
 * ERR_IO if one can't be. */
static enum err terms_dropped(const struct reclaim *reclaim)
{
    const enum err err = table_jobs_swept(reclaim->config.terms);
    return err == ERR_OK || err == ERR_AGAIN ? err : ERR_IO;
}

/* Puts the new file in the old one's place, once the segment's table of terms is gone and the
 * bucket allows it. A failed exchange is fatal, because only a start can complete or undo it. */
static void place(struct reclaim *reclaim, uint64_t now)
{
    struct segment_compaction *compaction = &reclaim->compaction;
    struct env *env = reclaim->config.env;
    const struct index *written = compaction->rewrite.index;
    drop_terms(reclaim, written != NULL ? index_term_count(written) : UINT32_MAX);
    const enum err dropped = terms_dropped(reclaim);
    if (dropped == ERR_IO) {
        fail_segment(reclaim, dropped);
        compaction->state = COMPACTION_NEEDLESS;
        return;
    }
    if (dropped == ERR_AGAIN ||
        !reclaim->config.may_replace(reclaim->config.ctx, compaction->segment)) {
        reclaim->not_before_ns = now + 10ULL * WAIT_NS;
        return;
    }
    struct index *index = NULL;
    const uint64_t before = compaction->footer.data_end,
                   after = compaction->rewrite.batch.at.offset;
    const enum err err = rewrite_exchange(&compaction->rewrite, &index);
    if (err != ERR_OK) {
        reclaim->not_before_ns = UINT64_MAX;
        env->ops->fatal(env, err, "exchange of a segment that was written anew");
        return;
    }
    log_info(env->log, "segment.emptied", "segment=%" PRIu64 " bytes=%" PRIu64 " before=%" PRIu64,
             compaction->segment, after, before);
    if (compaction->corrupt != NULL)
        log_warn(env->log, "segment.purged",
                 "segment=%" PRIu64 " effect=\"erased content is gone, the corruption stays\"",
                 compaction->segment);
    if (reclaim->back_end == 0)
        reclaim->clear = compaction->segment + 1;
    reclaim->segments++;
    reclaim->freed_bytes += before - min_u64(before, after);
    wal_on_resized(reclaim->config.wal, before, after);
    reclaim->config.on_replaced(reclaim->config.ctx, compaction->segment, index);
    start(reclaim, RECLAIM_RELEASE);
}

/* Segments that keep little may still find room on a full disk, so the pass goes on. */
static void fail_segment(struct reclaim *reclaim, enum err err)
{
    log_event(reclaim->config.env->log, retry_warns(&reclaim->retry, err) ? LOG_WARN : LOG_DEBUG,
              "segment.not_emptied", "segment=%" PRIu64 " error=%s", reclaim->cursor.segment,
              err_name(err));
    if (reclaim->failed != ERR_FULL)
        reclaim->failed = err;
    if (err == ERR_CORRUPT || err == ERR_NOTFOUND)
        reclaim->config.on_damage(reclaim->config.ctx, reclaim->cursor.segment);
}

/* --- jobs --- */

static void start(struct reclaim *reclaim, enum reclaim_phase phase)
{
    struct env *env = reclaim->config.env;
    reclaim->phase = phase;
    reclaim->running = true;
    reclaim->not_before_ns = env->ops->now_ns(env);
    env_start_job(env, &reclaim->job);
}

static void on_done(struct job *job)
{
    struct reclaim *reclaim = (struct reclaim *)job;
    struct env *env = reclaim->config.env;
    reclaim->running = false;
    if (reclaim->phase == RECLAIM_NOTE) {
        end_pass(reclaim, env->ops->now_ns(env), reclaim->err);
        return;
    }
    if (reclaim->err != ERR_OK)
        fail_segment(reclaim, reclaim->err);
    if (reclaim->phase == RECLAIM_RELEASE) {
        const bool goes_back =
            reclaim->cursor.segment == reclaim->back_end && reclaim->back_end > 0;
        begin_segment(reclaim, goes_back ? reclaim->back_from : reclaim->cursor.segment + 1);
        return;
    }
    if (reclaim_must_go_back(reclaim)) {
        reclaim->back_end = reclaim->clear = reclaim->cursor.segment;
        reclaim->compaction.state = COMPACTION_NEEDLESS;
    }
    if (reclaim->err != ERR_OK)
        reclaim->compaction.state = COMPACTION_NEEDLESS;
    /* not_before_ns is when the piece began, so this paces the pass. */
    const uint64_t began_ns = reclaim->not_before_ns, bytes = reclaim->compaction.piece_bytes;
    reclaim_timing_charge(reclaim, began_ns, job->cpu_ns,
                          began_ns + (bytes * NS_PER_S / reclaim->config.bytes_per_s));
}
