/* Judges each read when it comes, and those that wait again in every turn. */
#include "bucketd/core/events/gate.h"

#include <stdio.h>
#include <string.h>

#include "bucketd/core/events/requests.h"
#include "common/assert.h"
#include "common/partition_map.h"
#include "proto/filter.h"

#define HELD_MAX       8192u
#define HELD_BYTES_MAX (16u << 20)
/* Reads wait for a prepared part until its hold is overdue by so much. */
#define OVERDUE_NS_MAX (5000 * NS_PER_MS)

/* What a read that can't be answered yet waits for. */
struct read_wait {
    uint32_t link;
    uint64_t deadline_ns;
    uint64_t proof; /* of leadership, which a strong read needs; 0: none */
    /* It waits for the parts that were prepared up to this entry, and has no other deadline than
     * theirs; 0: it hasn't come that far. */
    uint64_t prepared_idx;
};

struct held_read {
    struct queued_request request;
    struct read_wait wait;
};

/* What a request asks of the replica that answers it. */
struct demand {
    uint64_t req_id, partition, mode;
    uint64_t need; /* the partition's watermark; without one, the bucket's `reached` */
};

/* Of a request that is about all partitions. */
#define NO_PARTITION UINT64_MAX

enum verdict {
    VERDICT_ANSWER,
    VERDICT_WAIT,
    VERDICT_NOT_LEADER,
    VERDICT_NOT_READY,
    VERDICT_FAILED, /* the request has its answer */
};

static bool admit(struct gate *gate, uint32_t link, const struct msg *msg);
static bool check_alone(struct gate *gate, uint32_t link, const struct demand *demand);
static bool is_met(const struct gate *gate, const struct demand *demand);
static struct demand demand_of(const struct msg *msg);
static enum verdict judge(struct gate *gate, const struct demand *demand, uint64_t proof,
                          uint64_t now);
static enum verdict judge_all(struct gate *gate, const struct msg *msg, const struct demand *demand,
                              struct read_wait *read, uint64_t now);
static enum verdict judge_parts(struct gate *gate, const struct msg *msg, uint64_t req_id,
                                struct read_wait *read, uint64_t now);
