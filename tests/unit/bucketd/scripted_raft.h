/* The fixture of Raft's unit tests: one replica, node 0, that has only Raft and its log. The test
 * plays its peers and its bucket, so it can check single messages and exact times. Time is virtual,
 * and nothing is random. Like a bucket's process, the replica gets a *turn* (an event-loop
 * iteration) after each input, and at the time that it asked for. A *tick* is a heartbeat, and
 * TIMEOUT is the election timeout. */
#pragma once

#include "bucketd/core/log/segment.h"
#include "bucketd/core/raft/raft.h"
#include "tests/unit/bucketd/mem_disk.h"
#include "tests/unit/run.h"

#define SCRIPT_NODES (ENV_PEERS_MAX + 3U)
#define MS           1000000ULL
#define TICK         (100 * MS)
#define TIMEOUT      (1000 * MS)
#define STALE_AFTER  (10 * TIMEOUT)
#define LARGE_ENTRY  20000U
/* The id of a node's disk. DISK(0) + jitter_ns is also every random number. */
#define DISK(node) (TIMEOUT / 10 + 1 + (node))

struct script_peer {
    struct msg_tick says; /* the peer's tick; script_tick sets number, echo and term */
    bool is_up;           /* the peer sends `says` at each multiple of TICK */
    bool is_deaf;         /* the peer echoes no further tick, and keeps its term */
    bool is_unlinked;     /* the replica has no outbox for the peer */

    /* The replica's messages to this peer: their counts, and the last of each kind. Spans have only
     * their length. */
    unsigned ticks, vote_reqs, vote_replies, appends, acks, refusals, transfers;
    struct msg_tick tick;
    struct msg_vote_req vote_req;
    struct msg_vote_reply vote_reply;
    struct msg_entries append;
    struct msg_entries_ack ack;
    struct msg_transfer transfer;
    uint64_t probe; /* the last nonzero `probe` of an append, which script_ack echoes */
    struct buf outbox;
};

struct script {
    struct raft_config config; /* takes effect at the next start */
    struct mem_disk *mem;
    struct env_ops ops;
    struct wal *wal;
    struct raft *raft;
    uint64_t now_ns, wanted_ns, jitter_ns; /* wanted_ns: when the replica wants its next turn */
    struct wal_point begun;                /* entry LOG_BEGUN_IDX */
    struct script_peer peers[SCRIPT_NODES];
    struct buf logged;

    /* The answers of the bucket's callbacks, and how often the others were called. */
    bool lacks_room, needs_repair, is_damaged;
    unsigned appended, resumed, deposed, damaged, dismissed, released;
    uint64_t cut_idx;
};

extern struct script script;

/* Each of these frees the previous script and begins a new one. Nodes 0 to voters - 1 vote, and the
 * lower ones are older. */
void script_begin_new(uint32_t voters);       /* the log has only entry 1, and no peer is up */
void script_begin(uint32_t voters);           /* entry 2, of term 1, names the disks */
void script_begin_following(uint32_t voters); /* all are up, and node 1 leads in term 2 */
void script_begin_leading(uint32_t voters);   /* node 0 leads in term 2; all have entry 3 */
/* Returns a test case that frees the script after each test. */
TCase *script_case(const char *name);

/* Restarts the replica. mem->reads then counts from the end of the log's recovery. */
void script_restart(void);
void script_turn(void);
/* Flushes, and runs all jobs. */
void script_sync(void);
void script_pass(uint64_t ns);
/* Passes time until the counter changes, and returns how much, or UINT64_MAX after 70 timeouts. */
uint64_t script_await(const unsigned *counter);
/* The peers that are up elect the replica, but acknowledge nothing. */
void script_elect(void);
void script_set_full(bool is_full);

void script_receive(uint32_t node, const struct msg *msg);
#define RECEIVE(node, name, ...)                                                                   \
    script_receive(node, &(struct msg){.tag = TAG_##name, .u.name = {__VA_ARGS__}})
void script_tick(uint32_t node);
/* The peer grants the last vote or pre-vote that the replica asked it for. */
void script_grant(uint32_t node);
void script_ack(uint32_t node, uint64_t idx);
/* Node 1 sends m.count entries after m.prev_idx, in its term. `terms` is its log: a digit for each
 * entry from 3 on. */
void script_replicate(const char *terms, struct msg_entries m);
/* Appends an entry of this size as a client would, and gives the replica a turn. */
void script_append(size_t bytes);
/* Sets the target placement, which has a digit for each node. */
void script_want(const char *nodes, struct msg_wanted m);

struct replica_state script_state(void);
/* Returns a digit for each voter, ascending. */
const char *script_voters(void);
unsigned script_count_logged(const char *text);
