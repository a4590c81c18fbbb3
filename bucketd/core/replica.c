/* Connects a bucket with its Raft replica, mostly through Raft's callbacks:
 *
 * - Entries that a follower appends or truncates go to the indexes and other derived state.
 * - A commit shows events to readers, and sends the replies that waited for it.
 * - A deposed leader fails all waiting appends.
 * - A *dismissed* replica has a log that can't be kept. It quarantines the log, and begins anew.
 * - A *released* replica is no longer wanted on this node. It stops, and its files are removed once
 *   its jobs have ended.
 *
 * netd answers reads from the read cache without asking the bucket. So replica_show_level publishes
 * there until when this replica is known to be in sync. */
#include "bucketd/core/bucket_internal.h"

#include <inttypes.h>

#include "bucketd/core/repair/aside.h"

static bool has_room(void *ctx);
static void on_appended(void *ctx, const struct wal_entry *entry);
static void on_cut(void *ctx, uint64_t from_idx);
static void on_committed(void *ctx, uint64_t idx);
static void on_resumed(void *ctx);
static void on_deposed(void *ctx);
static bool is_read(void *ctx);
static bool needs_repair(void *ctx);
static bool on_corrupt(void *ctx);
static void on_dismissed(void *ctx, const char *why);
static void on_released(void *ctx);

struct raft *replica_new(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    struct raft_config raft_config = {
        .wal = bucket->wal_config,
        .boot = config->boot,
        .age = config->age,
        .term_min = config->term_min,
        .tick_ns = config->tick_ns,
        .election_timeout_ns = config->election_timeout_ns,
        .stale_after_ns = config->stale_after_ns,
        .large_entry_bytes = config->large_entry_bytes,
        .balance_leaders = config->balance_leaders,
        .is_staged = config->staged_plan != 0,
    };
    struct raft_callbacks callbacks = {
        .ctx = bucket,
        .has_room = has_room,
        .appended = on_appended,
        .cut = on_cut,
        .committed = on_committed,
        .resumed = on_resumed,
        .deposed = on_deposed,
        .damaged = repair_on_damage,
        .is_read = is_read,
        .needs_repair = needs_repair,
        .dismissed = on_dismissed,
        .released = on_released,
    };
    bucket->env->core.on_corrupt = on_corrupt;
    bucket->env->core.ctx = bucket;
    return raft_new(&raft_config, bucket->env, bucket->wal, &callbacks);
}

/* UINT64_MAX is reserved for a sole replica: it tells netd that the cache may serve strong reads
 * too. */
void replica_show_level(const struct bucket *bucket)
{
    uint64_t until = raft_is_alone(bucket->raft)
                         ? UINT64_MAX
                         : min_u64(raft_level_until(bucket->raft), UINT64_MAX - 1);
    if (bucket->config.shelf != NULL)
        shelf_set_level(bucket->config.shelf, until);
}

void replica_commit(struct bucket *bucket, uint64_t now, uint64_t idx, struct lsn at,
                    struct span written)
{
    stats_on_commit(bucket, now, idx);
    bucket->stats.flushed_events += commit_up_to(&bucket->events.partitions, idx, at, written);
    answers_send(&bucket->events.answers, &bucket->events.answers.appends);
}

bool bucket_awaits_flush(const struct bucket *bucket)
{
    return bucket->stopping || wal_pending(bucket->wal) || !raft_awaits_others(bucket->raft);
}

/* A follower takes no transaction while too many sealed segments wait for their index files. */
static bool has_room(void *ctx)
{
    const struct bucket *bucket = ctx;
    return bucket->segments.sealing <= SEALING_MAX;
}

static void on_appended(void *ctx, const struct wal_entry *entry)
{
    struct bucket *bucket = ctx;
    derived_on_entry(&bucket->derived, entry);
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    struct bucket *bucket = ctx;
    derived_on_cut(&bucket->derived, from_idx);
}

static void on_committed(void *ctx, uint64_t idx)
{
    struct bucket *bucket = ctx;
    replica_commit(bucket, bucket->env->ops->now_ns(bucket->env), idx, (struct lsn){0},
                   (struct span){0});
    append_retry_waiting(&bucket->appends); /* a full segment may be left now */
}

static void on_resumed(void *ctx)
{
    struct bucket *bucket = ctx;
    append_retry_waiting(&bucket->appends);
}

/* Clients send the failed appends again, with the same event ids, to the new leader. */
static void on_deposed(void *ctx)
{
    struct bucket *bucket = ctx;
    replica_show_level(bucket);
    derived_on_deposed(&bucket->derived);
    answers_fail(&bucket->events.answers);
    append_fail_waiting(&bucket->appends);
    (void)gate_turn(&bucket->events.gate,
                    bucket->env->ops->now_ns(bucket->env)); /* fails strong reads */
    order_forget(&bucket->events.order);
}

/* Tells a follower's Raft whether clients use this replica: they have read or got live events since
 * the last call, they subscribe, or their reads wait at the `gate`. */
static bool is_read(void *ctx)
{
    struct bucket *bucket = ctx;
    uint64_t told = bucket->events.counts.reads + bucket->events.partitions.published;
    bool read = told != bucket->told_at_ack;
    bucket->told_at_ack = told;
    return read || bucket->events.partitions.feed.links_len > 0 ||
           bucket->events.gate.held.count > 0;
}

/* Lost holds and lost consumer groups need a repair too. */
static bool needs_repair(void *ctx)
{
    const struct bucket *bucket = ctx;
    return repair_waits(bucket) || bucket->holds.lost || bucket->ledger.needs_repair;
}

/* A request has met corrupt data. Returns true if an intact replica may take over the leadership,
 * and serve it. */
static bool on_corrupt(void *ctx)
{
    struct bucket *bucket = ctx;
    bucket->appends.is_deferred = raft_on_corrupt(bucket->raft);
    return bucket->appends.is_deferred;
}

static void on_dismissed(void *ctx, const char *why)
{
    const struct bucket *bucket = ctx;
    aside_log(bucket->env, why);
}

static void on_released(void *ctx)
{
    struct bucket *bucket = ctx;
    bucket->copy = COPY_RELEASED;
    if (bucket->config.shelf != NULL)
        shelf_set_level(bucket->config.shelf, 0);
    bucket->stopping = true;
    repairer_stop(bucket->repairer);
}

void replica_remove(struct bucket *bucket)
{
    struct env *env = bucket->env;
    enum err err = aside_remove_all(env->disk);
    if (err != ERR_OK) {
        env->ops->fatal(env, err, "removal of a copy that isn't wanted");
        return;
    }
    log_info(env->log, "copy.removed", "bytes=%" PRIu64, wal_disk_bytes(bucket->wal));
    bucket->copy = COPY_REMOVED;
}

bool bucket_is_released(const struct bucket *bucket)
{
    return bucket->copy == COPY_REMOVED;
}
