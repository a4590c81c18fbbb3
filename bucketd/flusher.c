/* A semaphore hands the job to the flushing thread, and a post without a job ends the thread. The
 * atomic `state` hands the job back. The thread wakes the loop only if the loop has changed RUNNING
 * to AWAITED. No wakeup is lost: if that change comes too late, the loop sees ENDED in the same
 * call.
 *
 * An eventfd wakes the loop. With uv_async_t, a loop that preempts the thread inside uv_async_send
 * spins and then yields its CPU until that call has returned (libuv before 1.45). */
#include "bucketd/flusher.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "common/assert.h"

static void run(void *ctx);
static void on_ended(uv_poll_t *poll, int status, int events);

void flusher_init(struct flusher *flusher, uv_loop_t *loop, struct disk *disk)
{
    *flusher = (struct flusher){.disk = disk};
    flusher->wakeup = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    ASSERT(flusher->wakeup >= 0);
    ASSERT(uv_sem_init(&flusher->started, 0) == 0);
    ASSERT(uv_poll_init(loop, &flusher->ended, flusher->wakeup) == 0);
    flusher->ended.data = flusher;
    ASSERT(uv_poll_start(&flusher->ended, UV_READABLE, on_ended) == 0);
    uv_unref((uv_handle_t *)&flusher->ended);
    ASSERT(uv_thread_create(&flusher->thread, run, flusher) == 0);
}

void flusher_release(struct flusher *flusher)
{
    ASSERT(flusher->job == NULL);
    uv_sem_post(&flusher->started);
    ASSERT(uv_thread_join(&flusher->thread) == 0);
    uv_sem_destroy(&flusher->started);
    uv_close((uv_handle_t *)&flusher->ended, NULL);
    close(flusher->wakeup);
}

void flusher_start(struct flusher *flusher, struct job *job)
{
    ASSERT(flusher->job == NULL && job != NULL);
    flusher->job = job;
    atomic_store(&flusher->state, FLUSHER_RUNNING);
    uv_sem_post(&flusher->started);
}

struct job *flusher_take(struct flusher *flusher, bool awaited)
{
    struct job *job = flusher->job;
    enum flusher_state running = FLUSHER_RUNNING;
    if (job != NULL && awaited)
        atomic_compare_exchange_strong(&flusher->state, &running, FLUSHER_AWAITED);
    if (job == NULL || atomic_load(&flusher->state) != FLUSHER_ENDED)
        return NULL;
    flusher->job = NULL;
    return job;
}

static void run(void *ctx)
{
    struct flusher *flusher = ctx;
    for (;;) {
        uv_sem_wait(&flusher->started);
        if (flusher->job == NULL)
            return;
        flusher->job->work(flusher->job, flusher->disk);
        if (atomic_exchange(&flusher->state, FLUSHER_ENDED) == FLUSHER_AWAITED)
            ASSERT(eventfd_write(flusher->wakeup, 1) == 0);
    }
}

/* The loop is awake now, and its next step takes the job. */
static void on_ended(uv_poll_t *poll, int status, int events)
{
    const struct flusher *flusher = poll->data;
    eventfd_t count;
    ASSERT(status == 0 && events == UV_READABLE);
    (void)eventfd_read(flusher->wakeup, &count);
}
