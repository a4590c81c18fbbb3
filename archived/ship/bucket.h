/* Carries out one bucket's plan, with its log and a storage. One thread at a time uses it. */
#pragma once

#include "archived/ship/local.h"
#include "archived/storage/storage.h"

/* What the supervisor says of a bucket that the node leads. */
struct bucket_news {
    uint64_t generation, format;
    struct rec_archive_point point;
    uint64_t erased_idx; /* on all replicas */
    struct cut cut;      /* first_idx 0: there is no new one */
};

struct bucket_env {
    const struct config *config;
    struct uuid cluster_id;
    void *ctx;
    void (*on_read)(void *ctx, uint64_t bytes);
    /* A former leader must not upload what it has read long ago. */
    bool (*leads)(void *ctx, uint32_t bucket, uint64_t term);
};

struct shipped {
    const struct bucket_env *env;
    uint32_t bucket;
    struct bucket_news news;
    struct plan plan;
    struct local_log log;
    unsigned failures[2]; /* in a row: of upkeep, of urgent steps */
    enum step_kind failed;
    char error[STORAGE_ERROR_SIZE]; /* of that step, until it has worked or isn't needed */
    bool has_compared;              /* since the cache was written */
    int64_t cached_ms;
};

struct shipped *shipped_new(const struct bucket_env *env, uint32_t bucket,
                            const struct archive_key *key);
void shipped_free(struct shipped *shipped);
void shipped_on_news(struct shipped *shipped, const struct bucket_news *news);
/* One step, which it returns. `object` is memory to work in. */
struct step shipped_work(struct shipped *shipped, struct storage *storage, struct buf *object);
struct rec_shipped_bucket shipped_report(const struct shipped *shipped, uint64_t *ret_stored_bytes);
