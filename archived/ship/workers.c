/* Each worker takes a task from the dispatch, reads the bucket's mailbox, carries out one step of
 * its plan, and files a report. If the report has changed, it wakes the main thread through
 * wake_fd. The threads share one rate limit for reading logs, archive.bytes_per_s, and one share of
 * the node's budget.
 *
 * One lock guards the dispatch, and one each bucket. A thread that needs both takes the bucket's
 * first. */
#include "archived/ship/workers.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "common/budget.h"
#include "common/clock.h"

#define KEEP_BYTES (1U << 20) /* the buffer that a worker keeps between objects */
#define NS_PER_S   1000000000U
/* Reading is a degree behind (common/budget.h) for each such time that it goes on without a gap. So
 * the budget delays the recovery point by a second or two at most. */
#define BEHIND_NS (NS_PER_S / 4)
#define GAP_NS    (NS_PER_S / 2)

struct guarded_bucket {
    pthread_mutex_t lock;
    struct bucket_io *io; /* NULL: the node doesn't lead the bucket */
};

struct workers {
    struct access *access;
    struct bucket_env env;
    int wake_fd;
    bool are_started;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct dispatch dispatch;
    struct budget budget;
    uint64_t read_at_ns;  /* The rate limit and the budget allow the next bytes then. */
    uint64_t reading_ns;  /* when the last gap in reading ended */
    uint64_t paid_cpu_ns; /* the process's CPU time at the last read */
    struct guarded_bucket buckets[];
};

static void *work(void *ctx);
static struct dispatch_task take_task(struct workers *workers);
static void run_task(struct workers *workers, const struct dispatch_task *task,
                     struct storage *storage, struct buf *object);
static void on_read(void *ctx, uint64_t bytes);
static bool leads(void *ctx, uint32_t bucket, uint64_t term);

struct workers *workers_new(struct access *access, const struct uuid *cluster_id, int wake_fd)
{
    const uint32_t count = access->config->bucket.count;
    struct workers *workers = calloc(1, sizeof *workers + (count * sizeof *workers->buckets));
    ASSERT(workers != NULL);
    workers->access = access;
    workers->env = (struct bucket_env){access->config, *cluster_id, workers, on_read, leads};
    workers->wake_fd = wake_fd;
    dispatch_init(&workers->dispatch, count, access->config->archive.interval_ms);
    for (uint32_t i = 0; i < count; i++)
        pthread_mutex_init(&workers->buckets[i].lock, NULL);
    pthread_mutex_init(&workers->lock, NULL);
    pthread_cond_init(&workers->changed, NULL);
    return workers;
}

void workers_start(struct workers *workers)
{
    for (unsigned i = 0; i < DISPATCH_WORKERS && !workers->are_started; i++) {
        pthread_t thread;
        ASSERT(pthread_create(&thread, NULL, work, workers) == 0);
        pthread_detach(thread);
    }
    workers->are_started = true;
}

struct dispatch *workers_lock(struct workers *workers)
{
    pthread_mutex_lock(&workers->lock);
    return &workers->dispatch;
}

void workers_unlock(struct workers *workers)
{
    for (uint32_t i = 0; i < workers->dispatch.count; i++) {
        if (workers->dispatch.buckets[i].has_news)
            pthread_cond_signal(&workers->changed);
    }
    pthread_mutex_unlock(&workers->lock);
}

void workers_set_share(struct workers *workers, uint64_t cpu_ppm)
{
    pthread_mutex_lock(&workers->lock);
    workers->budget.share_ppm = cpu_ppm;
    pthread_mutex_unlock(&workers->lock);
}

bool workers_need_key(struct workers *workers, uint64_t key_id)
{
    bool is_needed = false;
    for (uint32_t i = 0; i < workers->env.config->bucket.count && !is_needed; i++) {
        struct guarded_bucket *bucket = &workers->buckets[i];
        pthread_mutex_lock(&bucket->lock);
        const struct listing *listing =
            bucket->io != NULL ? &bucket->io->shipper.plan.listing : NULL;
        for (size_t k = 0; listing != NULL && k < listing_count(listing); k++)
            is_needed |= listing_at(listing, k)->name.key_id == key_id;
        pthread_mutex_unlock(&bucket->lock);
    }
    return is_needed;
}

/* --- In the threads --- */

