/* Simulates the users of a netd, the process that serves a node's clients and coordinates their
 * two-phase commits. These users make transactions over several partition keys ("crosses"), through
 * the real netd/transactions. They invent transactions, repeat acknowledged ones, borrow parts of
 * earlier ones with their tokens (idempotency keys), and read the streams that a transaction is
 * about to write. A part is what a transaction writes to one key. The oracle (cl_oracle_cross.c),
 * which does the judging, hears of each transaction and each outcome.
 *
 * A bucket is a Raft group with one log. A key lies in the real bucket or in the neighbour, the
 * store's second, modelled bucket. In a peaceful run, which has no faults, a probe also checks that
 * the locks of transactions (holds) don't delay a close_req, by which readers have a bucket promise
 * to store no further event up to a position, a number in the global order of events. Chances are
 * in millionths. */
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"

#define PART_EVENTS_MAX 3U
#define KEY_LISTS       4U
#define LOOK_CHANCE     500000U
#define ACK_CHANCE      700000U
#define RESTART_CHANCE  100000U
#define GIVE_UP_CHANCE  300000U
/* In a peaceful run, a close_req takes a few commits. */
#define CLOSE_NS (600 * MS)

static void begin(struct cl_client *client, struct cross *cross, bool has_tokens);
static struct cross *invent(struct cl_client *client);
static void add_neighbour_key(struct cl_client *client, struct cross *cross, bool writes);
static void add_real_key(struct cl_client *client, struct cross *cross, bool writes);
static void borrow(struct cl_client *client, struct cross *cross);
static struct cross *draw_acked(struct cl_client *client);
static void submit(struct cl_cross_call *call);
static void pack_key(const struct cl_client *client, const struct cross_key *key,
                     struct buf lists[static KEY_LISTS]);
static void on_outcome(void *ctx, const struct transaction_outcome *outcome);
static void on_look_time(void *ctx, uint64_t stream);
static void on_restart_time(void *ctx, uint64_t unused);
static void probe(struct cl_client *client);
static void on_closed(struct call *call, const struct msg *reply);

void cross_init(struct cl_client *client)
{
    client->cross.prng = prng_fork(cl_prng(client->cluster, CL_TRANSACTIONS));
    for (uint32_t i = 0; i < CL_CROSS_CALLS; i++)
        client->cross.calls[i].client = client;
}

void cross_draw_id(void *ctx, uint8_t bytes[static 16])
{
    struct cl_client *client = ctx;
    prng_fill(&client->cross.prng, bytes, 16);
}

/* The calls under way get no reply. `uncertain` tells the oracle that the transaction may be stored
 * without an acknowledgement. `unknown` makes this call repeat until it has a final reply, and
 * `waits` has the next turn submit it. Some users give up instead. */
void cross_on_netd_end(struct cl_client *client)
{
    router_cancel(client->netd.router, &client->cross.probe);
    client->cross.probed_ns = 0;
    for (uint32_t i = 0; i < CL_CROSS_CALLS; i++) {
        struct cl_cross_call *call = &client->cross.calls[i];
        if (call->cross == NULL || call->waits)
            continue;
        call->cross->uncertain = call->has_tokens = call->unknown = call->waits = true;
        if (prng_chance(&client->cross.prng, GIVE_UP_CHANCE))
            call->cross = NULL;
    }
}

bool cross_is_idle(const struct cl_client *client)
{
    for (uint32_t i = 0; i < CL_CROSS_CALLS; i++) {
        if (client->cross.calls[i].cross != NULL)
            return false;
    }
    return true;
}

/* Returns an idle one among the first `window` calls, or NULL. No call begins once the run's budget
 * of requests (`ops`) is spent, or its final phase (`finish`) has begun. */
