/* A leader's work for consumer groups. The rules (../groups) are pure; this folder reads the events
 * that they need, and puts their decisions into the log.
 *
 *   tasks.c    queues requests about groups, and reads their events
 *   decide.c   asks the rules, logs the decision, and answers
 *   start.c    finds where a group begins that starts after a position
 *   batch.c    writes the entry that several decisions share
 *   acks.c     acknowledges events together with appends
 *   metrics.c  reports the groups' lag and pending events
 *   idle.c     expires idle consumers
 *   lag.c      counts the unread events of groups with a filter
 *   deleted.c  acknowledges pending events that were deleted */
#pragma once

#include "bucketd/core/events/events.h"
#include "bucketd/core/groups/ledger.h"
#include "bucketd/core/groups/rules.h"

/* One request's count of lag. A zeroed one hasn't begun. */
struct lag_count {
    struct buf ends; /* uint64_t by slot: the watermarks when the count began */
    uint64_t until_ns;
    size_t first, done; /* the index of the group that it began with, and how many are done */
};

/* One request's search for a group's first events. A zeroed one hasn't begun. */
struct group_start {
    struct buf found; /* uint64_t for each part */
    struct bisection range;
    enum err err;
};

/* A scan that the bucket runs for itself, not for a request. */
struct own_scan {
    bool runs, failed;
    uint32_t group, token; /* The token tells the group from a later one with the same number. */
    struct group_place from;
    uint64_t end;
};

struct consumers {
    struct events *events;
    struct ledger *ledger;
    struct group_settings settings;
    struct wakeups wakeups;
    struct request_queue tasks; /* struct group_task: the requests that aren't answered yet */
    bool arrived; /* Some tasks are ready for a step, and the next turn takes them together. */
    struct changes batch;               /* changes that are decided, and not yet in the log */
    uint64_t batch_room;                /* the bytes that the log has reserved for the batch */
    struct decision decision;           /* the last decision */
    struct own_scan counting, checking; /* the scans of lag.c and of deleted.c */
    uint64_t check_at_ns;               /* deleted.c checks nothing before this time. */
    uint64_t clear_all_at_ns;           /* see deleted_pending_on_full */
    uint32_t checked_tag;               /* the tag of the chain that `checking` is about */
    bool is_checking;          /* deleted_pending_turn is running, and will write the batch. */
    struct uuid acknowledging; /* the id of a deletion whose own entry acknowledges its events */
    uint64_t held_bytes;       /* the memory that tasks hold in large events */
    uint64_t expected_bytes;   /* the likely size of the next read while events are large; else 0 */
    bool crowded;              /* A task waits until less memory is held. */
    size_t counted_next;       /* the group with which the next count begins */
    uint64_t sweep_at_ns;      /* when idle.c goes on */
    size_t swept_groups;       /* how many groups idle.c has been through */
};

/* Returns the scan's group, or NULL if that is gone or this replica no longer leads. */
static inline struct group *own_scan_group(const struct consumers *consumers,
                                           const struct own_scan *scan)
{
    struct group *group = groups_by_number(&consumers->ledger->newest, scan->group);
    return group != NULL && group->token == scan->token ? group : NULL;
}

/* A new leader decides only once it has committed an entry, because only then can it read all that
 * was committed before. */
static inline bool groups_may_decide(struct consumers *consumers)
{
    struct events *events = consumers->events;
    uint64_t term, chain;
    return raft_leads(events->raft) && !consumers->ledger->lost && !raft_is_paused(events->raft) &&
           (raft_is_alone(events->raft) ||
            (wal_point(events->wal, wal_commit_idx(events->wal), &term, &chain) &&
             term == wal_term(events->wal)));
}

/* --- acks.c --- */
/* Checks that the events which an append acknowledges are pending. If not, fails the request and
 * returns false. Otherwise the append's first event gets the changes, which are valid until the
 * next decision. A prepare gets none. */
bool acks_check(struct consumers *consumers, uint32_t link, const struct msg_append_req *req);
/* Returns the changes that acknowledge what is still pending of a prepare's acks. Fails with
 * ERR_READ if the groups are lost. */
enum err acks_settle(struct consumers *consumers, struct span list, struct span *ret_changes);

/* --- tasks.c --- */
void groups_on_request(struct consumers *consumers, uint32_t link, const struct msg_group_req *req);
/* Answers GROUP_COUNT from the committed state, so that any replica can. */
void groups_answer_count(struct consumers *consumers, uint32_t link,
                         const struct msg_group_req *req);
/* Steps all waiting tasks. Call it when requests have arrived, the log may have room, or this
 * replica has stopped leading. */
void groups_retry_waiting(struct consumers *consumers);
/* Does the background work of deleted.c and idle.c. Returns the next wanted time. */
uint64_t groups_turn(struct consumers *consumers);
void groups_on_pass(struct consumers *consumers, const struct msg_group_pass *pass);
void groups_link_lost(struct consumers *consumers, uint32_t link);
void groups_release(struct consumers *consumers);

/* --- start.c --- */
/* Finds each part's first event after `position`, within an attempt of the pager. Returns false if
 * it must be called again when the disk has delivered. */
bool group_start_find(struct consumers *consumers, const struct key *key, uint64_t position,
                      struct group_start *start);

/* --- batch.c --- */
/* Adds changes to the batch, which group_batch_write puts into the log. Returns ERR_AGAIN if they
 * must wait for room, and ERR_FULL if the disk is full. */
enum err group_batch_add(struct consumers *consumers, struct span changes);
void group_batch_write(struct consumers *consumers);

/* --- metrics.c --- */
/* Appends a group_info. If `count` has begun, the lag is the one at its beginning. */
void group_metrics_describe(struct consumers *consumers, const struct group *group,
                            const struct lag_count *count, struct buf *out);
/* Appends a group_info for at most `count` groups: first the full ones, then those with the oldest
 * pending events. A replica that doesn't lead appends none. */
void group_metrics_of_oldest(struct consumers *consumers, size_t count, struct buf *out);
/* Logs a warning, at most every ten minutes, that a group has too many pending events to get new
 * ones. */
void group_metrics_warn(struct events *events, const struct groups *groups, struct group *group);

/* --- idle.c --- */
/* Returns the next wanted time. */
uint64_t idle_consumers_turn(struct consumers *consumers);

/* --- lag.c --- */
/* Counts the lag of a key's groups, or of all groups if `key` is empty. Returns true if they are
 * counted or the time is up. Otherwise call it again once consumers->arrived is set. */
bool lag_count(struct consumers *consumers, const struct groups *groups, struct span key,
               struct lag_count *count);
/* Counts a little of all groups' lag, for the metrics. */
void lag_count_some(struct consumers *consumers, const struct groups *groups);
/* Returns how many events of the key below `end` the part hasn't looked at. Where nobody has
 * counted yet, all events are included. */
uint64_t lag_of(const struct part *part, uint64_t end);
/* Forgets the counts, because the group was moved. */
void lag_forget(struct consumers *consumers, struct group *group);

/* --- deleted.c --- */
/* The leader has stored these events, some of which trim or erase. */
void deleted_pending_on_stored(struct consumers *consumers, uint32_t partition,
                               const struct uuid *key, const struct wal_event *stored,
                               uint32_t count);
/* Reports that the group takes no new event, because too many are pending. */
void deleted_pending_on_full(struct consumers *consumers, const struct group *group,
                             uint64_t now_ns);
/* Returns the next wanted time. */
uint64_t deleted_pending_turn(struct consumers *consumers);
