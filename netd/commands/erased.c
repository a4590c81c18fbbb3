/* Handles EERASED, which tells up to which receipt of EERASE (proto/receipts.h) the erased content
 * has left all disks and the archive.
 *
 * The result is the lowest progress among the bucket's replicas and its archive, as `sierradb
 * deletions` judges it. It comes from the nodes' last gossip, so it may be a second late. */
#include "common/partition_map.h"
#include "netd/commands/command.h"
#include "proto/archive.h"
#include "proto/receipts.h"

static bool do_inherited_wait(const struct msg_cluster_reply *cluster);

enum handled cmd_eerased(struct request *request, struct args *args)
{
    const struct config *config = request->services->config;
    struct msg_report_reply report;
    struct key key;
    if (!args_key(args, config->partition.count, &key) || !args_end(args))
        return HANDLED_FAILED;
    if (key.kind != KEY_STREAM && key.kind != KEY_PARTITION) {
        args_fail(args, "this key spans all buckets: expected a stream, or $partition-N");
        return HANDLED_FAILED;
    }
    cluster_get_report(request->services->cluster, &report);
    const struct msg_cluster_reply cluster = {.nodes = report.nodes, .replicas = report.replicas};
    const uint32_t bucket = bucket_of(key.partition, config->bucket.count);
    uint64_t idx = min_u64(erased_idx_everywhere(&cluster, bucket),
                           archive_erasures_of(&cluster, bucket).erased_idx);
    const uint64_t divided_idx = inherited_idx(&cluster, bucket);
    if (divided_idx != 0 && do_inherited_wait(&cluster))
        idx = 0;
    struct buf *out = request_out(request);
    resp_map(out, request->proto, 2);
    resp_bulk_str(out, "partition");
    resp_number(out, key.partition);
    resp_bulk_str(out, "entry");
    resp_number(out, (int64_t)receipt_of(idx, divided_idx, config->bucket.count));
    return HANDLED_DONE;
}

/* Whether erasures from before a division still wait for any bucket (proto/archive.h). */
static bool do_inherited_wait(const struct msg_cluster_reply *cluster)
{
    struct rec_report_node node;
    uint64_t waits;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        if (inherited_wait_for_node(cluster, &node))
            return true;
    }
    return inherited_wait_for_archive(cluster, &waits);
}
