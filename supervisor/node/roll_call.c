/* Runs the *roll call* of `sierradb archive restore`, which asks who runs at the addresses of the
 * archived store's members. A netd is started for that alone, and writes its result into a file in
 * memory. The command polls with an id. The node runs one roll call at a time, and keeps its result
 * until one with another id begins.
 *
 * This is the supervisor's side. A restore must not start a second store while the first still
 * runs. The result is a list of *presences*, which say what was found at each address; the command
 * judges them. A first start that might begin a second store makes a roll call, too. */
#include "supervisor/node/roll_call.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/layout.h"
#include "proto/archive.h"
#include "supervisor/node/password.h"

struct roll_call {
    uint64_t id;
    int result_fd; /* a file in memory, to which netd writes; -1: netd has ended */
    struct buf presences;
};

static void start(struct node *node, const struct msg_reload_req *request);
static void on_netd_exit(void *ctx, const char *how, bool again);

bool roll_call_poll(struct node *node, const struct msg_reload_req *request,
                    struct span *ret_presences)
{
    if (node->roll_call == NULL) {
        node->roll_call = calloc(1, sizeof *node->roll_call);
        ASSERT(node->roll_call != NULL);
        node->roll_call->result_fd = -1;
    }
    const struct roll_call *call = node->roll_call;
    if (call->result_fd < 0 && call->id != request->roll_call)
        start(node, request);
    if (call->result_fd >= 0)
        return false;
    *ret_presences = buf_span(&call->presences);
    return true;
}

/* Any other index with one peer joins that peer's cluster. Index 0 doesn't, because the peer is
 * usually the node itself, under a name that only the network can resolve. */
enum err roll_call_check_peer(struct node *node, struct buf *error)
{
    const struct config *config = node->config;
    if (config->network.peers.count != 1 || config->node.index != 0 ||
        access(layout_path(config->dir, "meta.json").text, F_OK) == 0)
        return ERR_OK;
    struct buf ignored = {0}; /* Without a secret, no node answers the call. */
    (void)!password_prepare_secret(node->config, false, &ignored);
    buf_release(&ignored);
    struct buf address = {0};
    struct buf members = {0};
    struct span presences = {0};
    struct rec_presence presence;
    config_print_peer(&config->network.peers.list[0], &address);
    rec_pack_node_entry(&members, &(struct rec_node_entry){.address = buf_span(&address)});
    const struct msg_reload_req request = {.roll_call = 1, .members = buf_span(&members)};
    while (!roll_call_poll(node, &request, &presences))
        uv_run(&node->loop, UV_RUN_DEFAULT);
    /* A member without events counts, too. It may hold no replica, or have just received one. */
    const bool runs =
        rec_next_presence(&presences, &presence) == ERR_OK &&
        (presence.answer == PRESENCE_RUNS || presence.answer == PRESENCE_EMPTY_MEMBER);
    if (runs)
        buf_printf(error,
                   "a node of the cluster runs at %.*s, but with the index 0 and one entry in "
                   "network.peers, this node would begin a second store. Run `sierradb cluster "
                   "add` there, and start this node as that says\n",
                   (int)address.len, (const char *)address.ptr);
    buf_release(&address);
    buf_release(&members);
    return runs ? ERR_CONFIG : ERR_OK;
}

/* Starts the roll call's netd. A failure leaves no presences, which the command notices. */
static void start(struct node *node, const struct msg_reload_req *request)
{
    struct roll_call *call = node->roll_call;
    call->id = request->roll_call;
    call->presences.len = 0;
    call->result_fd = memfd_create("sierradb-roll-call", MFD_CLOEXEC);
    if (call->result_fd < 0)
        return;
    struct buf attached = {0};
    msg_pack_reload_req(&attached, request);
    const struct process_spec spec = {
        .program = node->netd,
        .link_path = "",
        .config_fd = process_config_fd(node->config, true, buf_span(&attached)),
        .input_fd = call->result_fd};
    if (process_start(&node->loop, &spec, on_netd_exit, call, &node->log) == NULL)
        on_netd_exit(call, "", false);
    close(spec.config_fd);
    buf_release(&attached);
}

static void on_netd_exit(void *ctx, const char *how, bool again)
{
    (void)how, (void)again;
    struct roll_call *call = ctx;
    process_read_result(call->result_fd, &call->presences);
    close(call->result_fd);
    call->result_fd = -1;
}
