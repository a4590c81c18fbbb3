/* The state of a bucket's consumer groups.
 *
 * A group has one part for each partition that it reads. A part is a cursor, `next`, and the
 * pending events: those that the group has looked at and that nobody has acknowledged. An event's
 * number is its sequence in the partition, or its version if the group reads one stream. An event's
 * *place* is its partition and number. It is *parked* once it has used up its deliveries. A *token*
 * names a request, and stays the same when that is repeated.
 *
 * Only changes (changes.h) alter the fields that all replicas agree on. Times on the monotonic
 * clock, and the other fields that are marked as the leader's, are in no log: they begin anew with
 * each leader. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/groups/records.h"
#include "common/hash_index.h"
#include "common/timers.h"
#include "proto/key.h"

#define NO_PENDING UINT64_MAX

struct pending {
    uint64_t number;
    struct holding holding;
    uint32_t tag;
    uint32_t delay_ms; /* the length of its delay; 0: it has none, or the log doesn't say */
    /* Only the leader keeps the following. */
    bool is_stalled;         /* an earlier event with its tag is parked, or was never given */
    uint64_t since_ns;       /* when it was given; see leases_since_ns */
    uint64_t added_ns;       /* when it was first given */
    uint64_t due_ns;         /* when its delay ends; 0: it has none */
    uint64_t earlier, later; /* the numbers of its neighbours with its tag, or NO_PENDING */
};

/* A prefix of a part's pending events that a read may skip (free.c). Each event in the prefix waits
 * for an earlier one, is parked or delayed, or is held by a consumer. */
struct quiet {
    uint64_t below;    /* The prefix is the events with lower numbers. */
    uint64_t since_ns; /* No lease began earlier, among the events that wait for no other. */
    uint64_t due_ns;   /* No delay ends earlier, among the same events. */
    bool has_fatal;    /* Some events may be for claims only: see DELIVERIES_FATAL. */
};

/* A group's state in one partition, or in its one stream. */
struct part {
    uint32_t partition;
    uint32_t count;         /* the length of `events` */
    struct pending *events; /* ascending; they lie somewhere in `memory` */
    struct buf memory;
    uint64_t next; /* the number of the next event to look at */
    /* `next` as the log has it. The leader's `next` may be ahead, over events that the key doesn't
     * show. */
    uint64_t logged;
    /* Only the leader keeps the following. */
    struct quiet quiet;
    /* The key shows `counted` events from `next` up to `counted_end` (consumers/lag.c). */
    uint64_t counted, counted_end;
};

/* The sort key of a group. A consumer's label has only a name. */
struct label {
    struct span key, name;
};

struct consumer {
    struct label label;
    /* a number; HOLDER_NOBODY if the consumer has only asked, and isn't in the log */
    uint32_t holder;
    uint32_t held;     /* how many events it holds */
    uint64_t asked_ns; /* the leader's: when it last sent a request */
    uint64_t given_ns; /* the leader's: when it last got an event; 0: never */
};

/* The group's end of its wakeup (wakeups.h). The wakeup outlives the group. */
struct wakeup_hook {
    struct timer timer; /* A change of the group makes this timer fire at once. */
    struct timers *timers;
    struct group *group; /* NULL once the group is destroyed, or has another filter */
};

struct group {
    struct label label;
    uint32_t number;
    uint32_t token; /* the token of the request that created the group */
    struct key key;
    struct rec_group_config config; /* The spans point into `packed_config`. */
    struct buf packed_config;       /* empty if the group never had a config */
    struct buf key_filter;          /* see key_pack_filter */
    struct buf consumers;           /* struct consumer *, by name */
    struct buf holders;             /* struct consumer *, by holder; NULL marks a free number */
    uint64_t pending, parked; /* counts over all parts; `pending` includes the parked events */
    /* Only the leader keeps the following. */
    struct wakeup_hook *wakeup; /* NULL: no consumer waits */
    uint64_t acknowledged;
    uint64_t warn_at_ns; /* the earliest time for the next warning that the group is at a limit */
    uint32_t turn;       /* the part with which the next answer begins */

    uint32_t part_count;
    struct part parts[]; /* sorted by partition */
};

/* All groups of a bucket. The owner sets the first three fields, and zeroes the rest. */
struct groups {
    uint32_t bucket, bucket_count, partition_count;
    struct buf sorted;                  /* struct group *, by label */
    struct buf by_number;               /* struct group *, by number; NULL marks a free number */
    uint64_t parts, consumers, pending; /* totals over all groups */
    struct bucket_records records;      /* The records arrive among the groups' changes. */

    /* Only the leader keeps the following (chains.h). */
    bool is_indexed;
    uint64_t changes; /* a counter that rises whenever a group may have moved on */
    struct hash_index chains_by_tag, chains_by_group, leases;
    TAILQ_HEAD(, chain) suspects;
    struct buf reasons; /* reasons.h */
};

/* An ordered group makes an event wait for the earlier ones with its tag (tags.h), and always has
 * leases. Only the group of a single stream is unordered, as in Redis. */
static inline bool group_is_ordered(const struct group *group)
{
    return group->key.kind != KEY_STREAM;
}

/* The events of a part that count towards groups.max_pending. In the group of a stream, parked ones
 * hold up nothing. */
static inline uint64_t part_load(const struct group *group, const struct part *part)
{
    return part->count - (group_is_ordered(group) ? 0 : group->parked);
}

/* Returns the sum of part_load over all parts. */
static inline uint64_t group_load(const struct group *group)
{
    return group_is_ordered(group) ? group->pending : part_load(group, group->parts);
}

/* Whether consumers know of the event: it was delivered, or was given back with a delay. */
static inline bool pending_is_known(const struct pending *event)
{
    return event->holding.deliveries > 0 || event->holding.due_ms != 0;
}

static inline void group_touch_wakeup(const struct group *group)
{
    if (group->wakeup != NULL)
        timers_set(group->wakeup->timers, &group->wakeup->timer, 0);
}

/* The index of the first event whose number isn't below this one. */
static inline uint32_t part_seek(const struct part *part, uint64_t number)
{
    uint32_t low = 0, high = part->count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (part->events[middle].number < number)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns NULL if no event with this number is pending. */
static inline struct pending *part_find(const struct part *part, uint64_t number)
{
    const uint32_t i = number != NO_PENDING ? part_seek(part, number) : part->count;
    return i < part->count && part->events[i].number == number ? &part->events[i] : NULL;
}

/* Takes an event out of the part's counted lag, because the group has now looked at it. */
static inline void part_uncount(struct part *part, uint64_t number)
{
    part->counted -= part->counted > 0 && number < part->counted_end;
}
