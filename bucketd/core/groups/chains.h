/* The leader's indexes over the pending events of consumer groups, which let a request look only at
 * the events that it concerns. The indexes follow from the groups, and are in no log. state.c keeps
 * them up to date.
 *
 * A chain links an ordered group's pending events with one tag. A *suspect* chain is queued for a
 * check for deleted events, and a sweep is such a check's walk through it. A *lease* is the time
 * for which a consumer may keep its events, and those of one request are renewed together. */
#pragma once

#include "bucketd/core/groups/tags.h"
#include "bucketd/core/groups/types.h"
#include "common/name_set.h"

/* A walk through a chain that looks for events of deleted streams (consumers/deleted.c). */
struct sweep {
    /* the names of this walk's streams, and of the next walk's */
    struct name_set streams, later;
    bool erases, later_erases; /* whether a deletion of this walk, or of the next, is an erasure */
    uint64_t at;               /* the number of the walk's next event, or NO_PENDING at its end */
};

/* A chain's events are doubly linked by their numbers, in ascending order. A stream's group has one
 * chain without events, by which deletions find the group. */
struct chain {
    /* links the chain into the index over all groups; must be the first member */
    struct hash_entry by_tag;
    struct hash_entry by_group;
    struct group *group;
    struct part *part;
    uint64_t first, last;
    struct sweep *sweep; /* NULL unless a sweep runs */
    bool is_suspect;     /* Some of the chain's events may be deleted (consumers/deleted.c). */
    TAILQ_ENTRY(chain) suspects;
};

/* Turns the indexes on. Call it before the first group is created. */
void chains_begin(struct groups *groups, uint64_t seed);

/* Iterates over the chains with this tag in this partition, across all groups. Returns NULL at the
 * end. */
struct chain *chains_first(const struct groups *groups, uint32_t partition, uint32_t tag);
struct chain *chains_next(const struct chain *chain);
/* Iterates over the chains in which events of one stream may be pending: the chains of the stream's
 * own groups, and those with its tag in ordered groups. Pass NULL as `after` to begin. Returns NULL
 * at the end. */
struct chain *chains_of_stream(const struct groups *groups, uint32_t partition,
                               const struct uuid *key, struct span stream,
                               const struct chain *after);
/* Returns the first event of an ordered group's chain if that event is parked, or else NULL. */
const struct pending *chain_first_parked(const struct chain *chain);
/* Returns the chain's event after `event`, or its first if `event` is NULL. Returns NULL at the
 * end. */
const struct pending *chain_next_event(const struct chain *chain, const struct pending *event);
/* Returns the first event of an ordered group's chain whose number is at least `number`, or
 * NULL. */
const struct pending *chain_seek(const struct chain *chain, uint64_t number);
/* Returns an ordered group's chain for this tag, or NULL if no event with the tag is pending. */
struct chain *chains_find(const struct groups *groups, const struct group *group,
                          uint32_t partition, uint32_t tag);

struct chain *chain_of_stream_group(const struct groups *groups, const struct group *group);

/* Queues the chain for a check for deleted events, unless it is queued already. */
void chain_suspect(struct groups *groups, struct chain *chain);
/* Takes the oldest chain off that queue. Returns NULL if the queue is empty. */
struct chain *chains_take_suspect(struct groups *groups);
/* Asks for a sweep that will meet every event that the chain has now. */
void chain_ask_sweep(struct groups *groups, struct chain *chain, struct span stream, bool erases);
/* Returns the event at which the chain's sweep stands, or NULL once all its sweeps have ended. */
const struct pending *chain_sweep_event(struct chain *chain);
/* The sweep goes on behind this event. */
void chain_sweep_past(struct chain *chain, const struct pending *event);

/* Returns when the event's lease began, or was last renewed. */
uint64_t leases_since_ns(const struct groups *groups, const struct group *group,
                         const struct pending *event);
/* Whether a consumer holds events that a request with this token got. */
bool leases_have(const struct groups *groups, const struct group *group, uint32_t token);
/* Restarts the lease of all events that are held with this token. There must be some. */
void leases_renew(const struct groups *groups, const struct group *group, uint32_t token,
                  uint64_t now_ns);

/* --- for state.c: they do nothing unless groups->is_indexed --- */
void chains_on_created(struct groups *groups, struct group *group);
/* The group must have no pending event left. */
void chains_on_destroyed(struct groups *groups, struct group *group);
/* The event is in its part, with its number, tag and holding. */
void chains_add(struct groups *groups, struct group *group, struct part *part,
                struct pending *event);
/* The event is still in its part. */
void chains_remove(struct groups *groups, struct group *group, struct part *part,
                   const struct pending *event);
/* The event already has its new holding. */
void chains_on_held(struct groups *groups, struct group *group, struct part *part,
                    struct pending *event, struct holding before);
