/* Two queues of packed answers, each in the order of the log. */
#include "bucketd/core/events/answers.h"

#include "bucketd/core/events/requests.h"

#include <stddef.h>
#include <string.h>

/* Its packed message follows in the same buffer. */
struct waiting_answer {
    uint64_t idx;   /* leaves when this entry is committed ... */
    uint64_t proof; /* ... and this proof of leadership is there; 0: needs none */
    uint64_t req_id;
    uint32_t link;
    uint32_t len;
};

struct buf *answers_begin(struct answers *answers, uint32_t link, uint64_t req_id, bool refusal)
{
    uint64_t idx = wal_last_idx(answers->log) + answers->entry_follows;
    uint64_t proof = refusal ? raft_prove(answers->raft) : 0;
    struct answer_queue *queue = proof != 0 ? &answers->refusals : &answers->appends;
    if (proof == 0 && idx <= wal_commit_idx(answers->log) && queue->bytes.len == queue->at)
        return env_reply_to(answers->env, link);
    /* answers_end fills in the length. */
    struct waiting_answer head = {.idx = idx, .proof = proof, .req_id = req_id, .link = link};
    queue->head = queue->bytes.len;
    queue->open = true;
    buf_append(&queue->bytes, &head, sizeof head);
    return &queue->bytes;
}

void answers_end(struct answers *answers)
{
    struct answer_queue *queues[] = {&answers->appends, &answers->refusals};
    for (size_t i = 0; i < 2; i++) {
        struct answer_queue *queue = queues[i];
        if (!queue->open)
            continue;
        queue->open = false;
        uint8_t *at = queue->bytes.ptr + queue->head;
        store_u32(at + offsetof(struct waiting_answer, len),
                  (uint32_t)(queue->bytes.len - queue->head - sizeof(struct waiting_answer)));
    }
}

void answers_refuse(struct answers *answers, uint32_t link, const struct msg_fail_reply *reply,
                    bool refusal)
{
    struct buf *out = answers_begin(answers, link, reply->req_id, refusal);
    if (out == NULL)
        return;
    msg_pack_fail_reply(out, reply);
    answers_end(answers);
}

void answers_send(struct answers *answers, struct answer_queue *queue)
{
    struct buf *bytes = &queue->bytes;
    while (queue->at < bytes->len) {
        struct waiting_answer head;
        memcpy(&head, bytes->ptr + queue->at, sizeof head);
        if (head.idx > wal_commit_idx(answers->log) || !raft_proven(answers->raft, head.proof))
            break;
        struct buf *out = env_reply_to(answers->env, head.link);
        if (out != NULL)
            buf_append(out, bytes->ptr + queue->at + sizeof head, head.len);
        queue->at += sizeof head + head.len;
    }
    if (queue->at == bytes->len) {
        buf_clear(bytes, 1u << 20);
        queue->at = 0;
    } else if (queue->at > bytes->len / 2) {
        buf_consume(bytes, queue->at);
        queue->at = 0;
    }
}

static void fail_queue(struct answers *answers, struct answer_queue *queue)
{
    while (queue->at < queue->bytes.len) {
        struct waiting_answer head;
        memcpy(&head, queue->bytes.ptr + queue->at, sizeof head);
        request_fail(answers->env, head.link, head.req_id, ERR_UNKNOWN,
                     "outcome unknown, the bucket's leader has changed");
        queue->at += sizeof head + head.len;
    }
    buf_clear(&queue->bytes, 1u << 20);
    queue->at = 0;
}

void answers_fail(struct answers *answers)
{
    fail_queue(answers, &answers->appends);
    fail_queue(answers, &answers->refusals);
}

void answers_release(struct answers *answers)
{
    buf_release(&answers->appends.bytes);
    buf_release(&answers->refusals.bytes);
}
