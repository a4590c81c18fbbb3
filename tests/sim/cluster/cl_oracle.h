/* What the parts of the oracle share (oracle.h is its outside).
 *
 *   cl_oracle.c         life, requests and answers on their way, at rest
 *   cl_oracle_log.c     replicas: terms, votes, what is durable, what is committed
 *   cl_oracle_voters.c  how the voters change, and whose copy goes
 *   cl_oracle_image.c   recovery tried on copies of disks
 *   cl_oracle_append.c  transactions: acknowledged, refused, unknown; their order in time
 *   cl_oracle_read.c    reads, watermarks, followers
 *   cl_oracle_groups.c  consumer groups
 *   cl_oracle_delete.c  what is shown of deleted events
 *   cl_oracle_erase.c   what is left of them on disks
 *   cl_oracle_order.c   positions, promises, and what ordered readers get
 *   cl_oracle_cross.c   transactions over several keys, step by step
 *   cl_oracle_serial.c  ... compared with a store that commits at once
 *   cl_oracle_tags.c    queries and conditions
 *   cl_oracle_divide.c  copies of the logs are divided, as by `restore --buckets`
 *   cl_oracle_rewind.c  old copies of all disks are put back
 *
 * `committed` of a partition is the number of its events that some replica has committed; it is
 * read after each turn, before anything of the turn leaves. So for each request there are two
 * bounds: what was committed when it came, and what is when its answer leaves; what the answer
 * says must be true between them. */
#pragma once

#include "bucketd/core/log/log.h"
#include "tests/sim/cluster/cl_durable.h"
#include "tests/sim/cluster/cl_groups.h"
#include "tests/sim/cluster/cluster.h"
#include "tests/sim/cluster/model.h"

/* A request that has reached a bucket and isn't answered. */
struct oracle_op {
    struct oracle_op *prev, *next;
    uint64_t id;
    enum msg_tag tag;
    uint32_t client, node, tx, attempt;
    uint32_t partition, stream, event;
    uint64_t from, to, count, bytes, watermark, need, mode, omit;
    bool reverse, by_position;
    const struct filter *filter; /* NULL: none */
    uint64_t arrived_ns;
    uint32_t voters;   /* in force at the node when it came */
    uint64_t low;      /* committed events of its partition when it came */
    uint64_t node_low; /* ... those that this node had committed */
    uint64_t last_idx; /* of the node's log when it came */
    uint64_t term;     /* in which the node led when it came; 0: it didn't */
    bool tx_was_acked; /* before it came */
    bool unwanted;     /* a follow_req that was taken back */
    bool of_order;     /* a close_req, a scan_order_req, or a follow_req for the whole bucket */
    /* Of a request about a group, whose `mode` is an enum group_op; of an append that `acks`: */
    enum cl_group group;
    struct group_place place; /* the last one that it names */
    uint64_t token;
    bool acks;
    uint64_t commit_idx; /* of the node when it came */
    /* A step of a transaction over several keys. Its deadline is in `to`. */
    bool of_cross;
    struct uuid transaction_id;
    uint64_t flags;
    uint64_t high; /* that the node had promised when it came */
    uint32_t keys[CROSS_KEYS_MAX], key_count; /* struct tx */
};

/* Whether a client gets a partition's new events on this link. */
struct oracle_follow {
    bool on;
    uint64_t next;  /* the event that comes next */
    uint64_t ended; /* in this turn of the node: what it had packed before may leave with it */
};

/* A client's link to a node, as the node sees it. */
struct oracle_link {
    struct oracle_op *first, *last;
    struct oracle_follow *follows; /* [partition_count] */
};

/* Beside the model's: what is known of a transaction's attempts. */
struct oracle_tx {
    uint32_t client, connection;
    uint32_t attempts;  /* that reached a bucket */
    uint32_t stored_by; /* attempt + 1, as its answer says; 0: not known */
    uint64_t maybe;     /* bit i: attempt i may have had its effect; those from 63 on share one */
    uint64_t low;       /* committed events of its partition when its first attempt came */
    uint64_t came_ns;   /* ... and the time */
    bool checked;       /* its place was compared with low */
    bool old;           /* sent before old copies of the disks were put back */
    bool acks;          /* it acknowledges an event of a group */
    bool resent;        /* its client was told that the outcome is unknown */
    uint64_t refused_at; /* a part: so many events were committed when a repeat was refused */
};

