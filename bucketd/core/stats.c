/* The counters of a bucket, and how long transactions take until they are committed. */
#include "bucketd/core/bucket_internal.h"

#define WAITING_INFOS_MAX 65536u

static void get_own_wait(const struct bucket *bucket, struct bucket_stats *stats)
{
    static const char *const names[] = {[OWN_SCHEDULE] = "the schedule",
                                        [OWN_MAX_AGE] = "the trim by MAXAGE",
                                        [OWN_RULE] = "the trim by deletion.rules"};
    const struct own_wait *wait = &bucket->writer.own_wait;
    const uint64_t now_ns = bucket->env->ops->now_ns(bucket->env);
    stats->own_wait.what =
        now_ns < wait->until_ns && raft_leads(bucket->raft) ? names[wait->write.kind] : NULL;
    stats->own_wait.key = wait->write.key;
    stats->own_wait.stream = wait->write.stream;
    stats->own_wait.ms = (now_ns - wait->since_ns) / NS_PER_MS;
}

static void get_run_stats(const struct bucket *bucket, struct bucket_stats *stats)
{
    const struct runs *runs = &bucket->runs;
    const struct run_jobs *jobs = &bucket->run_jobs;
    stats->runs = runs->count;
    stats->run_bytes = runs->bytes;
    stats->uncovered_segments = runs_uncovered(runs);
    stats->merges = jobs->merges;
    stats->merged_bytes = jobs->merged_bytes;
    stats->runs_damaged = runs->damaged;
    stats->tables = bucket->ids.count + bucket->terms.count;
    stats->table_bytes = bucket->ids.bytes + bucket->terms.bytes;
    stats->tables_damaged = bucket->ids.damaged + bucket->terms.damaged;
    stats->segments_without_ids = tables_uncovered(&bucket->ids);
    stats->tables_merging =
        (table_jobs_are_merging(&bucket->id_jobs) ||
         (bucket->has_tags && table_jobs_are_merging(&bucket->term_jobs))) &&
        !wal_disk_full(bucket->wal);
    stats->merging_lacks_room = jobs->scheduler.lacks_room;
    const struct merge_progress progress = run_jobs_progress(jobs);
    stats->merging_segments = progress.segments;
    stats->merging_percent = progress.percent;
}

void bucket_get_stats(const struct bucket *bucket, struct bucket_stats *ret_stats)
{
    const struct events_counts *counts = &bucket->events.counts;
    *ret_stats = bucket->stats;
    ret_stats->events = counts->stored;
    ret_stats->reached = wal_reached(bucket->wal);
    ret_stats->appends = counts->appends;
    ret_stats->duplicates = counts->duplicates;
    ret_stats->conflicts = counts->conflicts;
    ret_stats->reads = counts->reads;
    struct cache_stats cache;
    cache_get_stats(bucket->cache, &cache);
    ret_stats->cache_hits = cache.hits;
    ret_stats->cache_misses = cache.misses;
    ret_stats->cache_entries = cache.entries;
    ret_stats->cache_bytes = cache.bytes;
    ret_stats->cache_bytes_max = cache.bytes_max;
    ret_stats->cache_evictions = cache.evictions;
    const struct shelf *shelf = bucket->config.shelf;
    ret_stats->shelf_bytes = shelf != NULL ? shelf_bytes(shelf) : 0;
    ret_stats->shelf_bytes_max = shelf != NULL ? shelf->limit : 0;
    ret_stats->segments = bucket->segments.count;
    ret_stats->disk_bytes = wal_disk_bytes(bucket->wal);
    ret_stats->commit_idx = wal_commit_idx(bucket->wal);
    ret_stats->term = wal_term(bucket->wal);
    ret_stats->disk_full = wal_disk_full(bucket->wal);
    ret_stats->flush_waits_ms =
        wal_flush_waits_ns(bucket->wal, bucket->env->ops->now_ns(bucket->env)) / NS_PER_MS;
    ret_stats->scrub_rounds = bucket->scrub.counts.rounds;
    ret_stats->scrub_bytes = bucket->scrub.counts.bytes;
    ret_stats->scrub_damaged = bucket->scrub.counts.damaged;
    ret_stats->holds = holds_count_either(bucket->events.holds);
    ret_stats->oldest_hold_ms = overdue_oldest_ms(&bucket->events);
    ret_stats->hold_waits = bucket->transactions.line.waits;
    ret_stats->hold_waiters = bucket->transactions.line.all.count;
    const struct schedule_timer *next = timer_table_next_schedule(&bucket->ledger.timers);
    const uint64_t clock_ms = next != NULL ? env_time_ms(bucket->env) : 0;
    ret_stats->timers = timer_table_count_active(&bucket->ledger.timers);
    ret_stats->timers_late_ms = next != NULL ? clock_ms - min_u64(clock_ms, next->due_ms) : 0;
    uint64_t since_ms = bucket->deletions.since_ms;
    ret_stats->erasures_waiting = erasures_count(&bucket->deletions.waiting);
    ret_stats->rewritten_segments = bucket->reclaim.segments;
    ret_stats->freed_bytes = bucket->reclaim.freed_bytes;
    ret_stats->erasing_late =
        since_ms != 0 && since_ms + bucket->reclaim.config.within_ns / NS_PER_MS <
                             bucket->env->ops->clock_ms(bucket->env);
    ret_stats->erasing_lacks_room = bucket->reclaim.lacks_room;
    get_own_wait(bucket, ret_stats);
    get_run_stats(bucket, ret_stats);
}

