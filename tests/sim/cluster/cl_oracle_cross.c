/* Checks transactions over several partition keys ("crosses") while they are under way: what
 * buckets are asked, what they reply, and what users are told. cl_oracle_serial.c judges the final
 * logs.
 *
 * A transaction is a two-phase commit: the writes to all keys but one are prepared, the append to
 * that one is the commit, and a settle_req then stores or drops what was prepared. A deadline is
 * the highest position, a number in the global order of events, that the commit may take. A try is
 * one attempt at a transaction, with its own id. A part is what it writes to one key, and a hold is
 * the lock of a prepare. Keys lie in the real bucket, a Raft group, or in the neighbour, a modelled
 * one. These must hold:
 * - No try is both committed and aborted. An acknowledged part is stored as the reply says.
 * - An invalid transaction is refused, and so is one that borrows a stored part, with its
 *   idempotency keys (tokens), unless it merely repeats that part. Any other refusal needs a
 *   reason.
 * - A prepare is committed before its reply, and replicas have the same holds at the same index.
 * - A peaceful run, which has no faults, has no deadlock.
 *
 * inside_fail reports what no client could see. A crippled run has lost events for good. */
#include "bucketd/core/bucket_internal.h"
#include "netd/transactions/coordinator.h"
#include "tests/sim/cluster/cl_internal.h"
#include "tests/sim/cluster/cl_oracle.h"

/* An election, or an absence of the neighbour, has no effects after this time. */
#define STEADY_NS (3 * SECOND)
/* In a peaceful run, some transaction takes a step in less than this, or none can. */
#define STALL_NS (700 * MS)
/* The checks of groups know a transaction as the tx number of its index plus this offset. */
#define CROSS_EFFECTS 1000000U

static void on_waits(struct oracle *oracle, const struct oracle_op *op);
static void on_prepare_reply(struct oracle *oracle, const struct oracle_op *op,
                             const struct msg_prepare_reply *reply);
static void on_parts(struct oracle *oracle, const struct oracle_op *op, struct span parts);
static void on_part(struct oracle *oracle, uint32_t node, uint32_t tx,
                    const struct msg_append_reply *reply);
static void on_refusal(struct oracle *oracle, const struct oracle_op *op,
                       const struct msg_fail_reply *reply);
static void check_told_parts(struct oracle *oracle, const struct cross *cross,
                             const struct msg_append_reply *parts);

void oracle_cross_release(struct oracle *oracle)
{
    buf_release(&oracle->cross.tries);
    buf_release(&oracle->cross.reads);
}

/* Old copies of the disks were put back, so what earlier transactions (`old`) have stored may be
 * lost. */
void oracle_cross_rewind(struct oracle *oracle)
{
    oracle->cross.reads.len = 0;
    for (uint32_t i = 0; i < model_cross_count(&oracle->model); i++)
        model_cross(&oracle->model, i)->old = true;
}

struct oracle_try *oracle_find_try(const struct oracle *oracle, const struct uuid *id)
{
    struct oracle_try *tries = BUF_ITEMS(struct oracle_try, &oracle->cross.tries);
    for (size_t i = BUF_COUNT(struct oracle_try, &oracle->cross.tries); i-- > 0;) {
        if (uuid_equal(&tries[i].id, id))
            return &tries[i];
    }
    return NULL;
}

/* Tells whether the key lies in the real bucket, and its part isn't borrowed. A key of the
 * neighbour has NO_TX. */
static bool is_own(const struct oracle *oracle, const struct cross *cross,
                   const struct cross_key *key)
{
    return key->tx != NO_TX && oracle->model.txs[key->tx]->cross == cross->index;
}

/* Reads the transaction's acknowledgement of a group's event into `op`. Returns false if it has
 * none. */
static bool read_acks(struct oracle *oracle, struct cross *cross, struct oracle_op *op)
{
    oracle_acks_arrive(oracle, op, buf_span(&cross->acks));
    return op->acks;
}

/* --- users --- */

