/* Plans the background jobs on a bucket's sorted runs, does them, and applies their results.
 *
 * The setting `content` says what runs have: copies of events, only their addresses, or nothing,
 * which turns them off. A job only reads the list of the runs. Its result changes that list
 * afterwards, in the bucket's thread. Lookups stop using runs as soon as one is void, and give_way
 * drops it, with all later runs, when no job runs. Merges then rebuild them. */
#include "bucketd/core/runs/jobs.h"

#include <inttypes.h>

#include "bucketd/core/runs/policy.h"

/* A flush of the log waits for what has gone to the disk before it, so pieces are small. */
#define PIECE_BYTES       (256U << 10)
#define CHECK_PIECE_BYTES (4U << 20)
#define BATCH_ERASURES    256U
/* A compaction erases from all runs (RUNS_ANY_SEGMENT), and takes out trimmed events segment by
 * segment. It drops the runs once such trimming in place has cost more than rebuilding them, which
 * reads and writes their size (REBUILD_COST). It allows a file's size divided by SMALL_PART on top,
 * since a rebuild never pays for less. */
#define REBUILD_COST 2U
#define SMALL_PART   16U
/* A merge's memory for each input segment is the index cache's size divided by MEMORY_PART, within
 * these bounds. */
#define MEMORY_PART      16U
#define MEMORY_BYTES_MIN (4U << 10)
#define MEMORY_BYTES_MAX (8U << 20)

static bool has_files(const struct scheduler *scheduler);
static uint64_t drop_all(struct scheduler *scheduler);
static void give_way(struct scheduler *scheduler, bool may_merge);
static enum err sweep(struct scheduler *scheduler, struct disk *disk);
static enum err plan_erasure(struct scheduler *scheduler);
static enum err erase(struct scheduler *scheduler, struct disk *disk);
static uint64_t on_erased(struct scheduler *scheduler, enum err err);
static enum err plan_merge(struct scheduler *scheduler);
static enum err choose_merge(struct runs *runs);
static bool has_room(const struct run_jobs *jobs);
static enum err merge_piece(struct scheduler *scheduler, struct disk *disk);
static uint64_t on_merged(struct scheduler *scheduler, enum err err);
static void on_unreadable(struct runs *runs, const struct merge_input *input, enum err err);
static void end_merge(struct run_jobs *jobs, bool leaves_files);
static enum err plan_check(struct scheduler *scheduler);
static enum err check_piece(struct scheduler *scheduler, struct disk *disk);
static uint64_t on_checked(struct scheduler *scheduler, enum err err);

static const struct scheduler_ops run_ops = {
    .erase = {plan_erasure, erase, on_erased, JOB_BUILD, NULL},
    .sweep = {NULL, sweep, NULL, JOB_BUILD, "runs.not_removed"},
    .merge = {plan_merge, merge_piece, on_merged, JOB_MERGE, "run.not_merged"},
    .check = {plan_check, check_piece, on_checked, JOB_BUILD, NULL},
    .has_files = has_files,
    .drop_all = drop_all,
    .give_way = give_way,
    .removal = "runs.removed",
    .removal_effect = "loads are slower",
};

_Static_assert(offsetof(struct run_jobs, scheduler) == 0, "a scheduler is its owner");

static struct run_jobs *jobs_of(struct scheduler *scheduler)
{
    return (struct run_jobs *)scheduler;
}

static bool compresses(const struct runs *runs)
{
    return wal_settings(runs->segments->config.wal)->compression;
}

void run_jobs_init(struct run_jobs *jobs, const struct run_jobs_config *config,
                   const struct scheduler_config *scheduling)
{
    *jobs = (struct run_jobs){.config = *config};
    scheduler_init(&jobs->scheduler, scheduling, &run_ops);
}

void run_jobs_open(struct run_jobs *jobs)
{
    const enum run_content content = jobs->config.content;
    jobs->scheduler.has_leftovers =
        runs_open(jobs->config.runs, content != RUN_CONTENT_NONE, content == RUN_CONTENT_EVENTS);
}

void run_jobs_release(struct run_jobs *jobs)
{
    run_merge_free(jobs->merge);
    run_erasures_clear(&jobs->batch);
}

uint64_t run_jobs_turn(struct run_jobs *jobs, uint64_t now_ns, bool may_merge)
{
    const struct runs *runs = jobs->config.runs;
    const bool are_wanted = jobs->config.content != RUN_CONTENT_NONE;
    struct merge_backlog backlog = {0};
    if (are_wanted) {
        backlog.uncovered = runs_uncovered(runs);
        backlog.overdue = merge_policy_overdue(runs, runs_end(runs) + backlog.uncovered);
    }
    merge_pace_set_backlog(jobs->scheduler.config.pace, MERGE_RUNS, backlog);
    return scheduler_turn(&jobs->scheduler, now_ns, may_merge && are_wanted);
}

