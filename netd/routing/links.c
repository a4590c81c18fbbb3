/* The links to this node's own buckets. */
#include "netd/routing/links.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/placement.h"
#include "netd/env/posix.h"
#include "proto/link.h"

struct local_link {
    struct links *links;
    uint32_t bucket;
    struct link *link; /* NULL: none */
    uint64_t id;       /* the supervisor's number for it */
    bool up;
    bool packed;          /* since the last flush */
    size_t patient_bytes; /* of the urgent messages: they may wait */
};

struct links {
    uv_loop_t *loop;
    const struct config *config;
    const struct log *log;
    uint64_t own_boot;
    struct links_callbacks callbacks;
    bool packed;    /* for any of them */
    uint32_t count; /* of `locals`, up to the last that was dialled */
    struct local_link locals[];
};

static void on_up(void *ctx, struct link *link);
static void on_down(void *ctx, struct link *link);
static void on_message(void *ctx, struct link *link, const struct msg *msg);
static void lost(struct local_link *local);

struct links *links_new(struct netd_env *env, const struct config *config, const struct log *log,
                        uint64_t own_boot, const struct links_callbacks *callbacks)
{
    struct links *links = calloc(1, sizeof *links + links_slots(config) * sizeof links->locals[0]);
    ASSERT(links != NULL);
    links->loop = netd_env_loop(env);
    links->config = config;
    links->log = log;
    links->own_boot = own_boot;
    links->callbacks = *callbacks;
    for (uint32_t i = 0; i < links_slots(config); i++)
        links->locals[i] = (struct local_link){.links = links, .bucket = i};
    return links;
}

void links_dial(struct links *links, uint32_t bucket, uint64_t link, uint64_t peer_boot,
                const char *path)
{
    const struct config *c = links->config;
    ASSERT(bucket < links_slots(c));
    links->count = (uint32_t)max_u64(links->count, bucket + 1);
    struct local_link *local = &links->locals[bucket];
    if (c->listed == 0 && bucket < c->bucket.count &&
        !placement_holds(bucket, c->node.count, c->replication.factor, c->node.index)) {
        log_error(links->log, "link.failed", "bucket=%u error=\"no replica is placed here\"",
                  bucket);
        return;
    }
    if (local->link != NULL)
        lost(local);
    struct link_config config = {
        .path = path, .own_boot = links->own_boot, .peer_boot = peer_boot, .log = links->log};
    struct link_callbacks callbacks = {
        .ctx = local, .on_up = on_up, .on_down = on_down, .on_message = on_message};
    local->id = link;
    enum err err = link_open(links->loop, &config, &callbacks, &local->link);
    if (err != ERR_OK) {
        local->link = NULL;
        log_error(links->log, "link.failed", "bucket=%u link=%lu error=%s", bucket, link,
                  err_name(err));
        links->callbacks.on_link_state(links->callbacks.ctx, link, false);
    }
}

struct buf *links_outbox(struct links *links, uint32_t bucket, bool urgent)
{
    struct local_link *local = &links->locals[bucket];
    if (!local->up)
        return NULL;
    local->packed = links->packed = true;
    return urgent ? link_urgent(local->link) : link_outbox(local->link);
}

void links_may_wait(struct links *links, uint32_t bucket, size_t before)
{
    struct local_link *local = &links->locals[bucket];
    if (local->patient_bytes == before)
        local->patient_bytes = link_urgent(local->link)->len;
}

void links_hurry(struct links *links)
{
    for (uint32_t i = 0; i < links->count; i++) {
        struct local_link *local = &links->locals[i];
        if (local->patient_bytes == 0)
            continue;
        local->patient_bytes = 0;
        local->packed = links->packed = true;
    }
}

void links_flush(struct links *links, uint32_t bucket)
{
    struct local_link *local = &links->locals[bucket];
    if (!local->packed)
        return;
    local->packed = false;
    if (local->patient_bytes > 0 && link_urgent(local->link)->len == local->patient_bytes &&
        link_outbox(local->link)->len == 0)
        return;
    local->patient_bytes = 0;
    link_flush(local->link);
}

void links_flush_all(struct links *links)
{
    for (uint32_t i = 0; links->packed && i < links->count; i++)
        links_flush(links, i);
    links->packed = false;
}

static void on_up(void *ctx, struct link *link)
{
    struct local_link *local = ctx;
    const struct links_callbacks *callbacks = &local->links->callbacks;
    (void)link;
    local->up = true;
    log_debug(local->links->log, "link.up", "bucket=%u link=%lu", local->bucket, local->id);
    callbacks->on_link_state(callbacks->ctx, local->id, true);
    callbacks->on_process(callbacks->ctx, local->bucket, true);
}

static void on_down(void *ctx, struct link *link)
{
    struct local_link *local = ctx;
    const struct links_callbacks *callbacks = &local->links->callbacks;
    (void)link;
    log_debug(local->links->log, "link.down", "bucket=%u link=%lu was_up=%d", local->bucket,
              local->id, local->up);
    callbacks->on_link_state(callbacks->ctx, local->id, false);
    lost(local);
}

static void on_message(void *ctx, struct link *link, const struct msg *msg)
{
    struct local_link *local = ctx;
    const struct links_callbacks *callbacks = &local->links->callbacks;
    (void)link;
    callbacks->on_message(callbacks->ctx, local->bucket, msg);
}

static void lost(struct local_link *local)
{
    const struct links_callbacks *callbacks = &local->links->callbacks;
    bool was_up = local->up;
    link_close(local->link);
    local->link = NULL;
    local->up = local->packed = false;
    local->patient_bytes = 0;
    if (was_up)
        callbacks->on_process(callbacks->ctx, local->bucket, false);
}
