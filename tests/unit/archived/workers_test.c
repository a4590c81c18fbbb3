/* Tests how long a worker of archived sleeps for the rate limit on reading. A real worker runs one
 * step, which only reports a read. This program replaces the clock, the sleep and the taking of
 * locks, so that it can stall the worker at a lock while another read is booked. */
#include <semaphore.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "archived/ship/workers.h"
#include "tests/unit/run.h"

#define READ_BYTES  1000U
#define BYTES_PER_S 10000U
#define STALL_S     60

static const struct bucket_env *env;
static sem_t step_done;
static _Atomic time_t now_s = 1000;
static _Thread_local bool stalls; /* This thread stalls at its next lock. */
static int64_t slept_ms;

/* The names of the parameters in libc's headers are reserved. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (clock != CLOCK_MONOTONIC)
        return (int)syscall(SYS_clock_gettime, clock, now);
    *now = (struct timespec){.tv_sec = now_s};
    return 0;
}

int nanosleep(const struct timespec *duration, struct timespec *)
{
    slept_ms += (duration->tv_sec * 1000) + (duration->tv_nsec / 1000000);
    return 0;
}

int pthread_mutex_lock(pthread_mutex_t *mutex)
{
    if (stalls) {
        stalls = false;
        now_s += STALL_S;
        env->on_read(env->ctx, READ_BYTES);
    }
    while (pthread_mutex_trylock(mutex) != 0)
        sched_yield();
    return 0;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

struct storage *storage_open(struct access *access)
{
    static _Thread_local struct storage storage;
    storage.access = access;
    return &storage;
}

struct bucket_io *bucket_io_new(const struct bucket_env *of, uint32_t bucket, pthread_mutex_t *lock,
                                const struct archive_key *key)
{
    static struct bucket_io io;
    (void)bucket, (void)lock, (void)key;
    env = of;
    return &io;
}

void bucket_io_free(struct bucket_io *)
{
}

void bucket_io_on_news(struct bucket_io *io, const struct bucket_news *news)
{
    (void)io, (void)news;
}

/* The step never ends, so no other begins. */
struct step bucket_io_work(struct bucket_io *io, const struct dispatch_task *task,
                           struct storage *storage, struct buf *object)
{
    (void)io, (void)task, (void)storage, (void)object;
    stalls = true;
    env->on_read(env->ctx, READ_BYTES);
    sem_post(&step_done);
    for (;;)
        pause();
}

START_TEST(a_stall_is_not_slept_again)
{
    static struct config config = {.bucket.count = 1,
                                   .archive = {.bytes_per_s = BYTES_PER_S, .interval_ms = 1000}};
    static struct access access = {.config = &config};
    static struct workers *workers;
    workers = workers_new(&access, &(struct uuid){0}, -1);
    ck_assert_int_eq(sem_init(&step_done, 0, 0), 0);
    dispatch_tell(workers_lock(workers), 0, &(struct bucket_news){.point = {.idx = 1, .term = 1}},
                  now_s * 1000);
    workers_unlock(workers);
    workers_start(workers);
    ck_assert_int_eq(sem_wait(&step_done), 0);
    ck_assert_int_eq(slept_ms, 1000 * READ_BYTES / BYTES_PER_S);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_workers");
    tcase_add_test(tcase, a_stall_is_not_slept_again);
    return run_case(tcase);
}
