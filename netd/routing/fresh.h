/* Makes a read as fresh as its call asks (enum consistency; docs/internals/replication.md 5.7). The
 * module is pure.
 *
 * A read of one partition gets a `need`: the watermark that a replica, or its read cache, must
 * have.
 * - For CONSISTENCY_NODE that is the end of the last write through this netd which the read can
 *   show. Writes are noted by stream and by event id, so reads of other streams don't wait.
 * - For CONSISTENCY_LINEARIZABLE it is the watermark that the leader reports after the read has
 *   arrived (Raft's read index; Ongaro, 6.4). Reads share these questions, in rounds. A prepare
 *   moves no watermark, so while the bucket has open prepares, reads of streams go to the witness.
 *
 * The *witness* is the replica that answered the last round as the leader, provided that no other
 * one has acknowledged a write since. A read of a whole bucket has no `need`. While a write that it
 * can show is recent, it goes to the witness.
 *
 * A write is *recent* for three election timeouts. After that, every replica that is in sync has
 * it. A new netd can't know what the one before it has acknowledged, so its own start counts as a
 * recent write of everything.
 *
 * Replicas are asked nothing that the first release doesn't know. */
#pragma once

#include "netd/routing/call.h"

struct route;
struct target;

/* The kinds of writes that a read of a whole bucket can show. */
enum write_kind { WRITE_FORGOTTEN, WRITE_EVENTS, WRITE_ERASURE, WRITE_GROUPS, WRITE_KINDS };

struct fresh {
    struct fresh_partition *partitions; /* one for each of the bucket's partitions */
    /* Each partition has `cell_count` cells, by the hash of a stream's name or an event's id. */
    struct fresh_cell *cells;
    uint32_t cell_count;
    uint64_t recent_until_ms[WRITE_KINDS]; /* 0: none is recent; UINT64_MAX: set by the next tick */
    struct target *witness;                /* NULL: none is known */
    uint8_t writers; /* a bit for each replica that has acknowledged a write in this round */
    struct call_list asked, unasked; /* reads that wait for this round, and for the next */
    uint32_t questions;              /* the round's questions that have no reply yet */
    enum err failure;                /* the round's error, until the next tick tells its reads */
    char failure_text[192];
};

void fresh_init(struct route *route);
void fresh_release(struct route *route);

/* Takes a submitted read. It either waits for a round, or is queued with what it needs. */
void fresh_add_read(struct route *route, struct call *call);
/* Starts a round for the reads in `unasked`. Returns false if one is under way. */
bool fresh_begin_round(struct route *route);
void fresh_tick(struct route *route, uint64_t now_ms);

/* Returns the replica for a queued read with `at_witness`, or NULL if there is none now. The read
 * may then have left its queue, to wait for a round. */
struct target *fresh_witness(struct route *route, struct call *call);
/* Sets the request's `need` to its current value, just before the read is sent. */
void fresh_on_send(struct route *route, struct call *call);
/* Notes a replica's reply. Call it before the reply is handed to the call's owner. */
void fresh_on_answer(struct target *target, struct call *call, const struct msg *reply);
/* Reports that the replica has refused a read, which will be sent again. */
void fresh_on_refusal(struct target *target, struct call *call, enum err err);
/* Reports that the replica's process may be another one from now on. */
void fresh_on_lost(struct target *target);
