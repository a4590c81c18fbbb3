/* Each call starts an operation of nng without a callback, and cancels it where it isn't done at
 * once. */
#include "proto/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <nng/nng.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/resources.h"

#define URL_LEN (sizeof "ipc://" + IPC_PATH_LEN_MAX)

struct stream_listener {
    nng_stream_listener *nng;
    nng_aio *aio;
    char *path;
    int fd;
};

struct stream {
    nng_stream *nng;
    nng_aio *aio;
    int fd;
    bool settled; /* see stream_read */
};

/* getsockname or getpeername. */
typedef int name_fn(int fd, struct sockaddr *address, socklen_t *len);

static int listen_at(struct stream_listener *listener);
static int finish(nng_aio *aio);
static struct stream *new_stream(nng_aio *aio, const char *path, name_fn *name);
static int claim_fd(const char *path, name_fn *name);
static bool ends_with(const char *name, const char *end);

static void url_of(const char *path, char url[static URL_LEN])
{
    int len = snprintf(url, URL_LEN, "ipc://%s", path);
    ASSERT(len > 0 && len < (int)URL_LEN);
}

enum err stream_listen(const char *path, struct stream_listener **ret_listener,
                       const char **ret_why)
{
    struct stream_listener *listener = calloc(1, sizeof *listener);
    ASSERT(listener != NULL);
    listener->path = strdup(path);
    ASSERT(listener->path != NULL);
    int error = listen_at(listener);
    listener->fd = error == 0 ? claim_fd(path, getsockname) : -1;
    if (listener->fd < 0) {
        stream_listener_close(listener);
        *ret_why = nng_strerror(error != 0 ? error : NNG_ENOFILES);
        return ERR_IO;
    }
    *ret_listener = listener;
    return ERR_OK;
}

/* 0 or nng's error. Its first call in a process opens descriptors of its own. */
static int listen_at(struct stream_listener *listener)
{
    char url[URL_LEN];
    url_of(listener->path, url);
    int error = nng_aio_alloc(&listener->aio, NULL, NULL);
    if (error == 0)
        error = nng_stream_listener_alloc(&listener->nng, url);
    if (error == 0)
        error = nng_stream_listener_set_int(listener->nng, NNG_OPT_IPC_PERMISSIONS, 0600);
    if (error == 0)
        error = nng_stream_listener_listen(listener->nng);
    return error;
}

int stream_listener_fd(const struct stream_listener *listener)
{
    return listener->fd;
}

struct stream *stream_accept(struct stream_listener *listener)
{
    nng_stream_listener_accept(listener->nng, listener->aio);
    return finish(listener->aio) == 0 ? new_stream(listener->aio, listener->path, getsockname)
                                      : NULL;
}

void stream_listener_close(struct stream_listener *listener)
{
    nng_stream_listener_free(listener->nng);
    nng_aio_free(listener->aio);
    free(listener->path);
    free(listener);
}

/* Over such sockets connecting never has to wait. One thread at a time: another one's new socket
 * looks like the own one (claim_fd). */
enum err stream_dial(const char *path, struct stream **ret_stream, const char **ret_why)
{
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    char url[URL_LEN];
    url_of(path, url);
    pthread_mutex_lock(&lock);
    nng_stream_dialer *dialer = NULL;
    nng_aio *aio = NULL;
    int error = nng_aio_alloc(&aio, NULL, NULL);
    if (error == 0)
        error = nng_stream_dialer_alloc(&dialer, url);
    if (error == 0) {
        nng_stream_dialer_dial(dialer, aio);
        error = finish(aio);
    }
    struct stream *stream = error == 0 ? new_stream(aio, path, getpeername) : NULL;
    if (stream != NULL)
        *ret_stream = stream;
    else if (error == 0)
        error = NNG_ENOFILES;
    pthread_mutex_unlock(&lock);
    nng_stream_dialer_free(dialer);
    nng_aio_free(aio);
    *ret_why = nng_strerror(error);
    return error == 0 ? ERR_OK : error == NNG_ECONNREFUSED ? ERR_DOWN : ERR_IO;
}

/* The result of what was just begun with it; NNG_ECANCELED: it would have had to wait. */
static int finish(nng_aio *aio)
{
    if (nng_aio_count(aio) == 0)
        nng_aio_cancel(aio); /* no-op where it has ended */
    nng_aio_wait(aio);
    return nng_aio_result(aio);
}