static struct cl_cross_call *free_call(struct cl_client *client, uint32_t window)
{
    const struct cluster *cluster = client->cluster;
    if (client->finish != FINISH_NOT || cluster->ops >= cluster->swarm.ops)
        return NULL;
    for (uint32_t i = 0; i < window; i++) {
        if (client->cross.calls[i].cross == NULL)
            return &client->cross.calls[i];
    }
    return NULL;
}

void cross_turn(struct cl_client *client)
{
    const struct cl_workload *workload = client->workload;
    struct prng *prng = &client->cross.prng;
    for (uint32_t i = 0; i < CL_CROSS_CALLS; i++) {
        if (client->cross.calls[i].cross != NULL && client->cross.calls[i].waits)
            submit(&client->cross.calls[i]);
    }
    if (client->cluster->swarm.peaceful && client->finish == FINISH_NOT)
        probe(client);
    for (uint64_t count = prng_range(prng, 1, workload->batch); count > 0; count--) {
        if (free_call(client, workload->cross.window) == NULL ||
            !prng_chance(prng, workload->cross.chance))
            continue;
        struct cross *acked = draw_acked(client);
        if (acked != NULL && prng_chance(prng, workload->repeat_chance)) {
            begin(client, acked, true);
            continue;
        }
        struct cross *cross = invent(client);
        if (prng_chance(prng, workload->copy_chance))
            borrow(client, cross);
        begin(client, cross, cross->borrows || prng_chance(prng, workload->given_chance));
    }
}

/* Perhaps acknowledges a consumer group's event within a new transaction, and else returns false.
 * Two transactions often compete for it, as if two consumers had got the event. Consumers aren't
 * limited by the other users' window. */
bool cross_acknowledge(struct cl_client *client, struct span acks)
{
    if (!prng_chance(&client->cross.prng, ACK_CHANCE))
        return false;
    for (uint64_t count = prng_range(&client->cross.prng, 1, 2);
         count > 0 && free_call(client, CL_CROSS_CALLS) != NULL; count--) {
        struct cross *cross = invent(client);
        buf_append_span(&cross->acks, acks);
        begin(client, cross, false);
    }
    return true;
}

static void begin(struct cl_client *client, struct cross *cross, bool has_tokens)
{
    struct cl_cross_call *call = free_call(client, CL_CROSS_CALLS);
    client->cluster->ops++;
    *call = (struct cl_cross_call){.client = client, .cross = cross, .has_tokens = has_tokens};
    oracle_on_cross(client->cluster->oracle, client->index, cross);
    submit(call);
}

/* --- making them up --- */

/* Tells whether two keys of the transaction write streams of the same name in one partition. A name
 * belongs to one key there, so such a transaction must be refused. */
static bool has_name_twice(const struct model *model, const struct cross *cross)
{
    uint32_t taken = 0;
    for (uint32_t i = 0; i < cross->key_count; i++) {
        const struct tx *tx = cross->keys[i].tx != NO_TX ? model->txs[cross->keys[i].tx] : NULL;
        uint32_t names = 0;
        for (uint32_t k = 0; tx != NULL && k < tx->count; k++)
            names |= 1U << model->streams[tx->events[k].stream].slot;
        if ((taken & names) != 0)
            return true;
        taken |= names;
    }
    return false;
}

static struct cross *invent(struct cl_client *client)
{
    const struct cl_cross_workload *workload = &client->workload->cross;
    struct prng *prng = &client->cross.prng;
    struct cross *cross = model_add_cross(client->model);
    const uint64_t count = prng_range(prng, 2, prng_chance(prng, 500000) ? 2 : CROSS_KEYS_MAX);
    /* A key that is drawn twice counts once, and the real bucket may have only one. */
    for (uint32_t i = 0; i < count || cross->key_count < 2; i++) {
        const bool writes = cross->key_count == 0 || !prng_chance(prng, workload->watch_chance);
        if (i >= 2 * count || prng_chance(prng, workload->neighbour_chance))
            add_neighbour_key(client, cross, writes);
        else
            add_real_key(client, cross, writes);
    }
    cross->invalid |= has_name_twice(client->model, cross);
    return cross;
}

