/* Finds two kinds of generations beside the store's own:
 *
 * - A *leftover* remains after a split has ended.
 * - A *later* one was begun by a restore. Its store may have been meant to replace this one, since
 *   a restore can't tell an idle single node from a lost one.
 *
 * The archive is listed every minute. A restore needs a pause in the uploads, so it is also listed
 * when they resume after one. Each listing has a thread of its own, so that a slow storage holds up
 * no cycle. A failed listing keeps the earlier findings. */
#include "archived/ship/lookout.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>

#include "archived/core/shipper.h"
#include "archived/storage/storage.h"
#include "common/clock.h"

/* A minute and ten seconds, in the units of shipper_unit_ms at the default interval. */
#define LIST_UNITS  12U
#define PAUSE_UNITS 2U

struct subject {
    uint64_t own;  /* the store's generation; GENERATION_NONE: there is no store yet */
    uint64_t plan; /* the supervisor's ended_plan; 0: no leftover is looked for */
};

struct lookout {
    struct access *access;
    const struct log *log;
    int wake_fd;
    struct subject subject;
    uint64_t due_ms;
    uint64_t stored_bytes, uploaded_ms; /* the last upload that was noticed */
    atomic_bool is_listing;
    struct subject listed; /* the thread's copy */
    _Atomic uint64_t left, later;
};

static void *list(void *ctx);

struct lookout *lookout_new(struct access *access, const struct log *log, int wake_fd)
{
    struct lookout *lookout = malloc(sizeof *lookout);
    ASSERT(lookout != NULL);
    *lookout = (struct lookout){
        .access = access, .log = log, .wake_fd = wake_fd, .subject.own = GENERATION_NONE};
    return lookout;
}

void lookout_on_reply(struct lookout *lookout, const struct msg_archive_reply *reply)
{
    const struct subject subject = {reply->is_waiting ? GENERATION_NONE : reply->generation,
                                    reply->ended_plan};
    if (subject.own != lookout->subject.own || subject.plan != lookout->subject.plan)
        lookout->due_ms = 0;
    lookout->subject = subject;
}

void lookout_turn(struct lookout *lookout, uint64_t stored_bytes)
{
    const uint64_t unit_ms = shipper_unit_ms(lookout->access->config->archive.interval_ms);
    const uint64_t now_ms = clock_monotonic_ms();
    pthread_t thread;
    if (stored_bytes != lookout->stored_bytes) {
        if (now_ms - lookout->uploaded_ms > PAUSE_UNITS * unit_ms)
            lookout->due_ms = 0;
        lookout->stored_bytes = stored_bytes;
        lookout->uploaded_ms = now_ms;
    }
    if (lookout->subject.own == GENERATION_NONE || now_ms < lookout->due_ms || lookout->is_listing)
        return;
    lookout->due_ms = now_ms + (LIST_UNITS * unit_ms);
    lookout->listed = lookout->subject;
    lookout->is_listing = true;
    ASSERT(pthread_create(&thread, NULL, list, lookout) == 0 && pthread_detach(thread) == 0);
}

void lookout_get(const struct lookout *lookout, struct rec_archive_checks *checks)
{
    const uint64_t left = lookout->left;
    /* A generation after the plan's is no leftover. */
    const uint64_t plan = lookout->subject.plan;
    checks->left_generation = plan != 0 && left <= plan + 1 ? left : 0;
    checks->later_generation = lookout->later;
}

/* A generation that names a predecessor is a split's. */
static void *list(void *ctx)
{
    struct lookout *lookout = ctx;
    const struct subject *subject = &lookout->listed;
    struct storage *storage = storage_open(lookout->access);
    struct buf others = {0};
    uint64_t later = 0;
    enum err err = storage_read_other_generations(storage, subject->own, &others);
    const uint64_t *all = BUF_ITEMS(uint64_t, &others);
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &others) && err == ERR_OK; i++) {
        uint64_t predecessor = subject->own;
        if (all[i] > subject->own && all[i] != subject->plan)
            err = storage_read_predecessor(storage, all[i], &predecessor);
        later = predecessor == GENERATION_NONE ? all[i] : later;
    }
    const uint64_t left = subject->plan != 0 && others.len > 0 ? all[0] + 1 : 0;
    if (err == ERR_OK && (left != lookout->left || later != lookout->later)) {
        if (later > lookout->later)
            log_warn(lookout->log, "archive.second_store", "generation=%s",
                     generation_name(later).text);
        lookout->left = left;
        lookout->later = later;
        (void)eventfd_write(lookout->wake_fd, 1);
    }
    buf_release(&others);
    storage_close(storage);
    lookout->is_listing = false;
    return NULL;
}
