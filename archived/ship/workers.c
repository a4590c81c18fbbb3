/* One lock guards the slots. A bucket's own state belongs to the thread that has made it busy. */
#include "archived/ship/workers.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "common/clock.h"

#define WORKERS        4U
#define UPKEEP_WORKERS 2U /* so that two are left for new entries */
#define NEWS_MS_MAX    30000U
#define KEEP_BYTES     (1U << 20) /* of a worker's memory, between objects */
#define US_PER_S       1000000U

struct slot {
    struct shipped *shipped; /* NULL: the node doesn't lead the bucket */
    struct bucket_news news;
    uint64_t news_ms;
    bool leads, has_news;
    bool is_busy;
    bool is_urgent;   /* its last step was, so the next one may be */
    int64_t ready_ms; /* for its next step */
    struct rec_shipped_bucket report;
    uint64_t stored_bytes;
    char error[STORAGE_ERROR_SIZE];
};

struct workers {
    struct access *access;
    struct bucket_env env;
    int wake_fd;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    uint32_t count, last; /* of the slots; the one that was taken last */
    unsigned upkeeping;
    uint64_t read_at_us; /* the rate limit allows the next bytes then */
    struct slot slots[];
};

static void *work(void *ctx);
static struct slot *take_slot(struct workers *workers);
static void on_read(void *ctx, uint64_t bytes);
static bool leads(void *ctx, uint32_t bucket, uint64_t term);

struct workers *workers_start(struct access *access, const struct uuid *cluster_id, int wake_fd)
{
    const uint32_t count = access->config->bucket.count;
    struct workers *workers = calloc(1, sizeof *workers + (count * sizeof(struct slot)));
    ASSERT(workers != NULL);
    workers->access = access;
    workers->env = (struct bucket_env){access->config, *cluster_id, workers, on_read, leads};
    workers->wake_fd = wake_fd;
    workers->count = count;
    pthread_mutex_init(&workers->lock, NULL);
    pthread_cond_init(&workers->changed, NULL);
    for (unsigned i = 0; i < WORKERS; i++) {
        pthread_t thread;
        ASSERT(pthread_create(&thread, NULL, work, workers) == 0);
        pthread_detach(thread);
    }
    return workers;
}

void workers_tell(struct workers *workers, uint32_t bucket, const struct bucket_news *news)
{
    struct slot *slot = &workers->slots[bucket];
    pthread_mutex_lock(&workers->lock);
    if (news != NULL) {
        const struct cut waiting = slot->news.cut;
        const bool keeps_cut = slot->has_news && slot->leads && news->cut.first_idx == 0 &&
                               slot->news.point.term == news->point.term;
        slot->news = *news;
        slot->news.cut = keeps_cut ? waiting : news->cut;
        slot->news_ms = clock_monotonic_ms();
    }
    slot->has_news |= slot->leads || news != NULL;
    slot->leads = news != NULL;
    if (slot->has_news)
        pthread_cond_signal(&workers->changed);
    pthread_mutex_unlock(&workers->lock);
}

bool workers_have(struct workers *workers, uint32_t bucket, uint64_t idx, uint64_t position)
{
    pthread_mutex_lock(&workers->lock);
    const struct rec_shipped_bucket report = workers->slots[bucket].report;
    pthread_mutex_unlock(&workers->lock);
    return report.idx >= idx && report.position >= position;
}

bool workers_are_shipping(struct workers *workers)
{
    bool are_shipping = false;
    pthread_mutex_lock(&workers->lock);
    for (uint32_t i = 0; i < workers->count; i++) {
        const struct slot *slot = &workers->slots[i];
        are_shipping |=
            slot->leads && slot->error[0] == '\0' && (slot->has_news || slot->is_urgent);
    }
    pthread_mutex_unlock(&workers->lock);
    return are_shipping;
}

void workers_report(struct workers *workers, struct workers_report *ret_report)
{
    *ret_report = (struct workers_report){0};
    pthread_mutex_lock(&workers->lock);
    for (uint32_t i = 0; i < workers->count; i++) {
        const struct slot *slot = &workers->slots[i];
        if (!slot->leads)
            continue;
        struct rec_shipped_bucket report = slot->report;
        report.bucket = i;
        rec_pack_shipped_bucket(&ret_report->buckets, &report);
        ret_report->stored_bytes += slot->stored_bytes;
        if (ret_report->error[0] == '\0')
            memcpy(ret_report->error, slot->error, sizeof slot->error);
    }
    pthread_mutex_unlock(&workers->lock);
}

/* --- In the threads --- */

