/* A bucket's turn: what it does after the messages that came in, and before it waits again. The
 * *upkeep* is the background work, such as compaction, scrubbing and merges.
 *
 * A turn resumes the requests that waited, writes the entries that are due, replicates, does the
 * upkeep, flushes the log, and judges the disk. Each step returns the time at which it wants the
 * next turn, or NEVER. Most features cost one test of a field while they aren't in use. A flush in
 * this thread is followed by another turn at once, so the turn before it leaves the upkeep to that
 * one, and the appends don't wait for it. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/scan/pace.h"

#define NEVER              UINT64_MAX
#define WITNESS_IDLE_NS    (1000 * NS_PER_MS)
#define BRIEF_FLUSH_NS_MAX (1 * NS_PER_MS)
#define SPACE_RETRY_NS     (200 * NS_PER_MS)

static uint64_t now_of(const struct bucket *bucket);
static uint64_t work(struct bucket *bucket);
static uint64_t resume_requests(struct bucket *bucket);
static uint64_t write_when_due(struct bucket *bucket);
static uint64_t replicate(struct bucket *bucket);
static uint64_t do_upkeep(struct bucket *bucket);
static uint64_t flush_log(struct bucket *bucket);
static bool is_flush_due(const struct bucket *bucket);
static bool is_flush_brief(const struct bucket *bucket);
static uint64_t look_for_room(struct bucket *bucket, uint64_t now);
static uint64_t write_witness(struct bucket *bucket, uint64_t now);
static uint64_t judge_disk(struct bucket *bucket);

/* The disk is judged last, so that the timer knows the jobs that this turn has begun. */
uint64_t bucket_turn(struct bucket *bucket)
{
    const uint64_t next = work(bucket);
    return min_u64(next, judge_disk(bucket));
}

static uint64_t now_of(const struct bucket *bucket)
{
    return bucket->env->ops->now_ns(bucket->env);
}

static uint64_t work(struct bucket *bucket)
{
    /* The upkeep is never put off twice in a row, or steady appends would starve it. */
    const bool may_put_off = !bucket->has_put_off_upkeep;
    bucket->has_put_off_upkeep = false;
    uint64_t next = resume_requests(bucket);
    if (bucket->copy == COPY_RELEASED && bucket_idle(bucket))
        replica_remove(bucket);
    if (bucket->copy == COPY_REMOVED)
        return next;
    const bool splits = split_has_work(&bucket->split) && !bucket->stopping;
    if (splits)
        next = min_u64(next, splitting_write(bucket, now_of(bucket)));
    next = min_u64(next, write_when_due(bucket));
    next = min_u64(next, replicate(bucket));
    if (splits)
        next = min_u64(next, splitting_report(bucket, now_of(bucket)));
    bucket->has_put_off_upkeep = may_put_off && is_flush_due(bucket) && is_flush_brief(bucket);
    if (!bucket->has_put_off_upkeep)
        next = min_u64(next, do_upkeep(bucket));
    return min_u64(next, flush_log(bucket));
}

static uint64_t resume_requests(struct bucket *bucket)
{
    uint64_t next = NEVER;
    if (pager_busy(&bucket->pager))
        pager_turn(&bucket->pager);
    if (segments_are_full(&bucket->segments))
        segments_trim(&bucket->segments, NULL);
    if (bucket->consumers.arrived || bucket->consumers.crowded)
        groups_retry_waiting(&bucket->consumers);
    if (!TAILQ_EMPTY(&bucket->events.scans.pace.resting))
        next = pace_turn(&bucket->events.scans);
    if ((!holds_none(&bucket->holds) || transactions_have_work(&bucket->transactions)) &&
        !bucket->stopping)
        next = min_u64(next, transactions_turn(&bucket->appends, now_of(bucket)));
    return next;
}

/* Writes the entries that time calls for: records of events' ages, schedules that fire, and trims
 * by age. */
static uint64_t write_when_due(struct bucket *bucket)
{
    if (bucket->stopping) {
        if (bucket->copy == COPY_KEPT)
            aging_stop(&bucket->writer);
        return NEVER;
    }
    uint64_t next = aging_turn(&bucket->writer, now_of(bucket));
    if (timer_table_count(&bucket->ledger.timers) > 0) {
        next = min_u64(next, schedules_turn(&bucket->writer));
        next = min_u64(next, max_age_turn(&bucket->writer));
    }
    /* Readers of the global order need promises of positions, which can share this sync. */
    if (bucket->events.stamps.asked != 0 && wal_pending(bucket->wal))
        stamps_renew(&bucket->events);
    return next;
}

static uint64_t replicate(struct bucket *bucket)
{
    struct gate *gate = &bucket->events.gate;
    uint64_t next = NEVER;
    if (raft_is_alone(bucket->raft)) {
        (void)raft_begin_alone(bucket->raft);
    } else if (bucket->copy == COPY_KEPT) {
        const uint64_t now = now_of(bucket);
        if (gate->held.count > 0)
            raft_on_read_waiting(bucket->raft);
        next = raft_turn(bucket->raft, now);
        answers_send(&bucket->events.answers, &bucket->events.answers.refusals);
        next = min_u64(next, gate_turn(gate, now));
        /* A repair may bring erased content into a segment that a pass has left behind, and both
         * write in one directory. So it waits until the pass has given way. */
        if (bucket->reclaim.phase == RECLAIM_IDLE)
            next = min_u64(next, repairer_turn(bucket->repairer, now));
        repair_find_groups(bucket, now);
        replica_show_level(bucket);
        next = raft_end_turn(bucket->raft, now, next);
    }
    if (gate->held.count > 0 && raft_is_alone(bucket->raft))
        next = min_u64(next, gate_turn(gate, now_of(bucket)));
    return next;
}

