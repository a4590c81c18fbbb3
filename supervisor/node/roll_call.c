/* The netd that is started for a roll call writes its result into a file in memory. `sierradb
 * archive restore` polls with an id. The node runs one roll call at a time, and keeps its result
 * until one with another id begins. */
#include "supervisor/node/roll_call.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/assert.h"

struct roll_call {
    uint64_t id;
    int result_fd; /* -1: netd has ended */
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

/* A failure leaves no presences, which the command notices. */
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
