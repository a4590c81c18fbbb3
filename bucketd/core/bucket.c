/* One bucket's life. It joins log, index, raft, events and repair, which
 * know nothing of it: what they tell it comes by callbacks. */
#include "bucketd/core/bucket_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "bucketd/core/events/skips.h"
#include "bucketd/core/log/decode.h"
#include "bucketd/core/repair/aside.h"
#include "bucketd/core/repair/staged.h"
#include "common/assert.h"
#include "common/partition_map.h"

#define TICK_NS_DEFAULT        (100 * NS_PER_MS)
#define ELECTION_NS_DEFAULT    (1000 * NS_PER_MS)
#define STALE_AFTER_NS_DEFAULT (10000 * NS_PER_MS)
#define UNCOMMITTED_DEFAULT    (64ull << 20)
#define LARGE_ENTRY_DEFAULT    (4ull << 20)
#define SCRUB_PAUSE_DEFAULT    (7 * 24 * 3600 * 1000 * NS_PER_MS)
#define TIMERS_PER_TURN        2048U
#define INDEX_OPEN_DEFAULT     (12ull << 20)

static void fill_defaults(struct bucket_config *config);
static struct wal *new_wal(struct bucket *bucket);
static void init_derived(struct bucket *bucket);
static void init_events(struct bucket *bucket);
static void init_appends(struct bucket *bucket);
static void init_groups(struct bucket *bucket);
static void find_unknown_ends(struct bucket *bucket, const struct wal_recovery *recovery);
static void wal_on_begin(void *ctx, uint64_t segment, const struct wal_point *before);
static void wal_on_entry(void *ctx, const struct wal_entry *entry);
static void wal_on_cut(void *ctx, uint64_t from_idx);
static void wal_on_durable(void *ctx, uint64_t last_idx, struct lsn at, struct span written);
static void wal_on_roll(void *ctx, uint64_t new_segment);
static void on_room(void *ctx);
static unsigned memory_used(void *ctx);

struct bucket *bucket_new(const struct bucket_config *config, struct env *env)
{
    ASSERT(config->bucket < config->bucket_count &&
           config->bucket_count <= config->partition_count);
    struct bucket *bucket = calloc(1, sizeof *bucket);
    ASSERT(bucket != NULL);
    bucket->config = *config;
    fill_defaults(&bucket->config);
    bucket->env = env;
    env_attach(env, &bucket->events.partitions.reached);
    bucket->stalls.limit_ns = bucket->config.election_timeout_ns;
    bucket->salt = (struct format_salt){.cluster_id = config->cluster_id, .bucket = config->bucket};
    bucket->flush_took_ns = UINT64_MAX; /* none yet */
    env->ops->random(env, &bucket->hash_seed, sizeof bucket->hash_seed);
    bucket->cache = cache_new(config->cache_bytes, bucket->hash_seed);
    bucket->wal_config = (struct wal_config){
        .cluster_id = config->cluster_id,
        .node = config->node,
        .bucket = config->bucket,
        .bucket_count = config->bucket_count,
        .partition_count = config->partition_count,
        .segment_bytes = config->segment_bytes,
        .compression = config->compression,
        .replica_count = bucket->config.replica_count,
        .had_log = bucket->config.had_log,
        .listed = config->listed,
    };
    memcpy(bucket->wal_config.replicas, bucket->config.replicas,
           sizeof bucket->wal_config.replicas);
    bucket->wal = new_wal(bucket);
    bucket->raft = replica_new(bucket);
    pager_init(&bucket->pager, env, bucket->cache, config->read_files, config->read_jobs);
    segments_init(&bucket->segments,
                  &(struct segments_config){.env = env,
                                            .wal = bucket->wal,
                                            .pager = &bucket->pager,
                                            .hash_seed = bucket->hash_seed,
                                            .index_bytes_max = config->index_cache_bytes,
                                            .ctx = bucket,
                                            .on_damage = repair_on_damage,
                                            .on_sealed = on_room});
    scrub_init(&bucket->scrub,
               &(struct scrub_config){.salt = bucket->salt,
                                      .bytes_per_s = config->scrub_bytes_per_s,
                                      .pause_ns = bucket->config.scrub_pause_ns,
                                      .first = config->boot,
                                      .segments = &bucket->segments,
                                      .ctx = bucket,
                                      .on_damage = repair_on_damage},
               env);
    merging_init(bucket);
    init_derived(bucket);
    init_events(bucket);
    init_groups(bucket);
    init_appends(bucket);
    deleting_init(bucket);
    splitting_init(bucket);
    return bucket;
}

