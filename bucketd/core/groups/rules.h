/* The rules of consumer groups. docs/guides/groups.md explains them to users, and types.h has the
 * terms.
 *
 * A rule reads a request and the groups, and alters neither. Its result is a decision: a list of
 * changes, and an answer. A decision that the log has no room for, or that needs events from the
 * disk, can therefore be dropped and made again later.
 *
 *   decision.c  the buffers and effects that all rules share
 *   free.c      which pending events a read may deliver, and when
 *   give.c      which events a consumer gets
 *   rules.c     acknowledging and giving back; creating and removing groups and consumers
 *   describe.c  pending lists, lag and other figures
 *   tickets.c   checks of a worker's tickets */
#pragma once

#include "bucketd/core/groups/known.h"
#include "bucketd/core/groups/state.h"
#include "bucketd/core/groups/tags.h"

#define NS_IN_MS 1000000u
/* The deliveries of an event after XNACK FATAL in a stream's group. Only a claim gets such an
 * event. */
#define DELIVERIES_FATAL ((uint64_t)INT64_MAX)
/* Once a bucket has GROUP_PENDING_MAX pending events, each group may still have GROUP_RESERVE_EACH,
 * up to GROUP_RESERVE_MAX further events in all. A few groups whose workers hang thus can't stop
 * the others. */
#define GROUP_RESERVE_EACH 100u
#define GROUP_RESERVE_MAX  20000u

/* The bucket's settings. A group's own config overrides the first two. */
struct group_settings {
    uint64_t lease_ns, deliveries_max;
    uint64_t pending_max; /* the limit for one part */
};

struct quiet_part {
    uint32_t partition;
    struct quiet quiet;
};

/* One request and what the rules make of it. A zeroed decision is valid, and its buffers serve one
 * request after the other. */
struct decision {
    /* The input, which the caller sets after decision_begin. */
    const struct group_settings *settings;
    const struct groups *groups;
    const struct group *group;
    const struct consumer *consumer; /* NULL: the group doesn't know req->consumer */
    const struct msg_group_req *req;
    const struct known *known;
    uint64_t now_ns, clock_ms;

    struct changes changes;
    bool needs_entry;   /* false: the changes only pass over events, and needn't be in the log */
    struct buf touched; /* struct group_place: events whose leases begin anew */
    struct buf wishes;  /* struct wish: events that must be read before deciding again */
    struct buf quiet;   /* struct quiet_part: the quiet prefixes that a read has found */
    struct buf unheld;  /* struct group_place: new events that are given without being pending */
    bool is_limited;    /* a read leaves new events out, since too many are pending */
    struct msg_group_reply reply; /* lacks its lists, which are the next two fields */
    struct buf found, idle;

    struct tags tags;              /* a scratch set; a read keeps its released events here */
    struct msg_group_req narrowed; /* the request after tickets_narrow */
    struct buf held;               /* the places of `narrowed` */
};

/* Returns the length of the group's leases, or UINT64_MAX if its events have none. */
static inline uint64_t rules_lease_ns(const struct group_settings *settings,
                                      const struct group *group)
{
    if (group->config.lease_ms > 0)
        return group->config.lease_ms * NS_IN_MS;
    return group_is_ordered(group) ? settings->lease_ns : UINT64_MAX;
}

/* Whether an event that has had so many deliveries is parked instead of getting another. A group's
 * own MAXDELIVERIES holds for every request. The default of ordered groups holds only for reads of
 * new events: applications without the setting may retry for ever by claims, or from history. */
static inline bool rules_is_spent(const struct decision *decision, uint64_t deliveries,
                                  bool is_claim)
{
    const struct group *group = decision->group;
    if (group->config.deliveries_max > 0)
        return deliveries >= group->config.deliveries_max;
    return group_is_ordered(group) && !is_claim && deliveries >= decision->settings->deliveries_max;
}

void decision_begin(struct decision *decision);
void decision_release(struct decision *decision);
/* Adds a change of decision->group, which then needs an entry in the log. */
void decision_change(struct decision *decision, struct change change);
/* Restarts the leases of the touched events. Call it before the changes are applied. In an ordered
 * group, all events of one answer share a lease. */
