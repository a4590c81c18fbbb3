/* Counters as text, the replica's state as a message. */
#include "bucketd/report.h"

#include "common/json_quote.h"
#include "common/stream_name.h"
#include "proto/groups.h"
#include "proto/names.h"

#define ENDS_NS 1000000000u

/* A line for each: "group KEY,NAME lag pending parked oldest_us acknowledged delayed". */
static void report_groups(struct bucket *bucket, struct buf *out)
{
    struct buf records = {0};
    struct rec_group_info info;
    uint64_t full = 0;
    bucket_get_groups(bucket, GROUP_FIGURES_MAX, &records);
    for (struct span list = buf_span(&records); rec_next_group_info(&list, &info) == ERR_OK;) {
        buf_printf(out, "group ");
        group_print_word(out, info.key);
        buf_printf(out, ",");
        group_print_word(out, info.group);
        buf_printf(out, " %lu %lu %lu %lu %lu %lu\n", info.lag, info.pending, info.parked,
                   info.oldest_ms * 1000, info.acknowledged, info.delayed);
        full += info.full;
    }
    buf_printf(out, "groups_full %lu\n", full);
    buf_release(&records);
}

static void report_own_wait(const struct bucket_stats *s, struct buf *out)
{
    struct buf name = {0};
    if (s->own_wait.what == NULL)
        return;
    stream_name_print(&name, &s->own_wait.key, s->own_wait.stream);
    buf_printf(out, "lock_wait_ms %lu\nlock_wait %s of ", s->own_wait.ms, s->own_wait.what);
    json_text_quote_any(buf_span(&name), out);
    buf_printf(out, "\n");
    buf_release(&name);
}

static void report_runs(const struct bucket_stats *s, struct buf *out)
{
    buf_printf(out,
               "runs %lu\nrun_bytes %lu\nuncovered_segments %lu\nruns_damaged %lu\nmerges %lu\n"
               "merged_bytes %lu\nmerging_segments %lu\nmerging_percent %lu\n"
               "merging_lacks_room %d\n",
               s->runs, s->run_bytes, s->uncovered_segments, s->runs_damaged, s->merges,
               s->merged_bytes, s->merging_segments, s->merging_percent, s->merging_lacks_room);
    buf_printf(out,
               "tables %lu\ntable_bytes %lu\ntables_damaged %lu\nsegments_without_ids %lu\n"
               "tables_merging %d\n",
               s->tables, s->table_bytes, s->tables_damaged, s->segments_without_ids,
               s->tables_merging);
}

static bool leads(const struct replica_state *r)
{
    return r->role == ROLE_LEADER && !r->damaged;
}

static void pack_state(const struct bucket_stats *s, const struct replica_state *r,
                       const struct backup_point *point, bool replicated, struct buf *out)
{
    const struct rec_bucketd_state state = {
        .is_replicated = replicated,
        .is_ready = replicated && r->ready,
        .is_stale = replicated && r->stale,
        .is_damaged = r->damaged,
        .is_holed = r->holed,
        .is_disk_full = s->disk_full,
        .leads = leads(r),
        .term = s->term,
        .commit_idx = s->commit_idx,
        .erased_idx = r->erased_idx,
        .events = s->events,
        .segments = s->segments,
        .log_bytes = r->bytes,
        .rewrites = s->rewritten_segments + s->repairs,
        .appends = s->appends,
        .reads = s->reads,
        .flush_waits_ms = s->flush_waits_ms,
        .oldest_hold_ms = s->oldest_hold_ms,
        .backup_by_ns = point->by_ns,
        .backup_idx = point->idx,
        .backup_segment = point->segment,
        .backup_offset = point->offset,
        .reached = s->reached,
    };
    rec_pack_bucketd_state(out, &state);
}