static struct wal *new_wal(struct bucket *bucket)
{
    struct wal_callbacks callbacks = {
        .ctx = bucket,
        .on_begin = wal_on_begin,
        .on_entry = wal_on_entry,
        .on_cut = wal_on_cut,
        .on_durable = wal_on_durable,
        .on_roll = wal_on_roll,
        .on_space = on_room,
        .make_room = merging_make_room,
        .memory_used = memory_used,
    };
    return wal_new(&bucket->wal_config, bucket->env, &callbacks);
}

static void init_derived(struct bucket *bucket)
{
    holds_init(&bucket->holds, bucket->env, bucket->wal, bucket->hash_seed);
    bucket->derived = (struct derived){.wal = bucket->wal,
                                       .holds = &bucket->holds,
                                       .segments = &bucket->segments,
                                       .ledger = &bucket->ledger,
                                       .deletions = &bucket->deletions,
                                       .stored = &bucket->events.counts.stored,
                                       .recovering = true};
}

static void init_events(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    struct env *env = bucket->env;
    struct wal *wal = bucket->wal;
    struct raft *raft = bucket->raft;
    struct events *events = &bucket->events;
    *events = (struct events){
        .env = env,
        .wal = wal,
        .config = &bucket->wal_config,
        .raft = raft,
        .segments = &bucket->segments,
        .deletions = &bucket->deletions,
        .derived = &bucket->derived,
        .holds = &bucket->holds,
        .rules = &config->rules,
        .scans = {.env = env,
                  .wal = wal,
                  .segments = &bucket->segments,
                  .runs = &bucket->runs,
                  .ids = &bucket->ids,
                  .terms = &bucket->terms,
                  .pager = &bucket->pager,
                  .has_replicas = !raft_is_alone(raft),
                  .pace = {.stored = &events->counts.stored},
                  .cache_bytes = config->cache_bytes,
                  .deletions = &bucket->deletions,
                  .salt = bucket->salt,
                  .ctx = bucket,
                  .on_damage = repair_on_damage},
        .partitions = {.env = env,
                       .log = wal,
                       .config = &bucket->wal_config,
                       .raft = raft,
                       .derived = &bucket->derived,
                       .wakeups = &bucket->consumers.wakeups,
                       .salt = bucket->salt,
                       .bucket = config->bucket,
                       .bucket_count = config->bucket_count,
                       .shelf = config->shelf,
                       .count = slot_count(config->bucket, config->bucket_count,
                                           config->partition_count)},
        .gate = {.env = env,
                 .raft = raft,
                 .log = wal,
                 .partitions = &events->partitions,
                 .bucket = config->bucket,
                 .wait_ns = config->election_timeout_ns,
                 .ctx = bucket,
                 .answer = dispatch_read},
        .answers = {.env = env, .log = wal, .raft = raft},
        .condition_budget = MATCH_BUDGET_USUAL,
    };
    if (config->condition_cost != 0)
        events->condition_budget.cost = config->condition_cost;
    events->partitions.skips_cost = config->skips_cost != 0 ? config->skips_cost : SKIPS_COST_USUAL;
    gaps_init(&events->partitions.gaps, bucket->hash_seed);
    events->partitions.list = calloc(events->partitions.count, sizeof *events->partitions.list);
    ASSERT(events->partitions.list != NULL);
    TAILQ_INIT(&events->scans.pace.resting);
    search_init(&bucket->searches, events);
}

static void init_appends(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    bucket->writer =
        (struct writer){.events = &bucket->events,
                        .consumers = &bucket->consumers,
                        .event_bytes_max = config->event_bytes_max,
                        .transaction_bytes_max = config->transaction_bytes_max,
                        .timers_max = or_default(config->timers_max, TIMERS_MAX),
                        .timers_per_turn = or_default(config->timers_per_turn, TIMERS_PER_TURN),
                        .idle_settings_max = config->idle_settings_max,
                        .schedules.wait.link = PAGER_NO_LINK,
                        .ages.wait.link = PAGER_NO_LINK};
    bucket->transactions =
        (struct transactions){.events = &bucket->events, .writer = &bucket->writer};
    bucket->appends = (struct appends){.events = &bucket->events,
                                       .writer = &bucket->writer,
                                       .transactions = &bucket->transactions,
                                       .uncommitted_bytes_max = config->uncommitted_bytes_max};
    append_init(&bucket->appends);
}