void decision_renew_leases(struct decision *decision, struct group *group);
/* Stores the quiet prefixes and the lag that a read has found. Call it before the changes are
 * applied. */
void decision_note_read(const struct decision *decision, struct group *group);

/* --- free.c --- */
/* The conditions under which one read judges pending events. */
struct read_terms {
    const struct groups *groups;
    const struct group *group;
    uint64_t now_ns;
    uint64_t lease_ns; /* UINT64_MAX if leases never end */
    bool claims;
};

/* `claim` is a value of group_claim_of. */
struct read_terms rules_terms(const struct group_settings *settings, const struct groups *groups,
                              const struct group *group, uint64_t claim, uint64_t now_ns);
/* Whether the read may deliver or park the event, provided that it waits for no earlier one. */
bool rules_is_free(const struct read_terms *terms, const struct pending *event);
/* Returns the part's quiet prefix, extended up to the first event that is free and waits for no
 * other. */
struct quiet rules_find_quiet(const struct read_terms *terms, const struct part *part);
/* Returns the earliest time at which such a read can deliver a pending event: now_ns, the end of a
 * lease or a delay, or UINT64_MAX. Also updates the quiet prefixes of the group's parts. */
uint64_t rules_free_ns(const struct read_terms *terms, struct group *group);

/* --- give.c --- */
void rules_read(struct decision *decision);
void rules_claim(struct decision *decision);
/* How many further events may become pending in a group, by the limit that all of them share. */
uint64_t rules_shared_room(const struct groups *groups, const struct group *group);

/* --- rules.c --- */
/* decision->known->ends must count all events, committed or not. With GROUP_AFTER_POSITION, it must
 * hold the first events behind that position instead. */
void rules_create(struct decision *decision, const struct key *key);
void rules_configure(struct decision *decision);
void rules_move(struct decision *decision);
void rules_destroy(struct decision *decision);
void rules_add_consumer(struct decision *decision);
void rules_drop_consumer(struct decision *decision);
void rules_acknowledge(struct decision *decision);
void rules_give_back(struct decision *decision);
/* Takes back the events of an answer that never arrived, and uncounts that delivery. */
void rules_return(struct decision *decision);
/* Acknowledges events in the same transaction as appends to this partition key. Returns ERR_CHANGED
 * if an event isn't pending, or if an earlier one of its chain would stay pending. Returns
 * ERR_CROSSSLOT if an event has another partition key, or with ORDER STREAM another partition. */
enum err rules_commit(struct decision *decision, struct span places,
                      const struct uuid *partition_key);
/* Checks like rules_commit, for a transaction over several keys: the events may have any key, and
 * no change is made. Returns ERR_INVALID if the places aren't ascending. */
enum err rules_prepare(struct decision *decision, struct span places);
/* Acknowledges the events of a prepare that has committed. They have taken effect, so it doesn't
 * matter whether a consumer has given them back since, and their count of deliveries is 0 again. */
void rules_settle(struct decision *decision, struct span places);
/* Forgets consumers that hold nothing and haven't asked for a day: those that the log knows by
 * changes, the others at once. One decision takes a limited number of changes. */
void rules_sweep(struct decision *decision, struct groups *groups, struct group *group);

/* --- describe.c --- */
void rules_list(struct decision *decision);
/* Whether some part of the group can take no further pending event. */
bool rules_is_full(const struct group_settings *settings, const struct groups *groups,
                   const struct group *group);
/* Returns since when the group's oldest event has been pending or parked, or UINT64_MAX if it has
 * none. */
uint64_t rules_oldest_ns(const struct group *group);
/* Appends a group_info to `out`. `unread` counts the events that the group hasn't looked at. */
void rules_describe(const struct group *group, uint64_t unread, bool is_full, bool with_consumers,
                    uint64_t now_ns, struct buf *out);

/* --- tickets.c --- */
/* Replaces decision->req by a copy that has only the places whose tickets still hold. */
void tickets_narrow(struct decision *decision);
/* Whether all tickets for this bucket still hold. *label becomes the label of the last ticket that
 * was checked, which is the failing one. */
bool tickets_hold(const struct decision *decision, struct span tickets, uint64_t *label);
