/* Listens for clients, tries the port for other nodes, and carries ports across a reload. */
#include "supervisor/node/ports.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/address.h"

#define LISTEN_BACKLOG 1024
/* The processes of a node that was killed may hold its ports for a moment. */
#define TRIES     40u
#define PAUSE_MS  50u
#define NS_PER_MS 1000000l

/* An address for clients. */
struct wanted_port {
    const char *key; /* NULL: the node does without it */
    const char *address;
    char text[ADDRESS_TEXT_LEN]; /* of an address that isn't in the configuration */
    int fd;
};

static unsigned want_port(const char *key, const char *text, struct wanted_port *ret_wanted);
static bool is_here_in_ipv4(const struct sockaddr_storage *address);
static void keep_only(struct ports *kept, const char *address);
static int open_port(const char *key, const char *text, struct buf *error);
static int try_listen(const struct sockaddr_storage *address, socklen_t len);

enum err ports_listen(const struct config *config, struct ports *kept, struct ports *ret_ports,
                      struct buf *error)
{
    struct wanted_port wanted[PORTS_MAX];
    struct ports ports = {0};
    unsigned count = want_port("network.client_address", config->network.client_address, wanted);
    if (config->network.sentinel_address[0] != '\0')
        count +=
            want_port("network.sentinel_address", config->network.sentinel_address, wanted + count);
    for (unsigned i = 0; i < count; i++)
        wanted[i].fd = ports_take(kept, wanted[i].address);
    /* An address that was dropped may overlap a new one, so it is closed before any is opened. */
    keep_only(kept, config->http.address);
    enum err err = ERR_OK;
    if (config_has_others(config))
        err = ports_try_cluster(config, error);
    for (struct wanted_port *at = wanted; at < wanted + count; at++) {
        if (at->fd >= 0) /* it may have been the console's, whose backlog is short */
            (void)listen(at->fd, LISTEN_BACKLOG);
        else if (err == ERR_OK)
            at->fd = open_port(at->key, at->address, error);
        if (at->fd >= 0)
            ports.fds[ports.count++] = at->fd;
        else if (at->key != NULL)
            err = ERR_IO;
    }
    if (err == ERR_OK)
        *ret_ports = ports;
    else
        ports_close(&ports);
    return err;
}

enum err ports_try_cluster(const struct config *config, struct buf *error)
{
    int fd = open_port("network.cluster_address", config->network.cluster_address, error);
    if (fd < 0)
        return ERR_IO;
    close(fd);
    return ERR_OK;
}

enum err ports_try_new(const struct config *config, const char *own, struct buf *error)
{
    const bool has_peers = config_has_others(config) || config_joins(config);
    struct wanted_port wanted[] = {
        {.key = "network.client_address", .address = config->network.client_address},
        {.key = "network.sentinel_address", .address = config->network.sentinel_address},
        {.key = "network.cluster_address",
         .address = has_peers ? config->network.cluster_address : ""}};
    struct ports opened = {0}; /* They stay open, so that two keys can't get one port. */
    for (unsigned i = 0; i < sizeof wanted / sizeof *wanted && error->len == 0; i++) {
        char port[16];
        if (wanted[i].address[0] == '\0')
            continue;
        snprintf(port, sizeof port, ",%u,", address_port(wanted[i].address));
        int fd = open_port(NULL, wanted[i].address, error);
        bool is_own = fd < 0 && errno == EADDRINUSE && strstr(own, port) != NULL;
        for (unsigned k = 0; k < i; k++)
            is_own &= wanted[k].address[0] == '\0' ||
                      address_port(wanted[k].address) != address_port(wanted[i].address);
        if (fd < 0 && !is_own)
            fd = open_port(wanted[i].key, wanted[i].address, error);
        if (fd >= 0)
            opened.fds[opened.count++] = fd;
    }
    ports_close(&opened);
    return error->len == 0 ? ERR_OK : ERR_IO;
}