static void init_groups(struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    struct consumers *groups = &bucket->consumers;
    ledger_init(&bucket->ledger, bucket->env, bucket->wal);
    bucket->ledger.hash_seed = bucket->hash_seed;
    bucket->ledger.timers.defers_from = or_default(config->timers_per_turn, TIMERS_PER_TURN);
    groups->events = &bucket->events;
    groups->ledger = &bucket->ledger;
    groups->settings = (struct group_settings){.lease_ns = config->lease_ns,
                                               .deliveries_max = config->deliveries_max,
                                               .pending_max = config->pending_max};
    groups->decision.settings = &groups->settings;
    groups->decision.tags.seed = bucket->hash_seed;
    wakeups_init(&groups->wakeups, bucket->events.env, &bucket->timers, &groups->settings,
                 &bucket->ledger.newest, bucket->hash_seed);
}

static void fill_defaults(struct bucket_config *config)
{
    ASSERT(config->replica_count <= REPLICAS_MAX);
    if (config->replica_count == 0)
        config->replicas[config->replica_count++] = config->node;
    /* Only the nodes of the birth may begin a bucket. To others it exists already. */
    bool of_birth = false;
    for (uint32_t i = 0; i < config->replica_count; i++)
        of_birth |= config->replicas[i] == config->node;
    config->had_log |= config->listed && !of_birth;
    if (config->tick_ns == 0)
        config->tick_ns = TICK_NS_DEFAULT;
    if (config->election_timeout_ns == 0)
        config->election_timeout_ns = ELECTION_NS_DEFAULT;
    if (config->stale_after_ns == 0)
        config->stale_after_ns = STALE_AFTER_NS_DEFAULT;
    if (config->uncommitted_bytes_max == 0)
        config->uncommitted_bytes_max = UNCOMMITTED_DEFAULT;
    if (config->large_entry_bytes == 0)
        config->large_entry_bytes = LARGE_ENTRY_DEFAULT;
    if (config->scrub_pause_ns == 0)
        config->scrub_pause_ns = SCRUB_PAUSE_DEFAULT;
    if (config->index_open_bytes == 0)
        config->index_open_bytes = INDEX_OPEN_DEFAULT;
}

void bucket_free(struct bucket *bucket)
{
    env_detach(bucket->env);
    splitting_release(bucket);
    query_release(&bucket->events);
    streams_release(&bucket->events);
    search_release(&bucket->searches);
    request_queue_clear(&bucket->waiting_infos);
    pager_wait_release(&bucket->writer.expiry.wait);
    pager_wait_release(&bucket->writer.schedules.wait);
    pager_wait_release(&bucket->writer.ages.wait);
    buf_release(&bucket->writer.copy);
    age_table_release(&bucket->writer.aging.table);
    append_release(&bucket->appends);
    groups_release(&bucket->consumers);
    ledger_release(&bucket->ledger);
    timers_release(&bucket->timers);
    holds_release(&bucket->holds);
    reclaim_release(&bucket->reclaim);
    deletions_release(&bucket->deletions);
    commit_release(&bucket->events.partitions);
    gate_release(&bucket->events.gate);
    answers_release(&bucket->events.answers);
    order_forget(&bucket->events.order);
    raft_free(bucket->raft);
    repair_release(bucket);
    merging_release(bucket);
    segments_release(&bucket->segments);
    pager_release(&bucket->pager);
    wal_free(bucket->wal);
    cache_free(bucket->cache);
    free(bucket);
}

