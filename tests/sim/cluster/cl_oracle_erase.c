/* Checks that deleted content leaves the simulated disks. Events carry marks, unique bytes in their
 * content, for which this file searches. A replica that says that it has carried out an erasure
 * (`erased_idx`, a log index) has the event's mark nowhere on its disk. Once all say so
 * (`gone_idx`), the mark gets onto no disk again, be that new or repaired. At the end, when clients
 * rest, all replicas say so in time, and retention by age empties its streams.
 *
 * A trimmed event that a replica's log has lost is in none of its sorted runs, which are derived
 * copies of the log's segments: nobody could find it there.
 *
 * An erasure removes the content of events, and a trim drops a stream's oldest ones. Both are
 * events in a partition's stream `$deletions`. An event's `erased_at` is the sequence number of its
 * erasure plus 1, or NEVER. A partition's `marks` are not those in the content: they pair its count
 * of committed events with the committed log index. Most checks are off once the only replica has
 * lost events for good (`crippled`), and while a node is on an old copy of its disk
 * (`restored`). */
#include <stdlib.h>
#include <string.h>

#include "bucketd/core/bucket_internal.h"
#include "tests/sim/cluster/cl_internal.h"
#include "tests/sim/cluster/cl_oracle.h"

/* The syncs that a replica may need for each file that it compacts, in addition to
 * erase_within_ns. */
#define SYNCS_PER_FILE 12U
/* Repairs precede compaction. A repair of the newest segment needs a restart, which may wait for a
 * minute. */
#define REPAIR_NS   (70 * SECOND)
#define REPAIR_FILE REWRITE_DIR "/data.evts"
#define QUARANTINED "damaged-"

struct search {
    struct oracle *oracle;
    uint32_t node;
    uint64_t erased_idx;
};

struct comparison {
    struct oracle *oracle;
    uint32_t node;
    struct buf in_log; /* uint64_t: the marks of trimmed events */
};

struct idx_range {
    uint64_t earliest, latest;
};

static bool aged_are_gone(struct oracle *oracle);
static void learn_deletions(struct oracle *oracle);
static void learn_gone(struct oracle *oracle);
static bool has_quarantined(const struct cl_node *node);
static void note_quarantined(void *ctx, const char *path, uint64_t size);
static struct idx_range idx_of(const struct oracle *oracle, uint32_t partition, uint64_t sequence);
static uint64_t newest_erasure(const struct oracle *oracle, uint64_t idx_max);
static void search_disk(struct oracle *oracle, uint32_t node, uint64_t erased_idx);
static void search_bytes(void *ctx, const char *path, struct span bytes);
static void search_marks(const struct search *search, const char *path, struct span bytes,
                         struct tx *(*next)(const struct model *, struct span *, uint32_t *));
static void compare_runs(struct oracle *oracle, uint32_t node);
static void note_log(void *ctx, const char *path, uint64_t size);
static void search_run(void *ctx, const char *path, struct span bytes);
static int compare_marks(const void *a, const void *b);
static uint64_t time_allowed(const struct oracle *oracle, uint32_t node);
static uint64_t time_for_repairs(const struct oracle *oracle);

/* A search reads the whole disk. So there is one only when the replica claims something new, and
 * when old content may have come back: by a start, by a repair, or by filling a new disk. */
void oracle_delete_step(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    bool repairs = repair_waits(cluster_bucket(oracle->cluster, node));
    bool repaired = self->repairs && !repairs;
    self->repairs = repairs;
    if (self->restored || oracle->cluster->crippled)
        return;
    learn_deletions(oracle);
    learn_gone(oracle);
    uint64_t claimed = max_u64(self->state.erased_idx, oracle->gone_idx);
    uint64_t idx = newest_erasure(oracle, claimed);
    bool filled = self->filled_disk_id != self->disk_id && self->state.durable_idx >= claimed;
    if (filled)
        self->filled_disk_id = self->disk_id;
    if (idx > 0 &&
        (idx != self->searched_idx || self->boots != self->searched_boots || repaired || filled))
        search_disk(oracle, node, claimed);
    else if (idx > 0 && repairs)
        search_bytes(&(struct search){oracle, node, claimed}, REPAIR_FILE,
                     sim_disk_peek(oracle->cluster->nodes[node].node.disk, REPAIR_FILE));
    /* A corrupt log may lack any entry until it is repaired. */
    if (!self->was_damaged && (idx != self->searched_idx || self->boots != self->searched_boots))
        compare_runs(oracle, node);
    self->searched_idx = idx;
    self->searched_boots = self->boots;
}

