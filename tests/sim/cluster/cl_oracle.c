/* The oracle's life, and the requests and answers between clients and nodes. */
#include "tests/sim/cluster/cl_oracle.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/bucket_internal.h"
#include "common/assert.h"

static void unfollow(struct oracle *oracle, struct oracle_link *link, uint32_t node,
                     uint64_t partition);
static struct oracle_op *new_op(struct oracle *oracle, uint32_t client, uint32_t node,
                                const struct msg *msg);
static void set_request(struct oracle *oracle, struct oracle_op *op, const struct msg *msg);
static void set_scan(struct oracle_op *op, uint64_t from, uint64_t to, bool reverse, uint64_t count,
                     uint64_t bytes, uint64_t watermark);
static struct oracle_op *find_op(const struct oracle_link *link, uint64_t id);
static struct oracle_op *take_op(struct oracle_link *link, uint64_t id);
static void on_answer(struct oracle *oracle, const struct oracle_op *op, const struct msg *msg);
static uint64_t answered_id(const struct msg *msg);
static void drop_link(struct oracle *oracle, struct oracle_link *link);

struct oracle *oracle_new(struct cluster *cluster)
{
    struct oracle *oracle = calloc(1, sizeof *oracle);
    ASSERT(oracle != NULL);
    const struct bucket_config *config = &cluster->swarm.config;
    oracle->cluster = cluster;
    oracle->prng = prng_fork(&cluster->prng);
    oracle->partition_count = config->partition_count;
    model_init(&oracle->model, &cluster->trace, config->partition_count);
    oracle->model.rules = &config->rules;
    cl_workload_add_streams(&oracle->model, &cluster->swarm, &oracle->prng);
    oracle->partitions = calloc(config->partition_count, sizeof *oracle->partitions);
    ASSERT(oracle->partitions != NULL);
    for (uint32_t n = 0; n < CL_NODES_MAX; n++) {
        struct oracle_node *node = &oracle->nodes[n];
        node->marks = calloc(config->partition_count, sizeof *node->marks);
        node->covered = calloc(config->partition_count, sizeof *node->covered);
        ASSERT(node->marks != NULL && node->covered != NULL);
        for (uint32_t c = 0; c < CL_CLIENTS_MAX; c++) {
            struct oracle_link *link = &oracle->links[c][n];
            link->follows = calloc(config->partition_count, sizeof *link->follows);
            ASSERT(link->follows != NULL);
        }
    }
    return oracle;
}

void oracle_free(struct oracle *oracle)
{
    oracle_groups_release(oracle);
    oracle_order_release(oracle);
    oracle_cross_release(oracle);
    oracle_tags_release(oracle);
    for (uint32_t n = 0; n < CL_NODES_MAX; n++) {
        for (uint32_t c = 0; c < CL_CLIENTS_MAX; c++) {
            drop_link(oracle, &oracle->links[c][n]);
            free(oracle->links[c][n].follows);
        }
        durable_log_release(&oracle->nodes[n].durable);
        free(oracle->nodes[n].marks);
        free(oracle->nodes[n].covered);
    }
    for (uint32_t p = 0; p < oracle->partition_count; p++)
        free(oracle->partitions[p].marks);
    free(oracle->partitions);
    model_release(&oracle->model);
    free(oracle->log);
    free(oracle->terms);
    free(oracle->txs);
    free(oracle->claims);
    free(oracle->reads);
    buf_release(&oracle->erasures);
    free(oracle);
}

void oracle_get_totals(const struct oracle *oracle, struct oracle_totals *ret_totals)
{
    *ret_totals = oracle->totals;
    ret_totals->acked_txs = oracle->model.acked_txs;
    ret_totals->acked_events = oracle->model.acked_events;
    ret_totals->refusals = oracle->model.refusals;
    ret_totals->entries = oracle->log_len;
}

struct model *oracle_model(struct oracle *oracle)
{
    return &oracle->model;
}

uint64_t oracle_committed(const struct oracle *oracle, uint32_t partition)
{
    return oracle->partitions[partition].committed;
}

uint64_t oracle_committed_before(const struct oracle *oracle, uint32_t partition, uint64_t ns)
{
    const struct oracle_partition *p = &oracle->partitions[partition];
    uint64_t at = p->mark_count;
    while (at > 0 && p->marks[at - 1].time_ns >= ns)
        at--;
    return at == 0 ? 0 : p->marks[at - 1].count;
}

uint64_t oracle_commit_idx(const struct oracle *oracle)
{
    return oracle->log_len == 0 ? 0 : oracle->log_len - 1;
}

void oracle_fail_at(struct oracle *oracle, const char *format, ...)
{
    char text[480];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    trace_fail(&oracle->cluster->trace, "%s", text);
}

