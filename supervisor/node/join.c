/* Joins a cluster at a node's first start, before it has any data.
 *
 * The supervisor draws a random number for the new data directory, and starts a netd only to ask
 * the cluster, because netd alone talks to the network. That netd writes the reply into a file in
 * memory, and exits (netd/peers/join.h); if it crashes, it is started again. meta.json is created
 * only from a reply that admits the node, so a refused or interrupted join stores nothing. */
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/data_format.h"
#include "supervisor/node/internal.h"

static struct msg_join_req make_request(const struct config *config);
static void run_netd(struct node *node, const struct msg_join_req *request, struct buf *answer);
static void on_netd_exit(void *ctx, const char *how, bool again);
static void on_signal(int number);

enum err join_cluster(struct node *node, struct buf *error)
{
    struct msg_join_req request = make_request(node->config);
    struct buf answer = {0};
    for (unsigned i = 0; i < node->config->supervisor.crash_limit && answer.len == 0; i++)
        run_netd(node, &request, &answer);
    struct span bytes = buf_span(&answer);
    struct msg msg;
    const struct msg_join_reply *reply = &msg.u.join_reply;
    enum err err = ERR_CONFIG;
    if (msg_unpack(&bytes, &msg) != ERR_OK || msg.tag != TAG_join_reply)
        buf_printf(error, "can't join the cluster: netd exited without a reply\n");
    else if (reply->refusal.len > 0)
        buf_printf(error, "can't join the cluster: %.*s\n", (int)reply->refusal.len,
                   (const char *)reply->refusal.ptr);
    else
        err = meta_create_joined(node->config, request.directory, reply, error);
    if (err == ERR_OK) {
        unsigned count = 0;
        struct rec_node_entry entry;
        for (struct span nodes = reply->nodes; rec_next_node_entry(&nodes, &entry) == ERR_OK;)
            count += !entry.removed;
        log_info(&node->log, "cluster.joined", "node=%lu nodes=%u", request.node, count);
    }
    buf_release(&answer);
    return err;
}

/* Returns the section's `count` if the operator has set it, and otherwise 0, which the cluster
 * doesn't compare with its own. */
static uint64_t given(const struct config *config, const char *section, uint32_t count)
{
    return config_where_of(config, section, "count") != NULL ? count : 0;
}

uint64_t join_new_directory(void)
{
    uint64_t random;
    ASSERT(getrandom(&random, sizeof random, 0) == sizeof random);
    return random % (ROSTER_NUMBER_MAX - 1) + 1;
}

static struct msg_join_req make_request(const struct config *config)
{
    return (struct msg_join_req){
        .node = config->node.index,
        .directory = join_new_directory(),
        .address = span_str(config->network.cluster_address),
        .knows = DATA_FORMAT,
        .node_count = given(config, "node", config->node.count),
        .bucket_count = given(config, "bucket", config->bucket.count),
        .partition_count = given(config, "partition", config->partition.count),
        .replication_factor = config_where_of(config, "replication", "factor") != NULL
                                  ? config->replication.factor
                                  : 0,
        .zone = span_str(config->node.zone),
        .preferred = config_is_preferred(config),
    };
}

static void run_netd(struct node *node, const struct msg_join_req *request, struct buf *answer)
{
    struct buf attached = {0};
    msg_pack_join_req(&attached, request);
    struct process_spec spec = {
        .program = node->netd,
        .link_path = "",
        .config_fd = process_config_fd(node->config, true, buf_span(&attached)),
        .input_fd = memfd_create("sierradb-join", MFD_CLOEXEC),
    };
    ASSERT(spec.input_fd > 0);
    /* A container's first process gets only the signals that it handles. */
    (void)signal(SIGTERM, on_signal);
    (void)signal(SIGINT, on_signal);
    life_hold_signals(false);
    process_start(&node->loop, &spec, on_netd_exit, NULL, &node->log);
    uv_run(&node->loop, UV_RUN_DEFAULT);
    process_read_result(spec.input_fd, answer);
    close(spec.config_fd);
    close(spec.input_fd);
    buf_release(&attached);
}

/* Does nothing: the event loop ends when netd exits, and the reply tells the rest. */
static void on_netd_exit(void *ctx, const char *how, bool again)
{
    (void)ctx;
    (void)how;
    (void)again;
}

/* Nothing is stored yet, and netd ends with this process. */
static void on_signal(int number)
{
    (void)number;
    _exit(EXIT_SUCCESS);
}
