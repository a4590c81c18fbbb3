/* Chooses the consistency level of each simulated read, and checks that its reply is fresh enough.
 *
 * When a read is made, it gets a demand: the least number of its partition's events (a watermark)
 * that the reply must reflect. At the level NODE, that covers the relevant writes that the same
 * node has acknowledged, also before its netd, the process that serves clients, restarted. ANY
 * demands nothing. At LINEARIZABLE, it covers all that the bucket has committed. A reply below its
 * demand fails the run, unless freshness_is_owed excuses it. Many acknowledgements are followed by
 * a read at once, when a stale reply is likeliest. */
#include "tests/sim/planted/planted.h"
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"

/* netd's router may see a time as old as its last tick. */
#define TICK_SLACK_NS (60 * MS)
/* A stale read is likeliest right after an acknowledgement. */
#define FOLLOW_UP_CHANCE 400000U
#define RESTART_CHANCE   200000U
#define LATEST_CHANCE    200000U
#define STRICT_CHANCE    100000U

static void follow_up(void *ctx, uint64_t stream);
static enum consistency draw_consistency(struct cl_client *client);
static struct cl_demand demand_of(const struct cl_client *client, enum consistency consistency,
                                  uint32_t partition, uint64_t acked);
static uint64_t acked_of_stream(const struct cl_client *client, uint32_t stream);
static bool is_recent(const struct cl_client *client, const struct cl_demand *demand);
static const char *promised(const struct cl_demand *demand);

/* The users' view of a partition is kept with the first of its streams. */
static uint32_t place_of(const struct cl_client *client, uint32_t partition)
{
    uint32_t stream = 0;
    while (client->model->streams[stream].partition != partition)
        stream++;
    return stream;
}

/* A strict client makes only linearizable reads. PLANTED, here and below, is true in a run with
 * that deliberate bug, which the checks must find. */
void freshness_init(struct cl_client *client)
{
    struct cl_freshness *own = &client->freshness;
    own->prng = (struct prng){.state = client->prng.state * 3};
    own->is_strict = prng_chance(&own->prng, STRICT_CHANCE) ||
                     PLANTED(&client->cluster->swarm.config, PLANT_ROUND_JOINED);
}

/* Records an acknowledged write, after which its partition has `watermark` events. `new_stream` is
 * the index plus 1 of a stream that the node has just acknowledged for the first time, or 0. */
void freshness_on_ack(struct cl_client *client, const struct tx *tx, uint64_t watermark)
{
    struct cl_freshness *own = &client->freshness;
    struct cl_acked *acked = &own->partitions[place_of(client, tx->partition)];
    const uint32_t stream = tx->events[0].stream;
    if (own->streams[stream] == 0)
        own->new_stream = stream + 1;
    if (watermark > acked->last)
        acked->raised_ns = client_now(client);
    acked->last = max_u64(acked->last, watermark);
    if (tx->deletes)
        acked->deleted = max_u64(acked->deleted, watermark);
    for (uint32_t i = 0; i < tx->count; i++)
        own->streams[tx->events[i].stream] = max_u64(own->streams[tx->events[i].stream], watermark);
    own->last_tx = tx->index;
    own->last_tx_end = watermark;
    if (client->cluster->swarm.nodes > 1 &&
        (own->new_stream != 0 || prng_chance(&own->prng, FOLLOW_UP_CHANCE)))
        sched_after(&client->cluster->sched, 1, follow_up, client, stream);
}

/* Another user of the node looks at the stream, perhaps through a new netd. If the stream is new,
 * it asks for the list of streams. Seeds with a global order (CL_ORDER) restart netd in
 * cl_positions.c instead. */
