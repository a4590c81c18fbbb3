/* A thread outside the sandbox opens the files. Its reply is an errno, or 0 with a descriptor. A
 * process discards a late reply before it asks again. */
#include "common/opener.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/archive_url.h"
#include "common/assert.h"

#define REPLY_MS_MAX 1000
/* A request with this bit asks for the file's copy. */
#define REQUEST_COPY 0x80U

struct serving {
    struct opener_paths paths;
    int copies[OPENER_COPIES]; /* the thread's own descriptors; 0: none */
    int fd;
};

union control {
    struct cmsghdr head;
    char bytes[CMSG_SPACE(sizeof(int))];
};

static void *serve(void *ctx);
static int open_requested(const struct serving *serving, uint8_t request);
static void free_serving(struct serving *serving);
static int open_here(const char *path);
static void send_reply(int to, int fd, int error);
static int receive_reply(struct opener *opener, int wait_ms);

struct opener_paths opener_paths_of(const struct config *config, bool with_users)
{
    return (struct opener_paths){
        .of = {[OPENER_CERTIFICATE] = config->network.tls_cert_file,
               [OPENER_KEY] = config->network.tls_key_file,
               [OPENER_USERS] = with_users ? config->network.users_file : NULL}};
}

struct opener_paths opener_paths_of_archive(const struct config *config)
{
    const char *variable = opener_token_variable(config);
    return (struct opener_paths){
        .of = {[OPENER_ARCHIVE_CA] = config->archive.ca_file,
               [OPENER_ARCHIVE_CREDENTIALS] = config->archive.credentials_file,
               [OPENER_ARCHIVE_KEY] = config->archive.key_file,
               [OPENER_ARCHIVE_OLD_KEYS] = config->archive.old_keys_file,
               [OPENER_ARCHIVE_TOKEN] = variable != NULL ? getenv(variable) : NULL}};
}

const char *opener_token_variable(const struct config *config)
{
    static const char *const variables[] = {
        [ARCHIVE_PROVIDER_WEB_IDENTITY] = "AWS_WEB_IDENTITY_TOKEN_FILE",
        [ARCHIVE_PROVIDER_CONTAINER] = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        [ARCHIVE_PROVIDER_INSTANCE] = NULL};
    return variables[archive_provider_of(config->archive.credentials_provider)];
}

int opener_start(const struct opener_paths *paths)
{
    bool any = false;
    int ends[2];
    for (unsigned i = 0; i < OPENER_FILES; i++)
        any |= paths->of[i] != NULL && paths->of[i][0] != '\0';
    errno = 0;
    if (!any || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
        return -1;
    struct serving *serving = malloc(sizeof *serving);
    ASSERT(serving != NULL);
    *serving = (struct serving){.paths = *paths, .fd = ends[0]};
    for (unsigned i = 0; i < OPENER_COPIES && paths->copies != NULL; i++) {
        if (paths->copies[i] > 0 && paths->of[i] != NULL)
            serving->copies[i] = fcntl(paths->copies[i], F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    }
    pthread_t thread;
    int error = pthread_create(&thread, NULL, serve, serving);
    if (error == 0) {
        pthread_detach(thread);
        return ends[1];
    }
    free_serving(serving);
    close(ends[1]);
    errno = error;
    return -1;
}

int opener_open(struct opener *opener, enum opener_file file, const char *path)
{
    if (opener == NULL || (opener->is_direct && !opener->wants_copy))
        return open_here(path);
    if (opener->is_late) {
        int stale = receive_reply(opener, 0);
        if (stale >= 0)
            close(stale);
        if (opener->is_late)
            return -1;
    }
    uint8_t request = (uint8_t)(file | (opener->wants_copy ? REQUEST_COPY : 0));
    if (send(opener->fd, &request, 1, MSG_DONTWAIT | MSG_NOSIGNAL) != 1)
        return -1;
    return receive_reply(opener, REPLY_MS_MAX);
}

bool opener_error_passes(int error)
{
    return error == EAGAIN || error == EMFILE || error == ENFILE || error == ENOMEM;
}

static void *serve(void *ctx)
{
    struct serving *serving = ctx;
    pthread_setname_np(pthread_self(), "opener"); /* the name that `top -H` shows */
    for (;;) {
        uint8_t request;
        ssize_t len = recv(serving->fd, &request, 1, 0);
        if (len < 0 && errno == EINTR)
            continue;
        if (len <= 0)
            break;
        int fd = open_requested(serving, request);
        send_reply(serving->fd, fd, fd < 0 ? errno : 0);
        if (fd >= 0)
            close(fd);
    }
    free_serving(serving);
    return NULL;
}

/* A copy is opened anew, so that each reader has its own offset. */
static int open_requested(const struct serving *serving, uint8_t request)
{
    const unsigned copied = request ^ REQUEST_COPY;
    const char *path = request < OPENER_FILES ? serving->paths.of[request] : NULL;
    char copy[32];
    if (copied < OPENER_COPIES && serving->copies[copied] > 0) {
        snprintf(copy, sizeof copy, "/proc/self/fd/%d", serving->copies[copied]);
        path = copy;
    }
    errno = EPERM;
    return path != NULL ? open_here(path) : -1;
}

static void free_serving(struct serving *serving)
{
    for (unsigned i = 0; i < OPENER_COPIES; i++) {
        if (serving->copies[i] > 0)
            close(serving->copies[i]);
    }
    close(serving->fd);
    free(serving);
}

static int open_here(const char *path)
{
    return open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
}

/* A process that doesn't read its replies loses them. */
static void send_reply(int to, int fd, int error)
{
    union control control = {.bytes = {0}};
    struct iovec part = {.iov_base = &error, .iov_len = sizeof error};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};
    if (fd >= 0) {
        control.head = (struct cmsghdr){
            .cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(control.bytes + CMSG_LEN(0), &fd, sizeof fd);
        message.msg_control = control.bytes;
        message.msg_controllen = sizeof control.bytes;
    }
    if (sendmsg(to, &message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 && fd >= 0)
        send_reply(to, -1, ENOMEM); /* too many descriptors are in flight */
}

static int receive_reply(struct opener *opener, int wait_ms)
{
    int error = EPIPE, fd = -1;
    union control control = {.bytes = {0}};
    struct iovec part = {.iov_base = &error, .iov_len = sizeof error};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control.bytes,
                             .msg_controllen = sizeof control.bytes};
    (void)poll(&(struct pollfd){.fd = opener->fd, .events = POLLIN}, 1, wait_ms);
    opener->is_late = recvmsg(opener->fd, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC) < 0;
    if (opener->is_late)
        return -1;
    if (control.head.cmsg_len == CMSG_LEN(sizeof fd))
        memcpy(&fd, control.bytes + CMSG_LEN(0), sizeof fd);
    errno = error != 0 ? error : EMFILE; /* Linux drops a descriptor beyond the process's limit */
    return fd;
}