void oracle_delete_rewind(struct oracle *oracle)
{
    oracle->erasures.len = 0;
    oracle->erasure_earliest = 0;
    for (uint32_t p = 0; p < oracle->partition_count; p++)
        oracle->partitions[p].deletions_judged = 0;
}

/* Is asked again and again at the end of a run. Returns true once retention has emptied its streams
 * and each replica has carried out the last erasure, and fails the run if that takes too long. */
bool oracle_erasures_are_done(struct oracle *oracle)
{
    struct cluster *cluster = oracle->cluster;
    /* A single replica can't compact a corrupt file, so its erasures never end. */
    if (!has_deletions(oracle) || cluster->crippled)
        return true;
    learn_deletions(oracle);
    if (oracle->resting_ns == 0)
        oracle->resting_ns = oracle_now(oracle);
    if (!aged_are_gone(oracle)) {
        cluster->end_ns = oracle_now(oracle);
        return false;
    }
    uint64_t idx = oracle->erasure_earliest;
    for (uint32_t i = 0; i < cluster->wanted.count; i++) {
        uint32_t node = cluster->wanted.list[i];
        const struct replica_state *state = &oracle->nodes[node].state;
        if (state->erased_idx >= idx && state->erasing_ms == 0)
            continue;
        uint64_t waited_ns = oracle_now(oracle) - oracle->resting_ns;
        if (waited_ns > cluster->swarm.config.erase_within_ns &&
            waited_ns > time_allowed(oracle, node))
            oracle_fail(oracle, "erased in time",
                        "node %u has erased up to idx %lu of %lu after %lu ms of rest", node,
                        state->erased_idx, idx, waited_ns / MS);
        cluster->end_ns = oracle_now(oracle); /* the check above limits this wait */
        return false;
    }
    return true;
}

/* Sorted runs are compared only on a node without injected harm, and without runs or leftover files
 * that it is about to drop. */
void oracle_delete_at_rest(struct oracle *oracle)
{
    const struct cl_nodes *replicas = &oracle->cluster->wanted;
    oracle_delete_judge_all(oracle);
    for (uint32_t i = 0; i < replicas->count && !oracle->cluster->crippled; i++) {
        const struct cl_node *node = &oracle->cluster->nodes[replicas->list[i]];
        const struct bucket *bucket = node->node.bucket;
        if (node->harm_count == 0 && bucket->runs.void_from == UINT64_MAX &&
            !bucket->run_jobs.scheduler.has_leftovers)
            compare_runs(oracle, node->index);
    }
    if (oracle->erasures.len == 0 || oracle->cluster->crippled)
        return;
    for (uint32_t i = 0; i < replicas->count; i++)
        search_disk(oracle, replicas->list[i], UINT64_MAX);
}

/* Nobody appends any more, so soon nothing is left of the streams with a retention policy by age.
 * The leader looks at each segment once, in a few steps. */
static bool aged_are_gone(struct oracle *oracle)
{
    const struct model *model = &oracle->model;
    const struct cl_nodes *replicas = &oracle->cluster->wanted;
    uint64_t files = 0;
    for (uint32_t i = 0; i < replicas->count; i++)
        files = max_u64(files, oracle->nodes[replicas->list[i]].durable.segment);
    for (uint32_t s = 0; s < model->written_count; s++) {
        const struct retention_rule *rule = model_rule_of(model, s);
        if (rule == NULL || rule->age_ms == 0 ||
            model_stream_first(model, s, NEVER - 1) == model_stream_known(model, s))
            continue;
        uint64_t waited_ms = (oracle_now(oracle) - oracle->resting_ns) / MS;
        if (waited_ms > rule->age_ms * 3 / 2 + 1000 + 10 * files + time_for_repairs(oracle) / MS)
            oracle_fail(oracle, "age", "p%u %s has events after %lu ms of rest; its rule has %lu",
                        model->streams[s].partition, model->streams[s].name, waited_ms,
                        rule->age_ms);
        return false;
    }
    return true;
}

/* Collects the log indexes of new erasures. The model's streams from `written_count` on are the
 * `$deletions`. */
static void learn_deletions(struct oracle *oracle)
{
    const struct model *model = &oracle->model;
    for (uint32_t s = model->written_count; s < model->stream_count; s++) {
        uint32_t partition = model->streams[s].partition;
        const struct stream_log *log = &model->slots[s];
        uint64_t *judged = &oracle->partitions[partition].deletions_judged;
        for (; *judged < log->count; ++*judged) {
            uint64_t sequence = log->sequences[*judged];
            const struct tx *tx = model->txs[model->partitions[partition].slots[sequence].tx];
            enum deletion_kind kind = BUF_ITEMS(struct tx_ask, &tx->asks)->kind;
            oracle_delete_judge_count(oracle, tx);
            if (kind != DELETION_STREAM && kind != DELETION_EVENTS)
                continue;
            struct idx_range idx = idx_of(oracle, partition, sequence);
            BUF_PUSH(uint64_t, &oracle->erasures, idx.latest);
            oracle->erasure_earliest = max_u64(oracle->erasure_earliest, idx.earliest);
        }
    }
}