/* From the result of accepting or dialling. NULL: as for claim_fd. */
static struct stream *new_stream(nng_aio *aio, const char *path, name_fn *name)
{
    struct stream *stream = calloc(1, sizeof *stream);
    ASSERT(stream != NULL && nng_aio_alloc(&stream->aio, NULL, NULL) == 0);
    stream->nng = nng_aio_get_output(aio, 0);
    stream->fd = claim_fd(path, name);
    if (stream->fd < 0) {
        stream_close(stream);
        return NULL;
    }
    int room = SCAN_CHUNK_BYTES; /* Linux doubles it: a chunk of events then leaves in one write */
    (void)setsockopt(stream->fd, SOL_SOCKET, SO_SNDBUF, &room, sizeof room);
    return stream;
}

/* nng 1.5.2 doesn't tell the descriptor of what it has just opened. It is the socket that has this
 * path at its own or the other end and has no owner yet. (An owner gets signals, if it asks for
 * them. Nobody does: here it is a mark.) Only the file's name counts: who listens may have written
 * its directory in another way. From 1.7 on nng takes descriptors that the caller has opened
 * (socket://), and this can go.
 *
 * The socket may have taken the last descriptor, so the search opens none. It is short, since the
 * kernel gives out the lowest free number. -1: the limit was lowered meanwhile. */
static int claim_fd(const char *path, name_fn *name)
{
    const int end = (int)min_u64(resources_open_files(), INT32_MAX);
    int found = -1;
    const char *file = strrchr(path, '/') != NULL ? strrchr(path, '/') : path;
    for (int fd = 0; found < 0 && fd < end; fd++) {
        struct sockaddr_un address = {0};
        socklen_t len = sizeof address - 1;
        /* The name comes last: meanwhile a number may be closed, and go to another socket. */
        if (fcntl(fd, F_GETOWN) == 0 && name(fd, (struct sockaddr *)&address, &len) == 0 &&
            address.sun_family == AF_UNIX && ends_with(address.sun_path, file))
            found = fd;
    }
    if (found >= 0)
        ASSERT(fcntl(found, F_SETOWN, getpid()) == 0);
    return found;
}

/* `name` has room for a NUL behind the longest path. */
static bool ends_with(const char *name, const char *end)
{
    size_t len = strlen(name), end_len = strlen(end);
    return len >= end_len && strcmp(name + len - end_len, end) == 0;
}

int stream_fd(const struct stream *stream)
{
    return stream->fd;
}

/* The first time it reads until nothing is left: nng's poller has then waited for the stream once.
 * Where it never did, the other side's end would keep its thread spinning until the stream is
 * closed (nng 1.5.2). */
ssize_t stream_read(struct stream *stream, void *to, size_t len)
{
    size_t taken = 0;
    do {
        nng_iov part = {.iov_buf = (uint8_t *)to + taken, .iov_len = len - taken};
        ASSERT(nng_aio_set_iov(stream->aio, 1, &part) == 0);
        nng_stream_recv(stream->nng, stream->aio);
        int error = finish(stream->aio);
        if (error != 0) {
            stream->settled = true;
            return taken > 0 ? (ssize_t)taken : error == NNG_ECANCELED ? -EAGAIN : 0;
        }
        taken += nng_aio_count(stream->aio);
    } while (!stream->settled && taken < len);
    return (ssize_t)taken;
}

ssize_t stream_write(struct stream *stream, struct span first, struct span second)
{
    nng_iov parts[] = {{.iov_buf = (void *)(uintptr_t)first.ptr, .iov_len = first.len},
                       {.iov_buf = (void *)(uintptr_t)second.ptr, .iov_len = second.len}};
    ASSERT(nng_aio_set_iov(stream->aio, 2, parts) == 0);
    nng_stream_send(stream->nng, stream->aio);
    int error = finish(stream->aio);
    if (error != 0)
        return error == NNG_ECANCELED ? -EAGAIN : 0;
    return (ssize_t)nng_aio_count(stream->aio);
}

void stream_shut(struct stream *stream)
{
    shutdown(stream->fd, SHUT_RDWR); /* nng_stream_close would hide what has arrived */
}

void stream_close(struct stream *stream)
{
    nng_stream_close(stream->nng);
    nng_stream_free(stream->nng);
    nng_aio_free(stream->aio);
    free(stream);
}
