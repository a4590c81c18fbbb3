/* Judges each read when it comes, and those that wait again in every turn. */
#include "bucketd/core/events/gate.h"

#include <stdio.h>
#include <string.h>

#include "bucketd/core/events/requests.h"
#include "common/assert.h"

#define HELD_MAX       8192u
#define HELD_BYTES_MAX (16u << 20)

/* A read that can't be answered yet; its packed message follows in the same buffer. */
struct held_read {
    uint32_t link, len;
    uint64_t deadline_ns;
    uint64_t proof; /* of leadership, which a strong read needs; 0: none */
};

/* What a request asks of the replica that answers it. */
struct demand {
    uint64_t req_id, partition, mode;
    uint64_t need; /* the partition's watermark; without one, the bucket's `reached` */
};

/* Of a request that is about all partitions. */
#define NO_PARTITION UINT64_MAX

enum verdict { VERDICT_ANSWER, VERDICT_WAIT, VERDICT_NOT_LEADER, VERDICT_NOT_READY };

static bool admit(struct gate *gate, uint32_t link, const struct msg *msg);
static bool check_alone(struct gate *gate, uint32_t link, const struct demand *demand);
static bool is_met(const struct gate *gate, const struct demand *demand);
static struct demand demand_of(const struct msg *msg);
static enum verdict judge(struct gate *gate, const struct demand *demand, uint64_t proof,
                          uint64_t now);
static void hold(struct gate *gate, uint32_t link, const struct msg *msg, uint64_t deadline_ns,
                 uint64_t proof);
static void fail(struct gate *gate, uint32_t link, uint64_t req_id, enum verdict verdict);
static void forget(struct gate *gate, uint32_t link, uint64_t partition);

void gate_on_request(struct gate *gate, uint32_t link, const struct msg *msg)
{
    if (admit(gate, link, msg))
        gate->answer(gate->ctx, link, msg);
}

/* True: answer now. Otherwise the request was kept or failed. */
static bool admit(struct gate *gate, uint32_t link, const struct msg *msg)
{
    struct demand demand = demand_of(msg);
    if (raft_is_alone(gate->raft)) {
        if (!check_alone(gate, link, &demand))
            return false;
        if (demand.partition != NO_PARTITION || is_met(gate, &demand))
            return true;
    }
    uint64_t now = gate->env->ops->now_ns(gate->env), proof = 0;
    if (demand.mode == READ_STRONG && raft_leads(gate->raft))
        proof = raft_prove(gate->raft);
    enum verdict verdict = judge(gate, &demand, proof, now);
    if (verdict == VERDICT_ANSWER)
        return true;
    if (verdict != VERDICT_WAIT) {
        fail(gate, link, demand.req_id, verdict);
    } else if (gate->held_count >= HELD_MAX || gate->held.len >= HELD_BYTES_MAX) {
        request_fail(gate->env, link, demand.req_id, ERR_BUSY, "bucket %u: too many reads queued",
                     gate->bucket);
    } else {
        hold(gate, link, msg, now + gate->wait_ns, proof);
    }
    return false;
}

/* A partition or a bucket whose newest events are lost is still read by clients that haven't seen
 * more of it. False: the request is failed. */
static bool check_alone(struct gate *gate, uint32_t link, const struct demand *demand)
{
    if (demand->partition == NO_PARTITION && !is_met(gate, demand) && raft_is_damaged(gate->raft)) {
        request_fail(gate->env, link, demand->req_id, ERR_READ,
                     "bucket %u: its newest events are corrupt; see sierradb verify", gate->bucket);
        return false;
    }
    const struct partition *p = commit_partition(gate->partitions, demand->partition);
    if (p == NULL || !p->end_unknown ||
        (p->watermark >= demand->need && demand->mode != READ_STRONG))
        return true;
    request_fail(gate->env, link, demand->req_id, ERR_READ,
                 "partition %lu: its newest events are corrupt; see sierradb verify",
                 demand->partition);
    return false;
}