/* Each key of the neighbour has one stream, and its part is one event. A key that `watches`
 * requires its stream to have `length` events still. */
static void add_neighbour_key(struct cl_client *client, struct cross *cross, bool writes)
{
    struct prng *prng = &client->cross.prng;
    const uint32_t number = (uint32_t)prng_below(prng, NEIGHBOUR_KEYS);
    const struct uuid key = neighbour_key(cl_neighbour_bucket(client->cluster), number);
    if (cross_find_key(cross, &key) != NULL)
        return;
    cross->events += writes;
    cross->keys[cross->key_count++] =
        (struct cross_key){.tx = NO_TX,
                           .key = key,
                           .writes = writes,
                           .watches = !writes || prng_chance(prng, client->workload->guard_chance),
                           .length = cl_neighbour_length(client->cluster->neighbour, number),
                           .event_id = neighbour_event_id(&key, cross->index)};
}

static void add_real_key(struct cl_client *client, struct cross *cross, bool writes)
{
    const struct model *model = client->model;
    const uint32_t stream = (uint32_t)prng_below(&client->cross.prng, model->written_count);
    if (cross_find_key(cross, &model->streams[stream].key) != NULL)
        return;
    struct tx *tx = writes ? request_invent_small_tx(client, stream, PART_EVENTS_MAX)
                           : request_invent_watch(client, stream);
    tx->cross = cross->index;
    tx->id = (struct uuid){0};
    cross->events += tx->count;
    cross->invalid |= tx->invalid;
    cross->keys[cross->key_count++] =
        (struct cross_key){.tx = tx->index, .key = tx->key, .writes = writes};
}

/* Replaces parts of a new transaction with those that acknowledged transactions have stored under
 * the same keys. Consecutive borrowed parts come from different lenders. The result must be
 * refused, because some of its tokens are used. The exception (`may_be_repeat`) is one whose only
 * part is borrowed, which may pass as a repeat of the lender's. */
static void borrow(struct cl_client *client, struct cross *cross)
{
    const struct cross *last = NULL;
    for (uint32_t i = 0; i < cross->key_count; i++) {
        struct cross *lender = draw_acked(client);
        struct cross_key *own = &cross->keys[i];
        const struct cross_key *lent = lender != NULL ? cross_find_key(lender, &own->key) : NULL;
        if (lent == NULL || !lent->writes || !own->writes || lender == last)
            continue;
        if (own->tx != NO_TX)
            cross->events +=
                client->model->txs[lent->tx]->count - (uint64_t)client->model->txs[own->tx]->count;
        *own = *lent;
        last = lender;
    }
    uint32_t parts = 0;
    for (uint32_t i = 0; i < cross->key_count; i++)
        parts += cross->keys[i].writes;
    cross->borrows = last != NULL;
    cross->may_be_repeat = cross->borrows && parts == 1;
}

/* Draws a transaction, and returns it if it is acknowledged. An `old` one was made before old
 * copies of the disks were put back, and may be lost. */
static struct cross *draw_acked(struct cl_client *client)
{
    const uint32_t count = model_cross_count(client->model);
    struct cross *cross =
        count > 0 ? model_cross(client->model, prng_below(&client->cross.prng, count)) : NULL;
    return cross != NULL && cross->acked && !cross->old ? cross : NULL;
}

/* --- calls --- */

/* Draws a delay that is likely to end while the transaction is under way. */
static uint64_t draw_delay_ns(struct cl_client *client)
{
    const struct cl_swarm *swarm = &client->cluster->swarm;
    return prng_below(&client->cross.prng, 4 * (swarm->delay_ns_max + swarm->disk.sync_ns_max));
}

/* Returns a call's timeout. The coordinator limits each attempt by a time allowance, and doubles
 * that for the next attempt. Some seeds begin with 1 ms, so the calls at the end of a run get
 * enough time for the doublings. */