void bucket_get_groups(struct bucket *bucket, size_t count, struct buf *out)
{
    group_metrics_of_oldest(&bucket->consumers, count, out);
}

void stats_on_pending(struct bucket *bucket, uint64_t now)
{
    struct taken *taken = &bucket->taken;
    uint64_t last_idx = wal_last_idx(bucket->wal);
    if (!raft_leads(bucket->raft) || taken->next_idx == 0 || last_idx < taken->last_idx) {
        *taken = (struct taken){.next_idx = last_idx + 1, .last_idx = last_idx};
        return;
    }
    if (last_idx == taken->last_idx)
        return;
    taken->last_idx = last_idx;
    /* Without a free place they go with those of the turn before. */
    if (taken->count < TAKEN_MAX) {
        uint32_t free = (taken->first + taken->count++) % TAKEN_MAX;
        taken->turns[free].since_ns = now;
    }
    taken->turns[(taken->first + taken->count - 1) % TAKEN_MAX].last_idx = last_idx;
}

void stats_on_commit(struct bucket *bucket, uint64_t now, uint64_t idx)
{
    struct taken *taken = &bucket->taken;
    while (taken->count > 0 && taken->next_idx <= idx) {
        uint64_t last_idx = taken->turns[taken->first].last_idx;
        uint64_t end_idx = min_u64(last_idx, idx) + 1;
        histogram_add(&bucket->stats.commits, now - taken->turns[taken->first].since_ns,
                      end_idx - taken->next_idx);
        taken->next_idx = end_idx;
        if (end_idx <= last_idx)
            return;
        taken->first = (taken->first + 1) % TAKEN_MAX;
        taken->count--;
    }
}

/* Waiting is in vain: nobody can repair the log, or tell this replica what is committed. */
static bool expects_no_point(const struct raft *raft, uint64_t now)
{
    if (raft_is_alone(raft))
        return raft_is_damaged(raft);
    return raft_freshness(raft, now) != FRESH_LEVEL && raft_is_leaderless(raft, now) &&
           (raft_is_damaged(raft) || !raft_is_orphan(raft, now));
}

bool bucket_get_backup_point(const struct bucket *bucket, struct backup_point *ret_point)
{
    uint64_t now = bucket->env->ops->now_ns(bucket->env), term;
    ret_point->by_ns = now;
    if (expects_no_point(bucket->raft, now)) {
        *ret_point = (struct backup_point){0};
        return true;
    }
    /* A replica that is level had everything less than an election timeout ago. */
    if (raft_is_orphan(bucket->raft, now)) {
        ret_point->by_ns = 0;
    } else if (!raft_is_alone(bucket->raft)) {
        /* A staged replica is never fresh, since it serves no reads, but its log is archived. */
        if (bucket->config.staged_plan != 0 ? !raft_is_in_sync(bucket->raft, now)
                                            : raft_freshness(bucket->raft, now) != FRESH_LEVEL)
            return false;
        ret_point->by_ns -= min_u64(now, bucket->config.election_timeout_ns);
    }
    ret_point->idx = wal_commit_idx(bucket->wal);
    ret_point->segment = wal_durable(bucket->wal).segment;
    ret_point->offset = wal_durable(bucket->wal).offset;
    return !raft_is_damaged(bucket->raft) && wal_durable_idx(bucket->wal) >= ret_point->idx &&
           wal_point(bucket->wal, ret_point->idx, &term, &ret_point->chain);
}

/* The older segments aren't counted yet. */
static void defer_info(struct bucket *bucket, uint32_t link, const struct msg_info_req *req)
{
    if (bucket->waiting_infos.count < WAITING_INFOS_MAX)
        (void)request_queue_add(&bucket->waiting_infos, sizeof(struct queued_request), link,
                                &(struct msg){.tag = TAG_info_req, .u.info_req = *req});
    else
        request_fail(bucket->env, link, req->req_id, ERR_BUSY,
                     "bucket %u is still counting its streams", bucket->config.bucket);
}

void bucket_answer_info(struct bucket *bucket, uint32_t link, const struct msg_info_req *req)
{
    if (bucket->segments.unchecked > 0) {
        defer_info(bucket, link, req);
        return;
    }
    struct bucket_stats stats;
    bucket->events.counts.reads++;
    bucket_get_stats(bucket, &stats);
    uint64_t streams = segments_streams(&bucket->segments);
    const struct buf *lengths = &bucket->deletions.lengths;
    for (size_t i = 0; i < BUF_COUNT(uint64_t, lengths); i++)
        streams -= streams > 0 && BUF_ITEMS(uint64_t, lengths)[i] > 0; /* `$deletions` */
    struct buf *out = env_reply_to(bucket->env, link);
    if (out != NULL)
        msg_pack_info_reply(out, &(struct msg_info_reply){.req_id = req->req_id,
                                                          .cache_hits = stats.cache_hits,
                                                          .cache_misses = stats.cache_misses,
                                                          .cache_entries = stats.cache_entries,
                                                          .cache_bytes = stats.cache_bytes,
                                                          .cache_bytes_max = stats.cache_bytes_max,
                                                          .cache_evictions = stats.cache_evictions,
                                                          .events = stats.events,
                                                          .segments = stats.segments,
                                                          .disk_bytes = stats.disk_bytes,
                                                          .streams = streams});
}
