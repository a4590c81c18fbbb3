/* Checks consumer groups by their requests and replies, from which it keeps each event's history in
 * each group (struct fate). These must hold:
 *
 * - A group delivers only events of its key (a stream, or a selection of streams), and none that
 *   was erased before the request came. A group on a stream also omits trimmed events.
 * - In an ordered group, the earlier events of a partition key are acknowledged or in the same
 *   reply.
 * - An event goes to no other request during its lease, unless a request may have released it.
 * - An acknowledged event isn't delivered again, and takes effect with at most one transaction.
 * - At the end, each event has been acknowledged or deleted.
 *
 * Inside the replicas, a delivery must be committed before its reply, and all must have the same
 * groups at the same committed index. Most checks are off if a run may lose events (is_blind).
 *
 * All groups are ordered and have leases, except CL_GROUP_OF_STREAM, which reads the model's stream
 * 0. A `place` names an event by its partition and its version in that group, or its sequence
 * number in the others. `op` is the oracle's record of a request, and its `token` identifies the
 * request across retries. The model is the simulator's record of the log. inside_fail reports what
 * no client could see. */
#include <stdlib.h>

#include <xxhash.h>

#include "bucketd/core/bucket_internal.h"
#include "common/assert.h"
#include "tests/sim/cluster/cl_oracle.h"

/* The history of an event in a group. A time is 0 until its step has happened. */
struct fate {
    uint64_t acks;            /* the number of requests to acknowledge it */
    uint64_t first_ack_ns;    /* when the first of them arrived */
    uint64_t acknowledged_ns; /* when a reply first confirmed the acknowledgement */
    uint32_t effect;          /* the transaction that it was acknowledged with, + 1 */
    uint32_t consumers;       /* a bit for each client that got it */
    bool loose;               /* a request named it, and may have taken it from its consumer */
    uint64_t token;           /* identifies the last request that it was delivered to */
    uint64_t asked_ns;        /* when that request arrived */
};

/* A delivery of an event of an ordered group. It is checked when the log is known. */
struct giving {
    enum cl_group group;
    struct group_place place;
    uint64_t from; /* the sequence after the reply's previous event with the same partition key */
    uint64_t time_ns;
    uint64_t committed; /* the number of committed events in its partition at time_ns */
};

static struct fate *fate_of(struct oracle *oracle, enum cl_group group, struct group_place place);
static void note_ack(struct oracle *oracle, enum cl_group group, struct group_place place);
static void judge_events(struct oracle *oracle, const struct oracle_op *op, struct span found);
static void judge_not_deleted(struct oracle *oracle, const struct oracle_op *op,
                              const struct rec_stored_event *event);
static void judge_given(struct oracle *oracle, const struct oracle_op *op,
                        struct group_place place);
static void judge_lease(struct oracle *oracle, const struct oracle_op *op,
                        struct group_place place);
static uint64_t hash_of(const struct groups *groups);
static void judge_order(struct oracle *oracle, const struct giving *giving);
static void judge_rest(struct oracle *oracle, enum cl_group group, uint32_t partition);

/* Tells whether the run has lost events, and with them perhaps what the groups had done. */
static bool is_blind(const struct oracle *oracle)
{
    return oracle->rewound || oracle->cluster->crippled;
}

/* Tells whether the event may have been taken from its consumer: by a request that named it, or by
 * one that gave back all that a client held (`loosened`). */
static bool is_loose(const struct oracle *oracle, const struct oracle_op *op,
                     const struct fate *fate)
{
    return fate->loose || (oracle->loosened[op->group] & fate->consumers) != 0;
}

/* A deleted event counts as acknowledged. */
static bool may_be_deleted(const struct oracle *oracle, enum cl_group group,
                           struct group_place place)
{
    return oracle_may_be_deleted(oracle, place.partition,
                                 group == CL_GROUP_OF_STREAM ? 0 : NO_STREAM, place.number);
}

static const struct tx *tx_at(const struct oracle *oracle, uint32_t partition, uint64_t sequence)
{
    return oracle->model.txs[oracle->model.partitions[partition].slots[sequence].tx];
}

static const struct tx_event *event_at(const struct oracle *oracle, uint32_t partition,
                                       uint64_t sequence)
{
    const struct tx *tx = tx_at(oracle, partition, sequence);
    return &tx->events[sequence - tx->first_seq];
}

static bool shows(const struct oracle *oracle, enum cl_group group, uint32_t partition,
                  uint64_t sequence)
{
    const struct tx *tx = tx_at(oracle, partition, sequence);
    return cl_group_shows(&oracle->model, group, tx, (uint32_t)(sequence - tx->first_seq));
}

