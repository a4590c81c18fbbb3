/* Spreads what bucket 0 (SPLIT_BUCKET) has committed about a split. A plan's *revision* rises when
 * it is cancelled, switched or replaced.
 *
 * A plan comes from the local replica of SPLIT_BUCKET or by gossip. netd offers it to the
 * supervisor, and counts it as stored when that returns it. Gossip carries the plan itself only
 * while some live node hasn't stored it. A step needs no storing, and goes straight to the local
 * buckets.
 *
 * This file never concludes from a step that the switch has happened, because it may not know to
 * which plan that step belongs. Only a replica of SPLIT_BUCKET does, or a node that has swapped. */
#include <stdlib.h>

#include "common/generation.h"
#include "common/assert.h"
#include "netd/cluster/internal.h"

#define OFFER_EVERY_MS 1000U
/* A round ends much sooner, also if bucket 0 has to elect a leader meanwhile. */
#define STUCK_MS 10000U

static bool is_empty_newcomer(const struct cluster *cluster);
static uint64_t find_fence(const struct cluster *cluster);
static void hear_plan(struct cluster *cluster, const struct msg_split_plan *plan);
static bool is_of_this_store(const struct cluster *cluster, const struct msg_split_plan *plan);
static void keep(struct kept_plan *kept, const struct msg_split_plan *plan);
static void offer(struct cluster *cluster, const struct msg_split_plan *plan);
static void hear_step(struct cluster *cluster, uint64_t step);
static struct split_word *word_of(struct cluster *cluster, uint32_t node);
static void describe_self(struct cluster *cluster);
static bool differ(const struct rec_split_node *a, const struct rec_split_node *b);

void split_on_stored(struct cluster *cluster, const struct msg_split_stored *stored)
{
    struct split *split = &cluster->split;
    struct msg_split_plan plan;
    split->has_switched = stored->has_switched;
    split->parent_generation = stored->parent_generation;
    split->has_leftovers = stored->has_leftovers;
    split->awaits_archive = stored->awaits_archive;
    split->awaits_file.len = 0;
    buf_append_span(&split->awaits_file, stored->awaits_file);
    if (split_plan_read(stored->plan, &plan) && is_of_this_store(cluster, &plan) &&
        split_revision(&plan) != split_revision(&split->stored.plan)) {
        split->failure.len = 0;
        staged_end(cluster);
        keep(&split->stored, &plan);
        if (plan.phase == SPLIT_OPEN)
            staged_begin(cluster);
        hear_plan(cluster, &plan);
        for (uint32_t bucket = 0; bucket < cluster->bucket_count; bucket++)
            split_on_local(cluster, bucket);
    }
    if (split->failure.len == 0)
        buf_append_span(&split->failure, stored->failure);
    split_update(cluster);
}

void split_on_committed(struct cluster *cluster, const struct msg *msg)
{
    if (msg->tag == TAG_split_plan && split_plan_is_valid(&msg->u.split_plan))
        hear_plan(cluster, &msg->u.split_plan);
    else if (msg->tag == TAG_split_step &&
             msg->u.split_step.generation == cluster_generation(cluster))
        hear_step(cluster, msg->u.split_step.step);
    split_update(cluster);
}

/* The step goes out whatever has become of the plan, or a parent that has missed the end of a round
 * would stay fenced. */
void split_on_local(struct cluster *cluster, uint32_t bucket)
{
    const struct split *split = &cluster->split;
    const struct msg_split_step step = {
        .step = split->step, .plan = split->staged != NULL ? split->stored.plan.number : 0};
    struct buf *out =
        split->words != NULL ? links_outbox(cluster->config.links, bucket, false) : NULL;
    if (out != NULL)
        msg_pack_split_step(out, &step);
}

void split_on_gossip(struct cluster *cluster, uint32_t node, struct span records)
{
    struct rec_split_node said = {0};
    struct msg_split_plan plan;
    if (rec_next_split_node(&records, &said) != ERR_OK && cluster->split.words == NULL)
        return;
    if (split_plan_read(said.plan, &plan))
        hear_plan(cluster, &plan);
    hear_step(cluster, said.step);
    struct split_word *word = word_of(cluster, node);
    word->failure.len = word->awaits_file.len = 0;
    buf_append_span(&word->failure, said.failure);
    buf_append_span(&word->awaits_file, said.awaits_file);
    const bool is_news = said.plan.len > 0 || differ(&word->said, &said);
    word->said = said;
    word->said.plan = word->said.failure = word->said.awaits_file = (struct span){0};
    if (is_news)
        split_update(cluster);
}

