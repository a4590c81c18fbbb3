/* Consumers that wait for events of a group stand in a line: one for each group on this node. Pure.
 *
 * Only the line follows the key's partitions (wait.h). When there are new events, it wakes its
 * first waiter, who asks the buckets. Each waiter whose answer says that there is more wakes two
 * further ones. So one event wakes one of 10,000 consumers, and many events soon wake many.
 *
 * Nothing tells when a lease ends, or when an event is given back at another node. So while the
 * group has pending events, one waiter asks each second. */
#pragma once

#include <sys/queue.h>

#include "netd/subscriptions/hub.h"

struct line;

/* Zeroed but for `woken`, it is in no line. */
struct waiter {
    /* It is to ask the buckets now, and to call waiter_has_asked. It must not leave from within. */
    void (*woken)(struct waiter *waiter);
    struct line *line;
    TAILQ_ENTRY(waiter) sleepers;
    bool asleep;
    bool asks;  /* because it was woken */
    bool first; /* it was woken before: it keeps its place at the front */
};

struct lines {
    struct hubs *hubs;
    uint32_t bucket_count;
    void *by_name; /* tsearch(3) */
    LIST_HEAD(, line) all;
    uint64_t count, looks;
    uint64_t now_ms, next_look_ms;
};

static inline struct lines lines_of(struct hubs *hubs, uint32_t bucket_count)
{
    return (struct lines){.hubs = hubs, .bucket_count = bucket_count};
}

/* Before it first asks. key: as key_print writes it. */
void lines_join(struct lines *lines, struct span key, struct span group, struct waiter *waiter);
/* Events of this group may be free, though none is new. */
void lines_stir(struct lines *lines, struct span key, struct span group);
/* Every 100 ms or more often. others: there are other nodes, where groups may be changed. */
void lines_tick(struct lines *lines, uint64_t now_ms, bool others);

/* A bucket that has new events; if none is known, `random`. */
uint32_t waiter_first_bucket(const struct waiter *waiter, uint32_t random);
/* What a bucket has answered it; NULL: it has failed. */
void waiter_note(struct waiter *waiter, uint32_t bucket, const struct msg_group_reply *reply);
/* more: it has got events, and there are further ones. */
void waiter_has_asked(struct waiter *waiter, bool more);
/* It has asked all buckets in vain. It may be woken from within. */
void waiter_sleep(struct waiter *waiter);
/* These do nothing where it doesn't sleep, or is in no line. */
void waiter_get_up(struct waiter *waiter);
void waiter_leave(struct waiter *waiter);
