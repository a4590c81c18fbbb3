/* Serves timers on the leader: schedules, which are events that fire at a time (schedules.c), and
 * trims by MAXAGE (max_age.c). Each kind has a heap by due time, a clock, and a function that
 * serves one timer.
 *
 * firing_turn serves the due timers in their order, one small batch at a time. The next batch waits
 * until the last one is durable, so appends go on between them, and while more are due, also for
 * the node's budget. Nothing runs while none is due.
 *
 * No timer is served before its clock has reached it, and none is dropped. One that can't be served
 * stays in the heap, and is retried: soon if the log is busy, later if the disk is full, and after
 * seconds if its events can't be read. Timers are derived from the log, so a new leader continues
 * where the old one stopped. */
#include "bucketd/core/write/write.h"

#define BATCH_TIMERS_MAX 64U
#define BATCH_BYTES_MAX  (256U << 10)
/* No timer is served while more entries than this await a quorum. The log is then left to
 * clients. */
#define UNCOMMITTED_MAX 16384U
/* Timers are a degree behind (common/budget.h) for each such time by which they are late. */
#define BEHIND_MS 2000U
/* Syncing and committing a batch add to the cost of writing it. */
#define COST_PERCENT  140U
#define RETRY_NS      (10 * NS_PER_MS)
#define FULL_RETRY_NS (200 * NS_PER_MS)
#define UNREADABLE_MS 5000U
#define WARN_EVERY_NS (600000 * NS_PER_MS)
/* The longest sleep. It is short because the clock may be set meanwhile. */
#define SLEEP_MS_MAX 60000U

/* Returns the wall-clock time, as far as a majority of the nodes has reached it, or 0 while that is
 * unknown. No timer is served then. */
uint64_t firing_time_ms(const struct writer *writer)
{
    struct env *env = writer->events->env;
    return stamps_time_ms(writer->events, env->ops->now_ns(env));
}

/* The table's backlog of changes may end some timers, so it is applied first. */
bool firing_has_room(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t count)
{
    struct events *events = writer->events;
    if (writer->consumers->ledger->lost) {
        request_fail(events->env, link, req_id, ERR_READ,
                     "bucket %u can't load its timers: a part of its log is corrupt; see sierradb "
                     "verify",
                     events->config->bucket);
        return false;
    }
    struct timer_table *table = events_timers(events);
    if (count > 0 && timer_table_count_active(table) + count > writer->timers_max)
        timer_table_catch_up(table, UINT64_MAX);
    if (count == 0 || timer_table_count_active(table) + count <= writer->timers_max)
        return true;
    request_fail(events->env, link, req_id, ERR_MAXSIZE,
                 "bucket %u has %lu timers, which is the limit: cancel schedules, or replace "
                 "XCFGSET by deletion.rules" PER_BUCKET_ADVICE,
                 events->config->bucket, writer->timers_max);
    return false;
}

/* Returns when the first timer is due, which isn't yet. */
static uint64_t wake_ns(struct timers *timers, uint64_t time_ms, uint64_t now_ns)
{
    const struct timer *timer = timers_first(timers);
    if (timer == NULL)
        return UINT64_MAX;
    return now_ns + (min_u64((timer->at_ns / NS_PER_MS) - time_ms, SLEEP_MS_MAX) * NS_PER_MS);
}

/* Returns ERR_OK if further timers are due, ERR_NOTFOUND if none is, ERR_AGAIN if the next must
 * wait, and ERR_FULL if the log has refused it. */
static enum err serve_batch(struct writer *writer, struct firing *firing, struct timers *timers,
                            timer_server *serve, uint64_t time_ms)
{
    struct events *events = writer->events;
    struct env *env = events->env;
    const uint64_t end_ns =
        budget_is_tight(&env->core.budget) ? env->ops->now_ns(env) + BUDGET_STEP_NS : UINT64_MAX;
    uint64_t bytes = 0;
    for (uint32_t i = 0;; i++) {
        struct timer *timer = timers_first(timers);
        if (timer == NULL || timer->at_ns / NS_PER_MS > time_ms)
            return ERR_NOTFOUND;
        if (i == BATCH_TIMERS_MAX || bytes >= BATCH_BYTES_MAX ||
            (i > 0 && env->ops->now_ns(env) >= end_ns))
            return ERR_OK;
        /* A new leader's positions may be ahead of its clock, and it then waits for that. */
        const bool may_write =
            events_may_write(events) && (raft_is_alone(events->raft) || !stamps_are_ahead(events));
        const enum err err =
            may_write ? serve(writer, &firing->wait, timer, time_ms, &bytes) : ERR_AGAIN;
        if (bytes > 0)
            firing->last_idx = wal_last_idx(events->wal);
        if (err != ERR_OK)
            return err == ERR_AGAIN ? err : ERR_FULL;
    }
}

uint64_t firing_turn(struct writer *writer, struct firing *firing, struct timers *timers,
                     timer_clock *clock, timer_server *serve)
{
    struct events *events = writer->events;
    const struct wal *wal = events->wal;
    /* Each of these waits ends with an event that brings a turn, so no timer is needed. */
    if (!timers_are_set(timers) || !raft_leads(events->raft) || raft_is_damaged(events->raft) ||
        firing->wait.pending ||
        wal_durable_idx(wal) < min_u64(firing->last_idx, wal_last_idx(wal)) ||
        wal_last_idx(wal) - wal_commit_idx(wal) > UNCOMMITTED_MAX)
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    if (firing_time_ms(writer) == 0)
        return UINT64_MAX;
    if (now_ns < firing->rest_until_ns)
        return firing->rest_until_ns;
    const uint64_t time_ms = clock(writer);
    firing->last_idx = 0;
    const struct timer *first = timers_first(timers);
    if (first == NULL || first->at_ns / NS_PER_MS > time_ms)
        return wake_ns(timers, time_ms, now_ns);
    struct budget_step step = {.kind = BACKGROUND_TIMERS,
                               .began_ns = now_ns,
                               .own_due_ns = now_ns,
                               .behind = (time_ms - (first->at_ns / NS_PER_MS)) / BEHIND_MS};
    const uint64_t used_ns = env_cpu_ns(events->env);
    const enum err err = serve_batch(writer, firing, timers, serve, time_ms);
    if (err == ERR_NOTFOUND)
        return wake_ns(timers, time_ms, now_ns);
    if (err != ERR_OK && err != ERR_AGAIN)
        return firing->rest_until_ns = now_ns + FULL_RETRY_NS;
    step.cpu_ns = (env_cpu_ns(events->env) - used_ns) * COST_PERCENT / 100;
    firing->rest_until_ns = budget_charge(&events->env->core.budget, step);
    if (err == ERR_AGAIN)
        return firing->wait.pending ? UINT64_MAX : now_ns + RETRY_NS;
    return firing->last_idx != 0 ? UINT64_MAX : firing->rest_until_ns;
}

void firing_put_off(struct writer *writer, struct firing *firing, struct timers *timers,
                    struct timer *timer, uint64_t time_ms)
{
    struct env *env = writer->events->env;
    const uint64_t now_ns = env->ops->now_ns(env);
    timers_set(timers, timer, (time_ms + UNREADABLE_MS) * NS_PER_MS);
    if (now_ns < firing->warn_at_ns)
        return;
    firing->warn_at_ns = now_ns + WARN_EVERY_NS;
    log_warn(env->log, "timers.unreadable",
             "effect=\"a schedule or a trim waits\" help=\"sierradb verify shows which part of the "
             "log is corrupt\"");
}
