/* Joins a bucket with repair/: who notes damage, who gets messages, and what changes in the other
 * parts when a segment was written anew. */
#include "bucketd/core/bucket_internal.h"

static void on_repaired(void *ctx, uint64_t segment, struct index *index);
static uint32_t peers(void *ctx, uint32_t ret_nodes[static ENV_PEERS_MAX]);
static bool led_by_another(void *ctx);
static void give_way(void *ctx);
static void beyond_repair(void *ctx, const char *why);
static uint64_t sendable_idx(void *ctx, uint32_t node);

void repair_open(struct bucket *bucket, const struct wal_config *wal_config,
                 const struct wal_recovery *recovery)
{
    struct repairer_config config = {
        .wal = *wal_config,
        .boot = bucket->config.boot,
        .hash_seed = bucket->hash_seed,
        .timeout_ns = bucket->config.election_timeout_ns,
        .pause_ns = bucket->config.election_timeout_ns,
        .bytes_max = SEGMENT_SIZE_MAX + (SEGMENT_SIZE_MAX / 2), /* offsets have 32 bits */
    };
    struct repairer_callbacks callbacks = {
        .ctx = bucket,
        .may_replace = repair_may_replace,
        .on_replaced = on_repaired,
        .peers = peers,
        .led_by_another = led_by_another,
        .give_way = give_way,
        .beyond_repair = beyond_repair,
    };
    bucket->repairer = repairer_new(&config, bucket->env, bucket->wal, &callbacks);
    bucket->lender = lender_new(
        &bucket->salt, bucket->env, bucket->wal,
        &(struct lender_callbacks){
            .ctx = bucket, .sendable_idx = sendable_idx, .on_damage = repair_on_damage});
    repairer_open(bucket->repairer, recovery);
    /* What a start found in older segments, when it had to build their indexes. */
    for (uint32_t i = 0; i + 1 < bucket->segments.count; i++) {
        const struct segment *segment = &bucket->segments.list[i];
        if (segment->damaged)
            repairer_note(bucket->repairer, segment->number);
    }
    if (bucket->ledger.needs_repair)
        repairer_note(bucket->repairer, bucket->ledger.damaged_segment);
    if (bucket->holds.lost)
        repairer_note(bucket->repairer, bucket->holds.damaged_segment);
}

void repair_release(struct bucket *bucket)
{
    if (bucket->repairer == NULL)
        return;
    repairer_free(bucket->repairer);
    lender_free(bucket->lender);
}

bool repair_waits(const struct bucket *bucket)
{
    return bucket->repairer != NULL && repairer_waiting(bucket->repairer) > 0;
}

/* Only a start reads them. It waits a moment: what has failed may fail again. */
void repair_find_groups(struct bucket *bucket, uint64_t now)
{
    if (!(bucket->ledger.needs_repair || bucket->holds.lost) || bucket->restarts ||
        repairer_waiting(bucket->repairer) > 0 ||
        now - bucket->opened_ns < 2 * bucket->config.election_timeout_ns)
        return;
    bucket->restarts = true;
    bucket->env->ops->fatal(bucket->env, ERR_OK,
                            bucket->ledger.needs_repair
                                ? "the log is whole: consumer groups are read"
                                : "the log is whole: open transactions are read");
}

void repair_on_message(struct bucket *bucket, uint32_t node, const struct msg *msg)
{
    if (msg->tag == TAG_tick)
        repairer_on_tick(bucket->repairer, node, &msg->u.tick);
    else if (msg->tag == TAG_chunk)
        repairer_on_chunk(bucket->repairer, node, &msg->u.chunk);
    else
        lender_on_fetch(bucket->lender, node, &msg->u.fetch, raft_recent(bucket->raft),
                        bucket->segments.list[0].number);
}

/* Its index files aren't being written, nor a file that is made of them. */
bool repair_may_replace(void *ctx, uint64_t segment)
{
    const struct bucket *bucket = ctx;
    return !env_jobs_use_index(bucket->env, segment);
}

/* What other replicas have sent may have erased content: all deletions are looked at again. */
static void on_repaired(void *ctx, uint64_t segment, struct index *index)
{
    struct bucket *bucket = ctx;
    log_info(bucket->env->log, "segment.repaired", "segment=%lu", segment);
    bucket->stats.repairs++;
    repair_on_replaced(bucket, segment, index);
    run_jobs_on_repaired(&bucket->run_jobs, segment);
    (void)table_jobs_drop_erased(&bucket->term_jobs, (uint32_t)segment,
                                 index != NULL ? index_term_count(index) : UINT32_MAX);
    erased_clear(&bucket->deletions.done);
    deletes_load(&bucket->events);
    reclaim_look_soon(&bucket->reclaim, bucket->env->ops->now_ns(bucket->env));
}

void repair_on_replaced(void *ctx, uint64_t segment, struct index *index)
{
    struct bucket *bucket = ctx;
    bucket->events.scans.layout++;
    scrub_on_replaced(&bucket->scrub, segment);
    cache_drop(bucket->cache, segment);
    segments_replace(&bucket->segments, segment, index);
}

static uint32_t peers(void *ctx, uint32_t ret_nodes[static ENV_PEERS_MAX])
{
    const struct bucket *bucket = ctx;
    return raft_peer_nodes(bucket->raft, ret_nodes);
}

static bool led_by_another(void *ctx)
{
    const struct bucket *bucket = ctx;
    return raft_leader(bucket->raft) != 0 && !raft_leads(bucket->raft);
}

static void give_way(void *ctx)
{
    const struct bucket *bucket = ctx;
    raft_transfer(bucket->raft, UINT32_MAX);
}

static void beyond_repair(void *ctx, const char *why)
{
    const struct bucket *bucket = ctx;
    raft_give_up(bucket->raft, why);
}

static uint64_t sendable_idx(void *ctx, uint32_t node)
{
    const struct bucket *bucket = ctx;
    return raft_sendable_idx(bucket->raft, node);
}

/* The number may be any: it comes from outside. */
void bucket_on_damage_found(struct bucket *bucket, uint64_t segment)
{
    if (segment < wal_durable(bucket->wal).segment)
        repair_on_damage(bucket, segment);
}

void repair_on_damage(void *ctx, uint64_t segment)
{
    const struct bucket *bucket = ctx;
    if (bucket->repairer != NULL)
        repairer_note(bucket->repairer, segment);
}
