/* The consumers that wait for a group's events stand in a line. A node has one line for each group,
 * and for each idle time with which its consumers CLAIM. Pure.
 *
 * A bucket that has had nothing more to deliver sends news when it has something again
 * (bucketd/core/groups/wakeups.h), and isn't asked until then. The news wakes the first waiter.
 * Each answer that says that there is more wakes two further ones. One event thus wakes one of
 * 10,000 consumers, and many events soon wake many. News that no waiter is free for is passed back.
 *
 * A bucket that has failed is asked again after a rest. */
#pragma once

#include <sys/queue.h>

#include "netd/subscriptions/hub.h"

#define LINE_NO_BUCKET UINT32_MAX

struct line;

/* A waiter that is zeroed, except for `woken`, is in no line. */
struct waiter {
    /* Tells the waiter to ask the bucket of waiter_pick now, and to call waiter_has_asked later.
     * The callback must not leave the line. */
    void (*woken)(struct waiter *waiter);
    struct line *line;
    TAILQ_ENTRY(waiter) idle_link;
    bool asleep;
    bool asks;      /* true from the first question until waiter_has_asked */
    bool was_woken; /* The waiter keeps its place at the front. */
    uint32_t open;  /* the bucket + 1 that owes an answer, or 0 */
};

struct lines {
    struct hubs *hubs; /* charged for the lines' memory */
    uint32_t bucket_count;
    void *ctx;
    /* Sends this to the bucket's replica on that node. */
    void (*pass)(void *ctx, uint32_t bucket, uint32_t node, const struct msg *msg);
    /* The rest begins as zero. */
    void *by_name; /* tsearch(3) */
    LIST_HEAD(, line) all;
    uint64_t count, now_ms;
};

/* Adds a waiter before its first question. `key` is as key_print writes it, and `claim` comes from
 * group_claim_of. */
void lines_join(struct lines *lines, struct span key, struct span group, uint64_t claim,
                struct waiter *waiter);
void lines_on_news(struct lines *lines, uint32_t bucket, uint32_t node,
                   const struct msg_group_news *news);
/* Makes the bucket due, because its news may be lost, and a new leader knows of no waiter. Calls no
 * waiter back. */
void lines_on_leader_lost(struct lines *lines, uint32_t bucket);
/* Call it about every 50 ms. */
void lines_tick(struct lines *lines, uint64_t now_ms);

/* The functions below number the key's buckets from 0. */
/* Returns the first bucket from `from` on that is worth asking and isn't `done`, or
 * LINE_NO_BUCKET. */
uint32_t waiter_pick(const struct waiter *waiter, const bool *done, uint32_t from);
void waiter_ask(struct waiter *waiter, uint32_t bucket);
/* Notes the bucket's answer. `reply` is NULL if the request has failed. */
void waiter_note(struct waiter *waiter, const struct msg_group_reply *reply);
/* Whether some bucket has promised news. */
bool waiter_expects_news(const struct waiter *waiter);
void waiter_has_asked(struct waiter *waiter);
/* Puts a waiter that has got nothing to sleep. It may be woken before the call returns. */
void waiter_sleep(struct waiter *waiter);
/* The next two do nothing if the waiter doesn't sleep, or is in no line. */
void waiter_get_up(struct waiter *waiter);
void waiter_leave(struct waiter *waiter);