bool run_jobs_close_file(struct run_jobs *jobs)
{
    if (jobs->merge != NULL)
        jobs->merge->is_closing = jobs->scheduler.hurries = true;
    return jobs->merge == NULL;
}

void run_jobs_erase(struct run_jobs *jobs, const struct erasures *erasures, uint64_t segment,
                    uint64_t bytes_per_s)
{
    jobs->erasures = erasures;
    jobs->erasures_at = 0;
    jobs->erased_segment = segment;
    scheduler_erase(&jobs->scheduler, bytes_per_s);
}

void run_jobs_end_compaction(struct run_jobs *jobs)
{
    jobs->scheduler.is_erasing = false;
    jobs->erasures = NULL;
    jobs->trim_bytes = 0;
}

void run_jobs_on_repaired(struct run_jobs *jobs, uint64_t segment)
{
    if (jobs->config.content == RUN_CONTENT_EVENTS)
        runs_on_outdated(jobs->config.runs, segment);
}

/* Hashes have 32 bits, so the hash that a merge has reached gives its percentage. */
struct merge_progress run_jobs_progress(const struct run_jobs *jobs)
{
    const struct runs *runs = jobs->config.runs;
    const struct run *oldest = &runs->outputs[0];
    if (runs->output_count == 0) {
        const struct merge_choice due = merge_policy_choose(runs, (struct merge_candidates){0});
        return (struct merge_progress){.segments =
                                           jobs->scheduler.lacks_room ? 0 : due.to - due.from};
    }
    const uint64_t hash = runs->output_count == 1 ? jobs->merged_hash : 0;
    return (struct merge_progress){.segments = oldest->to - oldest->from,
                                   .percent = 100 * max_u64(hash, run_hash_end(oldest)) >> 32};
}

bool run_jobs_are_merging(const struct run_jobs *jobs)
{
    const struct runs *runs = jobs->config.runs;
    const struct merge_candidates log = {.segments = runs_uncovered(runs)};
    return jobs->config.content != RUN_CONTENT_NONE && !jobs->scheduler.lacks_room &&
           merge_policy_choose(runs, log).action != MERGE_NOTHING;
}

/* --- removals --- */

static bool has_files(const struct scheduler *scheduler)
{
    const struct run_jobs *jobs = (const struct run_jobs *)scheduler;
    return runs_have_files(jobs->config.runs) || jobs->merge != NULL;
}

static uint64_t drop_all(struct scheduler *scheduler)
{
    struct runs *runs = jobs_of(scheduler)->config.runs;
    const uint64_t bytes = runs->void_from != 0 ? runs->bytes : 0;
    runs_void(runs, 0);
    return bytes;
}

/* A merge that must stop loses its current file, and later resumes behind the one before. */
static void give_way(struct scheduler *scheduler, bool may_merge)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    struct runs *runs = jobs->config.runs;
    const bool is_void = runs->void_from != UINT64_MAX;
    if (jobs->merge != NULL && (is_void || !may_merge))
        jobs->merge->is_cancelled = true;
    if (scheduler->work != NULL)
        return;
    if (jobs->merge != NULL && jobs->merge->is_cancelled)
        end_merge(jobs, true);
    if (is_void) {
        scheduler->has_leftovers |= runs_have_files(runs);
        runs_drop_void(runs);
    }
}

static enum err sweep(struct scheduler *scheduler, struct disk *disk)
{
    return runs_sweep(jobs_of(scheduler)->config.runs, disk);
}

/* --- erasures --- */

static enum err plan_erasure(struct scheduler *scheduler)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    struct runs *runs = jobs->config.runs;
    const uint64_t segment = jobs->batch_segment = jobs->erased_segment;
    const uint64_t end = runs_end(runs) + runs_merged_segments(runs);
    const bool has_content = runs_have_files(runs) && jobs->config.content == RUN_CONTENT_EVENTS &&
                             (segment == RUNS_ANY_SEGMENT || segment < end);
    uint32_t count = 0;
    while (
        has_content && count < BATCH_ERASURES &&
        run_erasures_take(&jobs->batch, &runs->segments->salt, jobs->erasures, &jobs->erasures_at))
        count++;
    jobs->batch.compresses = compresses(runs);
    runs->is_rewritten = count > 0;
    return count > 0 ? ERR_OK : ERR_NOTFOUND;
}

/* A run that fails is dropped with all that reach beyond its start. The others must still be erased
 * from, so a failure doesn't end the batch. */