/* Advances `gone_idx`, which `sierradb deletions` calls gone: all nodes that have a log, even a
 * quarantined one, have reported the erasure, and no older message is still in the network. Seeds
 * that put back old copies of disks are exempt, since these bring content back, as backups do.
 * `going_idx` is the candidate, which waits for the messages that were sent before `going_ns`. */
static void learn_gone(struct oracle *oracle)
{
    const struct cluster *cluster = oracle->cluster;
    uint64_t idx = UINT64_MAX;
    if (cl_has(cluster, CL_RESTORE) || cl_has(cluster, CL_RETURN))
        return;
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        const struct oracle_node *node = &oracle->nodes[i];
        if (cluster->nodes[i].replica && !node->runs)
            idx = 0;
        else if (node->runs && (node->state.last_idx > 0 || cluster->nodes[i].waiting_count > 0 ||
                                has_quarantined(&cluster->nodes[i])))
            idx = min_u64(idx, node->state.erased_idx);
    }
    idx = idx == UINT64_MAX ? 0 : newest_erasure(oracle, idx);
    if (idx < oracle->going_idx || oracle->going_idx <= oracle->gone_idx) {
        oracle->going_idx = idx;
        oracle->going_ns = cluster->sched.now_ns;
    } else if (!cl_net_carries_from(cluster, oracle->going_ns)) {
        oracle->gone_idx = oracle->going_idx;
    }
}

static bool has_quarantined(const struct cl_node *node)
{
    bool found = false;
    sim_disk_each_file(node->node.disk, note_quarantined, &found);
    return found;
}

static void note_quarantined(void *ctx, const char *path, uint64_t)
{
    *(bool *)ctx |= strncmp(path, QUARANTINED, sizeof QUARANTINED - 1) == 0;
}

/* Returns the range in which the log index of a deletion lies. That is exact if somebody has read
 * the deletion's metadata. Otherwise it spans the commit that included the deletion. */
static struct idx_range idx_of(const struct oracle *oracle, uint32_t partition, uint64_t sequence)
{
    const struct oracle_partition *p = &oracle->partitions[partition];
    const struct model *model = &oracle->model;
    uint64_t idx =
        oracle_delete_reported_idx(model->txs[model->partitions[partition].slots[sequence].tx]);
    uint64_t low = 0;
    uint64_t high = p->mark_count;
    while (idx == 0 && low < high) {
        uint64_t middle = (low + high) / 2;
        if (p->marks[middle].count <= sequence)
            low = middle + 1;
        else
            high = middle;
    }
    if (idx > 0)
        return (struct idx_range){idx, idx};
    if (low == p->mark_count)
        return (struct idx_range){UINT64_MAX, UINT64_MAX};
    return (struct idx_range){low > 0 ? p->marks[low - 1].idx + 1 : 1, p->marks[low].idx};
}

/* Returns the log index of the last erasure up to idx_max, or 0 if there is none. */
static uint64_t newest_erasure(const struct oracle *oracle, uint64_t idx_max)
{
    uint64_t newest = 0;
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &oracle->erasures); i++) {
        uint64_t idx = BUF_ITEMS(uint64_t, &oracle->erasures)[i];
        if (idx <= idx_max)
            newest = max_u64(newest, idx);
    }
    return newest;
}

static void search_disk(struct oracle *oracle, uint32_t node, uint64_t erased_idx)
{
    oracle->totals.searches++;
    sim_disk_each_content(oracle->cluster->nodes[node].node.disk, search_bytes,
                          &(struct search){oracle, node, erased_idx});
}

static void search_bytes(void *ctx, const char *path, struct span bytes)
{
    const struct search *search = ctx;
    search_marks(search, path, bytes, model_next_mark);
    if (search->oracle->model.has_tags)
        search_marks(search, path, bytes, model_next_tag_mark);
}

