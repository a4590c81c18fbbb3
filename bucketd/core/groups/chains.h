/* The leader's indexes over pending events, so that a request looks only at those that it is about.
 * They follow from the groups, and are in no log. state.c keeps them up to date. */
#pragma once

#include "bucketd/core/groups/tags.h"
#include "bucketd/core/groups/types.h"

/* A walk through a chain, for the events that deletions have taken. */
struct sweep {
    struct tags streams, later; /* tag_of_stream: those of this walk, and of the next one */
    bool erases, later_erases;  /* some of those deletions erase */
    uint64_t at;                /* the number of its next event; NO_PENDING: it has ended */
};

/* The pending events of an ordered group that have one tag, linked by their numbers. The group of a
 * stream has one chain without events, by which deletions find it. */
struct chain {
    struct hash_entry by_tag; /* among those of all groups; it is the first member */
    struct hash_entry by_group;
    struct group *group;
    struct part *part;
    uint64_t first, last;
    struct sweep *sweep; /* NULL: none runs */
    bool is_suspect;     /* some of its events may be deleted (consumers/deleted.c) */
    TAILQ_ENTRY(chain) suspects;
};

/* Before there is a group. */
void chains_begin(struct groups *groups, uint64_t seed);

/* The chains of all groups in which events with this partition key are pending, and the groups of
 * its streams. NULL: there is no further one. */
struct chain *chains_first(const struct groups *groups, uint32_t partition, uint32_t tag);
struct chain *chains_next(const struct chain *chain);
/* The chains in which events of one stream may be pending: those of its groups, and those with its
 * tag in ordered groups. `after` begins as NULL. NULL: there is no further one. */
struct chain *chains_of_stream(const struct groups *groups, uint32_t partition,
                               const struct uuid *key, struct span stream,
                               const struct chain *after);
/* Of an ordered group: its first event, if that is parked; else NULL. */
const struct pending *chain_first_parked(const struct chain *chain);
/* The pending event behind this one; behind NULL, the first one. NULL: there is no further one. */
const struct pending *chain_next_event(const struct chain *chain, const struct pending *event);
/* Of an ordered group: its first event whose number isn't below this one. NULL: there is none. */
const struct pending *chain_seek(const struct chain *chain, uint64_t number);
/* That of one ordered group. NULL: no event with this tag is pending there. */
struct chain *chains_find(const struct groups *groups, const struct group *group,
                          uint32_t partition, uint32_t tag);

/* That of the group of a stream. */
struct chain *chain_of_stream_group(const struct groups *groups, const struct group *group);

void chain_suspect(struct groups *groups, struct chain *chain);
/* NULL: there is none. */
struct chain *chains_take_suspect(struct groups *groups);
/* A sweep will meet all events that the chain has now. */
void chain_ask_sweep(struct groups *groups, struct chain *chain, struct span stream, bool erases);
/* The event at which its sweep stands. NULL: all sweeps have ended. */
const struct pending *chain_sweep_event(struct chain *chain);
/* The sweep goes on behind this event. */
void chain_sweep_past(struct chain *chain, const struct pending *event);

/* When an event's lease began. */
uint64_t leases_since_ns(const struct groups *groups, const struct group *group,
                         const struct pending *event);
/* Some consumer holds events that it got with this token. */
bool leases_have(const struct groups *groups, const struct group *group, uint32_t token);
/* The lease of all those events begins anew. */
void leases_renew(const struct groups *groups, const struct group *group, uint32_t token,
                  uint64_t now_ns);

/* --- for state.c: they do nothing unless groups->is_indexed --- */
void chains_on_created(struct groups *groups, struct group *group);
/* It has no pending event any more. */
void chains_on_destroyed(struct groups *groups, struct group *group);
/* The event is in its part, with its number, tag and holding. */
void chains_add(struct groups *groups, struct group *group, struct part *part,
                struct pending *event);
/* The event is still in its part. */
void chains_remove(struct groups *groups, struct group *group, struct part *part,
                   const struct pending *event);
/* The event has another holding. */
void chains_on_held(struct groups *groups, struct group *group, struct part *part,
                    struct pending *event, struct holding before);