void *oracle_grow(void *array, uint64_t *cap, uint64_t at, size_t size)
{
    if (at < *cap)
        return array;
    uint64_t new_cap = *cap == 0 ? 64 : *cap;
    while (at >= new_cap)
        new_cap *= 2;
    ASSERT(new_cap < 1u << 28);
    char *grown = realloc(array, new_cap * size);
    ASSERT(grown != NULL);
    memset(grown + *cap * size, 0, (new_cap - *cap) * size);
    *cap = new_cap;
    return grown;
}

/* --- life of nodes --- */

void oracle_on_start(struct oracle *oracle, uint32_t node)
{
    if (!oracle_failed(oracle))
        oracle_log_start(oracle, node);
    if (!oracle_failed(oracle) && has_deletions(oracle))
        oracle_delete_step(oracle, node);
}

void oracle_on_end(struct oracle *oracle, uint32_t node, enum node_end how)
{
    (void)how;
    for (uint32_t c = 0; c < CL_CLIENTS_MAX; c++)
        drop_link(oracle, &oracle->links[c][node]);
    if (!oracle_failed(oracle))
        oracle_log_end(oracle, node);
}

void oracle_after_step(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    const struct bucket *bucket = cluster_bucket(oracle->cluster, node);
    self->turns++;
    if (bucket != NULL) {
        table_jobs_check_invariants(&bucket->id_jobs);
        table_jobs_check_invariants(&bucket->term_jobs);
    }
    if (!oracle_failed(oracle))
        oracle_log_step(oracle, node);
    if (!oracle_failed(oracle) && has_deletions(oracle) && self->runs)
        oracle_delete_step(oracle, node);
    if (!oracle_failed(oracle) && has_positions(oracle) && self->runs)
        oracle_order_step(oracle, node);
}

void oracle_on_peer_message(struct oracle *oracle, uint32_t from, uint32_t to,
                            const struct msg *msg)
{
    if (!oracle_failed(oracle))
        oracle_log_message(oracle, from, to, msg);
}

void oracle_on_damage(struct oracle *oracle, uint32_t node, enum damage damage)
{
    oracle_log_damage(oracle, node, damage);
}

void oracle_on_link_lost(struct oracle *oracle, uint32_t client, uint32_t node)
{
    drop_link(oracle, &oracle->links[client][node]);
}

void oracle_on_link_cut(struct oracle *oracle, uint32_t client, uint32_t node)
{
    struct oracle_link *link = &oracle->links[client][node];
    memset(link->follows, 0, oracle->partition_count * sizeof *link->follows);
}

/* What was asked on it may have had its effect. */
static void drop_link(struct oracle *oracle, struct oracle_link *link)
{
    while (link->first != NULL) {
        struct oracle_op *op = link->first;
        link->first = op->next;
        free(op);
    }
    link->last = NULL;
    memset(link->follows, 0, oracle->partition_count * sizeof *link->follows);
}

/* --- requests --- */

void oracle_on_request(struct oracle *oracle, uint32_t client, uint32_t node, struct span frame)
{
    struct oracle_link *link = &oracle->links[client][node];
    struct msg msg;
    while (frame.len > 0 && msg_unpack(&frame, &msg) == ERR_OK && !oracle_failed(oracle)) {
        if (msg.tag == TAG_unfollow_req) {
            if (msg.u.unfollow_req.partition != FOLLOW_BUCKET)
                unfollow(oracle, link, node, msg.u.unfollow_req.partition);
            continue;
        }
        if (msg.tag == TAG_shown) /* a count: it asks for nothing */
            continue;
        struct oracle_op *op = new_op(oracle, client, node, &msg);
        if (link->last == NULL)
            link->first = op;
        else
            link->last->next = op;
        op->prev = link->last;
        link->last = op;
        oracle->totals.ops++;
        if (msg.tag == TAG_append_req && !op->of_cross)
            oracle_append_arrives(oracle, op, &msg.u.append_req);
    }
}

static void unfollow(struct oracle *oracle, struct oracle_link *link, uint32_t node,
                     uint64_t partition)
{
    struct oracle_follow *follow = &link->follows[partition];
    follow->on = false;
    follow->ended = oracle->nodes[node].turns + 1;
    for (struct oracle_op *op = link->first; op != NULL; op = op->next)
        op->unwanted |= op->tag == TAG_follow_req && op->partition == partition;
}