void oracle_on_cross(struct oracle *oracle, uint32_t client, struct cross *cross)
{
    if (cross->acked)
        return;
    (void)read_acks(oracle, cross, &(struct oracle_op){.tag = TAG_append_req});
    for (uint32_t i = 0; i < cross->key_count; i++) {
        if (!is_own(oracle, cross, &cross->keys[i]))
            continue;
        const struct tx *tx = oracle->model.txs[cross->keys[i].tx];
        *oracle_tx_of(oracle, tx->index) =
            (struct oracle_tx){.client = client,
                               .low = oracle->partitions[tx->partition].committed,
                               .came_ns = oracle_now(oracle)};
    }
}

void oracle_cross_took_effect(struct oracle *oracle, struct cross *cross)
{
    struct oracle_op op = {.tag = TAG_append_req, .attempt = 1};
    if (!read_acks(oracle, cross, &op))
        return;
    op.tx = CROSS_EFFECTS + cross->index;
    oracle_acks_stored(oracle, &op);
}

/* Judges what a user is told. `refused_ns` is when the last call began that was refused for what is
 * stored. cl_oracle_serial.c checks that this wasn't after the commit. */
void oracle_on_cross_told(struct oracle *oracle, struct cross *cross,
                          const struct transaction_outcome *outcome, uint64_t asked_ns)
{
    const enum err err = outcome->failure != NULL ? (enum err)outcome->failure->error : ERR_OK;
    if (err_class(err) == ERR_CLASS_UNKNOWN) {
        cross->uncertain = true;
        oracle_on_trouble(oracle, oracle_now(oracle));
    } else if (err == ERR_EXISTS && !cross->borrows) {
        oracle_fail(oracle, "tokens", "transaction %u has its own tokens, and is told EXISTS",
                    cross->index);
    } else if (err == ERR_CHANGED || err == ERR_WRONGVER || err == ERR_INVALID) {
        cross->refused_ns = max_u64(cross->refused_ns, asked_ns);
    }
    oracle->totals.cross_refused += err != ERR_OK;
    if (err != ERR_OK)
        return;
    if (cross->may_be_repeat && outcome->duplicate) {
        check_told_parts(oracle, cross, outcome->parts);
        return;
    }
    if (cross->invalid || cross->borrows)
        oracle_fail(oracle, "refusals", "transaction %u was accepted and must be refused",
                    cross->index);
    check_told_parts(oracle, cross, outcome->parts);
    oracle_cross_took_effect(oracle, cross);
    oracle->totals.cross_repeated += cross->acked;
    cross->acked = true;
}

static void check_told_parts(struct oracle *oracle, const struct cross *cross,
                             const struct msg_append_reply *parts)
{
    for (uint32_t i = 0; i < cross->key_count; i++) {
        const struct cross_key *key = &cross->keys[i];
        const struct tx *tx = key->tx != NO_TX ? oracle->model.txs[key->tx] : NULL;
        bool right = parts[i].count == (tx != NULL ? tx->count : key->writes);
        struct span list = parts[i].events;
        for (uint32_t k = 0; k < parts[i].count && right; k++) {
            struct rec_appended_event event;
            right = rec_next_appended_event(&list, &event) == ERR_OK &&
                    event.position == (tx != NULL ? tx->position + k : key->position) &&
                    (tx == NULL || (tx->placed && tx->first_seq == parts[i].first_sequence &&
                                    tx->events[k].version == event.version));
        }
        if (!right)
            oracle_fail(oracle, "all or nothing",
                        "transaction %u is acknowledged, and its part %u (tx %d) isn't stored so",
                        cross->index, i, (int)key->tx);
    }
}

/* --- both buckets --- */

/* Records a prepare or a commit that reaches either bucket. cl_cross.c encodes the transaction's
 * index in the number of its connection. A look-up only asks whether a part is stored. */
