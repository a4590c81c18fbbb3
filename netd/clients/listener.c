/* Accepts clients, as many as the limits allow. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "common/limits.h"
#include "netd/clients/login.h"
#include "netd/clients/sockets.h"

/* A pause in accepting is logged at most this often. */
#define ACCEPT_WARNING_MS 10000u
/* New connections taken at one wake-up. */
#define ACCEPTS_MAX 64u
/* Open files that clients must leave free: links to buckets and the supervisor, the loop's own
 * files, unknown connections on the nodes' port; and for each other node its connections and tries.
 */
#define OWN_FILES      (64u + PEER_STRANGERS_MAX + OWN_PLACES + OPERATOR_PLACES)
#define FILES_PER_NODE 4u

/* The kernel asks a client that was silent for so long whether it is still there. It closes the
 * connection after so many questions without an answer. */
#define KEEPALIVE_IDLE_S  60
#define KEEPALIVE_PAUSE_S 10
#define KEEPALIVE_PROBES  3

static bool is_sentinel_port(const struct config *config, int fd);
static void on_connection(uv_poll_t *handle, int status, int events);
static void pause_accept(struct clients *clients, int error);
static void accept_one(struct clients *clients, const struct listener *listener, int fd,
                       const struct sockaddr_storage *address);
static void tune(int fd);

void clients_limit(struct clients *clients)
{
    const struct config *c = clients->config;
    uint64_t others = max_u64(c->node.count, c->listed) - 1;
    uint64_t own = OWN_FILES + c->bucket.count + FILES_PER_NODE * others;
    struct rlimit files;
    clients->max = c->network.max_clients;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur >= clients->max + own)
        return;
    clients->max = files.rlim_cur > own ? files.rlim_cur - own : 1;
    log_warn(clients->log, "clients.limited",
             "clients=%lu configured=%lu open_files=%lu needed=%lu reason=\"the hard limit of open "
             "files (ulimit -Hn, LimitNOFILE) is too low for network.max_clients\"",
             clients->max, c->network.max_clients, files.rlim_cur, c->network.max_clients + own);
}

void clients_listen(struct clients *clients, int fd, unsigned count)
{
    struct sockets *sockets = sockets_of(clients);
    for (unsigned i = 0; i < min_u64(count, LISTENERS_MAX); i++) {
        struct listener *listener = &sockets->listeners[i];
        listener->fd = fd + (int)i;
        listener->is_sentinel = is_sentinel_port(clients->config, listener->fd);
        int error = uv_poll_init(sockets->loop, &listener->poll, listener->fd);
        ASSERT(error == 0);
        listener->poll.data = clients;
    }
    sockets->accepting = false;
    clients_resume_accept(clients);
}

void clients_stop_listening(struct clients *clients)
{
    struct sockets *sockets = sockets_of(clients);
    for (unsigned i = 0; i < LISTENERS_MAX; i++) {
        struct listener *listener = &sockets->listeners[i];
        if (listener->fd < 0)
            continue;
        uv_poll_stop(&listener->poll);
        uv_close((uv_handle_t *)&listener->poll, NULL);
        close(listener->fd);
        listener->fd = -1;
    }
}

void clients_resume_accept(struct clients *clients)
{
    struct sockets *sockets = sockets_of(clients);
    for (unsigned i = 0; !sockets->accepting && i < LISTENERS_MAX; i++)
        if (sockets->listeners[i].fd >= 0)
            uv_poll_start(&sockets->listeners[i].poll, UV_READABLE, on_connection);
    sockets->accepting = true;
}

/* The configuration gives the two addresses different ports. */
static bool is_sentinel_port(const struct config *config, int fd)
{
    struct sockaddr_storage own = {0};
    socklen_t len = sizeof own;
    char text[ADDRESS_TEXT_LEN];
    if (config->network.sentinel_address[0] == '\0' ||
        getsockname(fd, (struct sockaddr *)&own, &len) != 0)
        return false;
    address_print((const struct sockaddr *)&own, true, text);
    return address_port(text) == address_port(config->network.sentinel_address);
}

static void on_connection(uv_poll_t *handle, int status, int events)
{
    struct clients *clients = handle->data;
    struct sockets *sockets = sockets_of(clients);
    const struct listener *listener = sockets->listeners;
    while (&listener->poll != handle)
        listener++;
    (void)events;
    for (unsigned i = 0; status == 0 && i < ACCEPTS_MAX; i++) {
        struct sockaddr_storage address;
        socklen_t len = sizeof address;
        int fd =
            accept4(listener->fd, (struct sockaddr *)&address, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            accept_one(clients, listener, fd, &address);
            continue;
        }
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            /* The connection stays in the backlog, so the poll would report it again at once. The
             * next tick, or a client that leaves, starts accepting again. */
            pause_accept(clients, errno);
            return;
        }
        if (errno != ECONNABORTED && errno != EINTR)
            return;
    }
}

static void pause_accept(struct clients *clients, int error)
{
    struct sockets *sockets = sockets_of(clients);
    sockets->accepting = false;
    for (unsigned i = 0; i < LISTENERS_MAX; i++)
        if (sockets->listeners[i].fd >= 0)
            uv_poll_stop(&sockets->listeners[i].poll);
    if (netd_env_ms(clients->env) < sockets->accept_warning_at_ms)
        return;
    sockets->accept_warning_at_ms = netd_env_ms(clients->env) + ACCEPT_WARNING_MS;
    log_warn(clients->log, "accept.paused", "clients=%lu error=\"%s\"", clients->count,
             strerror(error));
}

static void accept_one(struct clients *clients, const struct listener *listener, int fd,
                       const struct sockaddr_storage *address)
{
    char text[ADDRESS_TEXT_LEN];
    bool own_machine = address_is_own_machine(fd, address);
    bool full = clients->count >= clients->max + (own_machine ? OWN_PLACES : 0);
    if (full && !(own_machine && login_make_trial(clients))) {
        static const char refusal[] = "-ERR max number of clients reached\r\n";
        login_note_full(clients);
        ssize_t sent = send(fd, refusal, sizeof refusal - 1, MSG_NOSIGNAL | MSG_DONTWAIT);
        (void)sent; /* it is a courtesy */
        close(fd);
        return;
    }
    address_print((const struct sockaddr *)address, true, text);
    tune(fd);
    struct client *client = connection_open(clients, fd, text);
    client->at_sentinel_port = listener->is_sentinel;
    login_init(client, address, own_machine, full);
    login_make_room(clients);
}

static void tune(int fd)
{
    const int on = 1, idle = KEEPALIVE_IDLE_S, pause = KEEPALIVE_PAUSE_S, probes = KEEPALIVE_PROBES;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof idle);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &pause, sizeof pause);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
}