/* Nodes with different bucket counts have no session, so a node that has missed the switch learns
 * of it here. The node obeys only if it has taken part in the split: that began in its own
 * generation, and it has stored a plan. Id and generation alone prove nothing, since all new
 * clusters of one name have the same. So neither such a cluster nor a store that was restored into
 * more buckets can make anybody delete data. A node that has joined, and holds no replica yet, has
 * nothing to lose. The supervisor decides for any other node without data. */
void split_on_refused(void *ctx, const struct msg_peer_hello *hello)
{
    struct cluster *cluster = ctx;
    const uint64_t generation = cluster_generation(cluster);
    const struct msg_split_plan plan = {.phase = SPLIT_SWITCHED,
                                        .generation = generation,
                                        .next_generation = hello->generation,
                                        .parents = cluster->bucket_count,
                                        .children = hello->bucket_count};
    if (generation == GENERATION_INITIAL && hello->has_data)
        msg_pack_peer_hello(cluster->config.supervisor_outbox(cluster->config.ctx), hello);
    /* The hello has its parents' generation plus 1, and 0 if its store was never split. */
    const bool has_taken_part =
        (cluster->split.stored.packed.len > 0 || is_empty_newcomer(cluster)) &&
        (generation == GENERATION_NONE || hello->parent_generation == generation + 1);
    if (hello->parent_generation != 0 && has_taken_part &&
        uuid_equal(&hello->log_id, &cluster->config.cluster_id) && split_plan_is_valid(&plan) &&
        hello->partition_count == cluster->config.config->partition.count)
        offer(cluster, &plan);
}

static bool is_empty_newcomer(const struct cluster *cluster)
{
    bool is_empty = cluster->config.directory != 0;
    for (uint32_t bucket = 0; bucket < cluster->bucket_count; bucket++)
        is_empty &= !cluster->locals[bucket].held;
    return is_empty;
}

void split_update(struct cluster *cluster)
{
    struct split *split = &cluster->split;
    if (cluster->peers != NULL && split->has_switched)
        peers_set_parent_generation(cluster->peers, split->parent_generation);
    if (split->words == NULL && !split->has_leftovers)
        return;
    describe_self(cluster);
    if (split->newest.packed.len == 0 || split->newest.plan.phase != SPLIT_OPEN)
        return;
    const struct split_tally tally = rounds_tally(cluster);
    staged_tell_step(cluster, tally.stage >= STAGE_NEAR);
    rounds_coordinate(cluster, &tally);
}

void split_tick(struct cluster *cluster, uint64_t now_ms)
{
    struct split *split = &cluster->split;
    if (split_revision(&split->newest.plan) > split_revision(&split->stored.plan) &&
        now_ms >= split->offer_ms)
        offer(cluster, &split->newest.plan);
    const uint64_t fence = find_fence(cluster);
    if (fence != split->fence)
        split->fence_ms = now_ms;
    split->fence = fence;
    split->is_stuck = fence != 0 && now_ms - split->fence_ms >= STUCK_MS;
    split_update(cluster);
}

void cluster_find_faults(const struct cluster *cluster, struct faults *faults)
{
    if (!cluster->split.is_stuck)
        return;
    faults_add(faults, FAULT_FENCED,
               span_str(cluster->split.fence == SPLIT_STEP_SWITCHED
                            ? "the store has switched to more buckets, but this node hasn't, and "
                              "serves no clients: its log says why"
                            : "a split has stopped appends and reads, and can neither switch nor "
                              "resume: see `sierradb cluster status`"));
}

/* Erasures count as waiting while this is true. A parent's replica gives its entries to a child
 * only once its own node has stored the plan (bucketd/core/split/source.c). So whoever hears that
 * it has erased something afterwards has heard of the plan, too. */
bool split_may_have_copies(const struct cluster *cluster, uint32_t node)
{
    const struct split *split = &cluster->split;
    if (split->words == NULL)
        return false;
    const struct rec_split_node *said = &split->words[node].said;
    return said->has_copies || said->revision < split_revision(&split->newest.plan);
}

/* The logs count too: after a restart nobody may know bucket 0's step, and a log stays fenced until
 * its leader has stored the next one. A learner only passes through old fences. */