void oracle_on_cross_request(struct oracle *oracle, const struct msg_append_req *req)
{
    struct oracle_try *try = oracle_find_try(oracle, &req->transaction_id);
    if ((req->flags & APPEND_LOOKS_UP) != 0)
        return;
    if (try == NULL) {
        BUF_PUSH(struct oracle_try, &oracle->cross.tries,
                 ((struct oracle_try){.id = req->transaction_id,
                                      .cross = (uint32_t)(req->connection - CL_CROSS_CONNECTIONS),
                                      .deadline = req->deadline,
                                      .begun_ns = oracle_now(oracle)}));
        try = oracle_find_try(oracle, &req->transaction_id);
    }
    struct cross *cross = model_cross(&oracle->model, try->cross);
    if (req->events_in_all != cross->events)
        oracle_fail(oracle, "answers", "transaction %u has %lu events, netd says %lu", cross->index,
                    cross->events, req->events_in_all);
    if ((req->flags & APPEND_PREPARES) != 0 || cross->invalid || cross->borrows)
        return;
    /* A part may become visible from the moment that its commit arrives, and no sooner. */
    for (uint32_t i = 0; i < cross->key_count; i++) {
        if (is_own(oracle, cross, &cross->keys[i]))
            oracle->model.txs[cross->keys[i].tx]->possible = true;
    }
}

void oracle_on_prepared(struct oracle *oracle, const struct uuid *id, uint64_t position)
{
    struct oracle_try *try = oracle_find_try(oracle, id);
    oracle->cross.step_ns = oracle_now(oracle);
    oracle->order.highest = max_u64(oracle->order.highest, position);
    if (!try->committing && !try->aborting)
        try->prepared_at = max_u64(try->prepared_at, position);
}

void oracle_on_settle_request(struct oracle *oracle, const struct msg_settle_req *req)
{
    struct oracle_try *try = oracle_find_try(oracle, &req->transaction_id);
    oracle->cross.step_ns = oracle_now(oracle);
    oracle->order.highest = max_u64(oracle->order.highest, req->proposal);
    if (try == NULL) /* none of its prepares has arrived yet */
        return;
    try->committing |= req->commit;
    try->aborting |= !req->commit;
    if (try->committing && try->aborting && !oracle->cluster->crippled &&
        !model_cross(&oracle->model, try->cross)->old)
        oracle_fail(oracle, "all or nothing", "a try of transaction %u is committed and aborted",
                    try->cross);
}

void oracle_on_neighbour_part(struct oracle *oracle, const struct uuid *event_id,
                              const struct uuid *transaction_id, uint64_t position)
{
    struct cross *cross = model_cross(&oracle->model, neighbour_event_cross(event_id));
    const struct uuid id =
        neighbour_key(cl_neighbour_bucket(oracle->cluster), neighbour_key_number(event_id));
    struct cross_key *key = cross_find_key(cross, &id);
    if (key->position != 0 || cross->borrows || cross->invalid)
        oracle_fail(oracle, "all or nothing", "the neighbour stores a part of transaction %u %s",
                    cross->index, key->position != 0 ? "twice" : "which must be refused");
    key->position = position;
    key->stored_by = *transaction_id;
    if (key == cross_commit_key(cross)) {
        cross->commit_ns = oracle_now(oracle);
        cross->commit_idx = oracle_commit_idx(oracle);
    }
}

void oracle_on_trouble(struct oracle *oracle, uint64_t until_ns)
{
    oracle->cross.trouble_ns = max_u64(oracle->cross.trouble_ns, until_ns);
}

bool oracle_is_steady_since(const struct oracle *oracle, uint64_t ns)
{
    return oracle->cluster->swarm.peaceful && oracle->cross.election_ns + STEADY_NS < ns;
}

bool oracle_had_backlog_since(const struct oracle *oracle, uint64_t ns)
{
    return oracle->cross.backlog_ns >= ns;
}

/* A hold is overdue when it outlasts its allowance, the time that its try may take. Without faults,
 * only a deadlock keeps a hold for its whole allowance while nothing moves. */
void oracle_on_overdue(struct oracle *oracle, const struct msg_overdue *overdue)
{
    const struct oracle_try *try = oracle_find_try(oracle, &overdue->transaction_id);
    const uint64_t still_ns = oracle_now(oracle) - oracle->cross.step_ns;
    oracle->totals.overdue++;
    if (oracle_is_steady_since(oracle, try->begun_ns) && oracle->cluster->phase != CL_END &&
        oracle->cross.trouble_ns + STEADY_NS < try->begun_ns && still_ns > STALL_NS)
        oracle_fail(oracle, "stall",
                    "transaction %u is overdue; none has moved for %lu ms, and nothing is broken",
                    try->cross, still_ns / MS);
}