static uint64_t patience_ns(const struct cl_client *client)
{
    const uint64_t usual_ns = client->workload->patience_ns;
    return client->finish == FINISH_NOT ? usual_ns : max_u64(usual_ns, 10 * SECOND);
}

static void submit(struct cl_cross_call *call)
{
    struct cl_client *client = call->client;
    struct cluster *cluster = client->cluster;
    const struct cross *cross = call->cross;
    struct rec_prepared_key keys[CROSS_KEYS_MAX];
    struct buf lists[CROSS_KEYS_MAX][KEY_LISTS] = {0};
    /* Transactions need positions, which a netd turns on at some time of the run. */
    call->waits = !positions_have_room(client) || !client->positions.are_on ||
                  !coordinator_has_room(client->netd.coordinator);
    if (call->waits)
        return;
    for (uint32_t i = 0; i < cross->key_count; i++) {
        const struct cross_key *key = &cross->keys[i];
        struct tx *tx = key->tx != NO_TX ? client->model->txs[key->tx] : NULL;
        pack_key(client, key, lists[i]);
        keys[i] = (struct rec_prepared_key){
            .partition_key = key->key,
            .flags = call->has_tokens && key->writes ? APPEND_GIVEN_ID : 0,
            .count = tx != NULL ? tx->count : key->writes,
            .events = buf_span(&lists[i][0]),
            .guards = buf_span(&lists[i][1]),
            .deletes = buf_span(&lists[i][2]),
            .conditions = buf_span(&lists[i][3])};
        if (tx == NULL || !key->writes)
            continue;
        /* `causes` has the highest position that users were told, which the part must exceed. It
         * stays as it is once an earlier attempt may have stored the part (`possible`). */
        if (!call->unknown && !tx->possible)
            tx->causes = positions_causes(client);
        while (prng_chance(&client->cross.prng, LOOK_CHANCE))
            sched_after(&cluster->sched, draw_delay_ns(client), on_look_time,
                        cluster->clients[prng_below(&client->cross.prng, cluster->swarm.clients)],
                        tx->events[0].stream);
    }
    trace_line(&cluster->trace, "c%u submits transaction %u", client->index, cross->index);
    call->asked_ns = client_now(client);
    /* The oracle knows a transaction by its connection. */
    (void)coordinator_submit(
        client->netd.coordinator,
        &(struct transaction_request){.keys = keys,
                                      .key_count = cross->key_count,
                                      .acks = buf_span(&cross->acks),
                                      .connection = CL_CROSS_CONNECTIONS + cross->index,
                                      .deadline_ms = netd_now_ms(client) + patience_ns(client) / MS,
                                      .ctx = call,
                                      .done = on_outcome});
    for (uint32_t i = 0; i < cross->key_count * KEY_LISTS; i++)
        buf_release(&lists[i / KEY_LISTS][i % KEY_LISTS]);
    if (cl_has(cluster, CL_NETD) && prng_chance(&client->cross.prng, RESTART_CHANCE))
        sched_after(&cluster->sched, draw_delay_ns(client), on_restart_time, client, 0);
}

/* Packs one key's events, guards, deletes and conditions into `lists`, in this order. */
static void pack_key(const struct cl_client *client, const struct cross_key *key,
                     struct buf lists[static KEY_LISTS])
{
    if (key->tx != NO_TX) {
        const struct tx *tx = client->model->txs[key->tx];
        request_pack_events(client, tx, &lists[0]);
        request_pack_guards(client, tx, &lists[1]);
        delete_pack_asks(client->model, tx, &lists[2]);
        tags_pack_conditions(tx, &lists[3]);
        return;
    }
    if (key->writes)
        rec_pack_new_event(&lists[0], &(struct rec_new_event){.event_id = key->event_id,
                                                              .stream = span_str(NEIGHBOUR_STREAM),
                                                              .name = span_str(NEIGHBOUR_NAME)});
    if (key->watches)
        rec_pack_guard(&lists[1], &(struct rec_guard){.stream = span_str(NEIGHBOUR_STREAM),
                                                      .length = key->length});
}

