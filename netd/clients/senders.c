/* netd's thread publishes the list of the clients' outputs by setting `left`, wakes some helpers,
 * and takes part itself. Each thread claims the next output by decrementing `left`. No output is
 * thus sent twice, and a thread that wakes late delays nobody.
 *
 * `unsent` counts the outputs that aren't finished, plus 1 for netd's thread. If that thread brings
 * it to 0, it returns at once. Otherwise it waits for `done`, which the helper that reaches 0
 * posts. No helper touches the list afterwards, because `left` is no longer positive. */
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
/* Waking a thread takes as long as sending to a few clients. */
#define OUTPUTS_PER_THREAD 4u

struct senders {
    unsigned count;
    uv_thread_t threads[THREADS_MAX];
    uv_sem_t wanted; /* Each post wakes one helper. */
    uv_sem_t done;
    atomic_bool stopping;
    struct sending *list;
    atomic_long left;   /* the unclaimed outputs, which are taken from the end; may fall below 0 */
    atomic_long unsent; /* the unfinished outputs, plus 1 until netd's thread has done its part */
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
    /* If the system refuses a thread, fewer threads do the work. */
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
    senders->left = (long)count; /* Helpers may take part from here on. */
    for (size_t i = 1; i < parts; i++)
        uv_sem_post(&senders->wanted);
    long sent = take_part(senders) + 1;
    if (atomic_fetch_sub(&senders->unsent, sent) > sent)
        uv_sem_wait(&senders->done);
}

static void run(void *ctx)
{
    struct senders *senders = ctx;
    pthread_setname_np(pthread_self(), "sender"); /* the name in `top -H` */
    for (;;) {
        uv_sem_wait(&senders->wanted);
        if (senders->stopping)
            return;
        long sent = take_part(senders);
        if (sent > 0 && atomic_fetch_sub(&senders->unsent, sent) == sent)
            uv_sem_post(&senders->done);
    }
}

/* Sends outputs until none is left, and returns how many. A helper that wakes late finds nothing,
 * or the next list. */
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
