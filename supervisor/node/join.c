/* Joins a cluster at a node's first start, before it has any data.
 *
 * Until then the node is unborn (empty_node.c). The supervisor draws a random number for the new
 * data directory. netd asks the cluster, and passes on each reply (netd/joiner.h). meta.json is
 * created only from a reply that admits the node, so a refused or interrupted join leaves no store.
 * The node then starts again as a member. */
#include <stdio.h>
#include <sys/random.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/data_format.h"
#include "supervisor/node/internal.h"

static uint64_t given(const struct config *config, const char *section, const char *name,
                      uint32_t value);
static void log_admission(const struct node *node, struct span nodes);

/* A netd that is started again repeats the request, which may have been granted already. */
void join_pack_request(struct node *node, struct buf *out)
{
    const struct config *config = node->config;
    if (node->join.directory == 0)
        node->join.directory = join_new_directory();
    const struct msg_join_req request = {
        .node = config->node.index,
        .directory = node->join.directory,
        .address = span_str(config->network.cluster_address),
        .knows = DATA_FORMAT,
        .node_count = given(config, "node", "count", config->node.count),
        .bucket_count = given(config, "bucket", "count", config->bucket.count),
        .partition_count = given(config, "partition", "count", config->partition.count),
        .replication_factor = given(config, "replication", "factor", config->replication.factor),
        .zone = span_str(config->node.zone),
        .preferred = config_is_preferred(config),
    };
    msg_pack_join_req(out, &request);
}

void join_on_reply(struct node *node, const struct msg_join_reply *reply)
{
    const int len = (int)reply->refusal.len;
    const char *refusal = (const char *)reply->refusal.ptr;
    struct buf error = {0};
    if (!node->joins)
        return;
    node->join.why.len = 0;
    if (reply->again) {
        buf_printf(&node->join.why, "can't join the cluster yet: %.*s", len, refusal);
    } else if (len > 0) {
        buf_printf(&error, "can't join the cluster: %.*s\n", len, refusal);
    } else if (meta_create_joined(node->config, node->join.directory, reply, &error) == ERR_OK) {
        log_admission(node, reply->nodes);
        life_reload(node, "this node has joined");
    }
    if (error.len > 0 && node->stop_ms == 0) {
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
        node->supervisor.gave_up = true;
        life_stop(node, node_now_ms());
    }
    buf_release(&error);
}

uint64_t join_new_directory(void)
{
    uint64_t random;
    ASSERT(getrandom(&random, sizeof random, 0) == sizeof random);
    return random % (ROSTER_NUMBER_MAX - 1) + 1;
}

/* Returns the key's value if the operator has set it, and otherwise 0, which the cluster
 * doesn't compare with its own. */
static uint64_t given(const struct config *config, const char *section, const char *name,
                      uint32_t value)
{
    return config_where_of(config, section, name) != NULL ? value : 0;
}

static void log_admission(const struct node *node, struct span nodes)
{
    unsigned count = 0;
    struct rec_node_entry entry;
    while (rec_next_node_entry(&nodes, &entry) == ERR_OK)
        count += !entry.removed;
    log_info(&node->log, "cluster.joined", "node=%u nodes=%u", node->config->node.index, count);
}
