/* Waits for the next event of any of several streams and partitions: what a blocked read does after
 * it has found nothing. It costs nothing until such an event is there. Pure.
 *
 * The reader looks first, then waits from where it has looked: an event that comes between is told
 * at once. It may be told of an event that isn't there for it yet; then it looks, and waits again.
 */
#pragma once

#include "netd/subscriptions/hub.h"
#include "proto/filter.h"

struct wait;

struct wait_source {
    uint32_t partition;
    struct span stream;          /* len 0: all events of the partition */
    struct uuid key;             /* the stream's */
    uint64_t seen;               /* events of lower sequences were looked at */
    const struct filter *filter; /* others don't wake; NULL: none. It must outlive the wait */
};

/* All sources have the same filter. With one, their partitions are ascending.
 *
 * woken: there may be something new. It is called once, then again after wait_begin; never from
 * within these functions. It must not free the wait. */
struct wait *wait_new(struct hubs *hubs, const struct wait_source *sources, uint32_t count,
                      void (*woken)(void *ctx), void *ctx);
/* The memory that one with so many sources takes. */
uint64_t wait_bytes(uint32_t count);
/* Its reader's memory counts among that of the hubs, too, until the wait is freed. */
void wait_charge(struct wait *wait, uint64_t bytes);
/* Waits, if there is nothing new. False: there may be, look at once. */
bool wait_begin(struct wait *wait);
/* The reader has looked again, at events of lower sequences than this. */
void wait_saw(struct wait *wait, uint32_t source, uint64_t seen);
/* Events of lower sequences were looked at, by the reader or here: none of them is wanted. */
uint64_t wait_seen(const struct wait *wait, uint32_t source);
/* The sequence up to which a read must look to find what the wait was told of. */
uint64_t wait_need(const struct wait *wait, uint32_t source);
void wait_free(struct wait *wait);
