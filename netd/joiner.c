/* An attempt to join blocks, so it runs in libuv's thread pool, one at a time. The loop's thread
 * touches the joiner only between two attempts. */
#include "netd/joiner.h"

#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"
#include "netd/peers/join.h"
#include "netd/peers/waiting.h"

#define PAUSE_US     250000U
#define LOG_ATTEMPTS 40U /* The wait is logged again after so many attempts. */

#define ADVICE                                                                                     \
    " explanation=\"no node of network.peers answers. If they were removed or have moved, "        \
    "restart this node with the --peers that `sierradb cluster add` prints on any running node\""

struct joiner {
    struct config config; /* a shallow copy of the node's real settings */
    struct msg_join_req request;
    struct peer_tls_keys *keys;
    struct waiting *waiting;
    struct netd_loop *running;
    int clients_fd;
    unsigned clients_count;
    uv_work_t attempt;
    uint64_t attempts; /* the attempts that have ended */
    struct buf reply;
    bool is_answered;
};

static void begin_attempt(struct joiner *joiner);
static void ask(uv_work_t *attempt);
static void end_attempt(uv_work_t *attempt, int status);

struct joiner *joiner_new(struct config *config, const struct msg_join_req *request)
{
    struct joiner *joiner = malloc(sizeof *joiner);
    ASSERT(joiner != NULL);
    *joiner = (struct joiner){.config = *config, .request = *request, .attempt.data = joiner};
    config->node.index = 0;
    config->node.count = config->replication.factor = 1;
    return joiner;
}

void joiner_start(struct joiner *joiner, struct netd_loop *running, int fd, unsigned count)
{
    joiner->keys = join_keys(&joiner->config);
    joiner->waiting = waiting_begin(&joiner->config);
    joiner->running = running;
    joiner->clients_fd = fd;
    joiner->clients_count = count;
    begin_attempt(joiner);
}

static void begin_attempt(struct joiner *joiner)
{
    joiner->reply.len = 0;
    ASSERT(uv_queue_work(joiner->running->sockets.loop, &joiner->attempt, ask, end_attempt) == 0);
}

static void ask(uv_work_t *attempt)
{
    struct joiner *joiner = attempt->data;
    char caller[ADDRESS_TEXT_LEN];
    if (joiner->attempts > 0)
        usleep(PAUSE_US);
    waiting_get_caller(joiner->waiting, caller);
    joiner->is_answered =
        join_ask(&joiner->config, joiner->keys, joiner->request, caller, &joiner->reply);
}

static void end_attempt(uv_work_t *attempt, int status)
{
    struct joiner *joiner = attempt->data;
    struct netd *netd = &joiner->running->netd;
    struct span bytes = buf_span(&joiner->reply);
    struct msg msg;
    const struct msg_join_reply *reply = &msg.u.join_reply;
    ASSERT(status == 0 && msg_unpack(&bytes, &msg) == ERR_OK);
    msg_pack_join_reply(child_outbox(joiner->running->child), reply);
    if (!reply->again)
        return;
    if (joiner->attempts == 0)
        clients_listen(&netd->clients, joiner->clients_fd, joiner->clients_count);
    if (joiner->attempts++ % LOG_ATTEMPTS == 0)
        log_warn(netd->world.log, "cluster.join_waits", "reason=\"%.*s\"%s",
                 (int)reply->refusal.len, (const char *)reply->refusal.ptr,
                 joiner->is_answered ? "" : ADVICE);
    begin_attempt(joiner);
}
