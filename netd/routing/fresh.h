/* What makes a read as fresh as its call asks (enum consistency; docs/internals/replication.md
 * 5.7). Pure.
 *
 * A read of one partition gets a `need`: the watermark that a replica, or its shelf, must have.
 * - For CONSISTENCY_NODE that is the end of the last write through this netd which the read can
 *   show. Writes are noted by stream and by event id, so reads of other streams don't wait.
 * - For CONSISTENCY_LINEARIZABLE it is the watermark that the leader tells after the read has come
 *   (Raft's read index; Ongaro, 6.4). Reads share these questions, in rounds. A prepare moves no
 *   watermark, so while the bucket has prepared parts, reads of streams go to the witness (below).
 * A read of a whole bucket has no such field. While a write that it can show is recent, it goes to
 * the witness: the replica that has told the last round, and has acknowledged every write since.
 *
 * A write is recent for three election timeouts. After that, every replica that is in sync has it.
 * A new netd can't know what the one before it has acknowledged, so its own start counts as a
 * recent write of everything.
 *
 * Replicas are asked nothing that the first version doesn't know. */
#pragma once

#include "netd/routing/call.h"

struct route;
struct target;

/* The kinds of writes that a read of a whole bucket can show. */
enum write_kind { WRITE_FORGOTTEN, WRITE_EVENTS, WRITE_ERASURE, WRITE_GROUPS, WRITE_KINDS };

struct fresh {
    struct fresh_partition *partitions; /* by slot */
    /* `cell_count` for each partition, by the hash of a stream's name or an event's id. */
    struct fresh_cell *cells;
    uint32_t cell_count;
    uint64_t recent_until_ms[WRITE_KINDS]; /* 0: none is recent; UINT64_MAX: set by the next tick */
    struct target *witness;                /* NULL: none is known */
    uint8_t writers; /* targets that have acknowledged since the round began, a bit each */
    struct call_list asked, unasked; /* reads that wait for this round, and for the next */
    uint32_t questions;              /* of this round, without an answer */
    enum err failure;                /* of this round, until the next tick tells its reads */
    char failure_text[96];
};

void fresh_init(struct route *route);
void fresh_release(struct route *route);

/* Takes a read that is submitted: it waits for a round, or goes on with what it needs. */
void fresh_add_read(struct route *route, struct call *call);
/* For the reads in `unasked`: adds its questions to the route's reads. False: one is under way. */
bool fresh_begin_round(struct route *route);
void fresh_tick(struct route *route, uint64_t now_ms);

/* For a read with `at_witness` that is among the route's reads. NULL: nobody now; it may have left
 * that list to wait for a round. */
struct target *fresh_witness(struct route *route, struct call *call);
/* A read leaves for a replica: its request gets what it needs by now. */
void fresh_on_send(struct route *route, struct call *call);
/* Before the answer is handed on. */
void fresh_on_answer(struct target *target, struct call *call, const struct msg *reply);
/* The replica has refused a read, which will be sent again. */
void fresh_on_refusal(struct target *target, struct call *call, enum err err);
/* Its process may be another one from now on. */
void fresh_on_lost(struct target *target);
