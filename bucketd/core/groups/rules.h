/* The rules of consumer groups; docs/guides/groups.md tells them to users.
 *
 * A rule looks at a request and at the groups, and alters neither. What it decides are changes, and
 * an answer. So a decision that the log has no room for, or that needs events from the disk, is
 * dropped and made again later.
 *
 *   decision.c  what all rules share
 *   free.c      which pending events a read may give, and when
 *   give.c      which events a consumer gets
 *   rules.c     acknowledging, giving back; groups and consumers come and go
 *   describe.c  what is pending, and how far groups are */
#pragma once

#include "bucketd/core/groups/known.h"
#include "bucketd/core/groups/state.h"
#include "bucketd/core/groups/tags.h"

#define NS_IN_MS 1000000u
/* XNACK FATAL in the group of a stream: only a claim gets the event. */
#define DELIVERIES_FATAL ((uint64_t)INT64_MAX)
/* Beyond GROUP_PENDING_MAX a group may have so many events pending, and all such groups together so
 * many: a few groups whose workers hang must not stop the others. */
#define GROUP_RESERVE_EACH 100u
#define GROUP_RESERVE_MAX  20000u

/* The bucket's. A group's own config comes before the first two. */
struct group_settings {
    uint64_t lease_ns, deliveries_max;
    uint64_t pending_max; /* in one part */
};

struct quiet_part {
    uint32_t partition;
    struct quiet quiet;
};

/* Zeroed is valid; its memory serves one decision after the other. */
struct decision {
    /* The question: set after decision_begin. */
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
    struct buf wishes;  /* struct wish: with these events more can be decided */
    struct buf quiet;   /* struct quiet_part: what a read has found out */
    struct buf unheld;  /* struct group_place: new events that are given without being pending */
    bool is_limited;    /* a read leaves new events out, since too many are pending */
    struct msg_group_reply reply; /* without its lists */
    struct buf found, idle;       /* the reply's */

    struct tags tags;
    struct msg_group_req narrowed; /* by tickets_narrow; its places are in ... */
    struct buf held;               /* ... this */
};

/* UINT64_MAX: its events have no leases. */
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
/* For the rules: adds a change of decision->group. */
void decision_change(struct decision *decision, struct change change);
/* The leases of the touched events begin anew, before the changes are made. In an ordered group
 * all events of an answer have one lease. */
void decision_renew_leases(struct decision *decision, struct group *group);
/* The group remembers what a read has found out, before the changes are made. */
void decision_note_read(const struct decision *decision, struct group *group);

/* --- free.c --- */
/* What a read goes by. */
struct read_terms {
    const struct groups *groups;
    const struct group *group;
    uint64_t now_ns;
    uint64_t lease_ns; /* UINT64_MAX: none ends */
    bool claims;
};

/* claim: see group_claim_of. */
struct read_terms rules_terms(const struct group_settings *settings, const struct groups *groups,
                              const struct group *group, uint64_t claim, uint64_t now_ns);
/* Unless it waits for an earlier one, the read may give it, or park it. */
bool rules_is_free(const struct read_terms *terms, const struct pending *event);
/* Goes on from what the part knows to the first event that is free and waits for no other. */
struct quiet rules_find_quiet(const struct read_terms *terms, const struct part *part);
/* When such a read can next give one of the pending events, at the earliest: now_ns, the end of a
 * lease or a delay, or UINT64_MAX. The group remembers what this has found out. */
uint64_t rules_free_ns(const struct read_terms *terms, struct group *group);

/* --- give.c --- */
void rules_read(struct decision *decision);
void rules_claim(struct decision *decision);
/* How many further events may become pending in a group, by the limit that all of them share. */
uint64_t rules_shared_room(const struct groups *groups, const struct group *group);

/* --- rules.c --- */
/* `ends`, in decision->known, must be those of all events, committed or not; with
 * GROUP_AFTER_POSITION, the first events behind it. */
void rules_create(struct decision *decision, const struct key *key);
void rules_configure(struct decision *decision);
void rules_move(struct decision *decision);
void rules_destroy(struct decision *decision);
void rules_add_consumer(struct decision *decision);
void rules_drop_consumer(struct decision *decision);
void rules_acknowledge(struct decision *decision);
void rules_give_back(struct decision *decision);
void rules_return(struct decision *decision);
/* XACK beside appends to this partition key. ERR_CHANGED: an event isn't pending, or an earlier one
 * of its stream is; ERR_CROSSSLOT: it has another partition key, or with ORDER STREAM
 * another partition. */
enum err rules_commit(struct decision *decision, struct span places,
                      const struct uuid *partition_key) MUST_CHECK;
/* The same check for a transaction over several keys, whose events may have any key. It changes
 * nothing. ERR_INVALID: the places aren't ascending. */
enum err rules_prepare(struct decision *decision, struct span places) MUST_CHECK;
/* Acknowledges the events of a prepare that has committed. They have taken effect, so it doesn't
 * matter whether a consumer has given them back since, and their count of deliveries is 0 again. */
void rules_settle(struct decision *decision, struct span places);
/* Forgets consumers that hold nothing and haven't asked for a day: those that the log knows by
 * changes, the others at once. One decision takes a limited number of changes. */
void rules_sweep(struct decision *decision, struct groups *groups, struct group *group);

/* --- describe.c --- */
void rules_list(struct decision *decision);
/* Some part of it can take no further event. */
bool rules_is_full(const struct group_settings *settings, const struct groups *groups,
                   const struct group *group);
/* Since when its oldest event is pending or parked; UINT64_MAX: none is. */
uint64_t rules_oldest_ns(const struct group *group);
/* Adds a group_info to `out`. unread: events that the group hasn't looked at. */
void rules_describe(const struct group *group, uint64_t unread, bool is_full, bool with_consumers,
                    uint64_t now_ns, struct buf *out);

/* --- tickets.c --- */
/* From now on, decision->req has only the places whose tickets hold. */
void tickets_narrow(struct decision *decision);
/* All of this bucket do. *label: that of the last one that was looked at. */
bool tickets_hold(const struct decision *decision, struct span tickets, uint64_t *label);