void oracle_groups_release(struct oracle *oracle)
{
    for (uint32_t p = 0; p < oracle->partition_count; p++) {
        for (enum cl_group group = 0; group < CL_GROUPS; group++)
            buf_release(&oracle->partitions[p].fates[group]);
    }
    buf_release(&oracle->givings);
}

static struct fate *fate_of(struct oracle *oracle, enum cl_group group, struct group_place place)
{
    struct buf *fates = &oracle->partitions[place.partition].fates[group];
    while (BUF_COUNT(struct fate, fates) <= place.number)
        BUF_PUSH(struct fate, fates, ((struct fate){0}));
    return &BUF_ITEMS(struct fate, fates)[place.number];
}

/* --- requests --- */

void oracle_group_arrives(struct oracle *oracle, struct oracle_op *op,
                          const struct msg_group_req *req)
{
    struct span places = req->op == GROUP_LIST ? (struct span){0} : req->places;
    op->id = req->req_id;
    op->mode = req->op;
    op->token = req->token;
    op->group = cl_group_by_key(&oracle->model, req->key);
    for (; place_next(&places, &op->place); op->count++) {
        if (req->op == GROUP_ACK)
            note_ack(oracle, op->group, op->place);
        else
            fate_of(oracle, op->group, op->place)->loose = true;
    }
    if (req->op == GROUP_RETURN || req->op == GROUP_DROP_CONSUMER)
        oracle->loosened[op->group] |= 1u << op->client;
}

void oracle_acks_arrive(struct oracle *oracle, struct oracle_op *op, struct span list)
{
    struct rec_group_acks acks;
    op->acks = list.len > 0 && rec_next_group_acks(&list, &acks) == ERR_OK &&
               place_next(&acks.places, &op->place);
    if (!op->acks)
        return;
    op->group = cl_group_by_key(&oracle->model, acks.key);
    if (op->attempt == 0)
        note_ack(oracle, op->group, op->place);
}

static void note_ack(struct oracle *oracle, enum cl_group group, struct group_place place)
{
    struct fate *fate = fate_of(oracle, group, place);
    if (fate->acks++ == 0)
        fate->first_ack_ns = oracle_now(oracle);
}

/* --- answers --- */

void oracle_acks_stored(struct oracle *oracle, const struct oracle_op *op)
{
    struct fate *fate = fate_of(oracle, op->group, op->place);
    if (fate->effect != 0 && fate->effect != op->tx + 1 && !is_blind(oracle))
        oracle_fail(oracle, "once", "group %d: p%u #%lu takes effect with tx %u and with tx %u",
                    op->group, op->place.partition, op->place.number, fate->effect - 1, op->tx);
    fate->effect = op->tx + 1;
    if (fate->acknowledged_ns == 0)
        fate->acknowledged_ns = oracle_now(oracle);
}

/* Tells whether an append may be refused for the event that it acknowledges, which another request
 * may have acknowledged or taken away. */
bool oracle_acks_may_fail(struct oracle *oracle, const struct oracle_op *op)
{
    const struct fate *fate = fate_of(oracle, op->group, op->place);
    return fate->acks > 1 || is_loose(oracle, op, fate) || is_blind(oracle) ||
           may_be_deleted(oracle, op->group, op->place);
}

void oracle_group_answered(struct oracle *oracle, const struct oracle_op *op,
                           const struct msg_group_reply *reply)
{
    oracle->totals.group_answers++;
    if (op->mode == GROUP_READ || op->mode == GROUP_CLAIM)
        judge_events(oracle, op, reply->found);
    /* A reply only counts the acknowledged events, so it proves one only if it counts all. */
    if (op->mode == GROUP_ACK && op->count > 0 && reply->count == op->count) {
        struct fate *last = fate_of(oracle, op->group, op->place);
        if (last->acknowledged_ns != 0 && !is_blind(oracle))
            oracle_fail(oracle, "once", "group %d: p%u #%lu is acknowledged twice", op->group,
                        op->place.partition, op->place.number);
        last->acknowledged_ns = oracle_now(oracle);
    }
}

/* An error that no retry can cure (ERR_CLASS_NONE) needs an injected fault as its cause. */
void oracle_group_failed(struct oracle *oracle, const struct oracle_op *op,
                         const struct msg_fail_reply *reply)
{
    enum err err = (enum err)reply->error;
    bool damage = oracle->nodes[op->node].was_damaged ||
                  oracle->cluster->nodes[op->node].node.read_errors_seen;
    bool unreadable = err == ERR_READ || err == ERR_CORRUPT || err == ERR_READONLY;
    /* A read's changes to a group fit into a real segment, but not always into a tiny one. */
    bool tiny = oracle->cluster->swarm.config.segment_bytes < SEGMENT_SIZE_MIN / 2;
    if (err == ERR_MAXSIZE && op->mode == GROUP_READ && tiny)
        return;
    if (err_class(err) == ERR_CLASS_NONE && !(unreadable && damage) &&
        !(err == ERR_FULL && oracle->cluster->swarm.faults[CL_FULL]))
        oracle_fail(oracle, "refusals", "node %u refuses op %lu of group %d: %s %.*s", op->node,
                    op->mode, op->group, err_name(err), (int)min_u64(reply->text.len, 200),
                    (const char *)reply->text.ptr);
}