static bool is_met(const struct gate *gate, const struct demand *demand)
{
    const struct partition *p = commit_partition(gate->partitions, demand->partition);
    return (p != NULL ? p->watermark : gate->partitions->reached) >= demand->need;
}

static struct demand demand_of(const struct msg *msg)
{
    struct demand demand = {0};
#define DEMAND(name)                                                                               \
    case TAG_##name:                                                                               \
        demand = (struct demand){msg->u.name.req_id, msg->u.name.partition, msg->u.name.mode,      \
                                 msg->u.name.need};                                                \
        break
    switch ((int)msg->tag) {
        DEMAND(get_req);
        DEMAND(scan_partition_req);
        DEMAND(scan_stream_req);
        DEMAND(version_req);
        DEMAND(sequence_req);
    case TAG_follow_req:
        demand.req_id = msg->u.follow_req.req_id;
        demand.partition = msg->u.follow_req.partition;
        demand.partition = demand.partition == FOLLOW_BUCKET ? NO_PARTITION : demand.partition;
        break;
    case TAG_scan_order_req:
        demand.req_id = msg->u.scan_order_req.req_id;
        demand.partition = NO_PARTITION;
        demand.need = msg->u.scan_order_req.reach;
        break;
    case TAG_find_req:
        demand.req_id = msg->u.find_req.req_id;
        demand.need = msg->u.find_req.need;
        demand.partition = demand.need > 0 ? msg->u.find_req.partition : NO_PARTITION;
        break;
    case TAG_streams_req:
        demand.req_id = msg->u.streams_req.req_id;
        demand.partition = NO_PARTITION;
        demand.mode = msg->u.streams_req.mode;
        break;
    case TAG_group_req:
        demand.req_id = msg->u.group_req.req_id;
        demand.partition = NO_PARTITION;
        break;
    default:
        break;
    }
#undef DEMAND
    return demand;
}

static enum verdict judge(struct gate *gate, const struct demand *demand, uint64_t proof,
                          uint64_t now)
{
    const struct partition *p = commit_partition(gate->partitions, demand->partition);
    if (p == NULL && demand->partition != NO_PARTITION)
        return VERDICT_ANSWER; /* with an error */
    bool has = is_met(gate, demand);
    if (raft_is_alone(gate->raft))
        return has ? VERDICT_ANSWER : VERDICT_WAIT;
    enum freshness freshness = raft_freshness(gate->raft, now);
    if (demand->mode == READ_STRONG) {
        if (!raft_leads(gate->raft))
            return VERDICT_NOT_LEADER;
        bool proven = proof != 0 && raft_proven(gate->raft, proof);
        return proven && has && freshness == FRESH_LEVEL ? VERDICT_ANSWER : VERDICT_WAIT;
    }
    switch (freshness) {
    case FRESH_LEVEL:
        return has ? VERDICT_ANSWER : VERDICT_WAIT;
    case FRESH_BEHIND:
        return VERDICT_WAIT;
    case FRESH_STALE:
        return has ? VERDICT_ANSWER : VERDICT_NOT_READY;
    case FRESH_NOTHING:
        break;
    }
    return VERDICT_NOT_READY; /* another replica may know more */
}

static void hold(struct gate *gate, uint32_t link, const struct msg *msg, uint64_t deadline_ns,
                 uint64_t proof)
{
    struct held_read head = {.link = link, .deadline_ns = deadline_ns, .proof = proof};
    size_t at = gate->held.len;
    buf_append(&gate->held, &head, sizeof head);
    msg_pack(&gate->held, msg);
    head.len = (uint32_t)(gate->held.len - at - sizeof head);
    memcpy(gate->held.ptr + at, &head, sizeof head);
    gate->held_count++;
}