enum err bucket_open(struct bucket *bucket)
{
    struct wal_recovery recovery;
    enum err pruned = aside_prune(bucket->env->disk);
    if (pruned != ERR_OK)
        log_warn(bucket->env->log, "bucket.aside_not_removed", "error=%s", err_name(pruned));
    enum err err = wal_open(bucket->wal, &recovery);
    if (err != ERR_OK)
        return err;
    err = staged_recover(bucket->env->disk, recovery.segment);
    if (err == ERR_OK)
        err = derived_open(&bucket->derived, &recovery);
    if (err != ERR_OK)
        return err;
    inventory_open(bucket);
    merging_open(bucket);
    commit_open(&bucket->events.partitions, recovery.damaged);
    bucket->events.damage =
        (struct lsn){.segment = recovery.segment, .offset = recovery.damage_offset};
    if (recovery.torn_bytes > 0)
        log_info(bucket->env->log, "log.torn_tail_cut", "segment=%" PRIu64 " bytes=%" PRIu64,
                 recovery.segment, recovery.torn_bytes);
    if (recovery.damaged)
        find_unknown_ends(bucket, &recovery);
    if (recovery.damaged)
        log_error(bucket->env->log, "log.damaged",
                  "segment=%" PRIu64 " offset=%" PRIu64 " effect=\"reads only\"", recovery.segment,
                  recovery.damage_offset);
    if (!raft_is_alone(bucket->raft))
        repair_open(bucket, &bucket->wal_config, &recovery);
    deleting_open(bucket);
    raft_open(bucket->raft, recovery.damaged);
    if (raft_is_alone(bucket->raft))
        (void)raft_begin_alone(bucket->raft);
    replica_show_level(bucket);
    bucket->opened_ns = bucket->flushed_ns = bucket->env->ops->now_ns(bucket->env);
    return ERR_OK;
}

/* If a partition has no event after the last damaged place, its newest events may be lost there. If
 * the end of the log is lost, this is true of all partitions. */
static void find_unknown_ends(struct bucket *bucket, const struct wal_recovery *recovery)
{
    const struct segments *segments = &bucket->segments;
    const bool is_end_lost = recovery->lost_end || recovery->is_cut_short;
    for (uint32_t i = 0; i < bucket->events.partitions.count; i++)
        bucket->events.partitions.list[i].end_unknown = is_end_lost;
    if (is_end_lost)
        return;
    uint32_t last = segments->count - 1;
    while (last > 0 && !segments->list[last].hole_before)
        last--;
    if (!segments->list[last].hole_before || segments->list[last].number != recovery->segment)
        return;
    for (uint32_t i = 0; i < bucket->events.partitions.count; i++) {
        struct index_partition found;
        uint32_t partition = partition_at(bucket->config.bucket, i, bucket->config.bucket_count);
        bucket->events.partitions.list[i].end_unknown = true;
        for (uint32_t part = last; part < segments->count; part++) {
            if (index_find_partition(segments->list[part].index, partition, &found) == ERR_OK)
                bucket->events.partitions.list[i].end_unknown = false;
        }
    }
}

void bucket_stop(struct bucket *bucket)
{
    if (bucket->copy == COPY_KEPT)
        aging_stop(&bucket->writer);
    bucket->stopping = true;
    if (raft_is_paused(bucket->raft)) /* These appends would wait for good. */
        append_fail_waiting(&bucket->appends);
    if (!raft_is_alone(bucket->raft)) {
        raft_stop(bucket->raft);
        repairer_stop(bucket->repairer);
    }
}

void bucket_record_stop(struct bucket *bucket)
{
    if (bucket->copy == COPY_KEPT)
        wal_record_stop(bucket->wal);
}

struct file *bucket_newest_file(const struct bucket *bucket, struct end_record *ret_end)
{
    struct file *file = wal_newest_file(bucket->wal, ret_end);
    return bucket->copy == COPY_KEPT ? file : NULL;
}

void bucket_transfer(struct bucket *bucket, uint32_t node)
{
    if (!raft_is_alone(bucket->raft))
        raft_transfer(bucket->raft, node);
}

bool bucket_idle(const struct bucket *bucket)
{
    bool written = !wal_pending(bucket->wal) || wal_stuck(bucket->wal);
    bool requests_wait = pager_busy(&bucket->pager) || bucket->events.queries_len > 0 ||
                         bucket->appends.waiting.count > 0;
    return written && !requests_wait && !env_has_jobs(bucket->env) && !raft_busy(bucket->raft) &&
           !bucket->has_put_off_upkeep;
}