static uint64_t find_fence(const struct cluster *cluster)
{
    uint64_t fence = split_is_fenced(cluster->split.step) ? cluster->split.step : 0;
    for (uint32_t bucket = 0; bucket < cluster->bucket_count; bucket++) {
        const struct local_bucket *local = &cluster->locals[bucket];
        if (local->known && !local->voteless && split_is_fenced(local->last.step))
            fence = max_u64(fence, local->last.step);
    }
    return fence;
}

static void hear_plan(struct cluster *cluster, const struct msg_split_plan *plan)
{
    struct split *split = &cluster->split;
    if (!is_of_this_store(cluster, plan) ||
        split_revision(plan) <= split_revision(&split->newest.plan))
        return;
    keep(&split->newest, plan);
    (void)word_of(cluster, cluster->self);
    split->failed_rounds = 0;
    if (split_revision(plan) > split_revision(&split->stored.plan))
        offer(cluster, &split->newest.plan);
}

/* Accepts a plan that splits the present buckets, and the one that has made them. */
static bool is_of_this_store(const struct cluster *cluster, const struct msg_split_plan *plan)
{
    const uint64_t generation = cluster_generation(cluster);
    return (plan->generation == generation && plan->parents == cluster->bucket_count) ||
           (plan->next_generation == generation && plan->phase == SPLIT_SWITCHED);
}

static void keep(struct kept_plan *kept, const struct msg_split_plan *plan)
{
    kept->packed.len = 0;
    msg_pack_split_plan(&kept->packed, plan);
    const bool is_valid = split_plan_read(buf_span(&kept->packed), &kept->plan);
    ASSERT(is_valid);
}

static void offer(struct cluster *cluster, const struct msg_split_plan *plan)
{
    cluster->split.offer_ms = netd_env_ms(cluster->config.env) + OFFER_EVERY_MS;
    msg_pack_split_plan(cluster->config.supervisor_outbox(cluster->config.ctx), plan);
}

static void hear_step(struct cluster *cluster, uint64_t step)
{
    struct split *split = &cluster->split;
    if (step <= split->step || step > SPLIT_STEP_SWITCHED)
        return;
    split->failed_rounds += split_is_fenced(split->step) && step != SPLIT_STEP_SWITCHED;
    split->step = step;
    split->step_ms = netd_env_ms(cluster->config.env);
    (void)word_of(cluster, cluster->self);
    for (uint32_t bucket = 0; bucket < cluster->bucket_count; bucket++)
        split_on_local(cluster, bucket);
}

static struct split_word *word_of(struct cluster *cluster, uint32_t node)
{
    struct split *split = &cluster->split;
    if (split->words == NULL)
        split->words = calloc(NODE_COUNT_MAX, sizeof *split->words);
    ASSERT(split->words != NULL);
    return &split->words[node];
}

/* Updates this node's gossip. A change that `differ` sees is sent at once, because clients may be
 * waiting for it. The percentage waits for the next heartbeat. */
static void describe_self(struct cluster *cluster)
{
    struct split *split = &cluster->split;
    struct split_word *word = word_of(cluster, cluster->self);
    struct rec_split_node own = {.revision = split_revision(&split->stored.plan),
                                 .step = split->step,
                                 .has_copies = split->has_leftovers};
    staged_describe(cluster, &own);
    const bool is_urgent = differ(&word->said, &own);
    word->said = own;
    word->failure.len = word->awaits_file.len = 0;
    buf_append_span(&word->failure, buf_span(&split->failure));
    buf_append_span(&word->awaits_file, buf_span(&split->awaits_file));
    if (cluster->peers == NULL)
        return;
    own.failure = buf_span(&split->failure);
    own.awaits_file = buf_span(&split->awaits_file);
    own.plan = rounds_some_peer_lags(cluster) ? buf_span(&split->newest.packed) : (struct span){0};
    split->gossip.len = 0;
    rec_pack_split_node(&split->gossip, &own);
    peers_set_split(cluster->peers, buf_span(&split->gossip));
    const uint64_t sent_revision = own.plan.len > 0 ? split_revision(&split->newest.plan) : 0;
    cluster->gossip_now |= is_urgent || sent_revision > split->sent_revision;
    split->sent_revision = sent_revision;
}

static bool differ(const struct rec_split_node *a, const struct rec_split_node *b)
{
    return a->revision != b->revision || a->step != b->step || a->has_copies != b->has_copies ||
           a->stage != b->stage || a->closed_step != b->closed_step;
}
