/* Sends the node's state to the Unix socket in $NOTIFY_SOCKET. */
#include "supervisor/node/notify.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

/* A manager whose queue is full holds up the supervisor no longer than this. */
#define SEND_S_MAX 1

static int send_state(const char *path, const char *state);

void notify_manager(const struct log *log, const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET"); // NOLINT(concurrency-mt-unsafe): nobody sets any
    if (path == NULL || path[0] == '\0')
        return;
    int error = send_state(path, state);
    if (error != 0)
        log_warn(log, "notify.failed", "socket=\"%s\" state=\"%s\" error=\"%s\"", path, state,
                 strerror(error));
}

/* Returns 0, or an errno. */
static int send_state(const char *path, const char *state)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t len = strlen(path);
    if (path[0] != '/' && path[0] != '@')
        return EAFNOSUPPORT;
    if (len >= sizeof address.sun_path)
        return ENAMETOOLONG;
    memcpy(address.sun_path, path, len + 1);
    if (path[0] == '@') /* the abstract namespace */
        address.sun_path[0] = '\0';
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return errno;
    const struct timeval limit = {.tv_sec = SEND_S_MAX};
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    ssize_t sent = sendto(fd, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&address,
                          (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len));
    int error = sent < 0 ? errno : 0;
    close(fd);
    return error;
}
