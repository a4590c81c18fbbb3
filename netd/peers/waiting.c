/* A thread serves one TLS connection at a time, each for a bounded time, and reads only its first
 * frame. A join_req gets the reply that this node is empty too. A hello gets nothing, but its
 * sender becomes the caller if it has a membership list. The handshake has proved by then that the
 * sender has the secret, and that it means this node's index. */
#include "netd/peers/waiting.h"

#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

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
    pthread_mutex_t lock; /* guards `caller` */
    char caller[ADDRESS_TEXT_LEN];
};

static int listen_on(const char *text);
static void *serve(void *ctx);
static void serve_connection(struct waiting *waiting, int fd, const struct sockaddr *source);
static void seal_reply(const struct waiting *waiting, struct peer_tls *tls, struct buf *out);
static void note_caller(struct waiting *waiting, const struct buf *in,
                        const struct sockaddr *source);

struct waiting *waiting_begin(const struct config *config)
{
    struct waiting *waiting = malloc(sizeof *waiting);
    pthread_t thread;
    ASSERT(waiting != NULL);
    *waiting = (struct waiting){.fd = listen_on(config->network.cluster_address),
                                .node = config->node.index,
                                .keys = join_keys(config),
                                .lock = PTHREAD_MUTEX_INITIALIZER};
    if (waiting->fd >= 0)
        ASSERT(pthread_create(&thread, NULL, serve, waiting) == 0 && pthread_detach(thread) == 0);
    return waiting;
}

void waiting_get_caller(struct waiting *waiting, char to[static ADDRESS_TEXT_LEN])
{
    pthread_mutex_lock(&waiting->lock);
    memcpy(to, waiting->caller, ADDRESS_TEXT_LEN);
    pthread_mutex_unlock(&waiting->lock);
}

/* Returns a listening socket, or -1. */
static int listen_on(const char *text)
{
    struct sockaddr_storage address;
    socklen_t len;
    const int on = 1;
    if (!address_parse(text, &address, &len))
        return -1;
    const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 ||
        (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
         bind(fd, (const struct sockaddr *)&address, len) == 0 && listen(fd, BACKLOG) == 0))
        return fd;
    close(fd);
    return -1;
}

static void *serve(void *ctx)
{
    struct waiting *waiting = ctx;
    for (;;) {
        struct sockaddr_storage source;
        socklen_t len = sizeof source;
        const int fd =
            accept4(waiting->fd, (struct sockaddr *)&source, &len, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) {
            usleep(ACCEPT_PAUSE_US);
            continue;
        }
        serve_connection(waiting, fd, (const struct sockaddr *)&source);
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
static void serve_connection(struct waiting *waiting, int fd, const struct sockaddr *source)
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
                  !peer_tls_has_told(tls);
        if (goes_on && join_is_whole(&in)) {
            if (peer_tls_joins(tls))
                seal_reply(waiting, tls, &out);
            else
                note_caller(waiting, &in, source);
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

/* A hello has a port only if its sender has a list, and an address unless that is every IP. */
static void note_caller(struct waiting *waiting, const struct buf *in,
                        const struct sockaddr *source)
{
    const struct span frame = span_of(in->ptr + JOIN_LENGTH_BYTES,
                                      min_u64(load_u32(in->ptr), in->len - JOIN_LENGTH_BYTES));
    struct peer_head head;
    struct buf scratch = {0};
    struct span body;
    struct msg msg;
    const struct msg_peer_hello *hello = &msg.u.peer_hello;
    if (peer_frame_head(frame, &head) == PEER_OK &&
        peer_frame_open(frame, &head, &scratch, &body) == PEER_OK &&
        msg_unpack(&body, &msg) == ERR_OK && msg.tag == TAG_peer_hello && hello->port != 0) {
        char ip[ADDRESS_TEXT_LEN];
        address_print(source, false, ip);
        pthread_mutex_lock(&waiting->lock);
        if (hello->address.len > 0)
            (void)snprintf(waiting->caller, ADDRESS_TEXT_LEN, "%.*s", (int)hello->address.len,
                           (const char *)hello->address.ptr);
        else
            address_join(ip, (uint16_t)hello->port, waiting->caller);
        pthread_mutex_unlock(&waiting->lock);
    }
    buf_release(&scratch);
}
