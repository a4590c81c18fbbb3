/* What a bucket knows of its consumer groups. Only changes (changes.h) alter what all replicas
 * agree on. Times, and the other fields that are marked as the leader's, are in no log: they begin
 * anew with each leader. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/groups/changes.h"
#include "common/hash_index.h"
#include "common/timers.h"
#include "proto/key.h"

#define NO_PENDING UINT64_MAX

/* An event that was looked at, and isn't acknowledged. */
struct pending {
    uint64_t number;
    struct holding holding;
    uint32_t tag;
    uint32_t delay_ms; /* the length of its delay; 0: it has none, or the log doesn't say */
    /* The leader's: */
    bool is_stalled;         /* an earlier event with its tag is parked, or was never given */
    uint64_t since_ns;       /* when it was given; see leases_since_ns */
    uint64_t added_ns;       /* when it was first given */
    uint64_t due_ns;         /* when its delay ends; 0: it has none */
    uint64_t earlier, later; /* the numbers of its neighbours with its tag, or NO_PENDING */
};

/* Events of a part that a read needn't look at. Each of them waits for an earlier one, is parked or
 * delayed, or is held by a consumer. */
struct quiet {
    uint64_t below;    /* their numbers */
    uint64_t since_ns; /* no lease of those that don't wait began earlier */
    uint64_t due_ns;   /* no delay of those ends earlier */
    bool has_fatal;    /* some may be for claims only: see DELIVERIES_FATAL */
};

/* A group in one partition, or in its stream. */
struct part {
    uint32_t partition;
    uint32_t count;         /* of `events` */
    struct pending *events; /* ascending; they lie somewhere in `memory` */
    struct buf memory;
    uint64_t next;   /* number of the next event to look at; the leader's may be ahead ... */
    uint64_t logged; /* ... of this one, over events that the key doesn't show */
    /* The leader's: */
    struct quiet quiet;
    uint64_t counted, counted_end; /* the key shows so many events from `next` up to that number */
};

/* Groups are sorted by both, consumers have no key. */
struct label {
    struct span key, name;
};

struct consumer {
    struct label label;
    uint32_t holder;   /* HOLDER_NOBODY: it has only asked, and only the leader knows it */
    uint32_t held;     /* events */
    uint64_t asked_ns; /* the leader's */
    uint64_t given_ns; /* the leader's: when it last got an event; 0: never */
};

/* What a group knows of its wakeup (wakeups.h), which outlives it. */
struct wakeup_hook {
    struct timer timer; /* it fires as soon as the group has changed */
    struct timers *timers;
    struct group *group; /* NULL: it is gone */
};

struct group {
    struct label label;
    uint32_t number;
    uint32_t token; /* of the request that created it */
    struct key key;
    struct rec_group_config config; /* its view is into ... */
    struct buf packed_config;       /* ... this; empty: it never had one */
    struct buf key_filter;          /* see key_pack_filter */
    struct buf consumers;           /* struct consumer *, by name */
    struct buf holders;             /* the same by holder; NULL: a free number */
    uint64_t pending, parked;       /* in all parts; the first includes the second */
    /* The leader's: */
    struct wakeup_hook *wakeup; /* NULL: no consumer waits */
    uint64_t acknowledged;
    uint64_t warn_at_ns; /* from then on the log may say that it is at a limit */
    uint32_t turn;       /* the part with which the next answer begins */

    uint32_t part_count;
    struct part parts[]; /* by partition */
};

/* The first three fields are set before; the rest begins as zero. */
struct groups {
    uint32_t bucket, bucket_count, partition_count;
    struct buf sorted;                  /* struct group *, by label */
    struct buf by_number;               /* the same; NULL: a free number */
    uint64_t parts, consumers, pending; /* of all groups */
    struct buf lineage;                 /* proto/lineage.h */
    uint64_t divided_idx;               /* proto/receipts.h */
    struct buf ages;                    /* the last CHANGE_AGES */
    bool ages_are_new;                  /* write/aging.c hasn't merged them yet */

    /* The leader's (chains.h): */
    bool is_indexed;
    uint64_t changes; /* This rises whenever a group may have moved on. */
    struct hash_index chains_by_tag, chains_by_group, leases;
    TAILQ_HEAD(, chain) suspects;
    struct buf reasons; /* reasons.h */
};

/* Its events wait for earlier ones of their partition key or stream, and always have leases. */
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

/* The same in all parts. */
static inline uint64_t group_load(const struct group *group)
{
    return group_is_ordered(group) ? group->pending : part_load(group, group->parts);
}

/* Consumers know of it: it was given, or was released with a delay. */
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

/* NULL: it isn't pending. */
static inline struct pending *part_find(const struct part *part, uint64_t number)
{
    const uint32_t i = number != NO_PENDING ? part_seek(part, number) : part->count;
    return i < part->count && part->events[i].number == number ? &part->events[i] : NULL;
}

/* An event of the key that the group hadn't looked at is no longer a part of its lag. */
static inline void part_uncount(struct part *part, uint64_t number)
{
    part->counted -= part->counted > 0 && number < part->counted_end;
}
