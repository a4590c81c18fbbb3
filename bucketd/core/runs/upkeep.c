/* The merge scheduler (upkeep.h has its invariants). Each turn takes these steps:
 *   1. It voids all runs if the disk is nearly full.
 *   2. It cancels the current file if merging isn't allowed, and drops the runs that are void.
 *   3. If no job runs, it starts the most urgent one that is due.
 * A job only reads the list. Its result is applied in on_done, in the bucket's thread. */
#include "bucketd/core/runs/upkeep.h"

#include <inttypes.h>

#include "bucketd/core/runs/policy.h"

#define NS_PER_S 1000000000ULL
/* A flush of the log waits for what has gone to the disk before it, so pieces are small. */
#define PIECE_BYTES       (256U << 10)
#define CHECK_PIECE_BYTES (4U << 20)
#define BATCH_ERASURES    256U
/* Rebuilding the runs reads and writes their size. That never pays for a cost below this part of a
 * file. */
#define REBUILD_COST 2U
#define SMALL_PART   16U
/* For each of its segments, a merge may hold this part of the index cache, within bounds. */
#define MEMORY_PART      16U
#define MEMORY_BYTES_MIN (4U << 10)
#define MEMORY_BYTES_MAX (8U << 20)
/* Other buckets and programs fill the disk, too, and tell nobody. */
#define LOOK_NS      NS_PER_S
#define PAUSE_NS_MIN (100 * NS_PER_MS)
#define PAUSE_NS_MAX (600 * NS_PER_S)

static void look_at_room(struct upkeep *upkeep, uint64_t now, bool is_full);
static void give_way(struct upkeep *upkeep, bool may_merge);
static uint64_t start_next(struct upkeep *upkeep, uint64_t now, bool may_merge);
static bool fill_batch(struct upkeep *upkeep);
static bool plan_merge(struct upkeep *upkeep);
static bool has_room(const struct upkeep *upkeep);
static bool find_checked(struct upkeep *upkeep);
static void start(struct upkeep *upkeep, enum upkeep_work work, uint64_t now);
static void end_merge(struct upkeep *upkeep);
static void work(struct job *job, struct disk *disk);
static enum err erase(struct upkeep *upkeep, struct disk *disk);
static void on_done(struct job *job);
static void on_erased(struct upkeep *upkeep);
static void on_swept(struct upkeep *upkeep);
static void on_merged(struct upkeep *upkeep);
static void on_merge_failed(struct upkeep *upkeep);

static struct segments *segments_of(const struct upkeep *upkeep)
{
    return upkeep->config.runs->segments;
}

static struct env *env_of(const struct upkeep *upkeep)
{
    return segments_of(upkeep)->config.env;
}

static const struct wal_config *settings_of(const struct upkeep *upkeep)
{
    return wal_settings(segments_of(upkeep)->config.wal);
}

static uint64_t reserve_of(const struct upkeep *upkeep)
{
    return 2 * upkeep->config.file_bytes;
}

static uint64_t room_of(const struct upkeep *upkeep)
{
    struct disk *disk = env_of(upkeep)->disk;
    return disk->ops->room(disk);
}

static struct merge_backlog backlog_of(const struct upkeep *upkeep)
{
    if (upkeep->config.content == RUN_CONTENT_NONE)
        return (struct merge_backlog){0};
    const struct runs *runs = upkeep->config.runs;
    const uint64_t uncovered = upkeep_uncovered(upkeep);
    return (struct merge_backlog){uncovered,
                                  merge_policy_overdue(runs, runs_end(runs) + uncovered)};
}

void upkeep_init(struct upkeep *upkeep, const struct upkeep_config *config)
{
    *upkeep = (struct upkeep){.config = *config, .check_from = UINT64_MAX};
}

void upkeep_open(struct upkeep *upkeep)
{
    const enum run_content content = upkeep->config.content;
    upkeep->has_leftovers =
        runs_open(upkeep->config.runs, content != RUN_CONTENT_NONE, content == RUN_CONTENT_EVENTS);
}

