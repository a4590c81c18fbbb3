/* Checks what must be true, whatever happens: the promises of docs/internals/replication.md. The
 * world tells the oracle of everything at the moment it happens. Violations go to trace_fail. */
#pragma once

#include "proto/messages.h"
#include "tests/sim/cluster/model_cross.h"
#include "tests/sim/cluster/model_tags.h"
#include "tests/sim/node.h"

struct cluster;
struct filter;
struct oracle;
struct model;
struct transaction_outcome;

struct oracle_totals {
    uint64_t promises, ordered; /* close_reply; events that ordered readers got */
    uint64_t cross_stored, cross_repeated, cross_refused, late, waits, overdue;
    uint64_t pages, conditions_held, conditions_failed, far;
    uint64_t ops, acked_txs, acked_events, refusals, unknown, reads, stale_reads, tails, elections,
        entries, durable_checks, recoveries, group_answers, changes, one_to_three, released,
        deletions, emptied, searches, divisions;
};

/* After the swarm is drawn. */
struct oracle *oracle_new(struct cluster *cluster);
void oracle_free(struct oracle *oracle);
void oracle_get_totals(const struct oracle *oracle, struct oracle_totals *ret_totals);

/* A node's process has recovered and runs (it is heard and hears a little later); the disk is as
 * its recovery left it. */
void oracle_on_start(struct oracle *oracle, uint32_t node);
/* It has ended; the disk (nodes[node].node.disk) has taken its losses. bucket_free was called
 * already. */
void oracle_on_end(struct oracle *oracle, uint32_t node, enum node_end how);
/* A turn of the node is over: nothing of it has left yet. */
void oracle_after_step(struct oracle *oracle, uint32_t node);
/* A message leaves for another node, behind the oracle_after_step of its turn. Whether and when it
 * arrives nobody knows. */
void oracle_on_peer_message(struct oracle *oracle, uint32_t from, uint32_t to,
                            const struct msg *msg);
/* A client's messages reach the node's bucket now, before it handles them. */
void oracle_on_request(struct oracle *oracle, uint32_t client, uint32_t node, struct span frame);
/* A node's messages to a client leave the bucket now, behind the oracle_after_step of its turn
 * (they arrive later, or never). */
void oracle_on_reply(struct oracle *oracle, uint32_t client, uint32_t node, struct span frame);
/* The link is gone, as the bucket sees it: what it follows and owes on it is void. */
void oracle_on_link_lost(struct oracle *oracle, uint32_t client, uint32_t node);
/* No more tails arrive on it. A paused node may learn of the loss after the next link is up. */
void oracle_on_link_cut(struct oracle *oracle, uint32_t client, uint32_t node);
/* The world does harm to a node's disk (its process doesn't run, or in sealed segments while it
 * does). */
enum damage {
    DAMAGE_ROT, /* or older parts of the log are lost */
    DAMAGE_INDEX,
    DAMAGE_FORGOT, /* the newest part of the log is lost ... */
    DAMAGE_UNSURE, /* ... or may be, and the disk may not tell so */
    DAMAGE_WIPED   /* all of it is */
};
void oracle_on_damage(struct oracle *oracle, uint32_t node, enum damage damage);
/* The node has removed its copy, and its process has ended. */
void oracle_on_release(struct oracle *oracle, uint32_t node);
/* The fewest voters that are in force or may come into force: those of the last committed CONFIG,
 * and of later ones in any log. 0: no CONFIG that names disks is committed yet. */
uint32_t oracle_fewest_voters(const struct oracle *oracle);
/* The last committed CONFIG names the node. */
bool oracle_is_voter(const struct oracle *oracle, uint32_t node);
/* Copies of the replicas' disks are taken one after the other: the first one now. */
void oracle_on_first_copy(struct oracle *oracle);
/* No process runs, and the copies are in place: what came after the first one may be lost. */
void oracle_on_restore(struct oracle *oracle);
/* Its log is an old copy that no leader of later has proven; clients aren't sent to it. */
bool oracle_is_restored(const struct oracle *oracle, uint32_t node);
/* All else is at rest. False: a replica has erasures to carry out, and still time for them. */
bool oracle_erasures_are_done(struct oracle *oracle);
/* Faults have ended, all nodes run and agree on a leader, clients are idle, nothing is under way:
 * all logs must be equal, and everything ever acknowledged in them. */
void oracle_at_rest(struct oracle *oracle);

