/* Joins a bucket with runs/: when merges may run, and who needs the room that runs take. */
#include "bucketd/core/bucket_internal.h"

#define FILE_BYTES_DEFAULT  (256ULL << 20)
#define BYTES_PER_S_DEFAULT (32ULL << 20)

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
}

void bucket_set_run_content(struct bucket *bucket, enum run_content content)
{
    upkeep_set_content(&bucket->upkeep, content);
}

uint64_t merging_turn(struct bucket *bucket, uint64_t now)
{
    const bool compacts = bucket->reclaim.phase != RECLAIM_IDLE &&
                          !PLANTED(&bucket->wal_config, PLANT_MERGE_IN_ROUND);
    const struct upkeep_state state = {
        .may_merge = !compacts && !repair_waits(bucket) && !raft_is_damaged(bucket->raft) &&
                     !bucket->stopping && bucket->copy == COPY_KEPT,
        .is_full = wal_disk_full(bucket->wal) || bucket->reclaim.lacks_room};
    if (bucket->scrub.counts.rounds != bucket->checked_round)
        upkeep_check(&bucket->upkeep);
    bucket->checked_round = bucket->scrub.counts.rounds;
    const uint64_t next = merge_pace_turn(&bucket->merge_pace, now, wal_written_bytes(bucket->wal));
    return min_u64(next, upkeep_turn(&bucket->upkeep, now, state));
}

bool merging_make_room(void *ctx)
{
    struct bucket *bucket = ctx;
    return upkeep_make_room(&bucket->upkeep);
}

static void on_room(void *ctx)
{
    struct bucket *bucket = ctx;
    wal_on_room_made(bucket->wal);
}
