/* Whoever is free takes the next output, so a thread that is late delays nobody. */
#include "netd/clients/senders.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <uv.h>

#include "common/assert.h"
#include "netd/tls/server.h"

#define PROCESSORS_MIN 3u
#define THREADS_MAX    3u
/* To wake a thread takes as long as sending to some clients. */
#define OUTPUTS_PER_THREAD 4u

struct senders {
    unsigned count;
    uv_thread_t threads[THREADS_MAX];
    uv_sem_t wanted; /* a thread, each time */
    uv_sem_t done;
    atomic_bool stopping;
    struct sending *list;
    atomic_long left;   /* of the list, its end first; 0 or less: all are taken */
    atomic_long unsent; /* and 1 until netd's own thread finds nothing left */
};

static void run(void *ctx);
static long take_part(struct senders *senders);
static void send_one(struct sending *sending);

struct senders *senders_new(unsigned processors)
{
    if (processors < PROCESSORS_MIN)
        return NULL;
    struct senders *senders = calloc(1, sizeof *senders);
    ASSERT(senders != NULL);
    ASSERT(uv_sem_init(&senders->wanted, 0) == 0 && uv_sem_init(&senders->done, 0) == 0);
    unsigned count = (unsigned)min_u64(processors - 1, THREADS_MAX);
    /* Where the system has no more threads, fewer do. */
    while (senders->count < count &&
           uv_thread_create(&senders->threads[senders->count], run, senders) == 0)
        senders->count++;
    return senders;
}

void senders_free(struct senders *senders)
{
    if (senders == NULL)
        return;
    senders->stopping = true;
    for (unsigned i = 0; i < senders->count; i++)
        uv_sem_post(&senders->wanted);
    for (unsigned i = 0; i < senders->count; i++)
        uv_thread_join(&senders->threads[i]);
    uv_sem_destroy(&senders->wanted);
    uv_sem_destroy(&senders->done);
    free(senders);
}

void senders_send(struct senders *senders, struct sending *list, size_t count)
{
    size_t parts = senders == NULL ? 0 : min_u64(count / OUTPUTS_PER_THREAD, senders->count + 1);
    if (parts < 2) {
        for (size_t i = 0; i < count; i++)
            send_one(&list[i]);
        return;
    }
    senders->list = list;
    senders->unsent = (long)count + 1;
    senders->left = (long)count; /* from here on, threads may take part */
    for (size_t i = 1; i < parts; i++)
        uv_sem_post(&senders->wanted);
    long sent = take_part(senders) + 1;
    if (atomic_fetch_sub(&senders->unsent, sent) > sent)
        uv_sem_wait(&senders->done);
}

static void run(void *ctx)
{
    struct senders *senders = ctx;
    pthread_setname_np(pthread_self(), "sender"); /* for `top -H` */
    for (;;) {
        uv_sem_wait(&senders->wanted);
        if (senders->stopping)
            return;
        long sent = take_part(senders);
        if (sent > 0 && atomic_fetch_sub(&senders->unsent, sent) == sent)
            uv_sem_post(&senders->done);
    }
}

/* Returns how many it has sent. A thread that wakes late finds nothing, or the next list. */
static long take_part(struct senders *senders)
{
    long sent = 0;
    for (long left; (left = atomic_fetch_sub(&senders->left, 1)) > 0; sent++)
        send_one(&senders->list[left - 1]);
    return sent;
}

static void send_one(struct sending *sending)
{
    while (sending->sent < sending->bytes.len) {
        const uint8_t *from = sending->bytes.ptr + sending->sent;
        size_t len = sending->bytes.len - sending->sent;
        ssize_t sent = sending->tls == NULL
                           ? send(sending->fd, from, len, MSG_NOSIGNAL | MSG_DONTWAIT)
                           : tls_write(sending->tls, from, len);
        if (sent < 0 && errno == EINTR)
            continue;
        if (sent < 0) {
            sending->error = errno;
            return;
        }
        sending->sent += (size_t)sent;
    }
}