void upkeep_release(struct upkeep *upkeep)
{
    run_merge_free(upkeep->merge);
    run_erasures_clear(&upkeep->batch);
}

void upkeep_set_content(struct upkeep *upkeep, enum run_content content)
{
    if (content != upkeep->config.content)
        runs_void(upkeep->config.runs, 0);
    upkeep->config.content = content;
}

void upkeep_erase(struct upkeep *upkeep, const struct erasures *erasures, uint64_t segment,
                  uint64_t bytes_per_s)
{
    upkeep->erasures = erasures;
    upkeep->erased_segment = segment;
    upkeep->erase_bytes_per_s = bytes_per_s;
    upkeep->erasures_at = 0;
    upkeep->ends_erasure = false;
}

void upkeep_end_round(struct upkeep *upkeep)
{
    upkeep->erasures = NULL;
    upkeep->ends_erasure = false;
    upkeep->trim_bytes = 0;
}

void upkeep_on_repaired(struct upkeep *upkeep, uint64_t segment)
{
    if (upkeep->config.content == RUN_CONTENT_EVENTS)
        runs_on_outdated(upkeep->config.runs, segment);
}

/* The log may have looked before the last sweep had ended. */
bool upkeep_make_room(struct upkeep *upkeep)
{
    struct runs *runs = upkeep->config.runs;
    const bool has_some = runs_have_files(runs) || upkeep->merge != NULL;
    if (has_some)
        look_at_room(upkeep, upkeep->look_ns, true);
    upkeep->owes_room |= has_some || upkeep->has_made_room || upkeep->work == UPKEEP_SWEEP ||
                         (upkeep->has_leftovers && upkeep->sweep_ns == 0);
    upkeep->has_made_room = false;
    return upkeep->owes_room;
}

void upkeep_check(struct upkeep *upkeep)
{
    if (upkeep->check_from == UINT64_MAX && upkeep->work != UPKEEP_CHECK)
        upkeep->check_from = upkeep->check_hash = 0;
}

uint64_t upkeep_uncovered(const struct upkeep *upkeep)
{
    const struct segments *segments = segments_of(upkeep);
    return segments->list[segments->count - 1].number - runs_end(upkeep->config.runs);
}

struct upkeep_progress upkeep_progress(const struct upkeep *upkeep)
{
    const struct runs *runs = upkeep->config.runs;
    const struct run *oldest = &runs->outputs[0];
    if (runs->output_count == 0) {
        const struct merge_choice due = merge_policy_choose(runs, (struct merge_candidates){0});
        return (struct upkeep_progress){.segments = upkeep->lacks_room ? 0 : due.to - due.from};
    }
    const uint64_t hash = runs->output_count == 1 ? upkeep->merged_hash : 0;
    return (struct upkeep_progress){.segments = oldest->to - oldest->from,
                                    .percent = 100 * max_u64(hash, run_hash_end(oldest)) >> 32};
}

/* --- decisions --- */

uint64_t upkeep_turn(struct upkeep *upkeep, uint64_t now, struct upkeep_state state)
{
    const struct runs *runs = upkeep->config.runs;
    const bool takes_room = runs_have_files(runs) || upkeep->merge != NULL;
    merge_pace_set_backlog(upkeep->config.pace, MERGE_RUNS, backlog_of(upkeep));
    if (takes_room && (now >= upkeep->look_ns || state.is_full))
        look_at_room(upkeep, now, state.is_full);
    const bool may_merge = state.may_merge && !state.is_full && !upkeep->owes_room &&
                           upkeep->erasures == NULL && !runs->segments->holed &&
                           upkeep->config.content != RUN_CONTENT_NONE;
    give_way(upkeep, may_merge);
    const uint64_t next =
        upkeep->work == UPKEEP_NONE ? start_next(upkeep, now, may_merge) : UINT64_MAX;
    if (upkeep->owes_room && upkeep->work == UPKEEP_NONE) {
        upkeep->owes_room = upkeep->has_made_room = false;
        upkeep->config.on_room(upkeep->config.ctx);
        return now;
    }
    return takes_room ? min_u64(next, upkeep->look_ns) : next;
}

