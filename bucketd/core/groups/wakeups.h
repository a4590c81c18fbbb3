/* Wakes the consumers that wait for a group's events.
 *
 * The leader knows at which nodes a group's consumers wait. It wakes one of these nodes when the
 * group has something to deliver: a new event of its key, an event that was given back or whose
 * turn has come, or one whose lease or delay has ended. An event thus costs the same with any
 * number of nodes, and nobody polls.
 *
 * A netd is woken once for each of its reads with GROUP_WAKE. It then reads again, or passes. If it
 * does neither soon, twice as many others are woken. None of this is in the log, because a netd
 * reads again when the leader changes. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/groups/rules.h"
#include "proto/clues.h"

/* The struct must not move, because timers and lists point into it. */
struct wakeups {
    struct timer sweep; /* must be the first member */
    struct env *env;
    struct timers *timers;
    const struct group_settings *settings;
    const struct groups *groups;
    TAILQ_HEAD(, wakeup) all; /* The sweep takes them in this order. */
    size_t count, unswept;
    struct clues clues;          /* finds the wakeups of keys that aren't streams */
    struct hash_index by_stream; /* finds the wakeups of streams' groups */
    uint64_t event_idx;          /* the last committed entry with events */
};

void wakeups_init(struct wakeups *wakeups, struct env *env, struct timers *timers,
                  const struct group_settings *settings, const struct groups *groups,
                  uint64_t hash_seed);
void wakeups_release(struct wakeups *wakeups);

/* A read is decided, and its changes are made. It has seen the events up to the entry seen_idx, and
 * the log is committed up to commit_idx. */
void wakeups_on_read(struct wakeups *wakeups, struct group *group, uint32_t link,
                     const struct decision *decision, uint64_t seen_idx, uint64_t commit_idx);
/* The group has been moved to another place in its key. */
void wakeups_on_move(const struct group *group);
void wakeups_on_pass(const struct group *group);
void wakeups_on_link_lost(struct wakeups *wakeups, uint32_t link);

/* An event of the entry idx is committed; NULL: one that can't be read. */
void wakeups_on_event(struct wakeups *wakeups, uint64_t idx, uint32_t partition,
                      const struct filter_event *event);