/* Without the lock. Returns the slot's new state. */
static struct slot take_step(struct workers *workers, struct slot slot, uint32_t bucket,
                             struct storage *storage, struct buf *object)
{
    if (!slot.leads) {
        if (slot.shipped != NULL)
            shipped_free(slot.shipped);
        return (struct slot){0};
    }
    if (slot.shipped == NULL)
        slot.shipped = shipped_new(&workers->env, bucket, &workers->access->key);
    if (slot.has_news)
        shipped_on_news(slot.shipped, &slot.news);
    const struct step step = shipped_work(slot.shipped, storage, object);
    buf_clear(object, KEEP_BYTES);
    slot.is_urgent = step.is_urgent && step.kind != STEP_WAIT;
    slot.ready_ms = step.kind == STEP_WAIT ? step.until_ms : 0;
    slot.report = shipped_report(slot.shipped, &slot.stored_bytes);
    memcpy(slot.error, slot.shipped->error, sizeof slot.error);
    return slot;
}

static void *work(void *ctx)
{
    struct workers *workers = ctx;
    struct storage *storage = storage_open(workers->access);
    struct buf object = {0};
    storage->writes = true;
    pthread_setname_np(pthread_self(), "shipper");
    pthread_mutex_lock(&workers->lock);
    for (;;) {
        struct slot *slot = take_slot(workers);
        const struct slot before = *slot;
        const bool is_upkeep = !slot->has_news && !slot->is_urgent;
        workers->upkeeping += is_upkeep;
        slot->is_busy = true;
        slot->is_urgent |= slot->has_news;
        slot->has_news = false;
        pthread_mutex_unlock(&workers->lock);
        const struct slot after =
            take_step(workers, before, (uint32_t)(slot - workers->slots), storage, &object);
        pthread_mutex_lock(&workers->lock);
        workers->upkeeping -= is_upkeep;
        slot->is_busy = false;
        slot->shipped = after.shipped;
        slot->is_urgent = after.is_urgent;
        slot->ready_ms = after.ready_ms;
        slot->report = after.report;
        slot->stored_bytes = after.stored_bytes;
        memcpy(slot->error, after.error, sizeof slot->error);
        if (memcmp(&before.report, &after.report, sizeof after.report) != 0 ||
            strcmp(before.error, after.error) != 0)
            (void)eventfd_write(workers->wake_fd, 1);
    }
    return NULL;
}

/* In turn, so that no bucket's backlog holds up another. */
static struct slot *find_slot(struct workers *workers, int64_t now_ms, int64_t *ret_until_ms)
{
    struct slot *upkeep = NULL;
    *ret_until_ms = now_ms + NEWS_MS_MAX;
    for (uint32_t i = 1; i <= workers->count; i++) {
        struct slot *slot = &workers->slots[(workers->last + i) % workers->count];
        if (slot->is_busy || (!slot->leads && !slot->has_news))
            continue;
        if (slot->has_news || slot->is_urgent)
            return slot;
        if (slot->ready_ms <= now_ms && upkeep == NULL && workers->upkeeping < UPKEEP_WORKERS)
            upkeep = slot;
        if (slot->ready_ms > now_ms && slot->ready_ms < *ret_until_ms)
            *ret_until_ms = slot->ready_ms;
    }
    return upkeep;
}

static struct slot *take_slot(struct workers *workers)
{
    struct slot *slot;
    int64_t until_ms;
    while ((slot = find_slot(workers, (int64_t)clock_monotonic_ms(), &until_ms)) == NULL) {
        const struct timespec until = {until_ms / 1000, until_ms % 1000 * 1000000};
        pthread_cond_clockwait(&workers->changed, &workers->lock, CLOCK_MONOTONIC, &until);
    }
    workers->last = (uint32_t)(slot - workers->slots);
    return slot;
}

static void on_read(void *ctx, uint64_t bytes)
{
    struct workers *workers = ctx;
    const uint64_t now_us = clock_monotonic_ms() * 1000;
    pthread_mutex_lock(&workers->lock);
    const uint64_t at_us = max_u64(workers->read_at_us, now_us);
    workers->read_at_us = at_us + (bytes * US_PER_S / workers->env.config->archive.bytes_per_s);
    pthread_mutex_unlock(&workers->lock);
    const uint64_t wait_us = at_us - now_us;
    if (wait_us >= 1000)
        nanosleep(
            &(struct timespec){(time_t)(wait_us / US_PER_S), (long)(wait_us % US_PER_S) * 1000},
            NULL);
}

static bool leads(void *ctx, uint32_t bucket, uint64_t term)
{
    struct workers *workers = ctx;
    const struct slot *slot = &workers->slots[bucket];
    pthread_mutex_lock(&workers->lock);
    const bool is_sure = slot->leads && slot->news.point.term == term &&
                         clock_monotonic_ms() - slot->news_ms < NEWS_MS_MAX;
    pthread_mutex_unlock(&workers->lock);
    return is_sure;
}
