/* Starts the background jobs on one set of derived files. All but the sweep are rate-limited, and
 * merges and checks also keep to the node's budget. Each turn takes these steps:
 *   1. It drops all files if the disk is nearly full.
 *   2. It lets the owner end merges and forget dropped files.
 *   3. If no job runs, it starts the most urgent one that is due.
 *   4. If no job runs even then, and the log has asked for room, it tells the log that this was
 *      made.
 *
 * A `plan` that returns ERR_CHANGED is asked again at once. `owes_room` says that the log waits for
 * step 4. */
#include "bucketd/core/merges/scheduler.h"

#include <inttypes.h>

#define NS_PER_S 1000000000ULL
/* Other buckets and programs fill the disk, too, and tell nobody. */
#define LOOK_NS NS_PER_S
/* Removals within this time have the same cause, so only the first one is a warning. */
#define QUIET_NS (60 * NS_PER_S)

static uint64_t start_next(struct scheduler *scheduler, uint64_t now_ns, bool may_merge);
static uint64_t start_merge(struct scheduler *scheduler, uint64_t now_ns);
static uint64_t start_check(struct scheduler *scheduler, uint64_t now_ns);
static enum err try_start(struct scheduler *scheduler, const struct work_ops *work,
                          uint64_t now_ns);
static void run(struct job *job, struct disk *disk);
static void on_done(struct job *job);
static uint64_t charge(struct scheduler *scheduler, enum background_kind kind, uint64_t due_ns);
static void on_failure(struct scheduler *scheduler, const struct work_ops *work,
                       struct retry *retry);

static uint64_t now_of(const struct scheduler *scheduler)
{
    struct env *env = scheduler->config.env;
    return env->ops->now_ns(env);
}

static uint64_t room_of(const struct scheduler *scheduler)
{
    struct disk *disk = scheduler->config.env->disk;
    return disk->ops->room(disk);
}

void scheduler_init(struct scheduler *scheduler, const struct scheduler_config *config,
                    const struct scheduler_ops *ops)
{
    *scheduler = (struct scheduler){.config = *config, .ops = ops};
}

uint64_t scheduler_turn(struct scheduler *scheduler, uint64_t now_ns, bool may_merge)
{
    const bool has_files = scheduler->ops->has_files(scheduler);
    if (has_files && now_ns >= scheduler->look_ns) {
        scheduler->look_ns = now_ns + LOOK_NS;
        if (room_of(scheduler) < scheduler->config.reserve_bytes)
            scheduler_drop_for_room(scheduler);
    }
    may_merge = may_merge && !scheduler->owes_room && !scheduler->is_erasing;
    scheduler->ops->give_way(scheduler, may_merge);
    const uint64_t next_ns =
        scheduler->work == NULL ? start_next(scheduler, now_ns, may_merge) : UINT64_MAX;
    if (scheduler->owes_room && scheduler->work == NULL) {
        scheduler->owes_room = scheduler->has_made_room = false;
        scheduler->config.on_room(scheduler->config.ctx);
        return now_ns;
    }
    return has_files ? min_u64(next_ns, scheduler->look_ns) : next_ns;
}

void scheduler_erase(struct scheduler *scheduler, uint64_t bytes_per_s)
{
    scheduler->is_erasing = true;
    scheduler->erase_bytes_per_s = bytes_per_s;
}

enum err scheduler_swept(const struct scheduler *scheduler)
{
    if (scheduler->is_erasing)
        return ERR_AGAIN;
    if (scheduler->sweep_retry.err != ERR_OK)
        return scheduler->sweep_retry.err;
    return scheduler->has_leftovers ? ERR_AGAIN : ERR_OK;
}

bool scheduler_has_room(const struct scheduler *scheduler, uint64_t bytes)
{
    return room_of(scheduler) >= bytes && !disk_lacks_inodes(scheduler->config.env->disk);
}

void scheduler_drop_for_room(struct scheduler *scheduler)
{
    const struct scheduler_config *config = &scheduler->config;
    const struct scheduler_ops *ops = scheduler->ops;
    const uint64_t bytes = ops->has_files(scheduler) ? ops->drop_all(scheduler) : 0;
    if (bytes == 0)
        return;
    const uint64_t now_ns = now_of(scheduler);
    const bool warns = now_ns >= *config->quiet_until_ns;
    if (warns)
        *config->quiet_until_ns = now_ns + QUIET_NS;
    log_event(config->env->log, warns ? LOG_WARN : LOG_INFO, ops->removal,
              "kind=%s bytes=%" PRIu64 " reason=\"%s\" effect=\"%s\"",
              merge_class_name(config->class), bytes, disk_shortage(config->env->disk),
              ops->removal_effect);
}

/* The log may have found the disk full just before the last sweep ended. So such a sweep also
 * counts as making room, and the log tries again. */
bool scheduler_make_room(struct scheduler *scheduler)
{
    const bool sweeps =
        scheduler->work == &scheduler->ops->sweep || scheduler_swept(scheduler) == ERR_AGAIN;
    scheduler->owes_room |=
        scheduler->ops->has_files(scheduler) || scheduler->has_made_room || sweeps;
    scheduler->has_made_room = false;
    scheduler_drop_for_room(scheduler);
    return scheduler->owes_room;
}

/* --- decisions; each of these functions returns when it needs the next turn --- */