void bucket_get_replica_state(const struct bucket *bucket, struct replica_state *ret_state)
{
    raft_get_state(bucket->raft, ret_state);
    if (bucket->repairer != NULL && repairer_needs_leader(bucket->repairer))
        ret_state->handicap = HANDICAP_LOST_END;
    ret_state->stall = bucket->stalls.stall;
    ret_state->stale = query_is_stale(&bucket->events);
    /* Damage that another replica can't make good stays. */
    bool damaged = raft_is_alone(bucket->raft) && bucket->scrub.counts.damaged > 0;
    damaged |= raft_is_alone(bucket->raft) && deletions_lack_some(&bucket->deletions);
    damaged |= bucket->repairer != NULL && repairer_is_stuck(bucket->repairer);
    ret_state->holed = bucket->segments.holed || bucket->segments.lacks_data || damaged;
    ret_state->erased_idx = deleting_erased_idx(bucket);
    ret_state->erasing_ms = bucket->deletions.since_ms;
    ret_state->divided_idx = bucket->ledger.committed.records.divided_idx;
    ret_state->heritage_idx = bucket->deletions.done.heritage_idx;
    ret_state->age_delay_s = aging_delay_ms(&bucket->writer) / 1000;
}

bool bucket_chain_at(const struct bucket *bucket, uint64_t idx, uint64_t *ret_term,
                     uint64_t *ret_chain)
{
    if (wal_point(bucket->wal, idx, ret_term, ret_chain))
        return true;
    const struct recent *recent = raft_recent(bucket->raft);
    struct recent_entry entry;
    if (recent == NULL || !recent_get(recent, idx, &entry))
        return false;
    *ret_term = entry.term;
    *ret_chain = entry.chain;
    return true;
}

/* --- the log's callbacks --- */

static void wal_on_begin(void *ctx, uint64_t segment, const struct wal_point *before)
{
    struct bucket *bucket = ctx;
    derived_on_begin(&bucket->derived, segment, before);
}

static void wal_on_entry(void *ctx, const struct wal_entry *entry)
{
    struct bucket *bucket = ctx;
    derived_on_entry(&bucket->derived, entry);
    raft_on_recovered(bucket->raft, entry);
}

static void wal_on_cut(void *ctx, uint64_t from_idx)
{
    struct bucket *bucket = ctx;
    derived_on_cut(&bucket->derived, from_idx);
    raft_on_recovered_cut(bucket->raft, from_idx);
}

static void wal_on_durable(void *ctx, uint64_t last_idx, struct lsn at, struct span written)
{
    struct bucket *bucket = ctx;
    bucket->flushed_ns = bucket->env->ops->now_ns(bucket->env);
    bucket->flush_took_ns = wal_flush_ended_ns(bucket->wal) - wal_flush_started_ns(bucket->wal);
    stalls_on_flush(&bucket->stalls, bucket->flush_took_ns, bucket->flushed_ns);
    histogram_add(&bucket->stats.syncs, bucket->flush_took_ns, 1);
    bucket->stats.flushes++;
    bucket->stats.flushed_bytes += written.len;
    bucket->idle = false;
    cache_extend(bucket->cache, at.segment, at.offset, written.ptr, written.len);
    if (!raft_is_alone(bucket->raft))
        raft_on_durable(bucket->raft);
    else if (last_idx > wal_commit_idx(bucket->wal))
        replica_commit(bucket, bucket->flushed_ns, last_idx, at, written);
    segments_seal(&bucket->segments, at.segment);
    append_retry_waiting(&bucket->appends);
}

static void wal_on_roll(void *ctx, uint64_t new_segment)
{
    struct bucket *bucket = ctx;
    derived_on_roll(&bucket->derived, new_segment);
}

/* There may be room in the log, or a segment was sealed: entries and appends that wait can go on.
 */
static void on_room(void *ctx)
{
    struct bucket *bucket = ctx;
    raft_on_room(bucket->raft);
    append_retry_waiting(&bucket->appends);
}

/* Recovery asks before there is any segment. The tags of one transaction can add half of the bound
 * to an index, so after such a one, the room for another counts as used. */
static unsigned memory_used(void *ctx)
{
    struct bucket *bucket = ctx;
    if (bucket->segments.count == 0)
        return 0;
    uint64_t bytes = index_memory(segments_open_index(&bucket->segments));
    const uint64_t growth = segments_term_growth(&bucket->segments);
    if (growth > bucket->config.index_open_bytes / 4)
        bytes += growth;
    return (unsigned)min_u64(100 * bytes / bucket->config.index_open_bytes, 100);
}
