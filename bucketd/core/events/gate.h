/* Which reads this replica may answer, and those that wait until it may.
 *
 * A replica answers from its own log, up to what is committed. It must be level: a short time ago
 * it had all that was committed by then. One that has just started, was cut off or stood still
 * isn't level, and reads wait for it. Only when no quorum was in sight for long, it answers all the
 * same, and marks the answers as stale.
 *
 * A read of a stream or an event, or a query of a key, also waits while a transaction has prepared
 * events for it: somebody may have seen that transaction's other parts already. */
#pragma once

#include "bucketd/core/events/commit.h"
#include "bucketd/core/events/request_queue.h"

struct gate {
    struct env *env;
    struct raft *raft;
    const struct wal *log;
    const struct partitions *partitions;
    uint32_t bucket;
    uint64_t wait_ns; /* so long a read waits at most */
    void *ctx;
    void (*answer)(void *ctx, uint32_t link, const struct msg *msg); /* this read may be answered */

    struct request_queue held; /* struct held_read */
};

/* Answers a read, keeps it until it may be answered, or fails it. */
void gate_on_request(struct gate *gate, uint32_t link, const struct msg *msg);
/* Answers the kept reads that may be answered by now, and fails those whose time is over. Returns
 * the next wanted time. */
uint64_t gate_turn(struct gate *gate, uint64_t now);
/* A link is gone, or doesn't want to follow a partition any more. */
void gate_link_lost(struct gate *gate, uint32_t link);
void gate_unfollow(struct gate *gate, uint32_t link, uint64_t partition);
void gate_release(struct gate *gate);
/* Fails a request that only a leader may answer, with what is known of it. */
void gate_fail_not_leader(const struct gate *gate, uint32_t link, uint64_t req_id);
