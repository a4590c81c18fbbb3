/* The users of a simulated netd: what they do in each turn, and what they make of the answers. */
#include "tests/sim/cluster/cl_client_internal.h"

#include <stdlib.h>

#include "tests/sim/planted/planted.h"
#include "common/assert.h"
#include "tests/sim/cluster/cl_internal.h"

static void on_turn(void *ctx, uint64_t number);
static void work(struct cl_client *client);
static void look_around(struct cl_client *client);
static void submit(struct cl_request *request);
static void on_answer(struct call *call, const struct msg *reply);
static bool on_append_answer(struct cl_request *request, const struct msg *reply);
static bool on_read_answer(struct cl_request *request, const struct msg *reply);
static void saw(struct cl_request *request, uint64_t watermark);
static bool go_on(struct cl_request *request, const struct msg_events_reply *chunk);
static void end_request(struct cl_request *request);

struct cl_client *cl_client_new(struct cluster *cluster, uint32_t index)
{
    struct cl_client *client = calloc(1, sizeof *client);
    ASSERT(client != NULL);
    *client = (struct cl_client){.cluster = cluster,
                                 .model = oracle_model(cluster->oracle),
                                 .workload = &cluster->swarm.workload,
                                 .index = index};
    client->prng = prng_fork(&cluster->prng);
    client->filter_prng = (struct prng){.state = ~client->prng.state};
    if (cl_has(cluster, CL_TAGS))
        tags_init(client);
    freshness_init(client);
    netd_init(client);
    subscriptions_init(client);
    if (cl_has(cluster, CL_ORDER))
        positions_init(client);
    if (cl_has(cluster, CL_TRANSACTIONS))
        cross_init(client);
    client_plan_turn(client, prng_range(&client->prng, 1, 100) * MS);
    return client;
}

void cl_client_free(struct cl_client *client)
{
    while (client->request_count > 0)
        end_request(client->requests[0]);
    worker_release(client);
    subscriptions_release(client);
    netd_release(client);
    for (uint32_t s = 0; s < CL_SESSIONS_MAX; s++)
        session_release(&client->sessions[s]);
    free(client);
}

void client_restart_netd(struct cl_client *client)
{
    trace_line(&client->cluster->trace, "c%u: its netd starts again", client->index);
    subscriptions_release(client);
    netd_release(client);
    for (uint32_t node = 0; node < client->cluster->swarm.nodes; node++)
        cluster_drop_link(client->cluster, client->index, node);
    client->netd = (struct cl_netd){.boots = client->netd.boots, .polls = client->netd.polls};
    memset(client->subscriptions, 0, sizeof client->subscriptions);
    netd_init(client);
    subscriptions_init(client);
}

/* --- turns --- */

void client_plan_turn(struct cl_client *client, uint64_t delay_ns)
{
    sched_after(&client->cluster->sched, delay_ns, on_turn, client, ++client->turns);
}

static void on_turn(void *ctx, uint64_t number)
{
    struct cl_client *client = ctx;
    const struct cl_workload *workload = client->workload;
    if (number != client->turns)
        return;
    uint64_t pause = prng_range(&client->prng, workload->think_ns / 2, workload->think_ns * 2);
    if (client->finish != FINISH_NOT)
        pause = prng_range(&client->prng, 1, 10) * MS;
    else if (prng_chance(&client->prng, workload->idle_chance))
        pause = prng_range(&client->prng, workload->idle_ns_max / 10, workload->idle_ns_max);
    for (uint32_t i = 0; i < client->request_count; i++) {
        if (client->requests[i]->waits)
            submit(client->requests[i]);
    }
    if (cl_has(client->cluster, CL_ORDER))
        positions_turn(client);
    subscriptions_turn(client);
    worker_turn(client);
    if (cl_has(client->cluster, CL_TRANSACTIONS))
        cross_turn(client);
    tags_turn(client);
    if (client->finish == FINISH_NOT)
        work(client);
    else
        finish_turn(client);
    if (client->positions.are_on)
        readers_turn(client);
    netd_flush(client);
    client_plan_turn(client, pause + 1);
}

static void work(struct cl_client *client)
{
    struct cluster *cluster = client->cluster;
    const struct cl_workload *workload = client->workload;
    uint64_t appends = workload->append_weight;
    uint64_t reads = workload->get_weight + workload->scan_weight + workload->number_weight;
    look_around(client);
    for (uint64_t count = prng_range(&client->prng, 1, workload->batch);
         count > 0 && cluster->ops < cluster->swarm.ops && client->request_count < workload->window;
         count--) {
        cluster->ops++;
        bool append = prng_below(&client->prng, appends + reads) < appends;
        client_send(client, append ? request_invent_append(client) : request_invent_read(client));
    }
}

/* Now and then it reaches a single replica for a while, whatever that one knows. */
static void look_around(struct cl_client *client)
{
    const struct bucket_config *config = &client->cluster->swarm.config;
    if (prng_chance(&client->prng, client->workload->alone_chance))
        netd_reach(client, config->replicas[prng_below(&client->prng, config->replica_count)]);
    else if (client->netd.only != CL_NO_NODE)
        netd_reach(client, CL_NO_NODE);
}

/* --- requests --- */

void client_send(struct cl_client *client, struct cl_request *request)
{
    if (request == NULL)
        return;
    ASSERT(client->request_count < CL_REQUESTS_MAX);
    client->requests[client->request_count++] = request;
    submit(request);
}

static bool is_behind_held(const struct cl_request *request)
{
    for (struct cl_request **at = request->client->requests; *at != request; at++) {
        if ((*at)->is_held)
            return true;
    }
    return false;
}

