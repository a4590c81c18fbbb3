/* The node's budgets for caches and background I/O are divided evenly among `sharers` buckets. The
 * read cache is taken off the cache budget first. */
#include "bucketd/settings.h"

#include "common/assert.h"
#include "common/placement.h"
#include "common/resources.h"
#include "proto/shelf_map.h"

/* A file of a sorted run is as large as a segment, within these bounds. */
#define RUN_FILE_BYTES_MIN (16U << 20)
#define RUN_FILE_BYTES_MAX (256U << 20)
#define STAGED_CACHE_BYTES (8U << 20)

void settings_of_bucket(const struct config *c, const struct child_args *args, uint64_t open_files,
                        struct bucket_config *ret_config)
{
    const uint64_t sharers = max_u64(args->sharers, 1); /* the buckets that share the node */
    const uint64_t own_files = BUCKETD_OWN_FILES(c->threads.write);
    const uint64_t files = max_u64(open_files, own_files + BUCKETD_READ_FILES_MIN(c->threads.read));
    *ret_config = (struct bucket_config){
        .bucket = (uint32_t)args->index,
        .bucket_count = c->bucket.count,
        .partition_count = c->partition.count,
        .cluster_id = args->cluster_id,
        .had_log = args->had_log,
        .listed = args->listed,
        .node = c->node.index,
        .segment_bytes = c->segment.size_bytes,
        .compression = c->segment.compression,
        .event_bytes_max = c->append.max_event_bytes,
        .transaction_bytes_max = c->append.max_transaction_bytes,
        .lease_ns = c->groups.lease_ms * NS_PER_MS,
        .deliveries_max = c->groups.max_deliveries,
        .pending_max = c->groups.max_pending,
        .erase_within_ns = c->deletion.within_ms * NS_PER_MS,
        .erase_bytes_per_s = max_u64(c->deletion.bytes_per_s / sharers, 1),
        .clients_may_delete = c->deletion.streams[0] != '\0',
        .run_content = config_run_content(c),
        .run_file_bytes =
            min_u64(max_u64(c->segment.size_bytes, RUN_FILE_BYTES_MIN), RUN_FILE_BYTES_MAX),
        .merge_bytes_per_s = max_u64(c->runs.bytes_per_s / sharers, 1),
        .cache_bytes = (c->cache.capacity_bytes - shelf_budget(c->cache.capacity_bytes)) / sharers,
        .index_cache_bytes = c->cache.index_capacity_bytes / sharers,
        .read_files = files - own_files,
        .read_jobs = c->threads.read + 1,
        .boot = args->boot,
        /* A new Raft term exceeds all before this start, even if old copies of the disks were put
         * back. */
        .term_min = args->boot / 1000000, /* `boot` follows the clock, in microseconds. */
        .age = args->age_ms,
        .tick_ns = c->replication.tick_ms * NS_PER_MS,
        .election_timeout_ns = c->replication.election_timeout_ms * NS_PER_MS,
        .stale_after_ns = c->replication.stale_after_ms * NS_PER_MS,
        .uncommitted_bytes_max = c->replication.uncommitted_bytes,
        .scrub_bytes_per_s = (c->segment.scrub_bytes_per_s + sharers - 1) / sharers,
        .balance_leaders = c->cluster.balance_leaders,
    };
    ret_config->replica_count = placement_replicas(ret_config->bucket, c->node.count,
                                                   c->replication.factor, ret_config->replicas);
    struct span word;
    const char *expected = retention_parse(span_str(c->deletion.rules), &ret_config->rules, &word);
    ASSERT(expected == NULL); /* the configuration was checked */
}

/* A staged replica serves no reads, and the node's caches belong to the parents. It bootstraps like
 * a bucket of a new cluster, whose nodes are those of the split's plan. */
void settings_stage(const struct msg_split_plan *plan, struct bucket_config *config)
{
    const struct placement nodes = split_nodes(plan, config->bucket);
    config->staged_plan = plan->number;
    config->bucket_count = (uint32_t)plan->children;
    config->listed = false;
    config->replica_count = nodes.count;
    memcpy(config->replicas, nodes.nodes, sizeof config->replicas);
    config->cache_bytes = min_u64(config->cache_bytes, STAGED_CACHE_BYTES);
    config->index_cache_bytes = min_u64(config->index_cache_bytes, STAGED_CACHE_BYTES);
    config->rules.count = 0;
    config->scrub_bytes_per_s = 0;
}
