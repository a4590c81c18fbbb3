/* Connects a bucket with its three sets of derived files: the sorted runs, and the lookup tables of
 * event ids and of tags (`terms`). This file decides when their merges may run, and which files
 * give up their disk space first.
 *
 * Nothing is merged while the log is corrupt, unchecked or out of room, or while the bucket stops
 * or is removed. Runs also pause during a compaction (`reclaim`), because a merge could copy erased
 * events back. Tables of tags are built only once a sealed segment may have tags. All files are
 * checked after each pass of the scrubber.
 *
 * When the log needs room, the runs are dropped first, then the tables of tags, then those of
 * ids. */
#include "bucketd/core/bucket_internal.h"

#define FILE_BYTES_DEFAULT  (256ULL << 20)
#define BYTES_PER_S_DEFAULT (32ULL << 20)
#define TABLE_PIECE_BYTES   (256U << 10)

static struct scheduler_config scheduling_of(struct bucket *bucket, enum merge_class class,
                                             uint64_t reserve_bytes);
static uint64_t turn_terms(struct bucket *bucket, uint64_t now, bool may_merge);
static bool has_sealed_tags(const struct segments *segments);
static void on_room(void *ctx);

/* Runs are dropped below twice as much free space as tables are, so the runs go first. */
void merging_init(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    const uint64_t file_bytes = or_default(config->run_file_bytes, FILE_BYTES_DEFAULT);
    const uint64_t piece_bytes = min_u64(TABLE_PIECE_BYTES, file_bytes / 2);
    const struct scheduler_config runs = scheduling_of(bucket, MERGE_RUNS, 2 * file_bytes);
    const struct scheduler_config ids = scheduling_of(bucket, MERGE_IDS, file_bytes);
    const struct scheduler_config terms = scheduling_of(bucket, MERGE_TERMS, file_bytes);
    merge_pace_init(&bucket->merge_pace,
                    or_default(config->merge_bytes_per_s, BYTES_PER_S_DEFAULT));
    runs_init(&bucket->runs, &bucket->segments);
    run_jobs_init(&bucket->run_jobs,
                  &(struct run_jobs_config){.runs = &bucket->runs,
                                            .content = config->run_content,
                                            .file_bytes = file_bytes,
                                            .ctx = bucket,
                                            .on_damage = repair_on_damage},
                  &runs);
    tables_init(&bucket->ids, &bucket->segments, TABLE_IDS);
    table_jobs_init(&bucket->id_jobs, &bucket->ids, piece_bytes, &ids);
    tables_init(&bucket->terms, &bucket->segments, TABLE_TERMS);
    table_jobs_init(&bucket->term_jobs, &bucket->terms, piece_bytes, &terms);
}

static struct scheduler_config scheduling_of(struct bucket *bucket, enum merge_class class,
                                             uint64_t reserve_bytes)
{
    return (struct scheduler_config){.env = bucket->env,
                                     .pace = &bucket->merge_pace,
                                     .class = class,
                                     .reserve_bytes = reserve_bytes,
                                     .check_bytes_per_s = bucket->config.scrub_bytes_per_s,
                                     .quiet_until_ns = &bucket->removals_quiet_until_ns,
                                     .ctx = bucket,
                                     .on_room = on_room};
}

void merging_open(struct bucket *bucket)
{
    run_jobs_open(&bucket->run_jobs);
    table_jobs_open(&bucket->id_jobs);
    table_jobs_open(&bucket->term_jobs);
}

void merging_release(struct bucket *bucket)
{
    table_jobs_release(&bucket->term_jobs);
    tables_release(&bucket->terms);
    table_jobs_release(&bucket->id_jobs);
    tables_release(&bucket->ids);
    run_jobs_release(&bucket->run_jobs);
    runs_release(&bucket->runs);
}

/* A compaction keeps all ids, so their tables are merged during it. */
uint64_t merging_turn(struct bucket *bucket, uint64_t now)
{
    const struct segments *segments = &bucket->segments;
    const bool compacts = bucket->reclaim.phase != RECLAIM_IDLE;
    const bool is_full = wal_disk_full(bucket->wal) || bucket->reclaim.lacks_room;
    const bool may_merge = !repair_waits(bucket) && !raft_is_damaged(bucket->raft) &&
                           !bucket->stopping && bucket->copy == COPY_KEPT && !segments->holed &&
                           segments->unchecked == 0 && !wal_disk_full(bucket->wal);
    if (bucket->scrub.counts.rounds != bucket->checked_round) {
        scheduler_check(&bucket->run_jobs.scheduler);
        scheduler_check(&bucket->id_jobs.scheduler);
        scheduler_check(&bucket->term_jobs.scheduler);
    }
    bucket->checked_round = bucket->scrub.counts.rounds;
    if (is_full)
        scheduler_drop_for_room(&bucket->run_jobs.scheduler);
    uint64_t next = merge_pace_turn(&bucket->merge_pace, now, wal_written_bytes(bucket->wal));
    next = min_u64(next, table_jobs_turn(&bucket->id_jobs, now, may_merge));
    next = min_u64(next, turn_terms(bucket, now, may_merge));
    return min_u64(next, run_jobs_turn(&bucket->run_jobs, now, may_merge && !compacts && !is_full));
}

/* A compaction that has dropped a table is likely to drop further ones, so they are rebuilt when it
 * has ended. */
static uint64_t turn_terms(struct bucket *bucket, uint64_t now, bool may_merge)
{
    const struct segments *segments = &bucket->segments;
    /* The segments are searched again only after another one was sealed. */
    if (!bucket->has_tags && segments->unchecked == 0 &&
        bucket->looked_for_tags != segments->sealed + 1) {
        bucket->looked_for_tags = segments->sealed + 1;
        bucket->has_tags = has_sealed_tags(segments);
    }
    if (!bucket->has_tags && bucket->terms.count == 0 && !bucket->term_jobs.scheduler.owes_room &&
        table_jobs_swept(&bucket->term_jobs) == ERR_OK)
        return UINT64_MAX;
    may_merge &= bucket->has_tags && !bucket->reclaim.has_dropped_terms;
    const uint64_t next = table_jobs_turn(&bucket->term_jobs, now, may_merge);
    if (!may_merge)
        merge_pace_set_backlog(&bucket->merge_pace, MERGE_TERMS, (struct merge_backlog){0});
    return next;
}

static bool has_sealed_tags(const struct segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct segment *segment = &segments->list[i];
        if (!segment->untagged && (segment->index == NULL || index_in_files(segment->index)))
            return true;
    }
    return false;
}

/* The log asks again if the room that one scheduler makes isn't enough. */
bool merging_make_room(void *ctx)
{
    struct bucket *bucket = ctx;
    return scheduler_make_room(&bucket->run_jobs.scheduler) ||
           scheduler_make_room(&bucket->term_jobs.scheduler) ||
           scheduler_make_room(&bucket->id_jobs.scheduler);
}

static void on_room(void *ctx)
{
    struct bucket *bucket = ctx;
    wal_on_room_made(bucket->wal);
}
