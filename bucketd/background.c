/* A semaphore hands each job to the thread for merges, and a post without a job ends the thread.
 * `has_worked` and an eventfd hand the job back, and the loop then calls its `done`. The poll
 * handle keeps the loop alive only while a job runs. */
#include "bucketd/background.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/clock.h"
#include "common/priority.h"

static void run(void *ctx);
static void on_ended(uv_poll_t *poll, int status, int events);

void background_init(struct background *background, uv_loop_t *loop, struct disk *disk)
{
    *background = (struct background){.disk = disk};
    background->ended = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    ASSERT(background->ended >= 0);
    ASSERT(uv_sem_init(&background->started, 0) == 0);
    ASSERT(uv_poll_init(loop, &background->poll, background->ended) == 0);
    background->poll.data = background;
    ASSERT(uv_poll_start(&background->poll, UV_READABLE, on_ended) == 0);
    uv_unref((uv_handle_t *)&background->poll);
}

void background_start(struct background *background, struct job *job)
{
    ASSERT(background->job == NULL);
    if (!background->has_thread)
        ASSERT(uv_thread_create(&background->thread, run, background) == 0);
    background->has_thread = true;
    background->job = job;
    uv_ref((uv_handle_t *)&background->poll);
    uv_sem_post(&background->started);
}

void background_release(struct background *background)
{
    ASSERT(background->job == NULL);
    if (background->has_thread) {
        uv_sem_post(&background->started);
        ASSERT(uv_thread_join(&background->thread) == 0);
    }
    uv_sem_destroy(&background->started);
    uv_close((uv_handle_t *)&background->poll, NULL);
    close(background->ended);
}

void background_work(struct job *job, struct disk *disk)
{
    const uint64_t used_ns = clock_used_ns(CLOCK_THREAD_CPUTIME_ID);
    job->work(job, disk);
    job->cpu_ns = clock_used_ns(CLOCK_THREAD_CPUTIME_ID) - used_ns;
}

static void run(void *ctx)
{
    struct background *background = ctx;
    priority_low_thread();
    for (;;) {
        uv_sem_wait(&background->started);
        if (background->job == NULL)
            return;
        background_work(background->job, background->disk);
        atomic_store(&background->has_worked, true);
        ASSERT(eventfd_write(background->ended, 1) == 0);
    }
}

static void on_ended(uv_poll_t *poll, int status, int events)
{
    struct background *background = poll->data;
    struct job *job = background->job;
    eventfd_t count;
    ASSERT(status == 0 && events == UV_READABLE);
    if (eventfd_read(background->ended, &count) != 0 ||
        !atomic_exchange(&background->has_worked, false))
        return;
    background->job = NULL;
    uv_unref((uv_handle_t *)poll);
    job->done(job);
}