static void submit(struct cl_request *request)
{
    struct cl_client *client = request->client;
    const bool is_stamped = request->tx != NO_TX && cl_has(client->cluster, CL_ORDER);
    request->is_held = is_stamped && (!positions_have_room(client) || is_behind_held(request));
    request->waits = request->is_held;
    if (request->waits)
        return;
    struct tx *tx = is_stamped ? client->model->txs[request->tx] : NULL;
    if (tx != NULL && !request->unknown && !tx->acked)
        tx->causes = positions_causes(client);
    if (tx != NULL && tx->condition_count > 0) /* later ones overtake it while its netd reads */
        tx->causes.number = 0;
    /* It is also sent with given ids, for which the bucket must ignore it. */
    if (request->tx != NO_TX)
        request->call.msg.u.append_req.drawn_after =
            router_reached(client->netd.router, client->netd.bucket);
    request->asked_ns = client_now(client);
    request->call.done = on_answer;
    request->call.deadline_ms = netd_now_ms(client) + client->workload->patience_ns / MS;
    netd_submit(client, &request->call);
}

static void on_answer(struct call *call, const struct msg *reply)
{
    struct cl_request *request = (struct cl_request *)call;
    struct cl_client *client = request->client;
    oracle_on_told(client->cluster->oracle, client->index, &call->msg, reply, request->least);
    freshness_check(request, reply);
    positions_on_answer(client, reply);
    bool again =
        request->tx != NO_TX ? on_append_answer(request, reply) : on_read_answer(request, reply);
    request->waits = again && reply->tag == TAG_fail_reply;
    if (!again)
        end_request(request);
    else if (!request->waits)
        submit(request);
}

/* A client that is told "nothing was stored" believes it: the oracle fails where that isn't true.
 * If the outcome is unknown, the client sends the same events with the same ids until it knows. A
 * bucket that can't read its ids doesn't tell. */
static bool on_append_answer(struct cl_request *request, const struct msg *reply)
{
    struct cl_client *client = request->client;
    struct msg_append_req *req = &request->call.msg.u.append_req;
    if (reply->tag == TAG_append_reply) {
        const uint64_t watermark = reply->u.append_reply.first_sequence + req->count;
        if (reply->u.append_reply.count > 0) {
            saw(request, watermark);
            freshness_on_ack(client, client->model->txs[request->tx], watermark);
        }
        return false;
    }
    enum err err = (enum err)reply->u.fail_reply.error;
    if (err == ERR_CHANGED && reply->u.fail_reply.watermark > 0)
        saw(request, reply->u.fail_reply.watermark);
    if (PLANTED(&client->cluster->swarm.config, PLANT_UNKNOWN_AS_REFUSED))
        return false;
    if (err_class(err) == ERR_CLASS_UNKNOWN) {
        request->unknown = true;
        client->model->txs[request->tx]->causes.number = 0;
        req->flags = APPEND_GIVEN_ID | (req->flags & APPEND_DELETES);
        oracle_on_resend(client->cluster->oracle, request->tx);
    }
    bool told = err_class(err) == ERR_CLASS_NONE && err != ERR_READ && err != ERR_CORRUPT;
    return request->unknown && !told;
}

static bool on_read_answer(struct cl_request *request, const struct msg *reply)
{
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    if (reply->tag == TAG_fail_reply)
        return request->final;
    if (reply->tag == TAG_streams_reply)
        return false;
    bool events = reply->tag == TAG_events_reply;
    saw(request, events ? chunk->watermark : reply->u.number_reply.watermark);
    const struct msg *asked = &request->call.msg;
    if (asked->tag == TAG_scan_partition_req && asked->u.scan_partition_req.by_position)
        tags_on_page(request, chunk);
    return events && chunk->more && go_on(request, chunk);
}

static void saw(struct cl_request *request, uint64_t watermark)
{
    if (request->session != NULL)
        session_saw(request->session, request->partition, watermark);
}

/* The next chunk of a scan, as netd/commands/read.c asks for it: cut at the same watermark. */
static bool go_on(struct cl_request *request, const struct msg_events_reply *chunk)
{
    struct msg *msg = &request->call.msg;
    request->least = chunk->watermark;
    request->demand.least = 0; /* the first chunk has decided how fresh the scan is */
    if (msg->tag == TAG_scan_stream_req) {
        struct msg_scan_stream_req *scan = &msg->u.scan_stream_req;
        scan->from = chunk->next;
        scan->need = scan->watermark = chunk->watermark;
        scan->count -= chunk->count;
        return scan->count > 0;
    }
    struct msg_scan_partition_req *scan = &msg->u.scan_partition_req;
    scan->from = chunk->next;
    scan->need = scan->watermark = chunk->watermark;
    scan->count -= chunk->count;
    if (scan->by_position && request->client->finish != FINISH_NOT)
        scan->bytes = SCAN_CHUNK_BYTES; /* thousands of tiny pages would outlast the run */
    return scan->count > 0;
}

static void end_request(struct cl_request *request)
{
    struct cl_client *client = request->client;
    uint32_t at = 0;
    while (client->requests[at] != request)
        at++;
    router_cancel(client->netd.router, &request->call);
    client->request_count--;
    memmove(&client->requests[at], &client->requests[at + 1],
            (client->request_count - at) * sizeof client->requests[0]);
    buf_release(&request->events);
    buf_release(&request->guards);
    buf_release(&request->acks);
    buf_release(&request->deletes);
    buf_release(&request->conditions);
    free(request);
}
