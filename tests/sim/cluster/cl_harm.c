/* What is harmed on the replicas' disks, and how much they can stand at the same time: each entry
 * stays whole on all but a minority of them, and all but a minority keep their votes. Index files
 * are no part of it: any replica may lose them. A single replica may lose anything: then what is
 * left must be right, and nothing may hide the loss. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/cluster/cl_durable.h"
#include "tests/sim/cluster/cl_internal.h"

static bool is_healed(struct cl_node *node, const struct harm *harm);
static void review_voter(struct cl_node *node);
static void begin_disk(struct cl_node *node, uint64_t disk_id);
static bool has_harmed_neighbour(const struct cl_node *node, uint64_t segment);

static uint64_t segment_of(const struct harm *harm)
{
    return strtoull(harm->path + strlen("segments/"), NULL, 10);
}

/* --- what is allowed --- */

/* Before the first leader's configuration is committed a lost disk can't be told from a new one. */
static bool has_begun(const struct cluster *cluster)
{
    return cluster->max_commit_idx > 1;
}

static uint32_t minority(const struct cluster *cluster)
{
    if (cl_has(cluster, CL_GROW))
        return cl_grow_stands_harm(cluster);
    return (cluster->swarm.config.replica_count - 1) / 2;
}

/* Its log is lost, or perhaps an old copy that the others have left behind. */
static bool has_nothing(const struct cl_node *node)
{
    return node->wiped || oracle_is_restored(node->cluster->oracle, node->index);
}

static bool hides(const struct cl_node *node, uint64_t after_idx, uint64_t last_idx)
{
    for (uint32_t i = 0; i < node->harm_count; i++) {
        const struct harm *harm = &node->harms[i];
        if (harm->after_idx < last_idx && after_idx < harm->last_idx)
            return true;
    }
    return has_nothing(node);
}

static bool may_not_vote(const struct cl_node *node)
{
    for (uint32_t i = 0; i < node->harm_count; i++) {
        if (node->harms[i].votes)
            return true;
    }
    return has_nothing(node);
}

bool cl_harm_is_allowed(struct cl_node *node, const struct harm *harm)
{
    const struct cluster *cluster = node->cluster;
    uint32_t hidden = 0, voteless = 0;
    if (cluster->swarm.config.replica_count == 1)
        return node->replica && has_begun(cluster) && node->harm_count < HARMS_MAX;
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        const struct cl_node *other = &cluster->nodes[i];
        if (other == node || !other->replica)
            continue;
        hidden += harm->after_idx < harm->last_idx && hides(other, harm->after_idx, harm->last_idx);
        voteless += may_not_vote(other);
    }
    return node->replica && node->harm_count < HARMS_MAX && has_begun(cluster) &&
           hidden < minority(cluster) && (!harm->votes || voteless < minority(cluster));
}

/* The state behind a segment is told by its end and by the begin of the next one: where both are
 * harmed the rest of the log may have to go. */
void cl_harm_set_extent(struct cl_node *node, struct harm *harm, bool newest)
{
    uint64_t segment = segment_of(harm);
    struct sim_disk *disk = node->node.disk;
    const struct bucket_config *config = &node->node.config;
    harm->votes = newest || has_harmed_neighbour(node, segment);
    if (!durable_log_begin_of(disk, config, segment, &harm->after_idx))
        harm->after_idx = 0;
    if (harm->votes || !durable_log_begin_of(disk, config, segment + 1, &harm->last_idx))
        harm->last_idx = UINT64_MAX;
}

/* Or the segment itself is. */
static bool has_harmed_neighbour(const struct cl_node *node, uint64_t segment)
{
    for (uint32_t i = 0; i < node->harm_count; i++) {
        uint64_t other = segment_of(&node->harms[i]);
        if (other + 1 >= segment && segment + 1 >= other)
            return true;
    }
    return false;
}

/* Neither the newest segment's front tells what the log had come to, nor what stands before and
 * behind it. */
static bool is_end_lost(struct cl_node *node)
{
    struct cl_files files;
    uint64_t idx;
    cl_files_find_log(node, &files);
    uint32_t begun = files.count;
    cl_files_find(node, "data.evts", &files);
    uint32_t around = begun < files.count;
    if (files.count == 0)
        return true;
    struct harm newest = {0};
    memcpy(newest.path, files.paths[files.count - 1], sizeof newest.path);
    for (uint32_t i = 0; i < node->harm_count; i++)
        around += segment_of(&node->harms[i]) + 1 >= segment_of(&newest);
    return around > 1 &&
           !durable_log_begin_of(node->node.disk, &node->node.config, segment_of(&newest), &idx);
}