static enum err erase(struct scheduler *scheduler, struct disk *disk)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    const struct runs *runs = jobs->config.runs;
    const uint64_t segment = jobs->batch_segment;
    enum err result = ERR_OK;
    for (uint32_t i = 0; i < runs_any_count(runs); i++) {
        const struct run *run = runs_any(runs, i);
        const bool is_dropped = result != ERR_OK && run->to > jobs->failed->from;
        const bool has_events =
            segment == RUNS_ANY_SEGMENT || (segment >= run->from && segment < run->to);
        if (is_dropped || !has_events)
            continue;
        enum err err = ERR_OK;
        for (size_t k = 0; err == ERR_OK && k < run_file_count(run); k++)
            err = run_erase(disk, run_file_at(run, k), &jobs->batch);
        if (err != ERR_OK) {
            jobs->failed = run;
            result = err;
        }
    }
    return result;
}

static uint64_t on_erased(struct scheduler *scheduler, enum err err)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    struct runs *runs = jobs->config.runs;
    const uint64_t cost = jobs->batch.cost_bytes;
    runs->is_rewritten = false;
    pager_forget(runs->segments->config.pager, RUNS_DIR); /* Reads may hold old slots. */
    if (err != ERR_OK)
        runs_on_damage(runs, jobs->failed, err);
    run_erasures_clear(&jobs->batch);
    if (!scheduler->is_erasing || jobs->batch_segment == RUNS_ANY_SEGMENT)
        return cost;
    jobs->trim_bytes += cost;
    if (jobs->trim_bytes > REBUILD_COST * runs->bytes + jobs->config.file_bytes / SMALL_PART)
        runs_on_outdated(runs, jobs->batch_segment);
    return cost;
}

/* --- merges --- */

static enum err plan_merge(struct scheduler *scheduler)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    struct runs *runs = jobs->config.runs;
    const enum err err = jobs->merge == NULL ? choose_merge(runs) : ERR_OK;
    if (err != ERR_OK)
        return err;
    if (!has_room(jobs)) {
        end_merge(jobs, jobs->merge != NULL);
        return ERR_FULL;
    }
    const uint64_t memory = runs->segments->config.index_bytes_max / MEMORY_PART;
    const struct run_settings settings = {
        .has_copies = jobs->config.content == RUN_CONTENT_EVENTS,
        .compresses = compresses(runs),
        .file_bytes = jobs->config.file_bytes,
        .memory_bytes = min_u64(max_u64(memory, MEMORY_BYTES_MIN), MEMORY_BYTES_MAX)};
    if (jobs->merge == NULL)
        jobs->merge = run_merge_new(runs, &settings);
    scheduler->job.segment = runs_end(runs);
    scheduler->job.indexes = runs_merged_segments(runs);
    return ERR_OK;
}

/* Counts the segments behind the runs whose indexes are in files, as far as the policy cares. */
static uint64_t count_mergeable(const struct runs *runs)
{
    const struct segments *segments = runs->segments;
    uint64_t count = 0;
    for (uint64_t i = runs_end(runs); i + 1 < segments->count; i++) {
        const struct index *index = segments->list[i].index;
        if ((index != NULL && !index_in_files(index)) || ++count == MERGE_POLICY_MANY_SEGMENTS)
            break;
    }
    return count;
}

/* Returns ERR_OK if the newest output is to get its next file. */
static enum err choose_merge(struct runs *runs)
{
    const uint64_t log_bytes = wal_written_bytes(runs->segments->config.wal);
    /* Runs with a quarter more bytes than the log keep trimmed events, and are *bloated*. A log
     * that has lost data is smaller, too, and then the runs may have the only copy of it. */
    const bool are_bloated =
        runs->copied_bytes > log_bytes + log_bytes / 4 && !runs->segments->lacks_data;
    const struct merge_candidates log = {count_mergeable(runs), are_bloated};
    const struct merge_choice choice = merge_policy_choose(runs, log);
    if (choice.action == MERGE_REBUILD) {
        runs_void(runs, 0);
        return ERR_CHANGED;
    }
    if (choice.action == MERGE_BEGIN)
        runs_begin_merge(runs, choice.from, choice.to);
    /* A segment's index that the merge needs may not be in files yet after a start. */
    const bool is_ready = runs->output_count > 0 && log.segments >= runs_merged_segments(runs);
    return is_ready ? ERR_OK : ERR_NOTFOUND;
}

/* A file is begun only if the free disk space is well above the reserve, and the first one only if
 * all runs will fit. Otherwise they would be built and removed in turn. */
