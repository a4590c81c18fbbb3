/* Connects a bucket with its deletions (deletion/), and with compaction (repair/reclaim.h).
 *
 * A start does this:
 * 1. It reads how far compaction has come (segments/erased). That record is believed only if it was
 *    made for this log and these files. Otherwise all deletions are looked at again.
 * 2. It removes a half-written segment, which may hold erased content.
 * 3. It loads the deletions that still wait for compaction.
 *
 * Each turn then retries a failed load, applies the retention policies, and advances compaction.
 *
 * The rule is that an erasure never counts as done while its content may be in a file. So progress
 * that is in doubt is forgotten, and none is reported while the log awaits a repair, or has yet to
 * carry out the erasures that it has inherited from a divided parent. */
#include "bucketd/core/bucket_internal.h"

#define WITHIN_NS_DEFAULT   (RETENTION_DAY_MS * NS_PER_MS)
#define BYTES_PER_S_DEFAULT (8ULL << 20)
#define ERASURES_DEFAULT    1000000U

static bool check_done(struct bucket *bucket);
static uint64_t heritage_of(const struct bucket *bucket);
static void note_any(struct bucket *bucket, uint64_t now);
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
                           .are_allowed = config->clients_may_delete || config->rules.count > 0,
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
}

void deleting_open(struct bucket *bucket)
{
    struct deletions *deletions = &bucket->deletions;
    struct env *env = bucket->env;
    (void)erased_read(env->disk, &bucket->wal_config, wal_disk_id(bucket->wal), &deletions->done);
    expiry_init(&bucket->writer, env->ops->now_ns(env));
    bucket->has_noted_any = erased_any_exists(env->disk);
    deletions->has_any |= bucket->has_noted_any;
    const bool is_upgraded = deletions->done.flaw == ERASED_WITHOUT_EVIDENCE;
    const bool is_believed = check_done(bucket);
    /* An interrupted rewrite of a segment may have left a file with erased content. If that can't
     * be removed, the progress is forgotten, so that the next pass removes it. */
    const enum err err = rewrite_remove(env->disk);
    if (err != ERR_OK) {
        log_warn(env->log, "deletion.leftover", "error=%s", err_name(err));
        erased_clear(&deletions->done);
    }
    deletes_load(&bucket->events);
    reclaim_look_soon(&bucket->reclaim, env->ops->now_ns(env));
    if (is_believed || deletions->since_ms == 0)
        return;
    bucket->reclaim.due_ns = 0;
    /* The erasures are most likely done, so an upgrade mustn't report them as late. */
    if (is_upgraded)
        deletions->since_ms = env->ops->clock_ms(env);
}

/* Forgets the record of the last pass and returns false, unless it was made for this log and these
 * files. */
static bool check_done(struct bucket *bucket)
{
    struct erased *done = &bucket->deletions.done;
    struct env *env = bucket->env;
    uint64_t segment = 0;
    const char *why = NULL;
    if (done->flaw != ERASED_SOUND)
        why = done->flaw == ERASED_CORRUPT ? "it is corrupt" : "an older version has written it";
    else if (!erased_fits_segments(done, env->disk, &bucket->wal_config, wal_segment(bucket->wal),
                                   &segment))
        why = "it was made for another data.evts";
    else if (!deletes_fit_done(&bucket->events))
        why = "it was made for another log";
    if (why == NULL)
        return true;
    log_event(env->log, done->flaw == ERASED_WITHOUT_EVIDENCE ? LOG_INFO : LOG_WARN,
              "deletion.rechecked",
              "file=segments/erased why=\"%s\" effect=\"all deletions are looked at again\"", why);
    erased_clear(done);
    const enum err err = erased_remove(env->disk);
    (void)err; /* The next pass replaces the file, and each start until then checks it again. */
    return false;
}

uint64_t deleting_turn(struct bucket *bucket, uint64_t now)
{
    if (bucket->deletions.has_any && !bucket->has_noted_any)
        note_any(bucket, now);
    bucket->deletions.heritage = heritage_of(bucket);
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

/* The file that a repair builds may have erased content of other replicas. A divided log reports 0
 * until its heritage is carried out, which holds back the erasures that went to its siblings. */
uint64_t deleting_erased_idx(const struct bucket *bucket)
{
    const struct erased *done = &bucket->deletions.done;
    return repair_waits(bucket) || done->heritage != heritage_of(bucket) ? 0 : done->idx;
}

/* A split marks how far it has copied, and a restore marks erasures. A split's child can't know
 * whether its siblings got erasures, and so erases once in any case, when its copy is complete. */
static uint64_t heritage_of(const struct bucket *bucket)
{
    const struct bucket_records *marks = &bucket->ledger.committed.records;
    return bucket->config.staged_plan != 0 ? 0 : marks->copied + marks->divided_idx;
}

/* Blocks the thread, but only once in a log's life. After a failure, a later turn tries again. */
static void note_any(struct bucket *bucket, uint64_t now)
{
    if (now < bucket->note_any.due_ns)
        return;
    const enum err err = erased_any_create(bucket->env->disk);
    bucket->has_noted_any = err == ERR_OK;
    if (err != ERR_OK)
        (void)retry_on_failure(&bucket->note_any, now, err); /* The disk logs it. */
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

/* Reads and passes wait for deletions that couldn't be read. Returns when to try loading them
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
