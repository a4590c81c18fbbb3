/* A leader's work for consumer groups: it reads the events that their rules (../groups) need, and
 * puts the decisions into the log.
 *
 *   tasks.c    requests about groups
 *   decide.c   their decisions and answers
 *   start.c    where a group begins behind a position
 *   batch.c    the entry that their decisions share
 *   acks.c     what appends acknowledge
 *   metrics.c  how far groups are
 *   idle.c     idle consumers expire
 *   lag.c      counts the events that lie before groups with a filter
 *   deleted.c  pending events that are deleted count as acknowledged */
#pragma once

#include "bucketd/core/events/events.h"
#include "bucketd/core/groups/ledger.h"
#include "bucketd/core/groups/rules.h"

/* One request's counting. Zeroed, it hasn't begun. */
struct lag_count {
    struct buf ends; /* uint64_t by slot: the watermarks when it began */
    uint64_t until_ns;
    size_t first, done; /* it began with this one of its groups, and so many are counted */
};

/* One request's search for its first events. Zeroed, it hasn't begun. */
struct group_start {
    struct buf found; /* uint64_t for each part */
    struct bisection range;
    enum err err;
};

/* A scan that nobody has asked for. */
struct own_scan {
    bool runs, failed;
    uint32_t group, token; /* its number, and what tells it from a later group with that number */
    struct group_place from;
    uint64_t end;
};

struct consumers {
    struct events *events;
    struct ledger *ledger;
    struct group_settings settings;
    struct wakeups wakeups;
    struct request_queue tasks; /* struct group_task: those that aren't answered */
    bool arrived;         /* some haven't had their first step: the next turn takes them together */
    struct changes batch; /* decided, and not yet in the log */
    uint64_t batch_room;  /* the log can take so many bytes of them */
    struct decision decision;           /* the last one */
    struct buf seen;                    /* of its answer */
    struct own_scan counting, checking; /* of lag.c, and of deleted.c */
    uint64_t check_at_ns;               /* not before */
    uint64_t clear_all_at_ns;           /* see deleted_pending_on_full */
    uint32_t checked_tag;               /* of the chain that `checking` is about */
    bool is_checking;                   /* deleted_pending_turn is at work, and writes the batch */
    struct uuid acknowledging;          /* this deletion's entry acknowledges all that it takes */
    uint64_t held_bytes;                /* by tasks with large events */
    uint64_t expected_bytes;            /* of the next read, while events are large; else 0 */
    bool crowded;                       /* a task waits until less is held */
    size_t counted_next;                /* the group whose turn it is where all are counted */
    uint64_t sweep_at_ns;               /* when idle.c goes on ... */
    size_t swept_groups;                /* ... behind so many groups */
};

/* NULL: the group is gone, or this replica doesn't lead any more. */
static inline struct group *own_scan_group(const struct consumers *consumers,
                                           const struct own_scan *scan)
{
    struct group *group = groups_by_number(&consumers->ledger->newest, scan->group);
    return group != NULL && group->token == scan->token ? group : NULL;
}

/* A new leader waits until it has committed an entry: then it can read all that was committed. */
static inline bool groups_may_decide(struct consumers *consumers)
{
    struct events *events = consumers->events;
    uint64_t term, chain;
    return raft_leads(events->raft) && !consumers->ledger->lost &&
           (raft_is_alone(events->raft) ||
            (wal_point(events->wal, wal_commit_idx(events->wal), &term, &chain) &&
             term == wal_term(events->wal)));
}

/* --- acks.c --- */
/* The events that an append names must be pending. False: the request is failed. Otherwise its
 * first event has the changes, which are valid until the next decision; a prepare makes none. */
bool acks_check(struct consumers *consumers, uint32_t link, const struct msg_append_req *req);
/* The changes for what is still pending of a prepare's acks. ERR_READ: the groups are lost. */
enum err acks_settle(struct consumers *consumers, struct span list,
                     struct span *ret_changes) MUST_CHECK;

/* --- tasks.c --- */
void groups_on_request(struct consumers *consumers, uint32_t link, const struct msg_group_req *req);
/* GROUP_COUNT, which is a read like others. */
void groups_answer_count(struct consumers *consumers, uint32_t link,
                         const struct msg_group_req *req);
/* Requests have arrived, there may be room in the log, or this replica doesn't lead any more. */
void groups_retry_waiting(struct consumers *consumers);
/* Goes on with what nobody waits for. Returns the next wanted time. */
uint64_t groups_turn(struct consumers *consumers);
void groups_on_pass(struct consumers *consumers, const struct msg_group_pass *pass);
void groups_link_lost(struct consumers *consumers, uint32_t link);
void groups_release(struct consumers *consumers);

/* --- start.c --- */
/* Within an attempt of the pager. False: it must go on when the disk has delivered. */
bool group_start_find(struct consumers *consumers, const struct key *key, uint64_t position,
                      struct group_start *start);

/* --- batch.c --- */
/* These changes go into the log with group_batch_write. ERR_AGAIN: they must wait for room;
 * ERR_FULL. */
enum err group_batch_add(struct consumers *consumers, struct span changes) MUST_CHECK;
void group_batch_write(struct consumers *consumers);

/* --- metrics.c --- */
/* Both add group_info records. count: the lag is that of when it began, if it has. */
void group_metrics_describe(struct consumers *consumers, const struct group *group,
                            const struct lag_count *count, struct buf *out);
/* Leading: of so many groups at most, full ones and those with the oldest pending events. */
void group_metrics_of_oldest(struct consumers *consumers, size_t count, struct buf *out);
/* Tells the log, now and then, that a group has too many pending events to get new ones. */
void group_metrics_warn(struct events *events, const struct groups *groups, struct group *group);

/* --- idle.c --- */
/* Returns the next wanted time. */
uint64_t idle_consumers_turn(struct consumers *consumers);

/* --- lag.c --- */
/* Counts for the groups of a key; for all, where it is empty. False: it must be called again, when
 * groups.arrived is set. True: they are counted, or the time for it is over. */
bool lag_count(struct consumers *consumers, const struct groups *groups, struct span key,
               struct lag_count *count);
/* Counts a little, for metrics. */
void lag_count_some(struct consumers *consumers, const struct groups *groups);
/* Events of the key that the group hasn't looked at, below `end`. Others are among them as far as
 * nobody has counted. */
uint64_t lag_of(const struct part *part, uint64_t end);
/* The group begins elsewhere. */
void lag_forget(struct group *group);

/* --- deleted.c --- */
/* The leader has stored these events, some of which trim or erase. */
void deleted_pending_on_stored(struct consumers *consumers, uint32_t partition,
                               const struct uuid *key, const struct wal_event *stored,
                               uint32_t count);
/* The group takes no new event, since too many are pending. */
void deleted_pending_on_full(struct consumers *consumers, const struct group *group,
                             uint64_t now_ns);
/* Returns the next wanted time. */
uint64_t deleted_pending_turn(struct consumers *consumers);
