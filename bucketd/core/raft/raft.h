/* Consensus: the replicas of one bucket agree on one log (Raft; Ongaro, "Consensus: Bridging Theory
 * and Practice"). Others include only this header.
 *
 * Messages of the other replicas, ended flushes and time go in. Messages to them, entries in the
 * log and the calls of struct raft_callbacks come out. Safety rests on what is durable in the log
 * alone: everything in struct raft may be lost in a crash.
 *
 * Where a bucket can have one replica only, it leads from the start: raft_begin_alone writes its
 * term, what is durable is committed, and raft_open, raft_turn and messages aren't needed. */
#pragma once

#include "bucketd/core/log/log.h"
#include "bucketd/core/log/recent.h"
#include "bucketd/core/raft/state.h"

struct raft;

struct raft_config {
    struct wal_config wal; /* the log's: who this node is, and the replicas */
    /* As in struct bucket_config. */
    uint64_t boot, age, term_min;
    uint64_t tick_ns, election_timeout_ns, stale_after_ns, large_entry_bytes;
    bool balance_leaders;
    /* Only wal.replicas[0] may lead. It sends only durable entries, so its log is the longest. */
    bool is_staged;
};

/* How much this replica's answers are worth. */
enum freshness {
    FRESH_LEVEL,  /* less than an election timeout ago it had all that was committed by then */
    FRESH_BEHIND, /* it may be missing something, and soon have it */
    FRESH_STALE,  /* so too, but for long no quorum was in sight: an old answer is better than none
                   */
    FRESH_NOTHING /* so too, but it has no history to answer from */
};

/* What raft tells and asks the bucket. All are called in the core's thread, during a call of raft
 * or when one of its jobs ends. */
struct raft_callbacks {
    void *ctx;
    /* Following: may the log take one more transaction now? Where not: raft_on_room later. */
    bool (*has_room)(void *ctx);
    /* Following: the leader's transaction, change of consumer groups or bound is in this log. */
    void (*appended)(void *ctx, const struct wal_entry *entry);
    /* Entries from this idx on will be cut from the log when this returns. */
    void (*cut)(void *ctx, uint64_t from_idx);
    /* All entries up to this idx are committed. The bucket looks at them, and calls wal_commit. */
    void (*committed)(void *ctx, uint64_t idx);
    /* The leader's log takes appends (again): its term has begun, or handing over has failed. */
    void (*resumed)(void *ctx);
    /* This replica doesn't lead any more: nobody can tell what becomes of uncommitted entries. */
    void (*deposed)(void *ctx);
    /* A segment couldn't be read for another replica. */
    void (*damaged)(void *ctx, uint64_t segment);
    /* Following: since the last call clients have read here, or got live events. */
    bool (*is_read)(void *ctx);
    /* Some segment is, or may be, damaged: others should lead. */
    bool (*needs_repair)(void *ctx);
    /* The group does without this log, which can't be kept: the replica begins anew. */
    void (*dismissed)(void *ctx, const char *why);
    /* The group does without this copy, which isn't wanted: raft gets no further input. */
    void (*released)(void *ctx);
};

/* Copies config and callbacks; env and log are borrowed. */
struct raft *raft_new(const struct raft_config *config, struct env *env, struct wal *log,
                      const struct raft_callbacks *callbacks);
void raft_free(struct raft *raft);

/* Recovery shows an entry of the newest segment, or that those from an idx on are dead. */
void raft_on_recovered(struct raft *raft, const struct wal_entry *entry);
void raft_on_recovered_cut(struct raft *raft, uint64_t from_idx);
/* After recovery. `damaged`: the log takes no entries. */
void raft_open(struct raft *raft, bool damaged);
/* The only replica: writes the vote and the entry that begin the term of this start, and names its
 * disk in the log if that isn't done. False: the term hasn't begun, since the log takes nothing
 * now. */
bool raft_begin_alone(struct raft *raft);

/* --- events --- */
/* False: the message is to be dropped. A node that isn't a peer becomes one by its tick. */
bool raft_admit(struct raft *raft, uint32_t node, const struct msg *msg);
/* Where the copies belong from now on. */
void raft_on_wanted(struct raft *raft, const struct msg_wanted *m);
/* Of a peer: ticks, votes, entries, acknowledgements. */
void raft_on_message(struct raft *raft, uint32_t node, const struct msg *msg);
void raft_on_peer_down(struct raft *raft, const struct msg_peer_down *m);
/* A flush has ended: what waited for it. */
void raft_on_durable(struct raft *raft);
/* Perhaps there is room again for entries that had none. */
void raft_on_room(struct raft *raft);
/* is_slow: others should lead. is_overdue: the log waits for it now, so a leader hands over.
 * read_hangs: the same for a read. */
void raft_on_disk(struct raft *raft, bool is_slow, bool is_overdue, bool read_hangs);
/* While this node is short of CPU, a leader replicates in fewer and larger rounds. */
void raft_on_cpu(struct raft *raft, bool is_short);
/* A request has met corrupt data. True: this replica leads, awaits a repair, and one that doesn't
 * may take over. */