/* Counts the partition's events that were committed before the request came. A leader has them
 * all. */
static uint64_t committed_at(const struct oracle *oracle, uint32_t partition,
                             const struct oracle_op *op)
{
    if (!has_deletions(oracle) || partition >= oracle->partition_count)
        return 0;
    return oracle_committed_before(oracle, partition, op->arrived_ns);
}

/* Judges the events of one reply. `behind` has, for each stream, the sequence number after the
 * reply's last event with the same partition key. */
static void judge_events(struct oracle *oracle, const struct oracle_op *op, struct span found)
{
    const struct model_stream *streams = oracle->model.streams;
    uint64_t behind[MODEL_STREAMS_MAX] = {0};
    struct rec_stored_event event;
    while (found.len > 0 && !oracle_failed(oracle) &&
           rec_next_stored_event(&found, &event) == ERR_OK) {
        if (op->group == CL_GROUP_OF_STREAM) { /* such a reply omits the stream and its key */
            event.stream = span_of(streams[0].name, streams[0].name_len);
            event.partition_key = streams[0].key;
        }
        oracle_see_event(oracle, op->node, &event,
                         committed_at(oracle, (uint32_t)event.partition, op));
        if (oracle_failed(oracle))
            return;
        uint32_t stream = model_find_stream(&oracle->model, &event.partition_key, event.stream);
        struct giving giving = {op->group, cl_group_place(op->group, &event), behind[stream],
                                oracle_now(oracle), oracle->partitions[event.partition].committed};
        judge_not_deleted(oracle, op, &event);
        if (!shows(oracle, op->group, (uint32_t)event.partition, event.sequence) ||
            event.sequence < giving.from)
            oracle_fail(oracle, "groups", "group %d gives p%lu seq %lu: not its own, or too late",
                        op->group, event.partition, event.sequence);
        for (uint32_t i = 0; i < oracle->model.stream_count; i++) {
            if (op->group != CL_GROUP_OF_STREAM &&
                uuid_equal(&streams[i].key, &event.partition_key))
                behind[i] = event.sequence + 1;
        }
        if (op->group != CL_GROUP_OF_STREAM)
            BUF_PUSH(struct giving, &oracle->givings, giving);
        if (!is_blind(oracle))
            judge_given(oracle, op, giving.place);
    }
}

static void judge_not_deleted(struct oracle *oracle, const struct oracle_op *op,
                              const struct rec_stored_event *event)
{
    uint32_t i;
    const struct tx *tx = model_find_event(&oracle->model, &event->event_id, &i);
    uint64_t low = committed_at(oracle, tx->partition, op);
    bool trimmed = op->group == CL_GROUP_OF_STREAM && tx->events[i].trimmed_at <= low;
    if ((trimmed || tx->events[i].erased_at <= low) && !is_blind(oracle))
        oracle_fail(oracle, "groups", "node %u, group %d gives p%lu seq %lu, which is %s", op->node,
                    op->group, event->partition, event->sequence, trimmed ? "trimmed" : "erased");
}

static void judge_given(struct oracle *oracle, const struct oracle_op *op, struct group_place place)
{
    const struct fate *fate = fate_of(oracle, op->group, place);
    const struct groups *committed = &cluster_bucket(oracle->cluster, op->node)->ledger.committed;
    struct buf key = {0};
    cl_group_print_key(&oracle->model, op->group, &key);
    const struct group *group = groups_find(committed, buf_span(&key), span_str(CL_GROUP_NAME));
    buf_release(&key);
    if (fate->acks == 0 && (group == NULL || group_find_pending(group, place) == NULL) &&
        !may_be_deleted(oracle, op->group, place))
        inside_fail(oracle, "groups", "node %u, group %d gives p%u #%lu, and hasn't committed that",
                    op->node, op->group, place.partition, place.number);
    if (fate->acknowledged_ns != 0 && fate->acknowledged_ns < op->arrived_ns)
        oracle_fail(oracle, "groups", "node %u, group %d gives p%u #%lu, which is acknowledged",
                    op->node, op->group, place.partition, place.number);
    judge_lease(oracle, op, place);
}