/* Does the work that no append waits for. A bucket that stops only ends its merges and its
 * timers. */
static uint64_t do_upkeep(struct bucket *bucket)
{
    const uint64_t now = now_of(bucket), sealed = wal_durable(bucket->wal).segment;
    const bool goes_on = !bucket->stopping;
    const bool is_checked = bucket->segments.unchecked == 0; /* see inventory.c */
    uint64_t next = NEVER;
    if (goes_on && is_checked)
        next = deleting_turn(bucket, now);
    if (goes_on && sealed > 0 && bucket->reclaim.phase <= RECLAIM_LEAVE)
        next = min_u64(next, scrub_turn(&bucket->scrub, now, sealed));
    /* Retries wait while the log has no room, so that their pauses don't grow meanwhile. */
    if (goes_on && env_has_failed_jobs(bucket->env) && bucket->copy == COPY_KEPT &&
        !wal_disk_full(bucket->wal))
        next = min_u64(next, env_resume_jobs(bucket->env, now));
    if (goes_on)
        building_turn(&bucket->segments);
    if ((is_checked && (bucket->segments.count > 1 || bucket->reclaim.phase == RECLAIM_RUNS)) ||
        merging_owes_room(bucket))
        next = min_u64(next, merging_turn(bucket, now));
    if (goes_on && bucket->searches.count > 0)
        next = min_u64(next, search_turn(&bucket->searches));
    if (goes_on && bucket->ledger.has_newest)
        next = min_u64(next, groups_turn(&bucket->consumers));
    if (timers_are_set(&bucket->timers))
        next = min_u64(next, timers_fire(&bucket->timers, now_of(bucket)));
    return min_u64(next, budget_turn(&bucket->env->core.budget, now));
}

static uint64_t flush_log(struct bucket *bucket)
{
    struct wal *wal = bucket->wal;
    if (wal_pending(wal))
        stats_on_pending(bucket, now_of(bucket));
    if (is_flush_due(bucket)) {
        wal_set_brief(wal, is_flush_brief(bucket));
        bucket->reads_at_flush = bucket->events.counts.reads;
        wal_flush(wal);
    }
    const uint64_t next = wal_disk_full(wal) ? look_for_room(bucket, now_of(bucket)) : NEVER;
    if (wal_busy(wal) || wal_pending(wal) || wal_stuck(wal))
        return next;
    return min_u64(next, write_witness(bucket, now_of(bucket)));
}

static bool is_flush_due(const struct bucket *bucket)
{
    return wal_pending(bucket->wal) && !wal_flushing(bucket->wal) &&
           (bucket->stopping || !raft_gathers(bucket->raft));
}

/* A flush runs in another thread, so that reads never wait for it. A brief one runs in this thread,
 * which saves as much time as a fast disk takes: no read came since the last flush, and that one
 * was short. A leader's is never brief, since the others can commit while its disk is slow. */
static bool is_flush_brief(const struct bucket *bucket)
{
    return bucket->events.counts.reads == bucket->reads_at_flush &&
           bucket->flush_took_ns < BRIEF_FLUSH_NS_MAX &&
           (raft_is_alone(bucket->raft) || !raft_leads(bucket->raft));
}

static uint64_t look_for_room(struct bucket *bucket, uint64_t now)
{
    if (now >= bucket->space_retry_ns) {
        bucket->space_retry_ns = now + SPACE_RETRY_NS;
        wal_retry_space(bucket->wal);
    }
    return bucket->space_retry_ns;
}

/* An idle log gets a witness: an empty batch, which says that the last flush was complete. It also
 * says what is committed, since the next start may not reach the other replicas. */
static uint64_t write_witness(struct bucket *bucket, uint64_t now)
{
    if (raft_is_damaged(bucket->raft) || bucket->idle)
        return NEVER;
    const uint64_t witness_ns = bucket->stopping ? now : bucket->flushed_ns + WITNESS_IDLE_NS;
    if (now < witness_ns)
        return witness_ns;
    bucket->idle = !wal_flush_witness(bucket->wal);
    return NEVER;
}

static uint64_t judge_disk(struct bucket *bucket)
{
    const uint64_t awaited_ns = env_jobs_awaited_ns(bucket->env);
    const uint64_t reading_ns = env_jobs_reading_ns(bucket->env);
    struct stalls *stalls = &bucket->stalls;
    if (awaited_ns == 0 && reading_ns == 0 && stalls->stall == STALL_NONE)
        return NEVER;
    const uint64_t next = stalls_turn(stalls, awaited_ns, reading_ns, now_of(bucket));
    raft_on_disk(bucket->raft, stalls->stall != STALL_NONE, stalls->is_overdue, stalls->read_hangs);
    return next;
}