/* A refusal that rests on what is stored. */
struct oracle_claim {
    struct model_claim claim;
    uint32_t node;
    uint64_t low, high;
};

/* A read's answer that is judged when the log is known up to its watermark. */
struct oracle_read {
    struct oracle_op op;
    bool more; /* of a version or sequence: present; of a list of streams: listed */
    uint64_t first, found, watermark;
    uint64_t next; /* of a scan: where it says to go on */
    bool passed_over; /* by a subscription */
    uint64_t begin;   /* of a stream: its first version, as the answer says */
    /* Committed events of its partition when the answer left: at its node, and anywhere. */
    uint64_t node_high, high;
};

struct oracle_entry {
    uint64_t term, chain;
    uint64_t commit_term; /* of the node that committed it first, at that time */
    uint64_t marks;       /* hash of all watermarks behind this entry; 0: not seen */
    uint64_t groups;      /* ... of the consumer groups */
    uint64_t holds;       /* ... of the open prepares */
    uint64_t high;        /* the log's `high` behind it + 1; 0: not seen */
    uint32_t node;        /* that committed it first */
};

/* What happened in a term. */
struct oracle_term {
    uint64_t term;
    uint32_t leader;              /* node + 1; 0: none */
    uint32_t votes[CL_NODES_MAX]; /* of each node: disks * VOTES_PER_DISK + node + 1 */
};
#define VOTES_PER_DISK 16u

/* A CONFIG entry. */
struct oracle_voters {
    uint64_t idx;
    struct wal_voters voters;
};

struct oracle_node {
    bool runs;
    uint64_t boots, turns;
    struct replica_state state;    /* after its last turn */
    struct oracle_voters in_force; /* ... and its voters then */
    uint64_t released_disk_id;     /* of the last copy that it has removed */
    uint64_t unwanted_term;        /* the latest in which a leader has told it to go */
    uint64_t *marks;               /* watermarks by partition, of this boot */
    struct durable_log durable;
    bool blind;                     /* damage hides what is durable */
    bool unsure;                    /* ... and the log's end */
    uint64_t floor_term, floor_idx; /* its log's end can't be lower at the next start */
    uint64_t floor_vote_term, floor_vote;
    bool floor_known;
    uint64_t term_said;             /* in a message of this boot, and it was durable */
    uint64_t acked_term, acked_idx; /* the last it acknowledged to that term's leader */
    uint64_t lead_since_ns;
    uint64_t commit_term;  /* of the commit at hand */
    uint64_t wiped_at_idx; /* committed when it lost its disk, until it is level; 0: no */
    uint64_t lost_idx;     /* that a disk held which is lost: it may have been acknowledged */
    uint64_t disk_id;      /* after its last turn */
    uint32_t disks;        /* that it had before this one */
    bool emptied;          /* its log was lost, and it isn't a voter again */
    /* On an old copy, or fed by one perhaps, and not proven equal to a leader of later. */
    bool restored;
    uint64_t settled_term;       /* the last term that it led with an entry committed */
    uint64_t *covered;           /* by partition: read at the end, from its first event on */
    bool was_damaged, was_wiped; /* at any time */
    /* When its disk was last searched for marks: up to which erasure, and in which boot. */
    uint64_t searched_idx, searched_boots;
    uint64_t filled_disk_id; /* was searched when it had all entries up to gone_idx */
    bool repairs; /* after its last turn */
};

struct oracle_mark {
    uint64_t time_ns, count;
    uint64_t idx; /* committed then */
};

struct oracle_partition {
    uint64_t committed;
    uint64_t copied; /* so many, when the first of the disks' copies was taken */
    /* How it grew, for what was committed at an earlier time. */
    struct oracle_mark *marks;
    uint64_t mark_count, mark_cap;
    struct buf fates[CL_GROUPS]; /* of its events */
    uint64_t deletions_judged;   /* versions of its `$deletions` */
};

struct oracle_order {
    struct buf events; /* all that were seen, by position */
    struct buf gaps;   /* struct order_gap */
    uint64_t gaps_end; /* none reaches further */
    uint64_t reached;  /* the highest that a replica has committed */
    uint64_t highest;  /* position that any log has had */
};

