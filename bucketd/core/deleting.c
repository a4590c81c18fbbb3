/* Connects a bucket with its deletions. A trim or an erasure hides events at once (deletion/), and
 * compaction takes their content off the disk later, in passes called *rounds* (repair/reclaim.c).
 *
 * A start reads how far compaction has come, removes a half-written segment, and loads the
 * deletions that still wait. Each turn (event-loop iteration) then retries a failed load, applies
 * the retention policies (`rules`), and advances compaction, which is told if the log awaits a
 * repair. All of this is skipped until `deletions.possible` is set: by the data format, or by
 * finding compaction's progress file. */
#include "bucketd/core/bucket_internal.h"

#define WITHIN_NS_DEFAULT   (RETENTION_DAY_MS * NS_PER_MS)
#define BYTES_PER_S_DEFAULT (8ULL << 20)
#define ERASURES_DEFAULT    1000000U

static void on_erased(void *ctx, uint64_t idx);
static bool is_whole(void *ctx);
static uint64_t reload(struct bucket *bucket, uint64_t now);

void deleting_init(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    bucket->deletions =
        (struct deletions){.wal = bucket->wal,
                           .shelf = config->shelf,
                           .erasures_max = or_default(config->erasures_max, ERASURES_DEFAULT),
                           .recovering = true,
                           .queued.seed = bucket->hash_seed,
                           .touched.streams.seed = bucket->hash_seed,
                           .last.newer.seed = bucket->hash_seed,
                           .waiting.seed = bucket->hash_seed};
    const struct reclaim_config reclaim = {
        .env = bucket->env,
        .wal = bucket->wal,
        .segments = &bucket->segments,
        .runs = &bucket->run_jobs,
        .terms = &bucket->term_jobs,
        .deletions = &bucket->deletions,
        .holds = &bucket->holds,
        .within_ns = or_default(config->erase_within_ns, WITHIN_NS_DEFAULT),
        .bytes_per_s = or_default(config->erase_bytes_per_s, BYTES_PER_S_DEFAULT),
        .ctx = bucket,
        .may_replace = repair_may_replace,
        .on_replaced = repair_on_replaced,
        .on_damage = repair_on_damage,
        .on_erased = on_erased,
        .is_whole = is_whole};
    reclaim_init(&bucket->reclaim, &reclaim);
    if (config->may_have_deletions)
        bucket_allow_deletions(bucket);
}

void bucket_allow_deletions(struct bucket *bucket)
{
    bucket->deletions.possible = true;
    bucket->events.rules_apply = bucket->config.rules.count > 0;
}

void deleting_open(struct bucket *bucket)
{
    struct deletions *deletions = &bucket->deletions;
    struct env *env = bucket->env;
    deletions->possible |=
        erased_read(env->disk, &bucket->wal_config, wal_disk_id(bucket->wal), &deletions->done);
    expiry_init(&bucket->writer, env->ops->now_ns(env));
    if (!deletions->possible)
        return;
    /* An interrupted rewrite of a segment may have left a file with erased content. If that can't
     * be removed, the progress is forgotten, so that the next round removes it. */
    const enum err err = rewrite_remove(env->disk);
    if (err != ERR_OK) {
        log_warn(env->log, "deletion.leftover", "error=%s", err_name(err));
        erased_clear(&deletions->done);
    }
    deletes_load(&bucket->events);
    reclaim_look_soon(&bucket->reclaim, env->ops->now_ns(env));
}

uint64_t deleting_turn(struct bucket *bucket, uint64_t now)
{
    const bool repairs = repair_waits(bucket);
    const uint64_t reload_ns = reload(bucket, now);
    const uint64_t next =
        min_u64(expiry_turn(&bucket->writer, now),
                reclaim_turn(&bucket->reclaim, now, repairs || raft_is_damaged(bucket->raft)));
    /* Compaction and retention ask the log to begin a new segment. That waits while too many sealed
     * ones lack their index files. */
    if (bucket->segments.sealing <= SEALING_MAX)
        wal_go_on_leaving(bucket->wal);
    return min_u64(next, reload_ns);
}

/* Compaction has removed content below this entry, so the buffers from which Raft and repairs
 * (`lender`) feed other replicas must drop it too. The caches need nothing here: they serve only
 * readers, and were dropped with each file. */
static void on_erased(void *ctx, uint64_t idx)
{
    const struct bucket *bucket = ctx;
    raft_reread_below(bucket->raft, idx);
    if (bucket->lender != NULL)
        lender_drop_reads(bucket->lender);
}

/* Tells whether this replica no longer needs its quarantined logs, which an erasure must remove: it
 * votes or is the only one, and its log has no corrupt stretch. */
static bool is_whole(void *ctx)
{
    const struct bucket *bucket = ctx;
    struct replica_state state;
    raft_get_state(bucket->raft, &state);
    return (raft_is_alone(bucket->raft) || state.voter) && !bucket->segments.holed;
}

/* Reads and rounds wait for deletions that couldn't be read. Returns when to try loading them
 * again, or UINT64_MAX. */
static uint64_t reload(struct bucket *bucket, uint64_t now)
{
    struct retry *retry = &bucket->reload;
    if (bucket->deletions.incomplete && retry->err != ERR_OK) {
        if (now < retry->due_ns)
            return retry->due_ns;
        deletes_load(&bucket->events);
    }
    if (!bucket->deletions.incomplete) {
        retry_on_success(retry);
        return UINT64_MAX;
    }
    (void)retry_on_failure(retry, now, ERR_READ); /* deletes_load has logged it. */
    return retry->due_ns;
}