static struct oracle_op *new_op(struct oracle *oracle, uint32_t client, uint32_t node,
                                const struct msg *msg)
{
    struct oracle_op *op = calloc(1, sizeof *op);
    ASSERT(op != NULL);
    *op = (struct oracle_op){
        .tag = msg->tag, .client = client, .node = node, .tx = NO_TX, .watermark = UINT64_MAX};
    if (!oracle_order_arrives(oracle, op, msg) && !oracle_cross_arrives(oracle, op, msg))
        set_request(oracle, op, msg);
    const struct replica_state *state = &oracle->nodes[node].state;
    op->arrived_ns = oracle_now(oracle);
    op->voters = oracle->nodes[node].in_force.voters.count;
    op->low = oracle->partitions[op->partition].committed;
    op->node_low = oracle->nodes[node].marks[op->partition];
    op->last_idx = state->last_idx;
    op->commit_idx = state->commit_idx;
    op->term = state->role == ROLE_LEADER ? state->term : 0;
    return op;
}

static void set_request(struct oracle *oracle, struct oracle_op *op, const struct msg *msg)
{
#define COMMON(name)                                                                               \
    op->id = msg->u.name.req_id;                                                                   \
    op->partition = (uint32_t)msg->u.name.partition
#define DEMAND(name)                                                                               \
    COMMON(name);                                                                                  \
    op->need = msg->u.name.need;                                                                   \
    op->mode = msg->u.name.mode
#define SCAN(name)                                                                                 \
    DEMAND(name);                                                                                  \
    set_scan(op, msg->u.name.from, msg->u.name.to, msg->u.name.reverse, msg->u.name.count,         \
             msg->u.name.bytes, msg->u.name.watermark);                                            \
    op->filter = model_keep_filter(&oracle->model, msg->u.name.filter)
#define STREAM(name)                                                                               \
    op->stream = model_find_stream(&oracle->model, &msg->u.name.partition_key, msg->u.name.stream)
    switch ((int)msg->tag) {
    case TAG_append_req:
        COMMON(append_req);
        break;
    case TAG_get_req:
        DEMAND(get_req);
        op->tx = model_find_event(&oracle->model, &msg->u.get_req.event_id, &op->event)->index;
        break;
    case TAG_scan_partition_req:
        SCAN(scan_partition_req);
        op->omit = msg->u.scan_partition_req.omit;
        op->by_position = msg->u.scan_partition_req.by_position;
        break;
    case TAG_scan_stream_req:
        SCAN(scan_stream_req);
        STREAM(scan_stream_req);
        break;
    case TAG_version_req:
        DEMAND(version_req);
        STREAM(version_req);
        break;
    case TAG_sequence_req:
        DEMAND(sequence_req);
        break;
    case TAG_follow_req:
        COMMON(follow_req);
        break;
    case TAG_group_req:
        oracle_group_arrives(oracle, op, &msg->u.group_req);
        break;
    case TAG_streams_req:
        op->id = msg->u.streams_req.req_id;
        op->mode = msg->u.streams_req.mode;
        op->from = msg->u.streams_req.from;
        op->stream = (uint32_t)prng_below(&oracle->prng, oracle->model.stream_count);
        op->partition = oracle->model.streams[op->stream].partition;
        op->need = oracle->nodes[op->node].marks[op->partition];
        break;
    default:
        ASSERT(false);
    }
#undef COMMON
#undef DEMAND
#undef SCAN
#undef STREAM
}

static void set_scan(struct oracle_op *op, uint64_t from, uint64_t to, bool reverse, uint64_t count,
                     uint64_t bytes, uint64_t watermark)
{
    op->from = from;
    op->to = to;
    op->reverse = reverse;
    op->count = count;
    op->bytes = bytes;
    op->watermark = watermark;
}

/* --- answers --- */

void oracle_on_reply(struct oracle *oracle, uint32_t client, uint32_t node, struct span frame)
{
    struct oracle_link *link = &oracle->links[client][node];
    while (frame.len > 0 && !oracle_failed(oracle)) {
        struct msg msg;
        if (msg_unpack(&frame, &msg) != ERR_OK) {
            oracle_fail(oracle, "answers", "node %u sends what can't be unpacked", node);
            return;
        }
        if (msg.tag == TAG_tail) {
            oracle_on_tail(oracle, client, node, &msg.u.tail);
            continue;
        }
        if (msg.tag == TAG_order_tail)
            oracle_order_on_tail(oracle, node, &msg.u.order_tail);
        if (msg.tag == TAG_overdue)
            oracle_on_overdue(oracle, &msg.u.overdue);
        const struct oracle_op *waiting =
            msg.tag == TAG_waits ? find_op(link, msg.u.waits.req_id) : NULL;
        if (waiting != NULL)
            oracle_op_waits(oracle, waiting);
        if (msg.tag == TAG_order_tail || msg.tag == TAG_reached || msg.tag == TAG_overdue ||
            msg.tag == TAG_waits)
            continue;
        struct oracle_op *op = take_op(link, answered_id(&msg));
        if (op == NULL) {
            oracle_fail(oracle, "answers",
                        "node %u, client %u: %s answers no request, or one twice", node, client,
                        msg_name(msg.tag));
            return;
        }
        on_answer(oracle, op, &msg);
        free(op);
    }
    if (!oracle_failed(oracle))
        oracle_tails_end(oracle, client, node);
}

