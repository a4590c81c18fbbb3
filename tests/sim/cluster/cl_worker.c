/* Simulates a client's consumer in the cluster simulator, with one request in flight at a time. It
 * takes events from all consumer groups, and acknowledges them alone or with an append, gives them
 * back, forgets them, or claims those of others. It creates a group that it finds missing. When all
 * other work has ended, it drains the groups one by one, and acknowledges whatever is left. This
 * file only generates the load, which cl_oracle_groups.c judges.
 *
 * The requests resemble Redis's: GROUP_READ is XREADGROUP, GROUP_LIST is XPENDING, and so on.
 * GROUP_RETURN gives back what a read may have got although its reply was lost, and names that read
 * by its `token`. A `place` names an event by its partition and its number there. A parked event is
 * a dead letter, and belongs to the consumer GROUP_PARKED. `asks` means that a request is in
 * flight, and `drains` that it was made when no event could come any more. */
#include <stdlib.h>

#include "common/limits.h"
#include "tests/sim/cluster/cl_client_internal.h"

static void read_group(struct cl_client *client);
static void on_answer(struct call *call, const struct msg *reply);
static void on_events(struct cl_client *client, const struct msg_group_reply *reply);
static void commit(struct cl_client *client, const struct rec_stored_event *event);
static void list_pending(struct cl_client *client);
static void on_list(struct cl_client *client, struct span found);
static struct msg_group_req *prepare(struct cl_client *client, enum group_op op);
static void ask(struct cl_client *client);

static bool is_draining(const struct cl_client *client)
{
    return client->finish == FINISH_DONE;
}

void worker_release(struct cl_client *client)
{
    struct cl_worker *worker = &client->worker;
    if (worker->asks)
        router_cancel(client->netd.router, &worker->call);
    buf_release(&worker->key);
    buf_release(&worker->places);
}

bool worker_is_idle(const struct cl_client *client)
{
    return !client->workload->groups || client->worker.drained == cl_group_count(client->model);
}

void worker_turn(struct cl_client *client)
{
    struct cl_worker *worker = &client->worker;
    if (worker_is_idle(client) || worker->asks)
        return;
    if (is_draining(client)) {
        worker->group = (enum cl_group)worker->drained;
        read_group(client);
        return;
    }
    /* The worker gets as many turns as the run has other requests. */
    if (client->finish != FINISH_NOT || worker->turns++ > client->cluster->swarm.ops)
        return;
    worker->group = (enum cl_group)prng_below(&client->prng, cl_group_count(client->model));
    uint64_t choice = prng_below(&client->prng, 40);
    if (choice > 3) {
        read_group(client);
    } else if (choice > 0) {
        list_pending(client);
    } else {
        prepare(client, GROUP_DROP_CONSUMER);
        ask(client);
    }
}

static void read_group(struct cl_client *client)
{
    struct msg_group_req *req = prepare(client, GROUP_READ);
    req->count = is_draining(client) ? 100 : prng_range(&client->prng, 1, 12);
    req->bytes = prng_chance(&client->prng, 100000) ? 300 : SCAN_CHUNK_BYTES;
    ask(client);
}

/* `call` is the first member of struct cl_worker. Moving `end_ns` extends the time that the run may
 * take to finish. */
static void on_answer(struct call *call, const struct msg *reply)
{
    struct cl_client *client = ((struct cl_worker *)call)->client;
    const struct msg_group_reply *answer = &reply->u.group_reply;
    struct msg_group_req req = call->msg.u.group_req;
    client->worker.asks = false;
    if (reply->tag == TAG_fail_reply) {
        if (req.op != GROUP_READ || prng_chance(&client->prng, 500000))
            return;
        prepare(client, GROUP_RETURN)->token = req.token;
        ask(client);
    } else if (answer->outcome == GROUP_NO_GROUP || answer->outcome == GROUP_NO_KEY) {
        prepare(client, GROUP_CREATE)->flags = GROUP_MAKE_STREAM;
        ask(client);
    } else if (req.op == GROUP_LIST) {
        on_list(client, answer->found);
    } else if (answer->found.len > 0) {
        on_events(client, answer);
    } else if (req.op == GROUP_READ && !answer->more && client->worker.drains) {
        if (answer->pending)
            list_pending(client);
        else
            client->worker.drained++;
    } else if (is_draining(client)) {
        /* Few pending events at a time over slow links take long: only standing still counts. */
        if (req.op == GROUP_ACK && answer->count > 0)
            client->cluster->end_ns = client_now(client);
        worker_turn(client);
    }
}

/* Of ten replies, three are acknowledged whole, two in part, one is rejected in part, three have
 * their first event committed with an append, and one is forgotten. */