/* A user who is told that the outcome is unknown sends the same transaction again, with its tokens,
 * until a reply is final. Success and the refusals of ERR_CLASS_NONE, which would recur, are final.
 * ERR_READ and ERR_CORRUPT are not, as a bucket that can't read can't tell whether an earlier
 * attempt was stored. Any other user is done after the first reply. */
static void on_outcome(void *ctx, const struct transaction_outcome *outcome)
{
    struct cl_cross_call *call = ctx;
    struct cl_client *client = call->client;
    struct cross *cross = call->cross;
    const enum err err = outcome->failure != NULL ? (enum err)outcome->failure->error : ERR_OK;
    trace_line(&client->cluster->trace, "c%u is told of transaction %u: %s", client->index,
               cross->index, err_name(err));
    oracle_on_cross_told(client->cluster->oracle, cross, outcome, call->asked_ns);
    for (uint32_t i = 0; i < cross->key_count && err == ERR_OK; i++) {
        const struct msg_append_reply *part = &outcome->parts[i];
        positions_on_answer(client,
                            &(struct msg){.tag = TAG_append_reply, .u.append_reply = *part});
        if (cross->keys[i].tx != NO_TX && cross->keys[i].writes)
            freshness_on_ack(client, client->model->txs[cross->keys[i].tx],
                             part->first_sequence + part->count);
    }
    if (err_class(err) == ERR_CLASS_UNKNOWN)
        call->unknown = call->has_tokens = true;
    call->waits = true;
    if (!call->unknown ||
        (err_class(err) == ERR_CLASS_NONE && err != ERR_READ && err != ERR_CORRUPT))
        call->cross = NULL;
}

static void on_look_time(void *ctx, uint64_t stream)
{
    struct cl_client *client = ctx;
    if (client->finish != FINISH_NOT || client->request_count >= client->workload->window)
        return;
    client_send(client, request_invent_read_of(client, (uint32_t)stream));
    netd_flush(client);
}

static void on_restart_time(void *ctx, uint64_t unused)
{
    struct cl_client *client = ctx;
    (void)unused;
    if (client->finish == FINISH_NOT && positions_may_restart(client))
        positions_restart_netd(client);
}

/* --- readers by position must not wait for holds --- */

/* Asks the real bucket to promise the highest acknowledged position, unless a probe is under
 * way. */
static void probe(struct cl_client *client)
{
    struct cl_crosses *own = &client->cross;
    const uint64_t position = client->cluster->positions.acked;
    if (own->probed_ns != 0 || position == 0 || client->request_count == 0)
        return;
    own->probed_ns = client_now(client);
    own->probe = (struct call){.done = on_closed,
                               .msg = {.tag = TAG_close_req, .u.close_req.position = position}};
    netd_submit(client, &own->probe);
}

/* The probe is the first member of struct cl_crosses, which makes the cast valid. A slow reply is
 * excused by a recent election, or by a backlog of requests that waited for the log. */
static void on_closed(struct call *call, const struct msg *reply)
{
    struct cl_crosses *own = (struct cl_crosses *)call;
    struct cl_client *client = own->calls[0].client;
    const uint64_t took_ns = client_now(client) - own->probed_ns;
    (void)reply;
    if (took_ns > CLOSE_NS && client->finish == FINISH_NOT &&
        oracle_is_steady_since(client->cluster->oracle, own->probed_ns) &&
        !oracle_had_backlog_since(client->cluster->oracle, own->probed_ns))
        trace_fail(&client->cluster->trace,
                   "[stall] client %u waits %lu ms for a promise, and nothing is broken",
                   client->index, took_ns / MS);
    own->probed_ns = 0;
}
