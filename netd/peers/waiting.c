/* While an empty node waits to join a cluster, a thread answers on its cluster port that it is
 * empty too. So `sierradb archive restore` can tell a member that has lost its data from one that
 * can't be reached. If the port can't be bound, the node stays silent.
 *
 * The thread serves one TLS connection at a time, each for a bounded time. Every join_req gets the
 * same join_reply, and a node that dials for a session gets nothing. */
#include "netd/peers/waiting.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "common/clock.h"
#include "netd/peers/join.h"
#include "netd/peers/tls.h"

#define BACKLOG           64
#define CONNECTION_MS_MAX 1500U
#define ACCEPT_PAUSE_US   100000U
#define READ_BYTES        4096U

struct waiting {
    int fd;
    uint32_t node;
    struct peer_tls_keys *keys;
};

static void *serve(void *ctx);
static void serve_connection(const struct waiting *waiting, int fd);
static void seal_reply(const struct waiting *waiting, struct peer_tls *tls, struct buf *out);

void waiting_begin(const struct config *config)
{
    struct sockaddr_storage address;
    socklen_t len;
    const int on = 1;
    if (!address_parse(config->network.cluster_address, &address, &len))
        return;
    const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(fd, (const struct sockaddr *)&address, len) != 0 || listen(fd, BACKLOG) != 0) {
        close(fd);
        return;
    }
    struct waiting *waiting = malloc(sizeof *waiting);
    pthread_t thread;
    ASSERT(waiting != NULL);
    *waiting = (struct waiting){.fd = fd, .node = config->node.index, .keys = join_keys(config)};
    ASSERT(pthread_create(&thread, NULL, serve, waiting) == 0 && pthread_detach(thread) == 0);
}

static void *serve(void *ctx)
{
    const struct waiting *waiting = ctx;
    for (;;) {
        const int fd = accept4(waiting->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) {
            usleep(ACCEPT_PAUSE_US);
            continue;
        }
        serve_connection(waiting, fd);
        close(fd);
    }
    return NULL;
}

/* Returns 0 if nothing has come in time. */
static ssize_t receive(int fd, uint64_t until_ms, uint8_t bytes[static READ_BYTES])
{
    const uint64_t now_ms = clock_monotonic_ms();
    struct pollfd readable = {.fd = fd, .events = POLLIN};
    if (now_ms >= until_ms || poll(&readable, 1, (int)(until_ms - now_ms)) <= 0)
        return 0;
    return recv(fd, bytes, READ_BYTES, 0);
}

/* The socket's buffer has room for all that is sent. */
static void serve_connection(const struct waiting *waiting, int fd)
{
    const uint64_t until_ms = clock_monotonic_ms() + CONNECTION_MS_MAX;
    struct peer_tls *tls = peer_tls_listen(waiting->keys);
    uint8_t bytes[READ_BYTES];
    struct buf in = {0};
    struct buf out = {0};
    bool goes_on = true;
    for (ssize_t len; goes_on && (len = receive(fd, until_ms, bytes)) > 0;) {
        out.len = 0;
        goes_on = peer_tls_take(tls, span_of(bytes, (size_t)len), &in, &out) == PEER_OK &&
                  (!peer_tls_open(tls) || peer_tls_joins(tls));
        if (goes_on && join_is_whole(&in)) {
            seal_reply(waiting, tls, &out);
            goes_on = false;
        }
        goes_on &= send(fd, out.ptr, out.len, MSG_NOSIGNAL) == (ssize_t)out.len;
    }
    buf_release(&in);
    buf_release(&out);
    peer_tls_free(tls);
}

static void seal_reply(const struct waiting *waiting, struct peer_tls *tls, struct buf *out)
{
    struct buf plain = {0};
    buf_append_zeros(&plain, JOIN_LENGTH_BYTES);
    msg_pack_join_reply(&plain,
                        &(struct msg_join_reply){.refusal = span_str("it waits to join, too"),
                                                 .again = true,
                                                 .empty_node = waiting->node + 1});
    store_u32(plain.ptr, (uint32_t)(plain.len - JOIN_LENGTH_BYTES));
    peer_tls_give(tls, buf_span(&plain), out);
    buf_release(&plain);
}
