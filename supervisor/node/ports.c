/* Listens for clients, and tries the port for other nodes. */
#include "supervisor/node/ports.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/address.h"

#define LISTEN_BACKLOG 1024
/* The processes of a node that was killed may hold its ports for a moment. */
#define TRIES     40u
#define PAUSE_MS  50u
#define NS_PER_MS 1000000l

static bool add_port(struct ports *ports, const char *key, const char *text, struct buf *error);
static int open_port(const char *key, const char *text, struct buf *error);
static int try_listen(const struct sockaddr_storage *address, socklen_t len);
static bool is_here_in_ipv4(const struct sockaddr_storage *address);

enum err ports_listen(const struct config *config, struct ports *ret_ports, struct buf *error)
{
    const char *sentinel = config->network.sentinel_address;
    struct ports ports = {0};
    if ((config_has_others(config) || config_joins(config)) &&
        ports_try_cluster(config, error) != ERR_OK)
        return ERR_IO;
    if (!add_port(&ports, "network.client_address", config->network.client_address, error) ||
        (sentinel[0] != '\0' && !add_port(&ports, "network.sentinel_address", sentinel, error))) {
        ports_close(&ports);
        return ERR_IO;
    }
    *ret_ports = ports;
    return ERR_OK;
}

enum err ports_try_cluster(const struct config *config, struct buf *error)
{
    int fd = open_port("network.cluster_address", config->network.cluster_address, error);
    if (fd < 0)
        return ERR_IO;
    close(fd);
    return ERR_OK;
}

void ports_close(struct ports *ports)
{
    for (unsigned i = 0; i < ports->count; i++)
        close(ports->fds[i]);
    ports->count = 0;
}

/* False: *error says why. */
static bool add_port(struct ports *ports, const char *key, const char *text, struct buf *error)
{
    struct sockaddr_storage address;
    socklen_t len;
    int fd = open_port(key, text, error);
    if (fd < 0)
        return false;
    ports->fds[ports->count++] = fd;
    if (address_parse(text, &address, &len) && is_here_in_ipv4(&address)) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)&address;
        struct sockaddr_storage local = {0};
        *(struct sockaddr_in6 *)&local = (struct sockaddr_in6){
            .sin6_family = AF_INET6, .sin6_addr = IN6ADDR_LOOPBACK_INIT, .sin6_port = in->sin_port};
        fd = try_listen(&local, sizeof(struct sockaddr_in6));
        if (fd >= 0) /* there may be no IPv6 */
            ports->fds[ports->count++] = fd;
    }
    return true;
}

static bool is_here_in_ipv4(const struct sockaddr_storage *address)
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)address;
    return address->ss_family == AF_INET && (in->sin_addr.s_addr == htonl(INADDR_ANY) ||
                                             in->sin_addr.s_addr == htonl(INADDR_LOOPBACK));
}

/* -1: *error says why. */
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
        if (fd >= 0 || errno != EADDRINUSE)
            break;
        nanosleep(&(struct timespec){.tv_nsec = PAUSE_MS * NS_PER_MS}, NULL);
        errno = EADDRINUSE;
    }
    if (fd >= 0)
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