bool oracle_holds_keys(struct oracle *oracle)
{
    for (uint32_t n = 0; n < oracle->cluster->swarm.nodes; n++) {
        const struct bucket *bucket = cluster_bucket(oracle->cluster, n);
        if (bucket != NULL && !holds_none(&bucket->holds))
            return true;
    }
    return cl_neighbour_holds_keys(oracle->cluster->neighbour);
}

/* --- the real bucket --- */

/* Holds are a function of the log, so all replicas must have the same ones at the committed idx. */
void oracle_holds_step(struct oracle *oracle, uint32_t node, uint64_t idx)
{
    const struct holds *holds = &cluster_bucket(oracle->cluster, node)->holds;
    struct oracle_entry *entry = &oracle->log[idx];
    uint64_t hash = 1;
    if (cluster_bucket(oracle->cluster, node)->transactions.stalled)
        oracle->cross.backlog_ns = oracle_now(oracle);
    if (holds->lost) {
        if (!oracle->nodes[node].was_damaged && !oracle->cluster->nodes[node].node.read_errors_seen)
            inside_fail(oracle, "holds", "node %u has lost its holds, with a whole disk", node);
        return;
    }
    for (const struct hold *hold = NULL; (hold = holds_next(holds, HOLDS_COMMITTED, hold)) != NULL;)
        hash = ((hash ^ hold->idx) * 0x9fb21c651e98df25ULL) ^
               load_u64(hold->prepare.transaction_id.bytes);
    if (entry->holds == 0)
        entry->holds = hash;
    if (entry->holds != hash)
        inside_fail(oracle, "holds", "node %u, committed idx %lu: others had other holds there",
                    node, idx);
}

/* Fills in `op`, the oracle's record of a request, for a prepare, a commit or a look-up. `to` is
 * its deadline, and `keys` has the model's index of each part. */
static void note_append(struct oracle *oracle, struct oracle_op *op,
                        const struct msg_append_req *req)
{
    struct span list = req->keys;
    struct rec_new_event event;
    uint32_t i = 0;
    oracle_on_cross_request(oracle, req);
    op->transaction_id = req->transaction_id;
    op->partition = (uint32_t)req->partition;
    op->flags = req->flags;
    op->to = req->deadline;
    op->acks = req->acks.len > 0;
    oracle->order.highest = max_u64(oracle->order.highest, req->proposal);
    if ((req->flags & APPEND_PREPARES) == 0) {
        list = req->events;
        ASSERT(rec_next_new_event(&list, &event) == ERR_OK);
        const struct oracle_try *try = oracle_find_try(oracle, &req->transaction_id);
        if (try != NULL)
            op->keys[0] = op->tx =
                cross_find_key(model_cross(&oracle->model, try->cross), &req->partition_key)->tx;
        else
            op->keys[0] = op->tx = model_find_tx(&oracle->model, &event.event_id)->index;
        op->key_count = 1;
        return;
    }
    struct cross *cross =
        model_cross(&oracle->model, oracle_find_try(oracle, &req->transaction_id)->cross);
    for (struct rec_prepared_key key; list.len > 0 && rec_next_prepared_key(&list, &key) == ERR_OK;)
        op->keys[i++] = cross_find_key(cross, &key.partition_key)->tx;
    op->key_count = i;
}

bool oracle_cross_arrives(struct oracle *oracle, struct oracle_op *op, const struct msg *msg)
{
    struct bucket *bucket = cluster_bucket(oracle->cluster, op->node);
    op->partition = oracle->cluster->swarm.config.bucket;
    if (msg->tag == TAG_append_req && msg->u.append_req.events_in_all > 0) {
        note_append(oracle, op, &msg->u.append_req);
    } else if (msg->tag == TAG_settle_req) {
        op->transaction_id = msg->u.settle_req.transaction_id;
        oracle_on_settle_request(oracle, &msg->u.settle_req);
    } else if (msg->tag == TAG_outcome_req) {
        op->transaction_id = msg->u.outcome_req.transaction_id;
        op->to = msg->u.outcome_req.deadline;
        oracle->order.highest = max_u64(oracle->order.highest, op->to);
    } else {
        op->partition = 0;
        return false;
    }
    op->id = msg->u.get_req.req_id; /* every request begins with it */
    op->high = bucket != NULL ? stamps_high(&bucket->events) : 0;
    op->of_cross = true;
    return true;
}