static void on_answer(struct oracle *oracle, const struct oracle_op *op, const struct msg *msg)
{
    bool events = op->tag == TAG_get_req || op->tag == TAG_scan_partition_req ||
                  op->tag == TAG_scan_stream_req;
    bool number = op->tag == TAG_version_req || op->tag == TAG_sequence_req;
    if (op->of_order)
        oracle_order_answered(oracle, op, msg);
    else if (op->of_cross)
        oracle_cross_answered(oracle, op, msg);
    else if (msg->tag == TAG_fail_reply && op->tag == TAG_append_req)
        oracle_append_failed(oracle, op, &msg->u.fail_reply);
    else if (msg->tag == TAG_fail_reply && op->tag == TAG_group_req)
        oracle_group_failed(oracle, op, &msg->u.fail_reply);
    else if (msg->tag == TAG_fail_reply)
        oracle_read_failed(oracle, op, &msg->u.fail_reply);
    else if (msg->tag == TAG_append_reply && op->tag == TAG_append_req)
        oracle_append_answered(oracle, op, &msg->u.append_reply);
    else if (msg->tag == TAG_events_reply && events)
        oracle_read_events(oracle, op, &msg->u.events_reply);
    else if (msg->tag == TAG_number_reply && number)
        oracle_read_number(oracle, op, &msg->u.number_reply);
    else if (msg->tag == TAG_streams_reply && op->tag == TAG_streams_req)
        oracle_read_streams(oracle, op, &msg->u.streams_reply);
    else if (msg->tag == TAG_group_reply && op->tag == TAG_group_req)
        oracle_group_answered(oracle, op, &msg->u.group_reply);
    else if (msg->tag == TAG_follow_reply && op->tag == TAG_follow_req)
        oracle_follow_answered(oracle, op, &msg->u.follow_reply);
    else
        oracle_fail(oracle, "answers", "node %u: %s answers a %s", op->node, msg_name(msg->tag),
                    msg_name(op->tag));
}

/* From both ends: while many old requests wait for a key, new ones are answered. */
static struct oracle_op *find_op(const struct oracle_link *link, uint64_t id)
{
    for (struct oracle_op *old = link->first, *new = link->last; old != NULL;
         old = old->next, new = new->prev) {
        if (old->id == id || new->id == id)
            return old->id == id ? old : new;
    }
    return NULL;
}

static struct oracle_op *take_op(struct oracle_link *link, uint64_t id)
{
    struct oracle_op *op = find_op(link, id);
    if (op != NULL) {
        *(op->prev != NULL ? &op->prev->next : &link->first) = op->next;
        *(op->next != NULL ? &op->next->prev : &link->last) = op->prev;
    }
    return op;
}

static uint64_t answered_id(const struct msg *msg)
{
    switch ((int)msg->tag) {
    case TAG_append_reply:
        return msg->u.append_reply.req_id;
    case TAG_fail_reply:
        return msg->u.fail_reply.req_id;
    case TAG_events_reply:
        return msg->u.events_reply.req_id;
    case TAG_number_reply:
        return msg->u.number_reply.req_id;
    case TAG_follow_reply:
        return msg->u.follow_reply.req_id;
    case TAG_group_reply:
        return msg->u.group_reply.req_id;
    case TAG_close_reply:
        return msg->u.close_reply.req_id;
    case TAG_streams_reply:
        return msg->u.streams_reply.req_id;
    case TAG_prepare_reply:
        return msg->u.prepare_reply.req_id;
    case TAG_settle_reply:
        return msg->u.settle_reply.req_id;
    case TAG_outcome_reply:
        return msg->u.outcome_reply.req_id;
    default:
        return 0;
    }
}

void oracle_at_rest(struct oracle *oracle)
{
    if (!oracle_failed(oracle))
        oracle_log_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_voters_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_append_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_serial_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_read_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_tags_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_groups_at_rest(oracle);
    if (!oracle_failed(oracle) && has_deletions(oracle))
        oracle_delete_at_rest(oracle);
    if (!oracle_failed(oracle) && has_positions(oracle))
        oracle_order_at_rest(oracle);
    if (!oracle_failed(oracle))
        oracle_divide_at_rest(oracle);
}