static void search_marks(const struct search *search, const char *path, struct span bytes,
                         struct tx *(*next)(const struct model *, struct span *, uint32_t *))
{
    struct oracle *oracle = search->oracle;
    const uint8_t *begin = bytes.ptr;
    uint32_t i = 0;
    for (const struct tx *tx = NULL; (tx = next(&oracle->model, &bytes, &i)) != NULL;) {
        if (tx->events[i].erased_at == NEVER)
            continue;
        uint64_t idx = idx_of(oracle, tx->partition, tx->events[i].erased_at - 1).latest;
        if (idx <= search->erased_idx)
            oracle_fail(
                oracle, "off the disk",
                "node %u has erased up to idx %lu, all had up to %lu, and %s has at %zu the "
                "content of p%u seq %lu (tx %u), which idx %lu erases",
                search->node, oracle->nodes[search->node].state.erased_idx, oracle->gone_idx, path,
                (size_t)(bytes.ptr - begin), tx->partition, tx->first_seq + i, tx->index, idx);
    }
}

/* Fails if a sorted run, which is a copy of sealed segments, has a trimmed event that the log has
 * lost. */
static void compare_runs(struct oracle *oracle, uint32_t node)
{
    struct sim_disk *disk = oracle->cluster->nodes[node].node.disk;
    struct comparison comparison = {.oracle = oracle, .node = node};
    if (!has_deletions(oracle))
        return;
    BUF_PUSH(uint64_t, &comparison.in_log, 0); /* qsort takes no NULL */
    sim_disk_each_file(disk, note_log, &comparison);
    qsort(comparison.in_log.ptr, BUF_COUNT(uint64_t, &comparison.in_log), sizeof(uint64_t),
          compare_marks);
    sim_disk_each_content(disk, search_run, &comparison);
    buf_release(&comparison.in_log);
}

static void note_log(void *ctx, const char *path, uint64_t size)
{
    struct comparison *comparison = ctx;
    struct oracle *oracle = comparison->oracle;
    uint32_t i = 0;
    (void)size;
    if (strncmp(path, "segments/", strlen("segments/")) != 0 || strstr(path, "/data.evts") == NULL)
        return;
    struct span bytes = sim_disk_peek(oracle->cluster->nodes[comparison->node].node.disk, path);
    for (const struct tx *tx = NULL; (tx = model_next_mark(&oracle->model, &bytes, &i)) != NULL;) {
        if (tx->events[i].trimmed_at != NEVER)
            BUF_PUSH(uint64_t, &comparison->in_log, model_mark_of(tx, i));
    }
}

/* An erased event may leave the log first: its erasure waits until the runs have followed. */
static void search_run(void *ctx, const char *path, struct span bytes)
{
    const struct comparison *comparison = ctx;
    struct oracle *oracle = comparison->oracle;
    uint32_t i = 0;
    if (strncmp(path, RUNS_DIR, strlen(RUNS_DIR)) != 0)
        return;
    for (const struct tx *tx = NULL; (tx = model_next_mark(&oracle->model, &bytes, &i)) != NULL;) {
        const uint64_t mark = model_mark_of(tx, i);
        if (tx->events[i].trimmed_at != NEVER && tx->events[i].erased_at == NEVER &&
            oracle->model.partitions[tx->partition].known >=
                oracle->partitions[tx->partition].committed &&
            bsearch(&mark, comparison->in_log.ptr, BUF_COUNT(uint64_t, &comparison->in_log),
                    sizeof mark, compare_marks) == NULL)
            oracle_fail(oracle, "off the disk",
                        "node %u has the content of the trimmed p%u seq %lu (tx %u) in %s, and no "
                        "longer in its log",
                        comparison->node, tx->partition, tx->first_seq + i, tx->index, path);
    }
}

static int compare_marks(const void *a, const void *b)
{
    const uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

/* Returns how long a node may take for its erasures. A simulated disk has hundreds of small files,
 * and few seconds for them. Clocks may be a tenth too slow. */
static uint64_t time_allowed(const struct oracle *oracle, uint32_t node)
{
    const struct cl_swarm *swarm = &oracle->cluster->swarm;
    uint64_t files = oracle->nodes[node].durable.segment + 2;
    uint64_t bytes = 2 * sim_disk_used(oracle->cluster->nodes[node].node.disk);
    uint64_t rate = swarm->config.erase_bytes_per_s;
    uint64_t time_ns = swarm->config.erase_within_ns + (rate > 0 ? bytes * SECOND / rate : 0) +
                       files * SYNCS_PER_FILE * swarm->disk.sync_ns_max;
    return time_ns + time_ns / 8 + time_for_repairs(oracle);
}

static uint64_t time_for_repairs(const struct oracle *oracle)
{
    bool any = oracle->cluster->swarm.faults[CL_READ_ERROR];
    for (uint32_t n = 0; n < CL_NODES_MAX; n++)
        any = any || oracle->nodes[n].was_damaged;
    return any ? REPAIR_NS : 0;
}