static void *work(void *ctx)
{
    struct workers *workers = ctx;
    struct storage *storage = storage_open(workers->access);
    struct buf object = {0};
    storage->writes = true;
    pthread_setname_np(pthread_self(), "shipper");
    for (;;) {
        const struct dispatch_task task = take_task(workers);
        run_task(workers, &task, storage, &object);
        buf_clear(&object, KEEP_BYTES);
    }
    return NULL;
}

/* Another thread is woken to take the next task, or to watch the time in this one's place. */
static struct dispatch_task take_task(struct workers *workers)
{
    struct dispatch_task task;
    int64_t until_ms;
    pthread_mutex_lock(&workers->lock);
    while (!dispatch_take(&workers->dispatch, (int64_t)clock_monotonic_ms(), &task, &until_ms)) {
        const struct timespec until = {until_ms / 1000, until_ms % 1000 * 1000000};
        pthread_cond_clockwait(&workers->changed, &workers->lock, CLOCK_MONOTONIC, &until);
    }
    pthread_cond_signal(&workers->changed);
    pthread_mutex_unlock(&workers->lock);
    return task;
}

static void run_task(struct workers *workers, const struct dispatch_task *task,
                     struct storage *storage, struct buf *object)
{
    struct guarded_bucket *bucket = &workers->buckets[task->bucket];
    struct bucket_news news;
    struct step step = {0};
    struct shipper_report report = {0};
    pthread_mutex_lock(&bucket->lock);
    const enum dispatch_mail mail = dispatch_read(workers_lock(workers), task, &news);
    pthread_mutex_unlock(&workers->lock);
    if (mail == MAIL_RELEASE && bucket->io != NULL) {
        bucket_io_free(bucket->io);
        bucket->io = NULL;
    }
    if (mail == MAIL_NEWS && bucket->io == NULL)
        bucket->io =
            bucket_io_new(&workers->env, task->bucket, &bucket->lock, &workers->access->key);
    if (mail == MAIL_NEWS)
        bucket_io_on_news(bucket->io, &news);
    if (mail == MAIL_NEWS || mail == MAIL_NONE)
        step = bucket_io_work(bucket->io, task, storage, object);
    if (bucket->io != NULL)
        report = shipper_report(&bucket->io->shipper, (int64_t)clock_monotonic_ms());
    if (dispatch_finish(workers_lock(workers), task, &step, &report))
        (void)eventfd_write(workers->wake_fd, 1);
    pthread_mutex_unlock(&workers->lock);
    pthread_mutex_unlock(&bucket->lock);
}

/* Sleeps until all earlier reads are paid for. It books these bytes, and all CPU time that the
 * process has used since the last read. */
static void on_read(void *ctx, uint64_t bytes)
{
    struct workers *workers = ctx;
    const uint64_t rate = workers->env.config->archive.bytes_per_s;
    pthread_mutex_lock(&workers->lock);
    /* The clock is read under the lock, or a thread would sleep as long again as it had waited. */
    const uint64_t now_ns = clock_monotonic_ms() * NS_PER_MS;
    const uint64_t at_ns = max_u64(workers->read_at_ns, now_ns);
    const uint64_t cpu_ns = clock_used_ns(CLOCK_PROCESS_CPUTIME_ID);
    if (now_ns > workers->read_at_ns + GAP_NS)
        workers->reading_ns = now_ns;
    const struct budget_step step = {.kind = BACKGROUND_ARCHIVE,
                                     .began_ns = at_ns,
                                     .cpu_ns = cpu_ns - workers->paid_cpu_ns,
                                     .own_due_ns = at_ns + (bytes * NS_PER_S / rate),
                                     .behind = (at_ns - workers->reading_ns) / BEHIND_NS};
    workers->read_at_ns = budget_charge(&workers->budget, step);
    workers->paid_cpu_ns = cpu_ns;
    pthread_mutex_unlock(&workers->lock);
    const uint64_t wait_ns = at_ns - now_ns;
    if (wait_ns >= NS_PER_MS)
        nanosleep(&(struct timespec){(time_t)(wait_ns / NS_PER_S), (long)(wait_ns % NS_PER_S)},
                  NULL);
}

static bool leads(void *ctx, uint32_t bucket, uint64_t term)
{
    struct workers *workers = ctx;
    pthread_mutex_lock(&workers->lock);
    const bool is_sure =
        dispatch_leads(&workers->dispatch, bucket, term, (int64_t)clock_monotonic_ms());
    pthread_mutex_unlock(&workers->lock);
    return is_sure;
}