static uint64_t start_next(struct scheduler *scheduler, uint64_t now_ns, bool may_merge)
{
    const struct scheduler_ops *ops = scheduler->ops;
    if (scheduler->is_erasing) {
        if (now_ns < scheduler->erase_ns && !scheduler->owes_room)
            return scheduler->erase_ns;
        if (try_start(scheduler, &ops->erase, now_ns) == ERR_OK)
            return UINT64_MAX;
        /* Compaction waits for this sweep, so it doesn't wait out an earlier failure. */
        scheduler->is_erasing = false;
        scheduler->has_leftovers = true;
        scheduler->sweep_retry = (struct retry){0};
    }
    uint64_t next_ns = UINT64_MAX;
    if (scheduler->has_leftovers && now_ns < scheduler->sweep_retry.due_ns)
        next_ns = scheduler->sweep_retry.due_ns;
    else if (scheduler->has_leftovers)
        (void)try_start(scheduler, &ops->sweep, now_ns);
    else if (may_merge)
        next_ns = start_merge(scheduler, now_ns);
    if (may_merge && scheduler->is_checking && scheduler->work == NULL && next_ns > now_ns)
        next_ns = min_u64(next_ns, start_check(scheduler, now_ns));
    return next_ns;
}

static uint64_t start_merge(struct scheduler *scheduler, uint64_t now_ns)
{
    const struct scheduler_config *config = &scheduler->config;
    struct retry *retry = &scheduler->merge_retry;
    const uint64_t paced_ns =
        max_u64(merge_pace_due_ns(config->pace, config->class), scheduler->merge_ns);
    const uint64_t due_ns = max_u64(retry->due_ns, scheduler->hurries ? 0 : paced_ns);
    if (now_ns < due_ns)
        return due_ns;
    const enum err err = try_start(scheduler, &scheduler->ops->merge, now_ns);
    scheduler->lacks_room = err == ERR_FULL;
    if (scheduler->lacks_room)
        retry->due_ns = now_ns + LOOK_NS;
    if (err == ERR_CHANGED || scheduler->has_leftovers)
        return now_ns;
    return scheduler->lacks_room ? retry->due_ns : UINT64_MAX;
}

static uint64_t start_check(struct scheduler *scheduler, uint64_t now_ns)
{
    if (now_ns < scheduler->check_ns)
        return scheduler->check_ns;
    scheduler->is_checking = try_start(scheduler, &scheduler->ops->check, now_ns) == ERR_OK;
    return UINT64_MAX;
}

/* --- jobs --- */

_Static_assert(offsetof(struct scheduler, job) == 0, "a job is its scheduler");

/* Returns what the plan has returned. */
static enum err try_start(struct scheduler *scheduler, const struct work_ops *work, uint64_t now_ns)
{
    scheduler->job.indexes = 0;
    const enum err err = work->plan != NULL ? work->plan(scheduler) : ERR_OK;
    if (err != ERR_OK)
        return err;
    scheduler->work = work;
    scheduler->began_ns = now_ns;
    scheduler->job.work = run;
    scheduler->job.done = on_done;
    scheduler->job.kind = work->job_kind;
    env_start_job(scheduler->config.env, &scheduler->job);
    return ERR_OK;
}

static void run(struct job *job, struct disk *disk)
{
    struct scheduler *scheduler = (struct scheduler *)job;
    scheduler->err = scheduler->work->run(scheduler, disk);
}

static void on_done(struct job *job)
{
    struct scheduler *scheduler = (struct scheduler *)job;
    const struct scheduler_config *config = &scheduler->config;
    const struct scheduler_ops *ops = scheduler->ops;
    const struct work_ops *work = scheduler->work;
    const enum err err = scheduler->err;
    scheduler->work = NULL;
    const uint64_t bytes = work->done != NULL ? work->done(scheduler, err) : 0;
    if (work == &ops->erase) {
        scheduler->erase_ns = scheduler->began_ns + bytes * NS_PER_S / scheduler->erase_bytes_per_s;
    } else if (work == &ops->check) {
        const uint64_t due_ns = scheduler->began_ns + bytes * NS_PER_S / config->check_bytes_per_s;
        scheduler->check_ns = charge(scheduler, BACKGROUND_SCRUB, due_ns);
    } else if (work == &ops->merge) {
        merge_pace_charge(config->pace, config->class, scheduler->began_ns, bytes);
        scheduler->merge_ns =
            charge(scheduler, BACKGROUND_MERGES, merge_pace_due_ns(config->pace, config->class));
        if (err != ERR_OK && err != ERR_AGAIN)
            on_failure(scheduler, work, &scheduler->merge_retry);
    } else if (err != ERR_OK) {
        on_failure(scheduler, work, &scheduler->sweep_retry);
    } else {
        scheduler->has_leftovers = false;
        scheduler->has_made_room = true;
        retry_on_success(&scheduler->sweep_retry);
    }
}

/* Merges that have more than the usual backlog go by their own rate alone, which rises with it. */
static uint64_t charge(struct scheduler *scheduler, enum background_kind kind, uint64_t due_ns)
{
    const bool is_urgent = kind == BACKGROUND_MERGES &&
                           merge_pace_backlog(scheduler->config.pace) > MERGE_BACKLOG_USUAL;
    return budget_charge(&scheduler->config.env->core.budget,
                         (struct budget_step){.kind = kind,
                                              .began_ns = scheduler->began_ns,
                                              .cpu_ns = scheduler->job.cpu_ns,
                                              .own_due_ns = due_ns,
                                              .behind = is_urgent ? BUDGET_URGENT : 0});
}

static void on_failure(struct scheduler *scheduler, const struct work_ops *work,
                       struct retry *retry)
{
    const bool warns = retry_on_failure(retry, now_of(scheduler), scheduler->err);
    log_event(scheduler->config.env->log, warns ? LOG_WARN : LOG_DEBUG, work->failure,
              "kind=%s error=%s effect=\"tried again\"", merge_class_name(scheduler->config.class),
              err_name(scheduler->err));
}