static bool has_room(const struct run_jobs *jobs)
{
    const struct runs *runs = jobs->config.runs;
    const uint64_t reserve = jobs->scheduler.config.reserve_bytes;
    const uint64_t log_bytes = wal_written_bytes(runs->segments->config.wal);
    uint64_t wanted = jobs->merge != NULL ? reserve + reserve / 4 : 2 * reserve;
    if (jobs->merge == NULL && !runs_have_files(runs))
        /* Runs of addresses are estimated at an eighth of the log. */
        wanted += jobs->config.content == RUN_CONTENT_EVENTS ? log_bytes : log_bytes / 8;
    return scheduler_has_room(&jobs->scheduler, wanted);
}

static enum err merge_piece(struct scheduler *scheduler, struct disk *disk)
{
    const struct run_jobs *jobs = jobs_of(scheduler);
    const uint64_t bytes = min_u64(PIECE_BYTES, jobs->merge->settings.file_bytes / 2);
    const enum err err = run_merge_piece(jobs->merge, disk, bytes);
    return err != ERR_OK && jobs->merge->is_cancelled ? ERR_AGAIN : err;
}

static uint64_t on_merged(struct scheduler *scheduler, enum err err)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    struct runs *runs = jobs->config.runs;
    struct run_merge *merge = jobs->merge;
    const uint64_t bytes = merge->read_bytes;
    for (uint32_t i = 0; i < merge->input_count; i++) {
        struct sorter *sorter = &merge->inputs[i].sorter;
        if (sorter->met_damage)
            jobs->config.on_damage(jobs->config.ctx, sorter->salt.segment);
        sorter->met_damage = false;
    }
    jobs->merged_bytes += bytes;
    jobs->merged_hash = merge->hash;
    if (merge->failed != NULL && !merge->is_cancelled)
        on_unreadable(runs, merge->failed, err);
    if (merge->file != NULL) {
        const struct run_header *header = &merge->file->header;
        if (header->hash_end == RUN_HASH_END)
            log_debug(scheduler->config.env->log, "run.merged", "from=%" PRIu64 " to=%" PRIu64,
                      header->id.from, header->id.to);
        jobs->merges += header->hash_end == RUN_HASH_END;
        retry_on_success(&scheduler->merge_retry);
        runs_add_merged(runs, merge->file);
        merge->file = NULL;
        end_merge(jobs, merge->inputs[0].run != NULL);
    } else if (err != ERR_OK) {
        end_merge(jobs, true);
    }
    return bytes;
}

/* A corrupt input is rebuilt, as when a read meets it. */
static void on_unreadable(struct runs *runs, const struct merge_input *input, enum err err)
{
    struct segments *segments = runs->segments;
    uint32_t i;
    if (input->run != NULL) {
        runs_on_damage(runs, input->run, err);
    } else if (err == ERR_CORRUPT && segments_find_part(segments, input->sorter.salt.segment, &i) &&
               (segments->list[i].index == NULL || index_in_files(segments->list[i].index))) {
        const enum err rebuilt = segments_rebuild(segments, i, &i);
        (void)rebuilt; /* The next try meets it again. */
    }
}

/* A merge leaves its unfinished file, or the files of runs that it has replaced. */
static void end_merge(struct run_jobs *jobs, bool leaves_files)
{
    jobs->scheduler.has_leftovers |= leaves_files;
    run_merge_free(jobs->merge);
    jobs->merge = NULL;
    jobs->scheduler.hurries = false;
    jobs->merged_hash = 0;
    runs_drop_empty_output(jobs->config.runs);
}

/* --- checks --- */

/* Moves the check on to its next run. What a merge has read or written meanwhile needs no check. */
static enum err plan_check(struct scheduler *scheduler)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    const struct runs *runs = jobs->config.runs;
    const uint32_t i = runs_find(runs, jobs->check_from);
    if (i == runs->count) {
        jobs->check_from = jobs->check_hash = 0;
        return ERR_NOTFOUND;
    }
    jobs->checked = &runs->list[i];
    jobs->check_hash = jobs->checked->from == jobs->check_from ? jobs->check_hash : 0;
    jobs->check_from = jobs->checked->from;
    return ERR_OK;
}

static enum err check_piece(struct scheduler *scheduler, struct disk *disk)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    const struct run *run = jobs->checked;
    return run_file_check(disk, run_file_at(run, run_find_file(run, jobs->check_hash)),
                          CHECK_PIECE_BYTES, &jobs->check_hash);
}

static uint64_t on_checked(struct scheduler *scheduler, enum err err)
{
    struct run_jobs *jobs = jobs_of(scheduler);
    if (err != ERR_OK)
        runs_on_damage(jobs->config.runs, jobs->checked, err);
    if (err != ERR_OK || jobs->check_hash == RUN_HASH_END) {
        jobs->check_from = jobs->checked->to;
        jobs->check_hash = 0;
    }
    return min_u64(CHECK_PIECE_BYTES, jobs->config.runs->bytes);
}