static void follow_up(void *ctx, uint64_t stream)
{
    struct cl_client *client = ctx;
    struct cluster *cluster = client->cluster;
    struct prng *prng = &client->freshness.prng;
    const bool is_new = client->freshness.new_stream == stream + 1;
    client->freshness.new_stream = 0;
    if (cluster->over || client->finish != FINISH_NOT ||
        client->request_count >= client->workload->window)
        return;
    if (cl_has(cluster, CL_NETD) && !cl_has(cluster, CL_ORDER) && !cl_has(cluster, CL_GROW) &&
        client->request_count == 0 && !client->worker.asks && prng_chance(prng, RESTART_CHANCE)) {
        client_restart_netd(client);
        cl_links_dial(cluster, client->index);
    }
    if (is_new)
        client_send(client, request_new_list(client, (uint32_t)stream));
    else if (prng_chance(prng, LATEST_CHANCE))
        subscription_begin_anew(&client->subscriptions[prng_below(prng, 2)]);
    else
        client_send(client, request_invent_read_of(client, (uint32_t)stream));
    netd_flush(client);
}

/* The relevant writes are those to the stream for a read of a stream, and all for a read of the
 * partition. For a read by event id (get_req), only the last acknowledged transaction is tracked.
 * Deletions in the partition always count. A READ_STRONG read goes to the leader, and gets no
 * demand here. */
void freshness_choose(struct cl_request *request, uint32_t stream, uint32_t tx)
{
    struct cl_client *client = request->client;
    const struct cl_freshness *own = &client->freshness;
    const struct cl_acked *acked = &own->partitions[place_of(client, request->partition)];
    const enum msg_tag tag = request->call.msg.tag;
    uint64_t least = acked_of_stream(client, stream);
    if (tag == TAG_get_req)
        least = max_u64(acked->deleted, tx == own->last_tx ? own->last_tx_end : 0);
    else if (tag == TAG_sequence_req || tag == TAG_scan_partition_req)
        least = acked->last;
    const enum consistency consistency = draw_consistency(client);
    request->stream = stream;
    if (request->mode == READ_STRONG)
        return;
    request->demand = demand_of(client, consistency, request->partition, least);
    request->call.consistency = consistency;
    if (consistency == CONSISTENCY_NODE &&
        PLANTED(&client->cluster->swarm.config,
                tag == TAG_streams_req ? PLANT_NO_WITNESS : PLANT_ACKS_FORGOTTEN))
        request->call.consistency = CONSISTENCY_ANY;
}

/* Sets the demands of a subscription that begins with new events: it must begin after these. */
enum consistency freshness_choose_start(struct cl_subscription *sub)
{
    struct cl_client *client = sub->client;
    const enum consistency consistency = draw_consistency(client);
    for (uint32_t i = 0; i < sub->source_count; i++) {
        struct cl_source *source = &sub->sources[i];
        const uint64_t least =
            sub->of_streams
                ? acked_of_stream(client, source->stream)
                : client->freshness.partitions[place_of(client, source->partition)].last;
        source->demand = demand_of(client, consistency, source->partition, least);
    }
    return PLANTED(&client->cluster->swarm.config, PLANT_LATEST_FROM_HUB) ? CONSISTENCY_ANY
                                                                          : consistency;
}

/* A single node reads at the level ANY, as netd's connections do there. In a cluster some reads
 * have that level too, like those that netd itself makes. */
static enum consistency draw_consistency(struct cl_client *client)
{
    static const enum consistency levels[] = {CONSISTENCY_ANY, CONSISTENCY_NODE, CONSISTENCY_NODE,
                                              CONSISTENCY_LINEARIZABLE};
    if (client->cluster->swarm.nodes == 1)
        return CONSISTENCY_ANY;
    if (client->freshness.is_strict)
        return CONSISTENCY_LINEARIZABLE;
    return levels[prng_below(&client->freshness.prng, sizeof levels / sizeof levels[0])];
}

static struct cl_demand demand_of(const struct cl_client *client, enum consistency consistency,
                                  uint32_t partition, uint64_t acked)
{
    struct cl_demand demand = {
        .consistency = consistency,
        .raised_ns = client->freshness.partitions[place_of(client, partition)].raised_ns};
    if (consistency == CONSISTENCY_LINEARIZABLE)
        demand.least = oracle_committed(client->cluster->oracle, partition);
    else if (consistency == CONSISTENCY_NODE)
        demand.least = acked;
    return demand;
}

static uint64_t acked_of_stream(const struct cl_client *client, uint32_t stream)
{
    const uint32_t place = place_of(client, client->model->streams[stream].partition);
    return max_u64(client->freshness.streams[stream], client->freshness.partitions[place].deleted);
}

