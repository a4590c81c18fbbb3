/* The decisions of one bucket's shipper around its plan: when a term of leadership begins, how long
 * a failed step pauses, and which error is reported. Pure. The caller carries out each step of
 * `plan`, gives the result to the plan, and then calls shipper_on_step. */
#pragma once

#include "archived/core/plan.h"

#define SHIPPER_ERROR_SIZE 400U

struct shipper_config {
    uint32_t bucket;
    uint64_t interval_ms, undo_ms, keeps_ms;
    uint64_t key_id;
};

/* What a round (rounds.h) has learned about a bucket that the node leads. */
struct bucket_news {
    uint64_t generation, format;
    struct rec_archive_point point;
    uint64_t erased_idx; /* on all replicas */
    struct cut cut;      /* first_idx 0: there is no new one */
};

struct bucket_shipper {
    uint32_t bucket;
    uint64_t unit_ms; /* all pauses and periods are multiples of it */
    struct bucket_news news;
    struct plan plan;
    unsigned failures[2]; /* in a row: of upkeep, and of urgent steps */
    enum step_kind failed;
    char error[SHIPPER_ERROR_SIZE]; /* of that step, until it has worked or isn't needed */
};

/* How a step has ended. */
struct step_result {
    /* ERR_READ: no request was made. ERR_IO: an operator is needed. Others: it may work soon. */
    enum err err;
    const char *error;
    uint32_t random; /* spreads the retries of many buckets */
};

struct shipper_report {
    struct rec_shipped_bucket bucket;
    uint64_t stored_bytes;
    char error[SHIPPER_ERROR_SIZE];
};

void shipper_init(struct bucket_shipper *shipper, const struct shipper_config *config);
void shipper_release(struct bucket_shipper *shipper);
/* True: the caller must look for rewritten segments (plan_on_rewritten) before it tells `news`. */
bool shipper_suspects_rewrites(const struct bucket_shipper *shipper,
                               const struct bucket_news *news);
/* rewritten_idx: see struct log_facts. */
void shipper_on_news(struct bucket_shipper *shipper, const struct bucket_news *news,
                     uint64_t rewritten_idx, int64_t now_ms);
void shipper_on_step(struct bucket_shipper *shipper, const struct step *step,
                     const struct step_result *result, int64_t now_ms);
struct shipper_report shipper_report(const struct bucket_shipper *shipper, int64_t now_ms);