void ports_close(struct ports *ports)
{
    for (unsigned i = 0; i < ports->count; i++)
        close(ports->fds[i]);
    ports->count = 0;
}

void ports_keep(int fd)
{
    if (fcntl(fd, F_SETOWN, getpid()) == 0)
        (void)fcntl(fd, F_DUPFD, STDERR_FILENO + 1); /* if that fails, the port is opened anew */
}

bool ports_inherit(struct ports *kept, int fd)
{
    int listens = 0;
    socklen_t len = sizeof listens;
    if (kept->count == PORTS_MAX || fcntl(fd, F_GETOWN) != getpid() ||
        getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &len) != 0 || listens == 0)
        return false;
    kept->fds[kept->count++] = fd;
    return true;
}

int ports_take(struct ports *kept, const char *address)
{
    struct sockaddr_storage wanted;
    socklen_t wanted_len;
    if (!address_parse(address, &wanted, &wanted_len))
        return -1;
    for (unsigned i = 0; i < kept->count; i++) {
        const int fd = kept->fds[i];
        struct sockaddr_storage own;
        socklen_t len = sizeof own;
        if (getsockname(fd, (struct sockaddr *)&own, &len) == 0 && len == wanted_len &&
            memcmp(&own, &wanted, len) == 0) {
            kept->fds[i] = kept->fds[--kept->count];
            return fd;
        }
    }
    return -1;
}

/* Returns how many addresses it has written: this one, and perhaps its twin on ::1. */
static unsigned want_port(const char *key, const char *text, struct wanted_port *ret_wanted)
{
    struct sockaddr_storage address;
    socklen_t len;
    ret_wanted[0] = (struct wanted_port){.key = key, .address = text};
    if (!address_parse(text, &address, &len) || !is_here_in_ipv4(&address))
        return 1;
    ret_wanted[1] = (struct wanted_port){.address = ret_wanted[1].text}; /* there may be no IPv6 */
    address_join("::1", address_port(text), ret_wanted[1].text);
    return 2;
}

static bool is_here_in_ipv4(const struct sockaddr_storage *address)
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)address;
    return address->ss_family == AF_INET && (in->sin_addr.s_addr == htonl(INADDR_ANY) ||
                                             in->sin_addr.s_addr == htonl(INADDR_LOOPBACK));
}

static void keep_only(struct ports *kept, const char *address)
{
    const int fd = ports_take(kept, address);
    ports_close(kept);
    if (fd >= 0)
        kept->fds[kept->count++] = fd;
}

/* -1: *error says why. A port without a key is optional: it gets one try, and no error. */
static int open_port(const char *key, const char *text, struct buf *error)
{
    struct sockaddr_storage address;
    socklen_t len;
    int fd = -1;
    if (!address_parse(text, &address, &len)) {
        buf_printf(error, "%s: expected an address and a port, but got '%s'\n", key, text);
        return -1;
    }
    for (unsigned i = 0; i < TRIES; i++) {
        fd = try_listen(&address, len);
        if (fd >= 0 || errno != EADDRINUSE || key == NULL)
            break;
        nanosleep(&(struct timespec){.tv_nsec = PAUSE_MS * NS_PER_MS}, NULL);
        errno = EADDRINUSE;
    }
    if (fd >= 0 || key == NULL)
        return fd;
    if (errno == EADDRINUSE)
        buf_printf(error, "port %s is taken: another program listens on %s (%s)\n",
                   strrchr(text, ':') + 1, text, key);
    else
        buf_printf(error, "can't listen on %s: %s (%s)\n", text, strerror(errno), key);
    return -1;
}

/* -1: errno says why. */
static int try_listen(const struct sockaddr_storage *address, socklen_t len)
{
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), on = 1;
    if (fd < 0)
        return -1;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
        bind(fd, (const struct sockaddr *)address, len) == 0 && listen(fd, LISTEN_BACKLOG) == 0)
        return fd;
    int problem = errno;
    close(fd);
    errno = problem;
    return -1;
}
