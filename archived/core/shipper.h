/* A shipper connects one bucket's planner (plan.h) to the node. It derives the planner's periods
 * from the settings, restarts it in each new term or generation, and keeps its errors for reports.
 * Pure. The caller takes steps from `plan`, gives it their results, and ends each with
 * shipper_on_step. */
#pragma once

#include "archived/core/plan.h"

#define SHIPPER_ERROR_SIZE 400U

struct shipper_config {
    uint32_t bucket;
    uint64_t interval_ms, undo_ms, keeps_ms;
    uint64_t key_id;
    struct span old_key_ids;   /* see struct plan_config; they outlive the shipper */
    struct scrub_config scrub; /* A pass_ms of 0 means the default. */
};

/* A cycle's findings (cycles.h) about a bucket that the node leads. */
struct bucket_news {
    uint64_t generation, format;
    struct rec_archive_point point;
    uint64_t erased_idx; /* All replicas have compacted the erasures up to this entry. */
    bool is_awaited;     /* A stopping node waits for the bucket. */
    struct cut cut;      /* first_idx is 0 if there is no new cut. */
};

struct bucket_shipper {
    uint32_t bucket;
    struct bucket_news news;
    struct plan plan;
    char errors[WORKS][SHIPPER_ERROR_SIZE]; /* each work's last error, shown while it fails */
};

struct shipper_report {
    struct rec_shipped_bucket bucket;
    uint64_t stored_bytes;
    char error[SHIPPER_ERROR_SIZE];  /* the error of the most urgent work that fails */
    char damage[SHIPPER_ERROR_SIZE]; /* the latest damage that was found, or empty */
    int64_t damage_until_ms;         /* when that damage is no longer shown */
    int64_t scrubbed_ms;             /* see struct scrub */
    struct object_name sample;       /* an object for a peer to read, or zeroed */
};

/* Returns the unit of the planner's periods and backoff: the upload interval, but at most 5 s. */
uint64_t shipper_unit_ms(uint64_t interval_ms);
void shipper_init(struct bucket_shipper *shipper, const struct shipper_config *config);
void shipper_release(struct bucket_shipper *shipper);
/* Whether the caller must look for rewritten segments (plan_on_rewritten) before it passes on
 * `news`. */
bool shipper_suspects_rewrites(const struct bucket_shipper *shipper,
                               const struct bucket_news *news);
/* Passes the news to the plan. struct log_facts explains rewritten_idx. */
void shipper_on_news(struct bucket_shipper *shipper, const struct bucket_news *news,
                     uint64_t rewritten_idx, int64_t now_ms);
void shipper_on_step(struct bucket_shipper *shipper, const struct step *step,
                     const struct step_result *result, int64_t now_ms);
struct shipper_report shipper_report(const struct bucket_shipper *shipper, int64_t now_ms);