/* What has happened under one transaction id. */
struct oracle_try {
    struct uuid id;
    uint32_t cross;
    uint64_t deadline, begun_ns;
    uint64_t prepared_at;      /* the highest position of its prepares */
    bool committing, aborting; /* such a settle_req has arrived */
    bool denied;               /* a leader has said that it never commits */
};

struct oracle_cross {
    struct buf tries; /* struct oracle_try */
    struct buf reads;
    /* The last time that a transaction moved, that one had a reason not to, and of an election. */
    uint64_t step_ns, trouble_ns, election_ns;
    uint64_t backlog_ns; /* ... that requests which no hold stops any more waited for the log */
};

struct oracle_tags {
    struct buf pages;
    struct buf found; /* uint64_t: the sequences of their events */
};

struct oracle {
    struct cluster *cluster;
    struct model model;
    uint32_t partition_count;
    struct oracle_node nodes[CL_NODES_MAX];
    struct oracle_link links[CL_CLIENTS_MAX][CL_NODES_MAX];
    struct oracle_partition *partitions;
    struct oracle_entry *log;  /* [idx], committed; [0] is empty */
    uint64_t log_len, log_cap; /* log_len: highest committed idx + 1 */
    struct oracle_term *terms; /* ascending */
    uint64_t term_count, term_cap;
    struct oracle_voters committed; /* the last one that names disks */
    uint64_t copy_idx;              /* committed when the first of the disks' copies was taken */
    bool rewound;                   /* such copies were put back */
    struct oracle_tx *txs;
    uint32_t tx_cap;
    struct oracle_claim *claims;
    uint32_t claim_count, claim_cap;
    struct oracle_read *reads;
    uint32_t read_count, read_cap;
    struct buf givings;
    struct buf erasures;          /* uint64_t: for each that is known, its idx at the latest */
    uint64_t erasure_earliest;    /* the idx of the newest one, at the earliest */
    uint64_t gone_idx;            /* no disk has what the entries up to here erase, nor ever will */
    uint64_t going_idx, going_ns; /* the same since then, but for messages on their way */
    uint64_t resting_ns;          /* since when only erasures are waited for; 0: not yet */
    uint32_t loosened[CL_GROUPS]; /* a bit for each client that may have given back all it held */
    struct oracle_order order;
    struct oracle_cross cross;
    struct oracle_tags tags;
    struct prng prng;
    struct oracle_totals totals;
};

/* The first violation: which invariant, and what. */
#define oracle_fail(oracle, invariant, ...) oracle_fail_at(oracle, "[" invariant "] " __VA_ARGS__)
/* One that no client could see, or not yet: only what replicas do among themselves shows it. */
#define inside_fail(oracle, invariant, ...)                                                        \
    do {                                                                                           \
        if (!(oracle)->cluster->options.outside)                                                   \
            oracle_fail(oracle, invariant, __VA_ARGS__);                                           \
    } while (0)