static void look_at_room(struct upkeep *upkeep, uint64_t now, bool is_full)
{
    struct runs *runs = upkeep->config.runs;
    upkeep->look_ns = now + LOOK_NS;
    if (runs->void_from == 0 || (!is_full && room_of(upkeep) >= reserve_of(upkeep)))
        return;
    log_warn(env_of(upkeep)->log, "runs.removed",
             "bytes=%" PRIu64 " reason=\"the disk is nearly full\" effect=\"loads are slower\"",
             runs->bytes);
    runs_void(runs, 0);
}

/* A merge that must stop loses its current file, and later resumes behind the one before. */
static void give_way(struct upkeep *upkeep, bool may_merge)
{
    struct runs *runs = upkeep->config.runs;
    const bool is_void = runs->void_from != UINT64_MAX;
    if (upkeep->merge != NULL && (is_void || !may_merge)) {
        upkeep->merge->is_cancelled = true;
        if (upkeep->work != UPKEEP_MERGE)
            end_merge(upkeep);
    }
    if (is_void && upkeep->work == UPKEEP_NONE) {
        upkeep->has_leftovers |= runs_have_files(runs);
        runs_drop_void(runs);
    }
}

/* Returns the next wanted time. */
static uint64_t start_next(struct upkeep *upkeep, uint64_t now, bool may_merge)
{
    const bool erases = upkeep->erasures != NULL;
    const bool sweeps = upkeep->has_leftovers && now >= upkeep->sweep_ns;
    const uint64_t merge_ns =
        max_u64(upkeep->not_before_ns, merge_pace_due_ns(upkeep->config.pace, MERGE_RUNS));
    if (!erases && sweeps) {
        start(upkeep, UPKEEP_SWEEP, now);
    } else if (erases && (now >= upkeep->erase_ns || upkeep->owes_room)) {
        upkeep->ends_erasure = !fill_batch(upkeep);
        start(upkeep, upkeep->ends_erasure ? UPKEEP_SWEEP : UPKEEP_ERASE, now);
    } else if (may_merge && now >= merge_ns && !upkeep->has_leftovers && plan_merge(upkeep)) {
        start(upkeep, UPKEEP_MERGE, now);
    } else if (may_merge && now >= upkeep->check_ns && find_checked(upkeep)) {
        start(upkeep, UPKEEP_CHECK, now);
    } else {
        uint64_t next = upkeep->has_leftovers && !erases ? upkeep->sweep_ns : UINT64_MAX;
        if (erases)
            next = min_u64(next, upkeep->erase_ns);
        const uint64_t retry_ns = max_u64(merge_ns, upkeep->not_before_ns); /* It may be new. */
        if (may_merge && now < retry_ns)
            next = min_u64(next, retry_ns);
        if (may_merge && upkeep->check_from != UINT64_MAX)
            next = min_u64(next, upkeep->check_ns);
        return upkeep->config.runs->void_from != UINT64_MAX ? now : next;
    }
    return UINT64_MAX;
}

