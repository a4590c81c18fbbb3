/* sierradb-netd: the daemon that speaks with clients. Started by the supervisor alone. */
#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/priority.h"
#include "common/sandbox.h"
#include "netd/commands/status.h"
#include "netd/joiner.h"
#include "netd/loop.h"
#include "netd/peers/roll_call.h"

struct daemon {
    struct netd_loop running;
    struct child_args args;
    struct config config;
    struct log log;
    uv_loop_t loop;
};

static void on_link_dial(void *ctx, uint64_t link, uint64_t peer_index, uint64_t peer_boot,
                         const char *path)
{
    struct netd *netd = ctx;
    if (peer_index < links_slots(netd->services.config))
        links_dial(netd->links, (uint32_t)peer_index, link, peer_boot, path);
}

/* netd dials, it never listens for another actor. */
static enum err on_link_listen(void *ctx, uint64_t link, uint64_t peer_index, uint64_t peer_boot,
                               const char *path)
{
    (void)ctx;
    (void)link;
    (void)peer_index;
    (void)peer_boot;
    (void)path;
    return ERR_INVALID;
}

static void on_report(void *ctx, struct msg_report_reply *ret_report)
{
    struct netd *netd = ctx;
    cluster_get_report(netd->services.cluster, ret_report);
}

static void on_inquiry_reply(void *ctx, const struct msg_inquiry_reply *reply)
{
    struct netd *netd = ctx;
    status_on_reply(&netd->services, reply);
}

static void on_stop(void *ctx, uint64_t deadline_ms)
{
    netd_stop(ctx, deadline_ms);
}

static void on_node_memory(void *ctx, uint64_t bytes)
{
    struct netd *netd = ctx;
    netd->services.node_bytes = bytes;
}

static void on_stats(void *ctx, struct buf *out, struct buf *state)
{
    struct netd_loop *running = ctx;
    const struct peers *peers = cluster_peers(running->netd.services.cluster);
    struct rec_netd_state own = {.appends = running->netd.services.stats.appends};
    if (peers != NULL)
        peers_get_others_data(peers, &own);
    rec_pack_netd_state(state, &own);
    netd_print_stats(&running->netd, out);
    buf_printf(out, "certificate_expiry_s %lu\n", running->sockets.tls.expires_s);
}

/* The supervisor starts this program for a roll call alone, so that it needn't talk to the network.
 * The answer goes to descriptor 0, a file in memory. */
_Noreturn static void call_roll(const struct daemon *daemon, struct span members)
{
    struct buf reply = {0};
    sandbox_enter_netd(&daemon->config, &daemon->log);
    roll_call_ask(&daemon->config, members, &reply);
    _exit(write(STDIN_FILENO, reply.ptr, reply.len) == (ssize_t)reply.len ? 0 : 1);
}

int main(int argc, char **argv)
{
    struct daemon *daemon = calloc(1, sizeof *daemon);
    ASSERT(daemon != NULL);
    child_init(argc, argv, "netd", &daemon->args, &daemon->config, &daemon->log);
    struct span attached = buf_span(&daemon->args.attached);
    struct msg msg;
    const bool has_task = attached.len > 0 && msg_unpack(&attached, &msg) == ERR_OK;
    if (has_task && msg.tag == TAG_reload_req)
        call_roll(daemon, msg.u.reload_req.members);
    struct joiner *joiner =
        has_task && msg.tag == TAG_join_req ? joiner_new(&daemon->config, &msg.u.join_req) : NULL;
    priority_prompt();
    sandbox_deny_io_uring();
    int error = uv_loop_init(&daemon->loop);
    ASSERT(error == 0);
    struct netd_loop *running = &daemon->running;
    if (netd_loop_init(running, &daemon->loop, &daemon->config, &daemon->log, &daemon->args) !=
        ERR_OK)
        return 1;
    int fd = daemon->args.config_fd + 1;
    netd_map_shelves(&running->netd, fd, daemon->args.shelves);
    fd += (int)daemon->args.shelves;
    struct child_callbacks callbacks = {
        .ctx = &running->netd,
        .on_link_listen = on_link_listen,
        .on_link_dial = on_link_dial,
        .on_bucket_state = netd_on_bucket_state,
        .on_bucket_ended = netd_on_bucket_ended,
        .on_format_raised = netd_on_format_raised,
        .on_growth = netd_on_growth,
        .on_archive = netd_on_archive,
        .on_inquiry_reply = on_inquiry_reply,
        .on_node_memory = on_node_memory,
        .on_report = on_report,
        .on_stop = on_stop,
        .on_stats = on_stats,
    };
    sandbox_enter_netd(&daemon->config, &daemon->log);
    running->opener.is_direct = false;
    running->sockets.senders = senders_new(running->env.env.processors);
    enum err err =
        child_open(&daemon->loop, &daemon->args, &daemon->log, &callbacks, &running->child);
    if (err != ERR_OK) {
        log_error(&daemon->log, "start.failed", "error=%s", err_name(err));
        return 1;
    }
    if (joiner != NULL)
        joiner_start(joiner, running, fd, daemon->args.ports);
    else
        clients_listen(&running->netd.clients, fd, daemon->args.ports);
    child_ready(running->child, 0);
    uv_run(&daemon->loop, UV_RUN_DEFAULT);
    return 0;
}
