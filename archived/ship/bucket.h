/* Carries out the steps that the planner (archived/core/plan.h) chooses for one bucket, with its
 * log and a storage. The caller holds the bucket's lock, which is released while a step waits for
 * the storage or for the rate limit. */
#pragma once

#include <pthread.h>

#include "archived/core/dispatch.h"
#include "archived/ship/local.h"
#include "archived/storage/storage.h"

struct bucket_env {
    const struct config *config;
    struct uuid cluster_id;
    void *ctx;
    /* Called after each read of the log, without the lock. It sleeps to enforce the rate limit. */
    void (*on_read)(void *ctx, uint64_t bytes);
    bool (*leads)(void *ctx, uint32_t bucket, uint64_t term); /* see dispatch_leads */
};

struct bucket_io {
    const struct bucket_env *env;
    pthread_mutex_t *lock;
    struct bucket_shipper shipper;
    struct buf old_key_ids; /* uint64_t */
    struct local_log log;
    bool has_compared;   /* A comparison or a marker has made a write of the cache (cache.h) due. */
    int64_t cached_ms;   /* when the cache was last written for that reason */
    uint64_t cached_idx; /* the last entry of the cached listing */
    int64_t cache_due_ms; /* the earliest write of the cache for new objects alone */
};

struct bucket_io *bucket_io_new(const struct bucket_env *env, uint32_t bucket,
                                pthread_mutex_t *lock, const struct archive_key *key);
void bucket_io_free(struct bucket_io *io);
void bucket_io_on_news(struct bucket_io *io, const struct bucket_news *news);
/* Carries out one step, and returns it. `object` is a scratch buffer. */
struct step bucket_io_work(struct bucket_io *io, const struct dispatch_task *task,
                           struct storage *storage, struct buf *object);