void report_stats(struct bucket *bucket, bool replicated, struct buf *out, struct buf *state)
{
    struct bucket_stats s;
    struct replica_state r;
    bucket_get_stats(bucket, &s);
    bucket_get_replica_state(bucket, &r);
    buf_printf(
        out,
        "events %lu\nappends %lu\nduplicates %lu\nconflicts %lu\nflushes %lu\n"
        "flushed_events %lu\nflushed_bytes %lu\nreads %lu\ncache_hits %lu\n"
        "cache_misses %lu\ncache_entries %lu\ncache_bytes %lu\ncache_bytes_max %lu\n"
        "cache_evictions %lu\nsegments %lu\ndisk_bytes %lu\ncommit_idx %lu\nterm %lu\n"
        "disk_full %d\nholed %d\ndamaged %d\nlog_damaged %d\nleads %d\nlag %lu\nrepairs %lu\n",
        s.events, s.appends, s.duplicates, s.conflicts, s.flushes, s.flushed_events,
        s.flushed_bytes, s.reads, s.cache_hits, s.cache_misses, s.cache_entries, s.cache_bytes,
        s.cache_bytes_max, s.cache_evictions, s.segments, s.disk_bytes, s.commit_idx, s.term,
        s.disk_full, r.holed, r.damaged, r.holed || r.damaged, leads(&r), r.lag, s.repairs);
    buf_printf(out, "read_cache_bytes %lu\nread_cache_bytes_max %lu\n", s.shelf_bytes,
               s.shelf_bytes_max);
    histogram_print(&s.commits, "commit_us", out);
    histogram_print(&s.syncs, "fsync_us", out);
    buf_printf(out, "flush_waits_ms %lu\n", s.flush_waits_ms);
    buf_printf(out, "scrub_rounds %lu\nscrub_bytes %lu\nscrub_damaged %lu\n", s.scrub_rounds,
               s.scrub_bytes, s.scrub_damaged);
    buf_printf(out,
               "erasures_waiting %lu\nerasing_since_ms %lu\nerasing_late %d\n"
               "erasing_lacks_room %d\nrewritten_segments %lu\nfreed_bytes %lu\n",
               s.erasures_waiting, r.erasing_ms, s.erasing_late, s.erasing_lacks_room,
               s.rewritten_segments, s.freed_bytes);
    buf_printf(out, "holds %lu\noldest_hold_ms %lu\nhold_waits %lu\nhold_waiters %lu\n", s.holds,
               s.oldest_hold_ms, s.hold_waits, s.hold_waiters);
    buf_printf(out, "timers %lu\ntimers_late_us %lu\n", s.timers, s.timers_late_ms * 1000);
    buf_printf(out, "age_delay_s %lu\n", r.age_delay_s);
    report_own_wait(&s, out);
    report_runs(&s, out);
    const enum merge_lag lag = bucket_merge_lag(bucket);
    buf_printf(out, "merges_behind %d\nmerge_lag %d\n", lag != MERGE_LAG_NONE, lag);
    report_groups(bucket, out);
    struct backup_point point;
    if (bucket_get_backup_point(bucket, &point))
        buf_printf(out,
                   "backup_by_ns %lu\nbackup_idx %lu\nbackup_chain x%016lx\n"
                   "backup_segment %lu\nbackup_offset %lu\n",
                   point.by_ns, point.idx, point.chain, point.segment, point.offset);
    else
        point = (struct backup_point){0};
    pack_state(&s, &r, &point, replicated, state);
    buf_printf(out, "erased_idx %lu\nlog_bytes %lu\n", r.erased_idx, r.bytes);
    if (!replicated)
        return;
    buf_printf(out, "role %s\n", view_role_name(r.role));
    if (r.leader != 0)
        buf_printf(out, "leader %u\n", r.leader - 1);
    buf_printf(out,
               "last_idx %lu\ndurable_idx %lu\nverified_idx %lu\nsettled %d\n"
               "ready %d\nstale %d\nvoter %d\n",
               r.last_idx, r.durable_idx, r.verified_idx, r.settled, r.ready, r.stale, r.voter);
}

void report_replica(struct report *report, const struct bucket *bucket, uint64_t now_ns,
                    struct buf *out)
{
    struct replica_state r;
    bucket_get_replica_state(bucket, &r);
    struct msg_replica_state now = {
        .role = r.role,
        .term = r.term,
        .leader = r.leader,
        .settled = r.settled,
        .ready = r.ready,
        .stale = r.stale,
        .damaged = r.damaged || r.holed,
        .voter = r.voter,
        .commit_idx = r.commit_idx,
        .last_idx = r.last_idx,
        .full = r.full,
        .feeds = r.feeds,
        .leaving = r.leaving,
        .erased_idx = r.erased_idx,
        .erasing_ms = r.erasing_ms,
        .divided_idx = r.divided_idx,
        .heritage_idx = r.heritage_idx,
        .rivalry = r.rivalry,
        .bytes = r.bytes,
        .stall = r.stall,
        .merge_lag = bucket_merge_lag(bucket),
        .age_delay_s = r.age_delay_s,
        .handicap = r.handicap,
        .voters = r.voters,
        .step = r.step,
    };
    const struct msg_replica_state *last = &report->last;
    bool same = report->sent && now.role == last->role && now.term == last->term &&
                now.leader == last->leader && now.settled == last->settled &&
                now.ready == last->ready && now.stale == last->stale &&
                now.damaged == last->damaged && now.voter == last->voter &&
                now.full == last->full && now.feeds == last->feeds &&
                now.leaving == last->leaving && now.rivalry == last->rivalry;
    same &= now.erased_idx == last->erased_idx && now.erasing_ms == last->erasing_ms &&
            now.divided_idx == last->divided_idx && now.stall == last->stall &&
            now.merge_lag == last->merge_lag && now.age_delay_s == last->age_delay_s;
    same &= now.handicap == last->handicap && now.voters == last->voters && now.step == last->step;
    bool moved = now.commit_idx != last->commit_idx || now.last_idx != last->last_idx;
    if (same && (!moved || now_ns - report->sent_ns < ENDS_NS))
        return;
    *report = (struct report){.sent = true, .sent_ns = now_ns, .last = now};
    msg_pack_replica_state(out, &now);
}