/* A lease must pass between two requests that get the same event. Clocks may run a tenth too
 * fast. */
static void judge_lease(struct oracle *oracle, const struct oracle_op *op, struct group_place place)
{
    const struct cl_swarm *swarm = &oracle->cluster->swarm;
    struct fate *fate = fate_of(oracle, op->group, place);
    uint64_t first_ns = min_u64(fate->asked_ns, op->arrived_ns);
    bool ends = op->group != CL_GROUP_OF_STREAM &&
                (swarm->faults[CL_JUMP] ||
                 oracle_now(oracle) - first_ns >= swarm->config.lease_ns / 10 * 8);
    /* Answers of one turn leave in any order: this may be the earlier one. */
    fate->consumers |= 1u << op->client;
    if (fate->token != 0 && fate->token != op->token && !ends && !is_loose(oracle, op, fate))
        oracle_fail(oracle, "leases", "node %u, group %d gives p%u #%lu, which somebody holds",
                    op->node, op->group, place.partition, place.number);
    fate->token = op->token;
    fate->asked_ns = op->arrived_ns;
}

/* --- replicas --- */

/* Compares the node's groups at the committed index with those of the others. Its ledger has them
 * twice: as committed, and with the uncommitted changes (`newest`). */
void oracle_groups_step(struct oracle *oracle, uint32_t node, uint64_t idx)
{
    const struct ledger *ledger = &cluster_bucket(oracle->cluster, node)->ledger;
    struct oracle_entry *entry = &oracle->log[idx];
    if (!oracle->cluster->swarm.workload.groups)
        return;
    if (ledger->lost) {
        if (!oracle->nodes[node].was_damaged && !oracle->cluster->nodes[node].node.read_errors_seen)
            inside_fail(oracle, "groups", "node %u has lost its groups, with a whole disk", node);
        return;
    }
    uint64_t hash = hash_of(&ledger->committed);
    if (entry->groups == 0)
        entry->groups = hash;
    if (entry->groups != hash)
        inside_fail(oracle, "groups", "node %u, committed idx %lu: others had other groups there",
                    node, idx);
    if (ledger->has_newest && uncommitted_is_empty(&ledger->queue) &&
        hash_of(&ledger->newest) != hash)
        inside_fail(oracle, "groups", "node %u decides by other groups than its log has", node);
}

static uint64_t hash_of(const struct groups *groups)
{
    struct changes saved = {0};
    groups_save(groups, &saved);
    uint64_t hash = XXH3_64bits(saved.bytes.ptr, saved.bytes.len) | 1;
    buf_release(&saved.bytes);
    return hash;
}

/* --- at rest: the logs are known whole --- */

void oracle_groups_at_rest(struct oracle *oracle)
{
    if (!oracle->cluster->swarm.workload.groups || is_blind(oracle))
        return;
    for (size_t i = 0; i < BUF_COUNT(struct giving, &oracle->givings); i++)
        judge_order(oracle, &BUF_ITEMS(struct giving, &oracle->givings)[i]);
    for (enum cl_group group = 0; group < cl_group_count(&oracle->model); group++) {
        for (uint32_t p = 0; p < oracle->partition_count; p++)
            judge_rest(oracle, group, p);
    }
}

static void judge_order(struct oracle *oracle, const struct giving *giving)
{
    uint32_t p = giving->place.partition;
    const struct uuid *key = &tx_at(oracle, p, giving->place.number)->key;
    for (uint64_t at = giving->from; at < giving->place.number && !oracle_failed(oracle); at++) {
        const struct fate *fate = fate_of(oracle, giving->group, (struct group_place){p, at});
        if ((fate->acks == 0 || fate->first_ack_ns > giving->time_ns) &&
            uuid_equal(&tx_at(oracle, p, at)->key, key) &&
            !event_is_deleted(event_at(oracle, p, at), giving->committed) &&
            shows(oracle, giving->group, p, at))
            oracle_fail(oracle, "group order",
                        "group %d gives p%u seq %lu before seq %lu is acknowledged", giving->group,
                        p, giving->place.number, at);
    }
}

static void judge_rest(struct oracle *oracle, enum cl_group group, uint32_t partition)
{
    for (uint64_t at = 0; at < oracle->model.partitions[partition].count; at++) {
        const struct tx_event *event = event_at(oracle, partition, at);
        struct group_place place = {partition, group == CL_GROUP_OF_STREAM ? event->version : at};
        if (shows(oracle, group, partition, at) && !oracle_failed(oracle) &&
            fate_of(oracle, group, place)->acks == 0 && !event_is_deleted(event, NEVER - 1))
            oracle_fail(oracle, "groups", "group %d has left out p%u seq %lu", group, partition,
                        at);
    }
}