bool raft_on_corrupt(struct raft *raft);
/* A turn has two halves. In between the bucket answers what may be answered now. Both come before
 * the flush is started, and return the next wanted time.
 * 1. Timers, and what the turn's messages made necessary. */
uint64_t raft_turn(struct raft *raft, uint64_t now);
/* 2. Ticks, which tell the others how things are at the end of the turn. `next`: when the bucket
 * itself wants a turn. */
uint64_t raft_end_turn(struct raft *raft, uint64_t now, uint64_t next);

/* --- wishes --- */
/* Hands leadership over, where this replica leads: to that node, or to the best one (UINT32_MAX).
 */
void raft_transfer(struct raft *raft, uint32_t node);
/* Hands over, and doesn't stand for election any more. */
void raft_stop(struct raft *raft);
/* Leading on a full disk: hands over to a replica that has room. False: there is none, or it has
 * just been tried in vain. */
bool raft_yield(struct raft *raft);
/* This log is damaged beyond repair: asks the group to do without it (callback dismissed). */
void raft_give_up(struct raft *raft, const char *why);
/* Leading: asks for a proof that this replica leads at this moment or later; returns its number. 0:
 * there is no other replica, and nothing to prove. */
uint64_t raft_prove(struct raft *raft);
bool raft_proven(const struct raft *raft, uint64_t proof);
/* A read waits here, maybe for a commit that the leader isn't in a hurry to tell. A follower asks
 * for it in its next turn. */
void raft_on_read_waiting(struct raft *raft);

/* --- state --- */
/* There is no other replica, and there will be none while this process runs. */
bool raft_is_alone(const struct raft *raft);
/* The other nodes that may hold a copy; returns how many. */
uint32_t raft_peer_nodes(const struct raft *raft, uint32_t ret_nodes[static ENV_PEERS_MAX]);
/* When another replica was last heard again after a restart or a silence; 0: never. */
uint64_t raft_last_return_ns(const struct raft *raft);
bool raft_leads(const struct raft *raft);
/* node + 1, this one included; 0: none is known in this term. */
uint32_t raft_leader(const struct raft *raft);
/* The last entry that the node may be sent: a follower's others may be cut, and who has no vote
 * gets only committed ones. */
uint64_t raft_sendable_idx(const struct raft *raft, uint32_t node);
/* Leading: appends may go to the log; otherwise the callback resumed, or deposed, follows. */
bool raft_takes_appends(const struct raft *raft);
/* The same for a split's own entries, which a paused log takes, too. */
bool raft_may_append(const struct raft *raft);
/* The log is fenced or staged (proto/split.h), so this replica serves no clients. */
bool raft_is_paused(const struct raft *raft);
/* Leading: an entry of this term is committed, so all that earlier leaders committed is. */
bool raft_is_settled(const struct raft *raft);
/* A live replica has more entries than this one. */
bool raft_is_outdated(const struct raft *raft, uint64_t now);
/* As FRESH_LEVEL, but it holds in a paused log, too. */
bool raft_is_in_sync(const struct raft *raft, uint64_t now);
/* The disks of so many voters are full that no quorum takes new entries. */
bool raft_lacks_room(const struct raft *raft);
/* The log takes no entries: its end is damaged, or it isn't the group's. */
bool raft_is_damaged(const struct raft *raft);
enum freshness raft_freshness(const struct raft *raft, uint64_t now);
/* Until when this replica is level if it hears nothing more; 0: it isn't. */
uint64_t raft_level_until(const struct raft *raft);
/* The log's bootstrap id (birth.c). 0: it is unknown. UINT64_MAX: this leader is about to write it.
 */
uint64_t raft_birth(const struct raft *raft);
/* Enough voters are heard to elect a leader, or this process is too young to tell. */
bool raft_may_get_leader(const struct raft *raft, uint64_t now);
/* No leader with a quorum was heard for longer than an election takes. */
bool raft_is_leaderless(const struct raft *raft, uint64_t now);
/* Another node is the only voter, and hasn't been heard for long: nobody can take over. */
bool raft_is_orphan(const struct raft *raft, uint64_t now);
/* This replica leads, and its own flush alone would commit nothing: no other voter has acknowledged
 * the next entry yet. Entries are on their way to one: its answer or a timeout follows. */
bool raft_awaits_others(const struct raft *raft);
/* This replica leads, and all that it hasn't flushed waits for the next round of replication. The
 * turn that begins that round flushes it. */
bool raft_gathers(const struct raft *raft);
/* A job runs, or leadership is being handed over. */
bool raft_busy(const struct raft *raft);
/* The newest entries, in memory; NULL where there is one replica only. */
const struct recent *raft_recent(const struct raft *raft);
/* Committed entries below idx have changed in the files: from now on they are sent only as a new
 * read of the files gives them. */
void raft_reread_below(struct raft *raft, uint64_t idx);
/* All but `stale`, `holed` and `stall`, which the bucket knows. */
void raft_get_state(const struct raft *raft, struct replica_state *ret_state);
