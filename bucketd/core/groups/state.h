/* The consumer groups of a bucket, in memory. Only changes (changes.h) alter what all replicas
 * agree on. Times, and the other fields that are marked as the leader's, are in no log: they begin
 * anew with each leader. */
#pragma once

#include "bucketd/core/groups/changes.h"
#include "proto/key.h"

/* An event that was looked at, and isn't acknowledged. */
struct pending {
    uint64_t number;
    struct holding holding;
    uint32_t tag;
    uint64_t since_ns; /* the leader's: when its lease began */
    uint64_t added_ns; /* the leader's: when it was first given */
};

/* A group in one partition, or in its stream. */
struct part {
    uint32_t partition;
    uint32_t count;         /* of `events` */
    struct pending *events; /* ascending; they lie somewhere in `memory` */
    struct buf memory;
    uint64_t next;   /* number of the next event to look at; the leader's may be ahead ... */
    uint64_t logged; /* ... of this one, over events that the key doesn't show */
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

struct group {
    struct label label;
    uint32_t number;
    uint32_t token; /* of the request that created it */
    struct key key;
    struct buf consumers; /* struct consumer *, by name */
    struct buf holders;   /* the same by holder; NULL: a free number */
    /* The leader's: */
    uint64_t acknowledged;
    uint64_t swept_ns; /* when consumers were last looked for that have left */
    uint32_t turn;     /* the part with which the next answer begins */

    uint32_t part_count;
    struct part parts[]; /* by partition */
};

/* The first three fields are set before; the rest is zero where there is no group. */
struct groups {
    uint32_t bucket, bucket_count, partition_count;
    struct buf sorted;                  /* struct group *, by label */
    struct buf by_number;               /* the same; NULL: a free number */
    uint64_t parts, consumers, pending; /* of all groups */
};

/* Leaves it without groups. */
void groups_clear(struct groups *groups);
/* False: these aren't changes of this state, and only some of them were made. */
bool groups_apply(struct groups *groups, struct span changes, uint64_t now_ns) MUST_CHECK;
/* The leader's: makes changes that are all CHANGE_NEXT, and aren't in the log. */
void groups_look_on(struct groups *groups, struct span changes);
/* The changes that make this state, as the log has it, from nothing. */
void groups_save(const struct groups *groups, struct changes *out);

static inline size_t groups_count(const struct groups *groups)
{
    return BUF_COUNT(struct group *, &groups->sorted);
}

/* In the order of their labels. */
static inline struct group *groups_at(const struct groups *groups, size_t i)
{
    return BUF_ITEMS(struct group *, &groups->sorted)[i];
}

/* NULL: there is none. */
struct group *groups_find(const struct groups *groups, struct span key, struct span name);
/* How many groups have this key; *ret_first: where they begin for groups_at. */
size_t groups_of_key(const struct groups *groups, struct span key, size_t *ret_first);
uint32_t groups_free_number(const struct groups *groups);
/* The partitions of this bucket that a key shows: from the first one on, every bucket_count-th. */
uint32_t groups_partitions(const struct groups *groups, const struct key *key, uint32_t *ret_first);

/* Its events wait for earlier ones of their partition key, and have leases. */
static inline bool group_is_ordered(const struct group *group)
{
    return group->key.kind != KEY_STREAM;
}

/* These return NULL where there is none. */
struct consumer *group_find_consumer(const struct group *group, struct span name);
struct consumer *group_holder(const struct group *group, uint32_t holder);
struct part *group_find_part(const struct group *group, uint32_t partition);
struct pending *group_find_pending(const struct group *group, struct group_place place);
uint32_t group_free_holder(const struct group *group);

/* The leader's: this consumer asks now. NULL: it is new, and the bucket has too many. */
struct consumer *groups_note_asker(struct groups *groups, struct group *group, struct span name,
                                   uint64_t now_ns);
/* The leader's: forgets a consumer that has only asked. */
void groups_drop_asker(struct groups *groups, struct group *group, struct consumer *consumer);