/* --- for clients --- */
/* What was ever sent, and what is known of the logs. */
struct model *oracle_model(struct oracle *oracle);
/* What a client is told, by its netd, of a request. least: so many events of the partition were
 * committed, or seen by this user, before it asked. */
void oracle_on_told(struct oracle *oracle, uint32_t client, const struct msg *request,
                    const struct msg *reply, uint64_t least);
/* A page of names, from this hash on, leaves out the stream whose place is in it. */
bool oracle_page_lacks(const struct oracle *oracle, uint32_t stream, uint64_t from,
                       const struct msg_streams_reply *reply);
/* A subscription says that each of these events is trimmed, or doesn't pass its filter (NULL: all
 * do): of a stream's, or (NO_STREAM) a partition's, with positions from `from` up to before `end`.
 * All of them are committed. */
void oracle_on_passed_over(struct oracle *oracle, const struct filter *filter, uint32_t partition,
                           uint32_t stream, uint64_t from, uint64_t end);
/* A client doesn't know whether it is stored, and sends it again: behind newer ones, perhaps. */
void oracle_on_resend(struct oracle *oracle, uint32_t tx);
/* Events of a partition that some replica has committed. */
uint64_t oracle_committed(const struct oracle *oracle, uint32_t partition);
/* The highest idx that is committed. */
uint64_t oracle_commit_idx(const struct oracle *oracle);

/* --- the order of all events --- */

/* Of all events of the second bucket. */
#define NEIGHBOUR_STREAM "neighbour"
#define NEIGHBOUR_NAME   "e"
#define NEIGHBOUR_FACTS \
    ((struct event_facts){.stream = span_str(NEIGHBOUR_STREAM), .name = span_str(NEIGHBOUR_NAME)})

/* Positions, both included, that have no event. */
struct order_gap {
    uint64_t from, to;
    const struct filter *filter; /* none that passes it; may be NULL */
    bool is_promise;             /* none in the real bucket */
    uint32_t whose;              /* the node that promises, or the reader's client */
};

void oracle_on_neighbour_event(struct oracle *oracle, uint64_t position,
                               struct order_causes causes);
/* An ordered reader has got this event; it has got none in this range. */
void oracle_on_delivered(struct oracle *oracle, uint32_t client,
                         const struct rec_stored_event *event);
void oracle_on_gap(struct oracle *oracle, struct order_gap gap);
/* Of all that is committed, in both buckets. */
uint64_t oracle_last_position(const struct oracle *oracle);

/* --- transactions over several keys --- */

/* A user is about to submit it, and is told of a call that began at asked_ns. */
void oracle_on_cross(struct oracle *oracle, uint32_t client, struct cross *cross);
void oracle_on_cross_told(struct oracle *oracle, struct cross *cross,
                          const struct transaction_outcome *outcome, uint64_t asked_ns);
/* What either bucket is asked, and does. */
void oracle_on_cross_request(struct oracle *oracle, const struct msg_append_req *req);
void oracle_on_prepared(struct oracle *oracle, const struct uuid *id, uint64_t position);
void oracle_on_settle_request(struct oracle *oracle, const struct msg_settle_req *req);
void oracle_on_overdue(struct oracle *oracle, const struct msg_overdue *overdue);
void oracle_on_neighbour_part(struct oracle *oracle, const struct uuid *event_id,
                              const struct uuid *transaction_id, uint64_t position);
/* A read to the end of a stream must have the parts of all transactions that were committed before
 * it began, and when the real bucket had committed no more than `idx`. */
void oracle_on_stream_read(struct oracle *oracle, uint32_t stream, uint64_t watermark,
                           uint64_t asked_ns, uint64_t idx);
/* The same for a query of a partition key. */
void oracle_on_key_read(struct oracle *oracle, const struct uuid *key, uint64_t watermark,
                        uint64_t asked_ns, uint64_t idx);
/* Until then, transactions have a reason to stand still. */
void oracle_on_trouble(struct oracle *oracle, uint64_t until_ns);
/* The run is peaceful, and the real bucket has had the same leader since well before then. */
bool oracle_is_steady_since(const struct oracle *oracle, uint64_t ns);
/* A leader's line had requests that were free to go on, and its log took no more. */
bool oracle_had_backlog_since(const struct oracle *oracle, uint64_t ns);
/* Some replica of either bucket has a hold. */
bool oracle_holds_keys(struct oracle *oracle);