/* --- checks --- */

/* Tells whether a reply must meet its demand now. Only a replica without a quorum may lack what its
 * node has acknowledged, and not within three election timeouts of that. `may_be_stale` means that
 * the reply is flagged as from such a replica, or is of a kind without that flag. Nothing is owed
 * once the only replica has lost events for good (`crippled`). */
bool freshness_is_owed(const struct cl_client *client, const struct cl_demand *demand,
                       bool may_be_stale)
{
    return demand->least > 0 && !client->cluster->crippled &&
           (demand->consistency == CONSISTENCY_LINEARIZABLE || !may_be_stale ||
            is_recent(client, demand));
}

static bool is_recent(const struct cl_client *client, const struct cl_demand *demand)
{
    return client_now(client) + TICK_SLACK_NS <
           demand->raised_ns + (3 * client->cluster->swarm.config.election_timeout_ns);
}

/* A page of the list of streams must have the request's stream, if that has events below the demand
 * and belongs on the page. */
static void check_list(const struct cl_request *request, const struct msg_streams_reply *reply)
{
    const struct cl_client *client = request->client;
    struct cluster *cluster = client->cluster;
    const struct model *model = client->model;
    const struct cl_demand *demand = &request->demand;
    if (freshness_is_owed(client, demand, true) && !cl_has(cluster, CL_DELETE) &&
        model->partitions[request->partition].known >= demand->least &&
        model_stream_count(model, request->stream, demand->least) > 0 &&
        oracle_page_lacks(cluster->oracle, request->stream, request->call.msg.u.streams_req.from,
                          reply))
        trace_fail(&cluster->trace, "[fresh reads] client %u isn't listed %s, which %s",
                   client->index, model->streams[request->stream].name, promised(demand));
}

/* A linearizable read must see every committed transaction over several keys, even one whose events
 * aren't stored in this partition yet. This hands the reads that reach a stream's end to
 * cl_oracle_serial.c, which checks that. */
static void note_stream_read(const struct cl_request *request, uint64_t watermark)
{
    const struct cl_client *client = request->client;
    const struct msg *msg = &request->call.msg;
    const struct msg_scan_stream_req *scan = &msg->u.scan_stream_req;
    const bool sees_end = msg->tag == TAG_version_req ||
                          (msg->tag == TAG_scan_stream_req && scan->watermark == UINT64_MAX &&
                           (scan->reverse ? scan->from : scan->to) == UINT64_MAX);
    if (sees_end && cl_has(client->cluster, CL_TRANSACTIONS) &&
        (request->mode == READ_STRONG || client->cluster->swarm.nodes == 1 ||
         request->demand.consistency == CONSISTENCY_LINEARIZABLE))
        oracle_on_stream_read(client->cluster->oracle, request->stream, watermark,
                              request->asked_ns, UINT64_MAX);
}

void freshness_check(const struct cl_request *request, const struct msg *reply)
{
    const struct cl_client *client = request->client;
    const struct cl_demand *demand = &request->demand;
    const bool has_events = reply->tag == TAG_events_reply;
    if (reply->tag == TAG_streams_reply)
        check_list(request, &reply->u.streams_reply);
    if (!has_events && reply->tag != TAG_number_reply)
        return;
    const uint64_t watermark =
        has_events ? reply->u.events_reply.watermark : reply->u.number_reply.watermark;
    const uint64_t stale = has_events ? reply->u.events_reply.stale : reply->u.number_reply.stale;
    note_stream_read(request, watermark);
    if (watermark < demand->least && freshness_is_owed(client, demand, stale != 0))
        trace_fail(&client->cluster->trace,
                   "[fresh reads] client %u: a %s sees %lu events of p%u, and not all of the %lu "
                   "that %s",
                   client->index, msg_name(request->call.msg.tag), watermark, request->partition,
                   demand->least, promised(demand));
}

static const char *promised(const struct cl_demand *demand)
{
    return demand->consistency == CONSISTENCY_LINEARIZABLE ? "the bucket had committed"
                                                           : "its node had acknowledged";
}
