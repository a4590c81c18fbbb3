/* Joins a bucket with runs/ and tables/: when merges may run, and who needs the room that their
 * files take. */
#include "bucketd/core/bucket_internal.h"

#define FILE_BYTES_DEFAULT  (256ULL << 20)
#define BYTES_PER_S_DEFAULT (32ULL << 20)
#define TABLE_PIECE_BYTES   (256U << 10)

static void init_tables(struct bucket *bucket, uint64_t file_bytes);
static uint64_t turn_terms(struct bucket *bucket, uint64_t now, bool may_merge);
static bool has_sealed_tags(const struct segments *segments);
static void on_room(void *ctx);

void merging_init(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    const struct upkeep_config upkeep = {.runs = &bucket->runs,
                                         .pace = &bucket->merge_pace,
                                         .content = config->run_content,
                                         .file_bytes =
                                             or_default(config->run_file_bytes, FILE_BYTES_DEFAULT),
                                         .check_bytes_per_s = config->scrub_bytes_per_s,
                                         .ctx = bucket,
                                         .on_damage = repair_on_damage,
                                         .on_room = on_room};
    merge_pace_init(&bucket->merge_pace,
                    or_default(config->merge_bytes_per_s, BYTES_PER_S_DEFAULT));
    runs_init(&bucket->runs, &bucket->segments);
    upkeep_init(&bucket->upkeep, &upkeep);
    init_tables(bucket, upkeep.file_bytes);
}

/* The tables leave half as much room free as the runs do, so the runs go first. */
static void init_tables(struct bucket *bucket, uint64_t file_bytes)
{
    struct table_scheduler_config config = {.tables = &bucket->ids,
                                            .pace = &bucket->merge_pace,
                                            .class = MERGE_IDS,
                                            .reserve_bytes = file_bytes,
                                            .piece_bytes =
                                                min_u64(TABLE_PIECE_BYTES, file_bytes / 2),
                                            .check_bytes_per_s = bucket->config.scrub_bytes_per_s,
                                            .ctx = bucket,
                                            .on_room = on_room};
    tables_init(&bucket->ids, &bucket->segments, TABLE_IDS);
    table_scheduler_init(&bucket->id_scheduler, &config);
    config.tables = &bucket->terms;
    config.class = MERGE_TERMS;
    tables_init(&bucket->terms, &bucket->segments, TABLE_TERMS);
    table_scheduler_init(&bucket->term_scheduler, &config);
}

void merging_open(struct bucket *bucket)
{
    upkeep_open(&bucket->upkeep);
    table_scheduler_open(&bucket->id_scheduler);
    table_scheduler_open(&bucket->term_scheduler);
}

void merging_release(struct bucket *bucket)
{
    table_scheduler_release(&bucket->term_scheduler);
    tables_release(&bucket->terms);
    table_scheduler_release(&bucket->id_scheduler);
    tables_release(&bucket->ids);
    upkeep_release(&bucket->upkeep);
    runs_release(&bucket->runs);
}

void bucket_set_run_content(struct bucket *bucket, enum run_content content)
{
    upkeep_set_content(&bucket->upkeep, content);
}

/* A compaction keeps all ids, so their tables are merged during it. */
uint64_t merging_turn(struct bucket *bucket, uint64_t now)
{
    const bool compacts = bucket->reclaim.phase != RECLAIM_IDLE;
    const bool may_merge = !repair_waits(bucket) && !raft_is_damaged(bucket->raft) &&
                           !bucket->stopping && bucket->copy == COPY_KEPT;
    const struct upkeep_state state = {.may_merge = may_merge && !compacts,
                                       .is_full = wal_disk_full(bucket->wal) ||
                                                  bucket->reclaim.lacks_room};
    if (bucket->scrub.counts.rounds != bucket->checked_round) {
        upkeep_check(&bucket->upkeep);
        table_scheduler_check(&bucket->id_scheduler);
        table_scheduler_check(&bucket->term_scheduler);
    }
    bucket->checked_round = bucket->scrub.counts.rounds;
    uint64_t next = merge_pace_turn(&bucket->merge_pace, now, wal_written_bytes(bucket->wal));
    next = min_u64(next, table_scheduler_turn(&bucket->id_scheduler, now,
                                              may_merge && !wal_disk_full(bucket->wal)));
    next = min_u64(next, turn_terms(bucket, now, may_merge && !wal_disk_full(bucket->wal)));
    return min_u64(next, upkeep_turn(&bucket->upkeep, now, state));
}

/* A compaction that has dropped a table is likely to drop further ones, so they are rebuilt when it
 * has ended. */
static uint64_t turn_terms(struct bucket *bucket, uint64_t now, bool may_merge)
{
    const struct segments *segments = &bucket->segments;
    if (!bucket->has_tags && bucket->looked_for_tags != segments->sealed + 1) {
        bucket->looked_for_tags = segments->sealed + 1;
        bucket->has_tags = has_sealed_tags(segments);
    }
    if (!bucket->has_tags && bucket->terms.count == 0 && !bucket->term_scheduler.owes_room &&
        table_scheduler_is_swept(&bucket->term_scheduler))
        return UINT64_MAX;
    may_merge &= bucket->has_tags && !bucket->reclaim.has_dropped_terms;
    const uint64_t next = table_scheduler_turn(&bucket->term_scheduler, now, may_merge);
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

/* The log asks again if the runs' room isn't enough. With one segment, there are no tables. */
bool merging_make_room(void *ctx)
{
    struct bucket *bucket = ctx;
    return upkeep_make_room(&bucket->upkeep) ||
           (bucket->segments.count > 1 && (table_scheduler_make_room(&bucket->term_scheduler) ||
                                           table_scheduler_make_room(&bucket->id_scheduler)));
}

static void on_room(void *ctx)
{
    struct bucket *bucket = ctx;
    wal_on_room_made(bucket->wal);
}