static bool fill_batch(struct upkeep *upkeep)
{
    struct runs *runs = upkeep->config.runs;
    const uint64_t segment = upkeep->batch_segment = upkeep->erased_segment;
    const uint64_t end = runs_end(runs) + runs_merged_segments(runs);
    const bool has_content = runs_have_files(runs) &&
                             upkeep->config.content == RUN_CONTENT_EVENTS &&
                             (segment == UPKEEP_ANY_SEGMENT || segment < end);
    uint32_t count = 0;
    while (has_content && count < BATCH_ERASURES &&
           run_erasures_take(&upkeep->batch, &runs->segments->salt, upkeep->erasures,
                             &upkeep->erasures_at))
        count++;
    upkeep->batch.compresses = settings_of(upkeep)->compression;
    runs->is_rewritten = count > 0;
    return count > 0;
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

/* Returns true if the newest output is to get its next file. */
static bool choose_merge(struct runs *runs)
{
    const uint64_t log_bytes = wal_written_bytes(runs->segments->config.wal);
    const struct merge_candidates log = {.segments = count_mergeable(runs),
                                         .are_runs_bloated =
                                             runs->copied_bytes > log_bytes + log_bytes / 4};
    const struct merge_choice choice = merge_policy_choose(runs, log);
    if (choice.action == MERGE_REBUILD)
        runs_void(runs, 0);
    if (choice.action == MERGE_BEGIN)
        runs_begin_merge(runs, choice.from, choice.to);
    /* After a start, the index of a segment that the merge needs may not be in files yet. */
    return runs->output_count > 0 && log.segments >= runs_merged_segments(runs);
}

/* Returns true if upkeep->merge has a piece to do. */
static bool plan_merge(struct upkeep *upkeep)
{
    struct runs *runs = upkeep->config.runs;
    upkeep->lacks_room = false;
    if (upkeep->merge == NULL && !choose_merge(runs))
        return false;
    upkeep->lacks_room = !has_room(upkeep);
    if (upkeep->lacks_room) {
        end_merge(upkeep);
        upkeep->not_before_ns = env_of(upkeep)->ops->now_ns(env_of(upkeep)) + LOOK_NS;
        return false;
    }
    const uint64_t memory = runs->segments->config.index_bytes_max / MEMORY_PART;
    const struct run_settings settings = {
        .has_copies = upkeep->config.content == RUN_CONTENT_EVENTS,
        .compresses = settings_of(upkeep)->compression,
        .file_bytes = upkeep->config.file_bytes,
        .memory_bytes = min_u64(max_u64(memory, MEMORY_BYTES_MIN), MEMORY_BYTES_MAX)};
    if (upkeep->merge == NULL)
        upkeep->merge = run_merge_new(runs, &settings);
    return true;
}

/* A file begins well above the reserve, and the first one only if all runs will fit: otherwise they
 * would be built and removed in turn. */
static bool has_room(const struct upkeep *upkeep)
{
    const uint64_t reserve = reserve_of(upkeep);
    const uint64_t log_bytes = wal_written_bytes(segments_of(upkeep)->config.wal);
    uint64_t wanted = upkeep->merge != NULL ? reserve + reserve / 4 : 2 * reserve;
    if (upkeep->merge == NULL && !runs_have_files(upkeep->config.runs))
        wanted += upkeep->config.content == RUN_CONTENT_EVENTS ? log_bytes : log_bytes / 8;
    return room_of(upkeep) >= wanted;
}

/* Moves the check on to its next run. What a merge has read or written meanwhile needs no check. */
static bool find_checked(struct upkeep *upkeep)
{
    const struct runs *runs = upkeep->config.runs;
    for (uint32_t i = 0; upkeep->check_from != UINT64_MAX && i < runs->count; i++) {
        const struct run *run = &runs->list[i];
        if (run->from < upkeep->check_from)
            continue;
        upkeep->check_hash = run->from == upkeep->check_from ? upkeep->check_hash : 0;
        upkeep->check_from = run->from;
        upkeep->checked = run;
        return true;
    }
    upkeep->check_from = UINT64_MAX;
    return false;
}

static void end_merge(struct upkeep *upkeep)
{
    struct runs *runs = upkeep->config.runs;
    upkeep->has_leftovers |= upkeep->merge != NULL;
    run_merge_free(upkeep->merge);
    upkeep->merge = NULL;
    upkeep->merged_hash = 0;
    runs_drop_empty_output(runs);
}

/* --- jobs --- */

_Static_assert(offsetof(struct upkeep, job) == 0, "a job is its upkeep");

static void start(struct upkeep *upkeep, enum upkeep_work what, uint64_t now)
{
    const struct runs *runs = upkeep->config.runs;
    upkeep->work = what;
    upkeep->began_ns = now;
    upkeep->job = (struct job){.work = work, .done = on_done, .kind = JOB_BUILD};
    if (what == UPKEEP_MERGE) {
        upkeep->job.kind = JOB_MERGE;
        upkeep->job.segment = runs_end(runs);
        upkeep->job.indexes = runs_merged_segments(runs);
    }
    env_start_job(env_of(upkeep), &upkeep->job);
}

static void work(struct job *job, struct disk *disk)
{
    struct upkeep *upkeep = (struct upkeep *)job;
    if (upkeep->work == UPKEEP_ERASE) {
        upkeep->err = erase(upkeep, disk);
    } else if (upkeep->work == UPKEEP_SWEEP) {
        upkeep->err = runs_sweep(upkeep->config.runs, disk);
    } else if (upkeep->work == UPKEEP_MERGE) {
        upkeep->err = run_merge_piece(upkeep->merge, disk,
                                      min_u64(PIECE_BYTES, upkeep->config.file_bytes / 2));
    } else {
        const struct run *run = upkeep->checked;
        upkeep->err = run_file_check(disk, run_file_at(run, run_find_file(run, upkeep->check_hash)),
                                     CHECK_PIECE_BYTES, &upkeep->check_hash);
    }
}

/* A run that fails is dropped with all that reach beyond its start. The others must still be erased
 * from, so a failure doesn't end the batch. */
static enum err erase(struct upkeep *upkeep, struct disk *disk)
{
    const struct runs *runs = upkeep->config.runs;
    const uint64_t segment = upkeep->batch_segment;
    enum err result = ERR_OK;
    for (uint32_t i = 0; i < runs_any_count(runs); i++) {
        const struct run *run = runs_any(runs, i);
        const bool is_dropped = result != ERR_OK && run->to > upkeep->failed->from;
        const bool has_events =
            segment == UPKEEP_ANY_SEGMENT || (segment >= run->from && segment < run->to);
        if (is_dropped || !has_events)
            continue;
        enum err err = ERR_OK;
        for (size_t k = 0; err == ERR_OK && k < run_file_count(run); k++)
            err = run_erase(disk, run_file_at(run, k), &upkeep->batch);
        if (err != ERR_OK) {
            upkeep->failed = run;
            result = err;
        }
    }
    return result;
}

/* --- results of jobs --- */

static void on_done(struct job *job)
{
    struct upkeep *upkeep = (struct upkeep *)job;
    const struct upkeep_config *config = &upkeep->config;
    const enum upkeep_work done = upkeep->work;
    upkeep->work = UPKEEP_NONE;
    if (done == UPKEEP_SWEEP) {
        on_swept(upkeep);
    } else if (done == UPKEEP_MERGE) {
        on_merged(upkeep);
    } else if (done == UPKEEP_ERASE) {
        on_erased(upkeep);
    } else {
        if (upkeep->err != ERR_OK)
            runs_on_damage(config->runs, upkeep->checked, upkeep->err);
        if (upkeep->err != ERR_OK || upkeep->check_hash == RUN_HASH_END) {
            upkeep->check_from = upkeep->checked->to;
            upkeep->check_hash = 0;
        }
        const uint64_t bytes = min_u64(CHECK_PIECE_BYTES, config->runs->bytes);
        upkeep->check_ns = upkeep->began_ns + bytes * NS_PER_S / config->check_bytes_per_s;
    }
}

static void on_erased(struct upkeep *upkeep)
{
    struct runs *runs = upkeep->config.runs;
    const uint64_t cost = upkeep->batch.cost_bytes;
    runs->is_rewritten = false;
    pager_forget(segments_of(upkeep)->config.pager, RUNS_DIR); /* Reads may hold old slots. */
    if (upkeep->err != ERR_OK)
        runs_on_damage(runs, upkeep->failed, upkeep->err);
    upkeep->erase_ns = upkeep->began_ns + cost * NS_PER_S / upkeep->erase_bytes_per_s;
    run_erasures_clear(&upkeep->batch);
    if (upkeep->erasures == NULL || upkeep->batch_segment == UPKEEP_ANY_SEGMENT)
        return;
    upkeep->trim_bytes += cost;
    if (upkeep->trim_bytes > REBUILD_COST * runs->bytes + upkeep->config.file_bytes / SMALL_PART)
        runs_on_outdated(runs, upkeep->batch_segment);
}

/* An error may pass at once, or stay, so each pause is twice as long. Returns the pause's end. */
static uint64_t pause_after_failure(struct upkeep *upkeep)
{
    upkeep->pause_ns = min_u64(2 * upkeep->pause_ns + PAUSE_NS_MIN, PAUSE_NS_MAX);
    return env_of(upkeep)->ops->now_ns(env_of(upkeep)) + upkeep->pause_ns;
}

static void on_swept(struct upkeep *upkeep)
{
    upkeep->has_made_room = upkeep->has_leftovers && upkeep->err == ERR_OK;
    upkeep->has_leftovers = upkeep->err != ERR_OK;
    upkeep->sweep_ns = upkeep->err != ERR_OK ? pause_after_failure(upkeep) : 0;
    if (upkeep->err != ERR_OK)
        log_warn(env_of(upkeep)->log, "runs.not_removed", "error=%s effect=\"tried again\"",
                 err_name(upkeep->err));
    if (upkeep->ends_erasure) {
        upkeep->erasures = NULL;
        upkeep->erased = upkeep->err;
    }
    upkeep->ends_erasure = false;
}

static void on_merged(struct upkeep *upkeep)
{
    struct runs *runs = upkeep->config.runs;
    struct run_merge *merge = upkeep->merge;
    for (uint32_t i = 0; i < merge->input_count; i++) {
        struct sorter *sorter = &merge->inputs[i].sorter;
        if (sorter->met_damage)
            upkeep->config.on_damage(upkeep->config.ctx, sorter->salt.segment);
        sorter->met_damage = false;
    }
    upkeep->merged_bytes += merge->read_bytes;
    upkeep->merged_hash = merge->hash;
    merge_pace_charge(upkeep->config.pace, MERGE_RUNS, upkeep->began_ns, merge->read_bytes);
    if (upkeep->err != ERR_OK && !merge->is_cancelled)
        on_merge_failed(upkeep);
    if (merge->file != NULL) {
        const struct run_header *header = &merge->file->header;
        if (header->hash_end == RUN_HASH_END)
            log_debug(env_of(upkeep)->log, "run.merged", "from=%" PRIu64 " to=%" PRIu64,
                      header->id.from, header->id.to);
        upkeep->merges += header->hash_end == RUN_HASH_END;
        upkeep->pause_ns = 0;
        runs_add_merged(runs, merge->file);
        merge->file = NULL;
    } else if (upkeep->err == ERR_OK && !merge->is_cancelled) {
        return;
    }
    end_merge(upkeep);
}

/* A corrupt input is rebuilt, as when a read meets it. */
static void on_merge_failed(struct upkeep *upkeep)
{
    const struct merge_input *input = upkeep->merge->failed;
    struct segments *segments = segments_of(upkeep);
    uint32_t i;
    upkeep->not_before_ns = pause_after_failure(upkeep);
    log_warn(env_of(upkeep)->log, "run.not_merged", "error=%s effect=\"tried again\"",
             err_name(upkeep->err));
    if (input != NULL && input->run != NULL) {
        runs_on_damage(upkeep->config.runs, input->run, upkeep->err);
    } else if (input != NULL && upkeep->err == ERR_CORRUPT &&
               segments_find_part(segments, input->sorter.salt.segment, &i) &&
               (segments->list[i].index == NULL || index_in_files(segments->list[i].index))) {
        const enum err err = segments_rebuild(segments, i, &i);
        (void)err; /* The next try meets it again. */
    }
}