void cl_harm_add(struct cl_node *node, const struct harm *harm)
{
    ASSERT(node->harm_count < HARMS_MAX);
    trace_line(&node->cluster->trace, "n%u: harm to entries %lu..%lu%s", node->index,
               harm->after_idx + 1, harm->last_idx, harm->votes ? " and to its votes" : "");
    node->harms[node->harm_count++] = *harm;
    if (node->cluster->swarm.config.replica_count == 1 && harm->after_idx < harm->last_idx)
        node->cluster->crippled = true;
    oracle_on_damage(node->cluster->oracle, node->index,
                     is_end_lost(node) ? DAMAGE_UNSURE : DAMAGE_ROT);
}

/* --- what is made good --- */

void cl_harm_review(struct cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        struct bucket *bucket = cluster_bucket(cluster, i);
        if (bucket == NULL)
            continue;
        struct replica_state state;
        bucket_get_replica_state(bucket, &state);
        cluster->max_commit_idx = max_u64(cluster->max_commit_idx, state.commit_idx);
        cluster->nodes[i].node.config.had_log |= state.commit_idx >= LOG_BEGUN_IDX;
    }
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        struct cl_node *node = &cluster->nodes[i];
        uint32_t left = 0;
        for (uint32_t k = 0; k < node->harm_count; k++) {
            if (!is_healed(node, &node->harms[k]))
                node->harms[left++] = node->harms[k];
        }
        if (left < node->harm_count)
            trace_line(&cluster->trace, "n%u: %u damaged places left", i, left);
        node->harm_count = left;
        review_voter(node);
    }
}

/* Lost: the file is there again. Damaged: it is gone, or others bytes stand there. Whether the
 * replica has kept its votes shows when it runs. */
static bool is_healed(struct cl_node *node, const struct harm *harm)
{
    if (harm->votes && node->node.bucket == NULL)
        return false;
    struct span file = sim_disk_peek(node->node.disk, harm->path);
    uint32_t len = harm->len < sizeof harm->bytes ? harm->len : (uint32_t)sizeof harm->bytes;
    if (harm->len == 0)
        return file.len > 0;
    return file.ptr == NULL || file.len < harm->offset + len ||
           memcmp(file.ptr + harm->offset, harm->bytes, len) != 0;
}

/* A replica on a new disk is whole again when it is a voter by a committed configuration that it
 * knows to be, with all that had been committed until it was seen to be one. */
static void review_voter(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    struct bucket *bucket = node->node.bucket;
    if (bucket == NULL && node->harm_count > 0 && !may_not_vote(node)) {
        struct cl_files files;
        cl_files_find(node, "data.evts", &files);
        node->wiped = files.count == 0; /* it has set its log aside, and hasn't started since */
    }
    if (bucket == NULL || !node->replica)
        return;
    struct replica_state state;
    bucket_get_replica_state(bucket, &state);
    if (state.disk_id != node->disk_id)
        begin_disk(node, state.disk_id);
    if (!node->wiped)
        return;
    if (!state.voter || state.damaged || state.commit_idx < 2 ||
        state.disk_id == node->old_disk_id) {
        node->voter_idx = 0;
    } else if (node->voter_idx == 0 && state.durable_idx >= cluster->max_commit_idx) {
        node->voter_idx = state.last_idx;
    } else if (node->voter_idx > 0 && state.commit_idx >= node->voter_idx) {
        trace_line(&cluster->trace, "n%u: the new disk is whole", node->index);
        node->wiped = false;
        node->voter_idx = 0;
    }
}

/* The replica has set its log aside, or has built the newest segment anew. What isn't followed by
 * another segment isn't missing any more. */
static void begin_disk(struct cl_node *node, uint64_t disk_id)
{
    uint64_t idx;
    uint32_t left = 0;
    node->wiped |= node->disk_id != 0;
    node->disk_id = disk_id;
    for (uint32_t i = 0; i < node->harm_count; i++) {
        const struct harm *harm = &node->harms[i];
        if (durable_log_begin_of(node->node.disk, &node->node.config, segment_of(harm) + 1, &idx))
            node->harms[left++] = *harm;
    }
    node->harm_count = left;
}