static uint64_t awaited_part(const struct holds *holds, const struct msg *msg);
static const struct hold *hold_at(const struct holds *holds, uint64_t idx);
static void fail_held(struct gate *gate, uint32_t link, uint64_t req_id, const struct hold *hold);
static void fail(struct gate *gate, uint32_t link, uint64_t req_id, enum verdict verdict);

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
        if (holds_none(gate->partitions->derived->holds) &&
            (demand.partition != NO_PARTITION || is_met(gate, &demand)))
            return true;
    }
    const uint64_t now = gate->env->ops->now_ns(gate->env);
    struct read_wait read = {.link = link, .deadline_ns = now + gate->wait_ns};
    if (demand.mode == READ_STRONG && raft_leads(gate->raft) && !raft_is_alone(gate->raft))
        read.proof = raft_prove(gate->raft);
    enum verdict verdict = judge_all(gate, msg, &demand, &read, now);
    if (verdict == VERDICT_ANSWER)
        return true;
    if (verdict != VERDICT_WAIT) {
        fail(gate, link, demand.req_id, verdict);
    } else if (gate->held.count >= HELD_MAX || gate->held.bytes >= HELD_BYTES_MAX) {
        request_fail(gate->env, link, demand.req_id, ERR_BUSY, "bucket %u: too many reads queued",
                     gate->bucket);
    } else {
        struct held_read *held = request_queue_add(&gate->held, sizeof *held, link, msg);
        held->wait = read;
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
        return has || p != NULL ? VERDICT_ANSWER : VERDICT_WAIT;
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

/* Only a replica that is fresh enough knows which parts were prepared when the read came. */
static enum verdict judge_all(struct gate *gate, const struct msg *msg, const struct demand *demand,
                              struct read_wait *read, uint64_t now)
{
    const struct holds *holds = gate->partitions->derived->holds;
    enum verdict verdict = judge(gate, demand, read->proof, now);
    if (verdict == VERDICT_WAIT && (now >= read->deadline_ns || read->prepared_idx != 0))
        return VERDICT_NOT_READY;
    if (verdict != VERDICT_ANSWER || (holds_none(holds) && !holds->lost) ||
        !msg_waits_for_part(msg))
        return verdict;
    if (holds->lost && !raft_is_alone(gate->raft)) {
        request_fail(gate->env, read->link, demand->req_id, ERR_READ,
                     "can't check for transactions: stored data is corrupt; see sierradb verify");
        return VERDICT_FAILED;
    }
    return judge_parts(gate, msg, demand->req_id, read, now);
}

/* A read waits for no later prepare, or a key with one transaction after another would starve its
 * readers. netd is told, so that the read doesn't keep its place among those in flight. */
static enum verdict judge_parts(struct gate *gate, const struct msg *msg, uint64_t req_id,
                                struct read_wait *read, uint64_t now)
{
    const struct holds *holds = gate->partitions->derived->holds;
    const uint64_t idx = awaited_part(holds, msg);
    const bool is_new = read->prepared_idx == 0;
    if (idx == 0 || (!is_new && idx > read->prepared_idx))
        return VERDICT_ANSWER;
    if (!raft_is_alone(gate->raft) && raft_freshness(gate->raft, now) != FRESH_LEVEL)
        return VERDICT_NOT_READY; /* it may never hear of the settlement */
    if (!is_new && now < read->deadline_ns)
        return VERDICT_WAIT;
    const struct hold *awaited = hold_at(holds, idx);
    read->deadline_ns =
        awaited->known_ns + (uint64_t)awaited->prepare.allowance_ms * NS_PER_MS + OVERDUE_NS_MAX;
    if (now >= read->deadline_ns) {
        fail_held(gate, read->link, req_id, awaited);
        return VERDICT_FAILED;
    }
    if (is_new) {
        struct buf *out = env_reply_to(gate->env, read->link);
        read->prepared_idx = wal_commit_idx(gate->log);
        if (out != NULL)
            msg_pack_waits(out, &(struct msg_waits){.req_id = req_id});
    }
    return VERDICT_WAIT;
}

/* The idx of its prepare; 0: none. Any part may begin a stream, so a list waits for all. */
static uint64_t awaited_part(const struct holds *holds, const struct msg *msg)
{
    const struct msg_version_req *version = &msg->u.version_req;
    const struct msg_scan_stream_req *scan = &msg->u.scan_stream_req;
    if (msg->tag == TAG_version_req)
        return holds_part_of_stream(holds, (uint32_t)version->partition, version->stream);
    if (msg->tag == TAG_scan_stream_req)
        return holds_part_of_stream(holds, (uint32_t)scan->partition, scan->stream);
    if (msg->tag == TAG_get_req)
        return holds_part_of_event(holds, &msg->u.get_req.event_id);
    struct uuid key;
    if (msg->tag == TAG_scan_partition_req &&
        filter_list_key(msg->u.scan_partition_req.filter, &key))
        return holds_part_of_key(holds, &key);
    return holds_oldest_part(holds);
}

static const struct hold *hold_at(const struct holds *holds, uint64_t idx)
{
    const struct hold *found = holds_next(holds, HOLDS_COMMITTED, NULL);
    while (found != NULL && found->idx != idx)
        found = holds_next(holds, HOLDS_COMMITTED, found);
    ASSERT(found != NULL);
    return found;
}

static void fail_held(struct gate *gate, uint32_t link, uint64_t req_id, const struct hold *hold)
{
    const struct wal_config *config = gate->partitions->config;
    const uint32_t partition = uuid_hash(&hold->prepare.commit_event) % config->partition_count;
    const bool is_full = wal_disk_full(gate->log);
    char id[UUID_TEXT_LEN];
    uuid_format(&hold->prepare.transaction_id, id);
    request_fail(gate->env, link, req_id, ERR_HELD,
                 "a stream is held by transaction %.*s, which waits for %sbucket %u; see sierradb "
                 "transactions",
                 UUID_TEXT_LEN, id, is_full ? "disk space in " : "",
                 is_full ? gate->bucket : bucket_of(partition, gate->partitions->bucket_count));
}

uint64_t gate_turn(struct gate *gate, uint64_t now)
{
    uint64_t next = UINT64_MAX;
    REQUEST_QUEUE_EACH (held_read, held, &gate->held) {
        const struct msg *msg = &held->request.msg;
        struct demand demand = demand_of(msg);
        enum verdict verdict = judge_all(gate, msg, &demand, &held->wait, now);
        if (verdict == VERDICT_WAIT) {
            next = min_u64(next, held->wait.deadline_ns);
            continue;
        }
        if (verdict == VERDICT_ANSWER)
            gate->answer(gate->ctx, held->request.link, msg);
        else
            fail(gate, held->request.link, demand.req_id, verdict);
        request_queue_drop(&gate->held, &held->request);
    }
    return next;
}

void gate_link_lost(struct gate *gate, uint32_t link)
{
    request_queue_drop_link(&gate->held, link);
}

void gate_unfollow(struct gate *gate, uint32_t link, uint64_t partition)
{
    REQUEST_QUEUE_EACH (queued_request, request, &gate->held) {
        if (request->link == link && request->msg.tag == TAG_follow_req &&
            request->msg.u.follow_req.partition == partition)
            request_queue_drop(&gate->held, request);
    }
}

static void fail(struct gate *gate, uint32_t link, uint64_t req_id, enum verdict verdict)
{
    if (verdict == VERDICT_FAILED)
        return;
    if (verdict == VERDICT_NOT_LEADER) {
        gate_fail_not_leader(gate, link, req_id);
        return;
    }
    struct buf *out = env_reply_to(gate->env, link);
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
    request_queue_clear(&gate->held);
}

void gate_fail_not_leader(const struct gate *gate, uint32_t link, uint64_t req_id)
{
    const struct raft *raft = gate->raft;
    struct buf *out = env_reply_to(gate->env, link);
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
