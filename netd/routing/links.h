/* The links to this node's own buckets. The supervisor introduces each new process of a bucket; its
 * link is up until the process ends. links.c has the real ones, and is the only part of this folder
 * that knows the event loop. The simulator links its own. */
#pragma once

#include "common/config.h"
#include "netd/env/env.h"
#include "proto/split.h"

struct links;

struct links_callbacks {
    void *ctx;
    /* For the supervisor: the link that it introduced is up, or lost. */
    void (*on_link_state)(void *ctx, uint64_t link, bool up);
    /* The bucket's process is there, or was and is lost. */
    void (*on_process)(void *ctx, uint32_t bucket, bool up);
    void (*on_message)(void *ctx, uint32_t bucket, const struct msg *msg);
};

/* Staged replicas have links, too, whose numbers follow those of the buckets (split_slot). */
static inline uint32_t links_slots(const struct config *config)
{
    return config->bucket.count +
           (uint32_t)min_u64(config->bucket.count * SPLIT_FACTOR_MAX, BUCKET_COUNT_MAX);
}

struct links *links_new(struct netd_env *env, const struct config *config, const struct log *log,
                        uint64_t own_boot, const struct links_callbacks *callbacks);
/* The supervisor's introduction to a bucket's new process. */
void links_dial(struct links *links, uint32_t bucket, uint64_t link, uint64_t peer_boot,
                const char *path);

/* Where messages for the process are packed; they leave at the next flush, urgent ones before the
 * others. NULL: its link isn't up. */
struct buf *links_outbox(struct links *links, uint32_t bucket, bool urgent);
/* What was packed among the urgent ones since their length was `before` may wait until other
 * messages leave too. After links_hurry it waits no longer. */
void links_may_wait(struct links *links, uint32_t bucket, size_t before);
void links_hurry(struct links *links);
/* At the end of a turn: one bucket's messages; those of all buckets. */
void links_flush(struct links *links, uint32_t bucket);
void links_flush_all(struct links *links);