/* The node says that a request waits for a hold. Appends and some reads may, but never a read that
 * feeds a subscription (READ_FEED). */
void oracle_op_waits(struct oracle *oracle, const struct oracle_op *op)
{
    const bool may_wait =
        op->tag == TAG_version_req || op->tag == TAG_streams_req || op->tag == TAG_get_req ||
        ((op->tag == TAG_scan_stream_req || op->by_position) && op->mode != READ_FEED);
    oracle->totals.waits++;
    if (op->of_cross && op->tag == TAG_append_req)
        on_waits(oracle, op);
    else if (op->tag != TAG_append_req && !may_wait)
        oracle_fail(oracle, "feeds", "node %u lets a %s wait for a transaction", op->node,
                    msg_name(op->tag));
}

static bool is_held(struct oracle *oracle, const struct oracle_op *op)
{
    return holds_find(&cluster_bucket(oracle->cluster, op->node)->holds, HOLDS_COMMITTED,
                      &op->transaction_id) != NULL;
}

/* A commit must not wait if the leader had already passed its deadline (`high` against `to`), and a
 * prepare must not wait if its try holds its keys already. */
static void on_waits(struct oracle *oracle, const struct oracle_op *op)
{
    const struct oracle_try *try = oracle_find_try(oracle, &op->transaction_id);
    if ((op->flags & APPEND_LOOKS_UP) != 0 || op->term != oracle->nodes[op->node].state.term)
        return;
    if ((op->flags & APPEND_PREPARES) == 0 && op->high >= op->to)
        inside_fail(oracle, "waiting", "node %u lets transaction %u wait, which came too late",
                    op->node, try->cross);
    if ((op->flags & APPEND_PREPARES) != 0 && !try->committing && !try->aborting &&
        is_held(oracle, op))
        inside_fail(oracle, "waiting", "node %u lets transaction %u wait, which holds its keys",
                    op->node, try->cross);
}

void oracle_cross_answered(struct oracle *oracle, const struct oracle_op *op, const struct msg *msg)
{
    const bool prepares = op->tag == TAG_append_req && (op->flags & APPEND_PREPARES) != 0;
    if (msg->tag == TAG_fail_reply) {
        if (op->tag == TAG_append_req)
            on_refusal(oracle, op, &msg->u.fail_reply);
    } else if (msg->tag == TAG_prepare_reply && prepares) {
        on_prepare_reply(oracle, op, &msg->u.prepare_reply);
    } else if (msg->tag == TAG_append_reply && op->tag == TAG_append_req && !prepares) {
        on_part(oracle, op->node, op->tx, &msg->u.append_reply);
    } else if (msg->tag == TAG_settle_reply && op->tag == TAG_settle_req) {
        on_parts(oracle, op, msg->u.settle_reply.parts);
    } else if (msg->tag == TAG_outcome_reply && op->tag == TAG_outcome_req) {
        struct oracle_try *try = oracle_find_try(oracle, &op->transaction_id);
        /* "Not committed" is also a promise to store nothing more up to the deadline. */
        if (!msg->u.outcome_reply.committed)
            oracle_check_promise(oracle, op);
        if (try != NULL && !msg->u.outcome_reply.committed)
            try->denied = true;
    } else {
        oracle_fail(oracle, "answers", "node %u: %s answers a %s", op->node, msg_name(msg->tag),
                    msg_name(op->tag));
    }
}

static void on_prepare_reply(struct oracle *oracle, const struct oracle_op *op,
                             const struct msg_prepare_reply *reply)
{
    const struct oracle_try *try = oracle_find_try(oracle, &op->transaction_id);
    if (reply->stored)
        return;
    oracle_on_prepared(oracle, &op->transaction_id, reply->position);
    if (!try->committing && !try->aborting && !is_held(oracle, op))
        inside_fail(oracle, "acknowledged",
                    "node %u says that transaction %u is prepared, and hasn't committed that",
                    op->node, try->cross);
}

