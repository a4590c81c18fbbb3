/* Handles ELEADER, which tells a client the node that leads a stream's bucket, or the leaders of
 * all buckets. An append that is sent there needs no forwarding. The reply comes from what the
 * router knows now, so it is only a hint and may be out of date. */
#include "common/partition_map.h"
#include "netd/commands/command.h"
#include "netd/commands/sentinel.h"

static void write_leader(struct request *request, uint32_t bucket);
static void write_boots(struct request *request);

enum handled cmd_eleader(struct request *request, struct args *args)
{
    const struct config *config = request->services->config;
    struct key key;
    if (args->left == 0) {
        struct buf *out = request_out(request);
        resp_map(out, request->proto, 4);
        resp_bulk_str(out, "partitions");
        resp_number(out, config->partition.count);
        resp_bulk_str(out, "leaders");
        resp_array(out, config->bucket.count);
        for (uint32_t bucket = 0; bucket < config->bucket.count; bucket++)
            write_leader(request, bucket);
        write_boots(request);
        return HANDLED_DONE;
    }
    if (!args_key(args, config->partition.count, &key) || !args_end(args))
        return HANDLED_FAILED;
    if (key.kind != KEY_STREAM && key.kind != KEY_PARTITION) {
        args_fail(args,
                  "this key has no single leader: expected a stream, or nothing for all buckets");
        return HANDLED_FAILED;
    }
    write_leader(request, bucket_of(key.partition, config->bucket.count));
    return HANDLED_DONE;
}

static void write_leader(struct request *request, uint32_t bucket)
{
    struct buf *out = request_out(request);
    struct endpoint at = {0};
    uint32_t node = 0;
    const bool is_known = router_find_leader(request->services->router, bucket, &node);
    if (is_known)
        at = sentinel_find_node(request->replies->client, request->services, node);
    resp_map(out, request->proto, 4);
    resp_bulk_str(out, "bucket");
    resp_number(out, bucket);
    resp_bulk_str(out, "node");
    if (is_known)
        resp_number(out, node);
    else
        resp_null(out, request->proto);
    resp_bulk_str(out, "host");
    if (at.port != 0)
        resp_bulk_str(out, at.host);
    else
        resp_null(out, request->proto);
    resp_bulk_str(out, "port");
    if (at.port != 0)
        resp_number(out, at.port);
    else
        resp_null(out, request->proto);
}

/* Writes each node's boot id, by which a client checks that an address leads to that node, and not
 * to another store's. */
static void write_boots(struct request *request)
{
    struct buf *out = request_out(request);
    struct cluster_view view;
    cluster_get_view(request->services->cluster, &view);
    resp_bulk_str(out, "node");
    resp_number(out, request->services->config->node.index);
    resp_bulk_str(out, "boots");
    resp_array(out, view.node_count);
    for (uint32_t node = 0; node < view.node_count; node++)
        resp_number(out, (int64_t)view.nodes[node].boot);
    view_release(&view);
}
