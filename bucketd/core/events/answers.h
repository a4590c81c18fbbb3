/* Answers to appends that must wait. An answer tells of entries in the log, so it leaves when they
 * are committed. A refusal ("wrong version") tells of the newest entries, so it also needs a proof
 * that this replica still leads; other answers don't wait for that proof. */
#pragma once

#include "bucketd/core/raft/raft.h"

/* First in, first out. */
struct answer_queue {
    struct buf bytes; /* struct waiting_answer, its packed message, and so on */
    size_t at;        /* what is before has left */
    size_t head;      /* of the answer between answers_begin and answers_end */
    bool open;
};

struct answers {
    struct env *env;
    const struct wal *log;
    struct raft *raft;
    struct answer_queue appends, refusals;
    bool entry_follows; /* something is decided that the log gets with its next entry */
};

/* Where an answer is packed that rests on all entries up to now; answers_end must follow. NULL: the
 * link is gone. */
struct buf *answers_begin(struct answers *answers, uint32_t link, uint64_t req_id, bool refusal);
void answers_end(struct answers *answers);
/* Fails a request when the entries that the decision has seen are committed. `refusal`: the
 * decision is right only if these are the newest entries, so leadership must be proven. */
void answers_refuse(struct answers *answers, uint32_t link, const struct msg_fail_reply *reply,
                    bool refusal);
static inline size_t answers_waiting_bytes(const struct answers *answers)
{
    return answers->appends.bytes.len + answers->refusals.bytes.len;
}
/* Sends the answers, or the refusals, that may leave by now. */
void answers_send(struct answers *answers, struct answer_queue *queue);
/* This replica doesn't lead any more: the outcome of all that waits is unknown. */
void answers_fail(struct answers *answers);
void answers_release(struct answers *answers);
