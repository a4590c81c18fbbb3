/* Consumers that wait for events of a group stand in a line: one for each group on this node, and
 * for each idle time with which they CLAIM. Pure.
 *
 * A bucket that has had nothing more to give tells the line when it has something again
 * (bucketd/core/groups/wakeups.h), and isn't asked until then. Its news wake the first waiter. Each
 * answer that says that there is more wakes two further ones. So one event wakes one of 10,000
 * consumers, and many events soon wake many. News that nobody is free for are passed back.
 *
 * A bucket that has failed, or whose version tells no news, is asked again after a rest. */
#pragma once

#include <sys/queue.h>

#include "netd/subscriptions/hub.h"

#define LINE_NO_BUCKET UINT32_MAX

struct line;

/* Zeroed but for `woken`, it is in no line. */
struct waiter {
    /* It is to ask the bucket of waiter_pick now, and later to call waiter_has_asked. It must not
     * leave from within. */
    void (*woken)(struct waiter *waiter);
    struct line *line;
    TAILQ_ENTRY(waiter) idle_link;
    bool asleep;
    bool asks;      /* from its first question until waiter_has_asked */
    bool was_woken; /* it keeps its place at the front */
    uint32_t open;  /* the bucket that owes it an answer + 1; 0: none does */
};

struct lines {
    struct hubs *hubs; /* are charged for the memory */
    uint32_t bucket_count;
    void *ctx;
    /* Sends this to the bucket's replica on that node. */
    void (*pass)(void *ctx, uint32_t bucket, uint32_t node, const struct msg *msg);
    /* The rest begins as zero. */
    void *by_name; /* tsearch(3) */
    LIST_HEAD(, line) all;
    uint64_t count, now_ms;
};

/* Before it first asks. key: as key_print writes it. claim: see group_claim_of. */
void lines_join(struct lines *lines, struct span key, struct span group, uint64_t claim,
                struct waiter *waiter);
void lines_on_news(struct lines *lines, uint32_t bucket, uint32_t node,
                   const struct msg_group_news *news);
/* Its news may be lost, or its new leader knows of nobody. Wakes nobody from within. */
void lines_on_leader_lost(struct lines *lines, uint32_t bucket);
/* Every 50 ms or so. */
void lines_tick(struct lines *lines, uint64_t now_ms);

/* Buckets are numbered from 0 among those of the key here. */
/* The first one from `from` on that is worth asking and isn't `done`; or LINE_NO_BUCKET. */
uint32_t waiter_pick(const struct waiter *waiter, const bool *done, uint32_t from);
void waiter_ask(struct waiter *waiter, uint32_t bucket);
/* What the bucket has answered; NULL: it has failed. */
void waiter_note(struct waiter *waiter, const struct msg_group_reply *reply);
/* Some bucket will tell of new events. */
bool waiter_expects_news(const struct waiter *waiter);
void waiter_has_asked(struct waiter *waiter);
/* It has asked in vain. It may be woken from within. */
void waiter_sleep(struct waiter *waiter);
/* These do nothing where it doesn't sleep, or is in no line. */
void waiter_get_up(struct waiter *waiter);
void waiter_leave(struct waiter *waiter);