uint64_t gate_turn(struct gate *gate, uint64_t now)
{
    if (gate->held_count == 0)
        return UINT64_MAX;
    /* Reads that must wait longer are kept again, in the same order. */
    struct buf held = gate->held;
    gate->held = (struct buf){0};
    gate->held_count = 0;
    uint64_t next = UINT64_MAX;
    for (size_t at = 0; at < held.len;) {
        struct held_read head;
        memcpy(&head, held.ptr + at, sizeof head);
        struct span frame = span_of(held.ptr + at + sizeof head, head.len);
        at += sizeof head + head.len;
        struct msg msg;
        enum err err = msg_unpack(&frame, &msg);
        ASSERT(err == ERR_OK);
        struct demand demand = demand_of(&msg);
        enum verdict verdict = judge(gate, &demand, head.proof, now);
        if (verdict == VERDICT_WAIT && now >= head.deadline_ns)
            verdict = VERDICT_NOT_READY;
        if (verdict == VERDICT_ANSWER) {
            gate->answer(gate->ctx, head.link, &msg);
        } else if (verdict == VERDICT_WAIT) {
            hold(gate, head.link, &msg, head.deadline_ns, head.proof);
            next = min_u64(next, head.deadline_ns);
        } else {
            fail(gate, head.link, demand.req_id, verdict);
        }
    }
    buf_release(&held);
    return next;
}

void gate_link_lost(struct gate *gate, uint32_t link)
{
    forget(gate, link, UINT64_MAX);
}

void gate_unfollow(struct gate *gate, uint32_t link, uint64_t partition)
{
    forget(gate, link, partition);
}

/* All that this link waits for, or only its wishes to follow one partition. */
static void forget(struct gate *gate, uint32_t link, uint64_t partition)
{
    struct buf *held = &gate->held;
    size_t kept = 0;
    for (size_t at = 0; at < held->len;) {
        struct held_read head;
        memcpy(&head, held->ptr + at, sizeof head);
        size_t len = sizeof head + head.len;
        struct span frame = span_of(held->ptr + at + sizeof head, head.len);
        struct msg msg;
        enum err err = msg_unpack(&frame, &msg);
        ASSERT(err == ERR_OK);
        bool drop = head.link == link &&
                    (partition == UINT64_MAX ||
                     (msg.tag == TAG_follow_req && msg.u.follow_req.partition == partition));
        if (drop) {
            gate->held_count--;
        } else {
            memmove(held->ptr + kept, held->ptr + at, len);
            kept += len;
        }
        at += len;
    }
    held->len = kept;
}

static void fail(struct gate *gate, uint32_t link, uint64_t req_id, enum verdict verdict)
{
    if (verdict == VERDICT_NOT_LEADER) {
        gate_fail_not_leader(gate, link, req_id);
        return;
    }
    struct buf *out = gate->env->ops->outbox(gate->env, link);
    static const char text[] = "this replica isn't in sync";
    if (out != NULL)
        msg_pack_fail_reply(out, &(struct msg_fail_reply){
                                     .req_id = req_id,
                                     .error = ERR_NOT_READY,
                                     .text = span_of(text, sizeof text - 1),
                                     .leader = raft_leads(gate->raft) ? 0 : raft_leader(gate->raft),
                                     .term = wal_term(gate->log),
                                 });
}

void gate_release(struct gate *gate)
{
    buf_release(&gate->held);
}

void gate_fail_not_leader(const struct gate *gate, uint32_t link, uint64_t req_id)
{
    const struct raft *raft = gate->raft;
    struct buf *out = gate->env->ops->outbox(gate->env, link);
    if (out == NULL)
        return;
    uint32_t leader = raft_leads(raft) ? 0 : raft_leader(raft);
    bool quorum = leader != 0 || raft_may_get_leader(raft, gate->env->ops->now_ns(gate->env));
    char text[96];
    int len = snprintf(text, sizeof text,
                       leader != 0 ? "bucket %u has its leader on another node"
                       : quorum    ? "bucket %u has no leader yet"
                                   : "no quorum for bucket %u",
                       gate->bucket);
    msg_pack_fail_reply(out, &(struct msg_fail_reply){
                                 .req_id = req_id,
                                 .error = quorum ? ERR_NOT_LEADER : ERR_NO_QUORUM,
                                 .text = span_of(text, (size_t)len),
                                 .leader = leader,
                                 .term = wal_term(gate->log),
                             });
}