void oracle_fail_at(struct oracle *oracle, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
static inline bool oracle_failed(const struct oracle *oracle)
{
    return oracle->cluster->trace.failed;
}
static inline uint64_t oracle_now(const struct oracle *oracle)
{
    return oracle->cluster->sched.now_ns;
}
static inline bool is_alone(const struct oracle *oracle)
{
    return oracle->cluster->swarm.config.replica_count <= 1;
}
/* Events of a partition that were committed before that time. */
uint64_t oracle_committed_before(const struct oracle *oracle, uint32_t partition, uint64_t ns);
/* Room for element `at` of an array; what is new is zero. */
void *oracle_grow(void *array, uint64_t *cap, uint64_t at, size_t size);

/* --- cl_oracle_log.c --- */
void oracle_log_start(struct oracle *oracle, uint32_t node);
void oracle_log_end(struct oracle *oracle, uint32_t node);
/* Notes what the disk of a node that doesn't run holds: its next start must find that. */
void oracle_find_floor(struct oracle *oracle, uint32_t node);
void oracle_log_damage(struct oracle *oracle, uint32_t node, enum damage damage);
void oracle_log_step(struct oracle *oracle, uint32_t node);
void oracle_log_message(struct oracle *oracle, uint32_t from, uint32_t to, const struct msg *msg);
/* The highest position or bound up to a committed entry, as read from the durable bytes of some
 * disk. UINT64_MAX: damage hides it. */
uint64_t oracle_committed_high(struct oracle *oracle, uint64_t idx);
void oracle_log_at_rest(struct oracle *oracle);

/* --- cl_oracle_voters.c --- */
/* After a turn, before oracle_node.state is renewed. */
void oracle_voters_step(struct oracle *oracle, uint32_t node, const struct replica_state *now);
void oracle_voters_tick(struct oracle *oracle, uint32_t to, const struct msg_tick *tick);
void oracle_voters_entries(struct oracle *oracle, uint32_t from, uint32_t to,
                           const struct msg_entries *m);
/* The nodes of this mask are a majority of the node's voters, before or after its last turn. */
bool oracle_voters_suffice(const struct oracle *oracle, uint32_t node, uint32_t mask);
void oracle_voters_at_rest(struct oracle *oracle);

/* --- cl_oracle_image.c --- */
/* Recovers a copy of the node's disk, twice. cut: as a power cut would leave it now. */
void oracle_check_image(struct oracle *oracle, uint32_t node, bool cut);

/* --- cl_oracle_append.c --- */
struct oracle_tx *oracle_tx_of(struct oracle *oracle, uint32_t tx);
void oracle_append_arrives(struct oracle *oracle, struct oracle_op *op,
                           const struct msg_append_req *req);
void oracle_append_answered(struct oracle *oracle, const struct oracle_op *op,
                            const struct msg_append_reply *reply);
void oracle_append_failed(struct oracle *oracle, const struct oracle_op *op,
                          const struct msg_fail_reply *reply);
/* An answer showed this event. The node had committed `low` events of the partition before. */
void oracle_see_event(struct oracle *oracle, uint32_t node, const struct rec_stored_event *event,
                      uint64_t low);
bool oracle_refusal_is_allowed(struct oracle *oracle, const struct oracle_op *op, enum err err);
/* The refusal rests on what is stored, and is judged when that is known. */
void oracle_add_claim(struct oracle *oracle, const struct oracle_op *op,
                      const struct msg_fail_reply *reply);
void oracle_append_at_rest(struct oracle *oracle);

/* --- cl_oracle_delete.c --- */
static inline bool has_deletions(const struct oracle *oracle)
{
    return oracle->cluster->swarm.faults[CL_DELETE];
}
/* As oracle_see_event: `event` is event i of the transaction. */
void oracle_delete_see(struct oracle *oracle, uint32_t node, const struct rec_stored_event *event,
                       struct tx *tx, uint32_t i, uint64_t low);
void oracle_delete_answered(struct oracle *oracle, const struct oracle_op *op,
                            const struct msg_append_reply *reply);
/* Whether it is deleted by what is committed now, or the log isn't known far enough to tell. */
bool oracle_may_be_deleted(const struct oracle *oracle, uint32_t partition, uint32_t stream,
                           uint64_t position);
/* Compares the number of events that a deletion was said to take with the model's. */
void oracle_delete_judge_count(struct oracle *oracle, const struct tx *tx);
/* At rest: judges all that replies have shown. */
void oracle_delete_judge_all(struct oracle *oracle);
/* The entry that a deletion's metadata names; 0: nobody has read it. */
uint64_t oracle_delete_reported_idx(const struct tx *tx);

/* --- cl_oracle_erase.c --- */
/* After a turn of the node. */
void oracle_delete_step(struct oracle *oracle, uint32_t node);
void oracle_delete_rewind(struct oracle *oracle);
void oracle_delete_at_rest(struct oracle *oracle);

/* --- cl_oracle_order.c --- */
static inline bool has_positions(const struct oracle *oracle)
{
    return oracle->cluster->swarm.faults[CL_ORDER];
}
void oracle_order_release(struct oracle *oracle);
void oracle_order_rewind(struct oracle *oracle);
/* As oracle_delete_see. */
void oracle_order_see(struct oracle *oracle, struct tx *tx, uint32_t i,
                      const struct rec_stored_event *event);
/* events: of the append_reply. */
void oracle_order_appended(struct oracle *oracle, struct tx *tx, struct span events);
/* False: the request isn't about the order. */
bool oracle_order_arrives(struct oracle *oracle, struct oracle_op *op, const struct msg *msg);
void oracle_order_answered(struct oracle *oracle, const struct oracle_op *op,
                           const struct msg *msg);
void oracle_order_on_tail(struct oracle *oracle, uint32_t node, const struct msg_order_tail *tail);
/* After a turn of the node. */
void oracle_order_step(struct oracle *oracle, uint32_t node);
/* The node has said that it stores nothing more at or below op->to. */
void oracle_check_promise(struct oracle *oracle, const struct oracle_op *op);
void oracle_order_at_rest(struct oracle *oracle);

/* --- cl_oracle_cross.c --- */
static inline bool has_transactions(const struct oracle *oracle)
{
    return oracle->cluster->swarm.faults[CL_TRANSACTIONS];
}
void oracle_cross_release(struct oracle *oracle);
void oracle_cross_rewind(struct oracle *oracle);
/* NULL: none. Valid until the next request arrives. */
struct oracle_try *oracle_find_try(const struct oracle *oracle, const struct uuid *id);
/* False: the request is no step of such a transaction. */
bool oracle_cross_arrives(struct oracle *oracle, struct oracle_op *op, const struct msg *msg);
void oracle_cross_answered(struct oracle *oracle, const struct oracle_op *op,
                           const struct msg *msg);
/* The node says that a request of any kind waits for a hold. */
void oracle_op_waits(struct oracle *oracle, const struct oracle_op *op);
/* The node has committed up to this idx. */
void oracle_holds_step(struct oracle *oracle, uint32_t node, uint64_t idx);
/* It is stored, with what it acknowledges. */
void oracle_cross_took_effect(struct oracle *oracle, struct cross *cross);

/* --- cl_oracle_serial.c --- */
void oracle_serial_at_rest(struct oracle *oracle);

/* --- cl_oracle_tags.c --- */
/* Forgets all pages. */
void oracle_tags_release(struct oracle *oracle);
void oracle_on_page(struct oracle *oracle, const struct oracle_op *op,
                    const struct msg_events_reply *reply);
/* At rest: the transaction took effect where its partition held k events. */
void oracle_judge_conditions(struct oracle *oracle, const struct tx *tx, uint64_t k);
void oracle_tags_at_rest(struct oracle *oracle);

/* --- cl_oracle_divide.c --- */
void oracle_divide_at_rest(struct oracle *oracle);

/* --- cl_oracle_groups.c --- */
void oracle_groups_release(struct oracle *oracle);
void oracle_group_arrives(struct oracle *oracle, struct oracle_op *op,
                          const struct msg_group_req *req);
void oracle_group_answered(struct oracle *oracle, const struct oracle_op *op,
                           const struct msg_group_reply *reply);
void oracle_group_failed(struct oracle *oracle, const struct oracle_op *op,
                         const struct msg_fail_reply *reply);
/* What an append acknowledges; the list may be empty. */
void oracle_acks_arrive(struct oracle *oracle, struct oracle_op *op, struct span list);
void oracle_acks_stored(struct oracle *oracle, const struct oracle_op *op);
/* Another request may have acknowledged the event, or taken it away. */
bool oracle_acks_may_fail(struct oracle *oracle, const struct oracle_op *op);
/* The node has committed up to this idx. */
void oracle_groups_step(struct oracle *oracle, uint32_t node, uint64_t idx);
void oracle_groups_at_rest(struct oracle *oracle);

/* --- cl_oracle_read.c --- */
void oracle_read_events(struct oracle *oracle, const struct oracle_op *op,
                        const struct msg_events_reply *reply);
void oracle_read_number(struct oracle *oracle, const struct oracle_op *op,
                        const struct msg_number_reply *reply);
/* One of the streams that could be in the list, op->stream, is there or not, as it must be. */
void oracle_read_streams(struct oracle *oracle, const struct oracle_op *op,
                         const struct msg_streams_reply *reply);
void oracle_read_failed(struct oracle *oracle, const struct oracle_op *op,
                        const struct msg_fail_reply *reply);
void oracle_follow_answered(struct oracle *oracle, const struct oracle_op *op,
                            const struct msg_follow_reply *reply);
void oracle_on_tail(struct oracle *oracle, uint32_t client, uint32_t node,
                    const struct msg_tail *tail);
/* All of the node's turn has left for the client. */
void oracle_tails_end(struct oracle *oracle, uint32_t client, uint32_t node);
void oracle_read_at_rest(struct oracle *oracle);