static void on_parts(struct oracle *oracle, const struct oracle_op *op, struct span parts)
{
    const struct oracle_try *try = oracle_find_try(oracle, &op->transaction_id);
    struct rec_settled_part part;
    while (parts.len > 0 && rec_next_settled_part(&parts, &part) == ERR_OK) {
        const struct cross_key *key =
            cross_find_key(model_cross(&oracle->model, try->cross), &part.partition_key);
        on_part(oracle, op->node, key->tx,
                &(struct msg_append_reply){.first_sequence = part.first_sequence,
                                           .count = part.count,
                                           .events = part.events});
    }
}

/* Judges a stored part like the reply to an append that was sent again. */
static void on_part(struct oracle *oracle, uint32_t node, uint32_t tx,
                    const struct msg_append_reply *reply)
{
    const struct oracle_op op = {.tag = TAG_append_req,
                                 .node = node,
                                 .tx = tx,
                                 .partition = oracle->model.txs[tx]->partition,
                                 .attempt = 1};
    oracle->cross.step_ns = oracle_now(oracle);
    oracle_append_answered(oracle, &op, reply);
}

/* Tells whether ERR_MAXSIZE is plausible, by a generous estimate of each key's overhead. */
static bool is_too_large(const struct oracle *oracle, const struct oracle_op *op)
{
    const struct bucket_config *config = &oracle->cluster->swarm.config;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < op->key_count; i++)
        bytes += oracle->model.txs[op->keys[i]]->bytes.len + 300 * MODEL_GUARDS_MAX;
    return bytes > min_u64(config->transaction_bytes_max, config->segment_bytes / 4);
}

/* A refusal needs a reason: the acknowledgement of a group's event may have failed, the transaction
 * is invalid, too large or late, or the error is one that a plain append may get here. A claim is a
 * refusal that rests on what is stored, and is checked later against the log. */
static void on_refusal(struct oracle *oracle, const struct oracle_op *op,
                       const struct msg_fail_reply *reply)
{
    const enum err err = (enum err)reply->error;
    const struct oracle_try *try = oracle_find_try(oracle, &op->transaction_id);
    const bool looks_up = (op->flags & APPEND_LOOKS_UP) != 0;
    oracle->totals.late += err == ERR_LATE;
    if (try == NULL || err_class(err) == ERR_CLASS_UNKNOWN)
        return;
    struct cross *cross = model_cross(&oracle->model, try->cross);
    struct oracle_op part = {.tag = TAG_append_req, .attempt = 1};
    const bool of_acks = op->acks && (err == ERR_CHANGED || err == ERR_NOGROUP) &&
                         read_acks(oracle, cross, &part) &&
                         (cross->uncertain || cross->acked || try->committing ||
                          oracle_acks_may_fail(oracle, &part));
    if (of_acks || cross->invalid || cross->borrows || (err == ERR_NOTFOUND && looks_up) ||
        (err == ERR_MAXSIZE && is_too_large(oracle, op)) ||
        (op->key_count == 0 && err_class(err) == ERR_CLASS_RETRY))
        return;
    part = *op;
    part.tx = op->keys[reply->key < op->key_count ? reply->key : 0];
    part.partition = oracle->model.txs[part.tx]->partition;
    part.low = oracle_committed_before(oracle, part.partition, op->arrived_ns);
    const bool is_claim = err == ERR_CHANGED || err == ERR_WRONGVER || err == ERR_INVALID;
    if (err != ERR_LATE && !oracle_refusal_is_allowed(oracle, &part, err))
        oracle_fail(oracle, "refusals", "node %u refuses transaction %u: %s %.*s", op->node,
                    cross->index, err_name(err), (int)min_u64(reply->text.len, 200),
                    (const char *)reply->text.ptr);
    if (is_claim)
        oracle_add_claim(oracle, &part, reply);
    struct oracle_tx *own = oracle_tx_of(oracle, part.tx);
    if ((is_claim || err == ERR_LATE) && (op->flags & APPEND_PREPARES) == 0 &&
        (op->flags & (APPEND_GIVEN_ID | APPEND_RETRY)) != 0)
        own->refused_at = max_u64(own->refused_at, part.low);
}