static void on_events(struct cl_client *client, const struct msg_group_reply *reply)
{
    struct cl_worker *worker = &client->worker;
    struct prng *prng = &client->prng;
    uint64_t choice = is_draining(client) ? 0 : prng_below(prng, 10);
    struct span found = reply->found;
    struct rec_stored_event event;
    struct buf places = {0};
    if (choice == 9 || rec_next_stored_event(&found, &event) != ERR_OK)
        return;
    if (choice >= 6) {
        commit(client, &event);
        return;
    }
    do {
        if (choice < 3 || prng_chance(prng, 700000))
            BUF_PUSH(struct group_place, &places, cl_group_place(worker->group, &event));
    } while (found.len > 0 && rec_next_stored_event(&found, &event) == ERR_OK);
    size_t count = BUF_COUNT(struct group_place, &places);
    if (count > 0) {
        qsort(places.ptr, count, sizeof(struct group_place), place_order);
        /* `number` draws the mode of a NACK: silent, fail or fatal. */
        prepare(client, choice < 5 ? GROUP_ACK : GROUP_NACK)->number = prng_below(prng, 3);
        for (size_t i = 0; i < count; i++)
            place_pack(&worker->places, BUF_ITEMS(struct group_place, &places)[i]);
        ask(client);
    }
    buf_release(&places);
}

/* The event's effect and its acknowledgement are one transaction. */
static void commit(struct cl_client *client, const struct rec_stored_event *event)
{
    struct cl_worker *worker = &client->worker;
    struct cluster *cluster = client->cluster;
    if (client->finish != FINISH_NOT || client->request_count >= client->workload->window ||
        cluster->ops >= cluster->swarm.ops)
        return;
    uint32_t i;
    const struct tx *cause = model_find_event(client->model, &event->event_id, &i);
    if (cause == NULL || cause->deletes)
        return;
    struct buf acks = {0};
    worker->places.len = 0;
    place_pack(&worker->places, cl_group_place(worker->group, event));
    rec_pack_group_acks(&acks, &(struct rec_group_acks){.key = buf_span(&worker->key),
                                                        .group = span_str(CL_GROUP_NAME),
                                                        .places = buf_span(&worker->places)});
    if (cluster->swarm.faults[CL_TRANSACTIONS] && cross_acknowledge(client, buf_span(&acks))) {
        buf_release(&acks);
        return;
    }
    cluster->ops++;
    struct cl_request *request =
        request_new_append(client, request_invent_tx_of(client, cause->events[i].stream), 0);
    request->acks = acks;
    request->call.msg.u.append_req.acks = buf_span(&request->acks);
    client_send(client, request);
}

static void list_pending(struct cl_client *client)
{
    struct msg_group_req *req = prepare(client, GROUP_LIST);
    req->count = is_draining(client) ? 100 : 5;
    if (prng_chance(&client->prng, 400000)) {
        req->flags = GROUP_OWN;
        req->consumer = span_str(GROUP_PARKED);
    }
    place_pack(&client->worker.places, (struct group_place){0, 0});
    place_pack(&client->worker.places, (struct group_place){PARTITION_COUNT_MAX, 0});
    ask(client);
}

/* Parked events get a new start, and those of others are claimed. */
static void on_list(struct cl_client *client, struct span found)
{
    bool parked = client->worker.call.msg.u.group_req.flags == GROUP_OWN;
    struct rec_group_pending pending;
    if (found.len == 0)
        return;
    struct msg_group_req *req = prepare(client, is_draining(client) ? GROUP_ACK
                                                : parked            ? GROUP_NACK
                                                                    : GROUP_CLAIM);
    req->count = GROUP_EVENTS_MAX;
    req->bytes = SCAN_CHUNK_BYTES;
    while (found.len > 0 && rec_next_group_pending(&found, &pending) == ERR_OK)
        place_pack(&client->worker.places,
                   (struct group_place){(uint32_t)pending.partition, pending.number});
    ask(client);
}

static struct msg_group_req *prepare(struct cl_client *client, enum group_op op)
{
    static const char *const names[CL_CLIENTS_MAX] = {"a", "b", "c", "d", "e", "f", "g", "h"};
    struct cl_worker *worker = &client->worker;
    worker->key.len = worker->places.len = 0;
    cl_group_print_key(client->model, worker->group, &worker->key);
    worker->call = (struct call){.done = on_answer, .msg.tag = TAG_group_req};
    worker->call.msg.u.group_req =
        (struct msg_group_req){.op = op,
                               .key = buf_span(&worker->key),
                               .group = span_str(CL_GROUP_NAME),
                               .consumer = span_str(names[client->index]),
                               .token = prng_range(&client->prng, 1, UINT32_MAX)};
    return &worker->call.msg.u.group_req;
}

static void ask(struct cl_client *client)
{
    struct cl_worker *worker = &client->worker;
    worker->client = client;
    worker->asks = true;
    worker->drains = is_draining(client) && worker->group == worker->drained;
    worker->call.msg.u.group_req.places = buf_span(&worker->places);
    worker->call.deadline_ms = netd_now_ms(client) + client->workload->patience_ns / MS;
    netd_submit(client, &worker->call);
}
