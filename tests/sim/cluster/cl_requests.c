/* Requests that simulated users make up. */
#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"
#include "tests/sim/cluster/cl_client_internal.h"

static struct cl_request *new_request(struct cl_client *client, uint32_t partition, uint32_t tx);
static struct tx *invent_deletion(struct cl_client *client);
static void fill_event(struct cl_client *client, struct tx *tx, uint32_t i, uint32_t stream);
static void draw_expectation(struct cl_client *client, const struct tx *tx, uint32_t i);
static void draw_guards(struct cl_client *client, struct tx *tx);
static void add_guard(struct cl_client *client, struct tx *tx, uint32_t stream);
static uint64_t remembered_length(struct cl_client *client, uint32_t stream);
static uint32_t add_bytes(struct cl_client *client, struct tx *tx, uint32_t len);
static struct tx *copy_with_other_content(struct cl_client *client, const struct tx *original);
static struct tx *draw_acked(struct cl_client *client);
static bool is_under_way(const struct cl_client *client, uint32_t tx);
static struct cl_request *new_read(struct cl_client *client, uint32_t partition);
/* About a partition, a stream, or all of them. */
static void ask_state(struct cl_request *request, uint32_t index);
static void ask_events(struct cl_request *request, uint32_t index);

static struct cl_request *new_request(struct cl_client *client, uint32_t partition, uint32_t tx)
{
    struct cl_request *request = calloc(1, sizeof *request);
    ASSERT(request != NULL);
    *request = (struct cl_request){.client = client, .partition = partition, .tx = tx};
    return request;
}

/* --- appends --- */

struct cl_request *request_invent_append(struct cl_client *client)
{
    const struct cl_workload *workload = client->workload;
    struct prng *prng = &client->prng;
    struct tx *tx = draw_acked(client);
    /* A client repeats what was acknowledged long ago, to another client perhaps. */
    if (tx != NULL && prng_chance(prng, workload->repeat_chance))
        return is_under_way(client, tx->index) ? NULL
                                               : request_new_append(client, tx, APPEND_GIVEN_ID);
    if (tx != NULL && !tx->deletes && prng_chance(prng, workload->copy_chance))
        return request_new_append(client, copy_with_other_content(client, tx), APPEND_GIVEN_ID);
    if (workload->delete_chance > 0 && prng_chance(prng, workload->delete_chance))
        return request_new_append(client, invent_deletion(client), 0);
    uint64_t flags = prng_chance(prng, workload->given_chance) ? APPEND_GIVEN_ID : 0;
    return request_new_append(client, request_invent_tx(client), flags);
}

struct cl_request *request_new_append(struct cl_client *client, const struct tx *tx, uint64_t flags)
{
    struct cl_request *request = new_request(client, tx->partition, tx->index);
    request->session = &client->sessions[prng_below(&client->prng, client->workload->sessions)];
    request_pack_events(client, tx, &request->events);
    request_pack_guards(client, tx, &request->guards);
    delete_pack_asks(client->model, tx, &request->deletes);
    tags_pack_conditions(tx, &request->conditions);
    if (tx->deletes)
        flags |= APPEND_DELETES;
    request->call.bytes = (uint32_t)request->events.len;
    request->call.msg = (struct msg){.tag = TAG_append_req,
                                     .u.append_req = {.flags = flags,
                                                      .partition = tx->partition,
                                                      .partition_key = tx->key,
                                                      .transaction_id = tx->id,
                                                      .count = tx->count,
                                                      .events = buf_span(&request->events),
                                                      .guards = buf_span(&request->guards),
                                                      .deletes = buf_span(&request->deletes)}};
    request->call.msg.u.append_req.conditions = buf_span(&request->conditions);
    if (client->cluster->swarm.faults[CL_TRANSACTIONS])
        request->call.msg.u.append_req.connection =
            (uint64_t)(request->session - client->sessions) + 1;
    return request;
}

void request_pack_guards(const struct cl_client *client, const struct tx *tx, struct buf *out)
{
    for (uint32_t i = 0; i < tx->guard_count; i++) {
        const struct model_stream *stream = &client->model->streams[tx->guards[i].stream];
        rec_pack_guard(out, &(struct rec_guard){.stream = span_of(stream->name, stream->name_len),
                                                .length = tx->guards[i].length,
                                                .gone = tx->guards[i].gone});
    }
}

void request_pack_events(const struct cl_client *client, const struct tx *tx, struct buf *out)
{
    for (uint32_t i = 0; i < tx->count; i++) {
        const struct tx_event *event = &tx->events[i];
        const struct model_stream *stream = &client->model->streams[event->stream];
        rec_pack_new_event(out,
                           &(struct rec_new_event){
                               .event_id = event->id,
                               .expect = event->expect,
                               .expect_version = event->expect_version,
                               .timestamp_ms = event->timestamp_ms,
                               .stream = span_of(stream->name, stream->name_len),
                               .name = tx_bytes(tx, event->name_at, event->name_len),
                               .metadata = tx_bytes(tx, event->metadata_at, event->metadata_len),
                               .payload = tx_bytes(tx, event->payload_at, event->payload_len),
                               .tags = tx_bytes(tx, event->tags_at, event->tags_len)});
    }
}

static struct tx *draw_acked(struct cl_client *client)
{
    struct model *model = client->model;
    if (model->tx_count == 0)
        return NULL;
    struct tx *tx = model->txs[prng_below(&client->prng, model->tx_count)];
    return tx->acked && tx->copy_of == NO_TX && !tx_is_part(tx) ? tx : NULL;
}

static bool is_under_way(const struct cl_client *client, uint32_t tx)
{
    for (uint32_t i = 0; i < client->request_count; i++) {
        if (client->requests[i]->tx == tx)
            return true;
    }
    return false;
}

struct tx *request_invent_tx(struct cl_client *client)
{
    uint64_t stream = prng_below(&client->prng, client->model->written_count);
    return request_invent_tx_of(client, (uint32_t)stream);
}

static struct tx *invent_deletion(struct cl_client *client)
{
    struct model *model = client->model;
    uint32_t stream = (uint32_t)prng_below(&client->prng, model->written_count);
    uint32_t deletions = model_deletions_of(model, model->streams[stream].partition);
    struct tx *tx = model_add_tx(model, deletions, 1);
    fill_event(client, tx, 0, deletions);
    delete_invent(client, tx, stream);
    return tx;
}

struct tx *request_invent_watch(struct cl_client *client, uint32_t stream)
{
    struct tx *tx = model_add_tx(client->model, stream, 0);
    tags_add_conditions(client, tx, stream);
    if (tx->condition_count == 0 || prng_chance(&client->prng, client->workload->guard_chance))
        add_guard(client, tx, stream);
    return tx;
}

struct tx *request_invent_tx_of(struct cl_client *client, uint32_t stream)
{
    return request_invent_small_tx(client, stream, MODEL_TX_EVENTS_MAX);
}

struct tx *request_invent_small_tx(struct cl_client *client, uint32_t stream, uint32_t events_max)
{
    struct model *model = client->model;
    const struct cl_workload *workload = client->workload;
    const struct bucket_config *config = &client->cluster->swarm.config;
    struct prng *prng = &client->prng;
    uint32_t count = 1;
    if (prng_chance(prng, workload->multi_chance))
        count = (uint32_t)prng_range(prng, 1, min_u64(workload->tx_events_max, events_max));
    struct tx *tx = model_add_tx(model, stream, count);
    uint64_t bytes = 0;
    tags_add_conditions(client, tx, stream);
    for (uint32_t i = 0; i < count; i++) {
        /* Any stream under the same key. */
        uint32_t other = (uint32_t)prng_below(prng, model->stream_count);
        bool same_key = model->streams[other].partition == tx->partition &&
                        uuid_equal(&model->streams[other].key, &tx->key);
        fill_event(client, tx, i, same_key ? other : stream);
        tags_add_to_event(client, tx, i);
        if (workload->delete_chance > 0)
            delete_prepare_event(client, tx, i);
        bytes += tx->events[i].payload_len + tx->events[i].metadata_len + tx->events[i].name_len +
                 tx->events[i].tags_len + model->streams[tx->events[i].stream].name_len;
    }
    if (bytes > config->transaction_bytes_max)
        tx->invalid = true;
    if (prng_chance(prng, workload->guard_chance))
        draw_guards(client, tx);
    if (prng_chance(prng, workload->invalid_chance)) {
        struct tx_event *event = &tx->events[prng_below(prng, count)];
        tx->invalid = true;
        if (prng_chance(prng, 500000))
            event->timestamp_ms = UINT64_MAX / 1000;
        else
            event->id.bytes[8] ^= 0x20; /* the hash of another key */
    }
    return tx;
}

static void fill_event(struct cl_client *client, struct tx *tx, uint32_t i, uint32_t stream)
{
    const struct cl_workload *workload = client->workload;
    const struct bucket_config *config = &client->cluster->swarm.config;
    struct prng *prng = &client->prng;
    struct tx_event *event = &tx->events[i];
    uint8_t head[8];
    uint64_t now_ms = NODE_EPOCH_MS + client_now(client) / MS;
    prng_fill(prng, head, sizeof head);
    if (!prng_chance(prng, 100000)) {
        for (unsigned k = 0; k < 6; k++)
            head[k] = (uint8_t)(now_ms >> (40 - 8 * k));
        head[6] = (uint8_t)(0x70 | (head[6] & 0xf));
    }
    event->id = model_event_id(tx, i, head);
    event->stream = stream;
    event->timestamp_ms = prng_chance(prng, 50000) ? prng_below(prng, UINT64_MAX / MS) : now_ms;
    draw_expectation(client, tx, i);
    event->name_len = (uint32_t)prng_below(prng, prng_chance(prng, 50000) ? 256 : 12);
    event->name_at = add_bytes(client, tx, event->name_len);
    event->metadata_len = prng_chance(prng, 300000) ? (uint32_t)prng_below(prng, 100) : 0;
    event->metadata_at = add_bytes(client, tx, event->metadata_len);
    bool big = prng_chance(prng, workload->big_chance);
    event->payload_len = (uint32_t)prng_below(prng, big ? workload->payload_max + 1 : 80);
    if (prng_chance(prng, workload->invalid_chance))
        event->payload_len = (uint32_t)config->event_bytes_max + 1;
    event->payload_at = add_bytes(client, tx, event->payload_len);
    if (event->metadata_len + event->payload_len > config->event_bytes_max)
        tx->invalid = true;
}

/* Exact versions by what is known of the stream; where others write to it too that is soon wrong.
 */
static void draw_expectation(struct cl_client *client, const struct tx *tx, uint32_t i)
{
    const struct cl_workload *workload = client->workload;
    struct prng *prng = &client->prng;
    struct tx_event *event = &tx->events[i];
    uint64_t before = remembered_length(client, event->stream);
    for (uint32_t k = 0; k < i; k++)
        before += tx->events[k].stream == event->stream;
    if (!prng_chance(prng, workload->exact_chance)) {
        event->expect = prng_chance(prng, 900000) ? EXPECT_ANY : EXPECT_EXISTS;
    } else if (prng_chance(prng, workload->wrong_chance)) {
        event->expect = prng_chance(prng, 500000) ? EXPECT_EMPTY : EXPECT_VERSION;
        event->expect_version = prng_chance(prng, 500000) ? before : prng_next(prng);
    } else {
        event->expect = before == 0 ? EXPECT_EMPTY : EXPECT_VERSION;
        event->expect_version = before == 0 ? 0 : before - 1;
    }
}

/* Streams under its key, whether it writes to them or not. */
static void draw_guards(struct cl_client *client, struct tx *tx)
{
    const struct model *model = client->model;
    struct prng *prng = &client->prng;
    for (uint32_t i = 0; i < MODEL_GUARDS_MAX; i++) {
        uint32_t stream = (uint32_t)prng_below(prng, model->stream_count);
        if (prng_chance(prng, 500000))
            stream = tx->events[prng_below(prng, tx->count)].stream;
        if (uuid_equal(&model->streams[stream].key, &tx->key))
            add_guard(client, tx, stream);
    }
}

static void add_guard(struct cl_client *client, struct tx *tx, uint32_t stream)
{
    uint64_t length = remembered_length(client, stream);
    if (prng_chance(&client->prng, client->workload->outdated_chance))
        length -= min_u64(length, prng_range(&client->prng, 1, 3));
    bool gone = length > 0 && model_stream_first(client->model, stream, NEVER - 1) == length;
    tx->guards[tx->guard_count++] = (struct tx_guard){stream, length, gone};
}

/* As far as it is known. A pipeline counts on what it has sent before. */
static uint64_t remembered_length(struct cl_client *client, uint32_t stream)
{
    const struct model *model = client->model;
    uint64_t length = model_stream_known(model, stream);
    for (uint32_t i = 0; i < client->request_count && prng_chance(&client->prng, 800000); i++) {
        if (client->requests[i]->tx == NO_TX)
            continue;
        const struct tx *sent = model->txs[client->requests[i]->tx];
        for (uint32_t k = 0; k < sent->count && !sent->placed && !sent->invalid; k++)
            length += sent->events[k].stream == stream;
    }
    return length;
}

/* Half of it compresses. */
static uint32_t add_bytes(struct cl_client *client, struct tx *tx, uint32_t len)
{
    uint32_t at = (uint32_t)tx->bytes.len;
    if (len == 0)
        return at;
    uint8_t *place = buf_extend(&tx->bytes, len);
    if (prng_chance(&client->prng, 500000)) {
        prng_fill(&client->prng, place, len);
    } else {
        uint8_t first = (uint8_t)prng_next(&client->prng);
        for (uint32_t i = 0; i < len; i++)
            place[i] = (uint8_t)(first + i % 7);
    }
    return at;
}

/* One event's id is taken from the original, the content isn't. */
static struct tx *copy_with_other_content(struct cl_client *client, const struct tx *original)
{
    struct model *model = client->model;
    struct tx *tx = tags_copy_with_others(client, original);
    if (tx != NULL)
        return tx;
    uint32_t stream = original->events[0].stream, index = original->index;
    uint32_t count = (uint32_t)prng_range(&client->prng, 1, 3);
    /* Of a deleted event only the id can be compared: alone, it would be a repetition. */
    count += count == 1 && client->workload->delete_chance > 0;
    tx = model_add_tx(model, stream, count);
    original = model->txs[index];
    tx->copy_of = index;
    for (uint32_t i = 0; i < count; i++) {
        fill_event(client, tx, i, stream);
        tx->events[i].expect = EXPECT_ANY;
    }
    tx->invalid = false;
    for (uint32_t i = 0; i < count; i++)
        tx->events[i].payload_len = tx->events[i].payload_len > 50 ? 50 : tx->events[i].payload_len;
    uint32_t taken = (uint32_t)prng_below(&client->prng, count);
    tx->events[taken].id = original->events[prng_below(&client->prng, original->count)].id;
    tx->events[taken].name_len = 0;
    tx->events[taken].name_at = add_bytes(client, tx, 255);
    tx->events[taken].name_len = 255;
    return tx;
}

/* --- reads --- */

/* What each read asks of the replica that answers it. */
#define DEMAND                                                                                     \
    .partition = request->partition, .mode = request->mode,                                        \
    .need = request->mode == READ_STRONG ? 0 : request->least

struct cl_request *request_invent_read(struct cl_client *client)
{
    const struct cl_workload *workload = client->workload;
    const struct model *model = client->model;
    struct prng *prng = &client->prng;
    uint64_t gets = workload->get_weight, scans = workload->scan_weight;
    uint64_t draw = prng_below(prng, gets + scans + workload->number_weight);
    uint32_t stream = (uint32_t)prng_below(prng, model->stream_count);
    if (draw >= gets) {
        struct cl_request *request = new_read(client, model->streams[stream].partition);
        if (draw < gets + scans)
            ask_events(request, stream);
        else
            ask_state(request, stream);
        freshness_choose(request, stream, NO_TX);
        return request;
    }
    if (model->tx_count == 0)
        return NULL;
    const struct tx *tx = model->txs[prng_below(prng, model->tx_count)];
    if (tx->invalid || tx->copy_of != NO_TX || tx->count == 0)
        return NULL;
    struct cl_request *request = new_read(client, tx->partition);
    request->call.msg =
        (struct msg){.tag = TAG_get_req,
                     .u.get_req = {DEMAND, .event_id = tx->events[prng_below(prng, tx->count)].id}};
    freshness_choose(request, tx->events[0].stream, tx->index);
    return request;
}

struct cl_request *request_invent_read_of(struct cl_client *client, uint32_t stream)
{
    struct cl_request *request = new_read(client, client->model->streams[stream].partition);
    if (prng_chance(&client->prng, 400000))
        ask_events(request, stream);
    else
        ask_state(request, stream);
    freshness_choose(request, stream, NO_TX);
    return request;
}

struct cl_request *request_new_list(struct cl_client *client, uint32_t stream)
{
    struct cl_request *request =
        new_request(client, client->model->streams[stream].partition, NO_TX);
    request->call.msg =
        (struct msg){.tag = TAG_streams_req, .u.streams_req.count = 2 * MODEL_STREAMS_MAX};
    freshness_choose(request, stream, NO_TX);
    return request;
}

static struct cl_request *new_read(struct cl_client *client, uint32_t partition)
{
    const struct cl_workload *workload = client->workload;
    struct prng *prng = &client->prng;
    struct cl_request *request = new_request(client, partition, NO_TX);
    if (!prng_chance(prng, workload->new_session_chance)) {
        request->session = &client->sessions[prng_below(prng, workload->sessions)];
        request->least = session_need(request->session, partition);
    }
    if (prng_chance(prng, workload->strong_chance)) {
        request->mode = READ_STRONG;
        request->least = oracle_committed(client->cluster->oracle, partition);
    }
    return request;
}

static void ask_state(struct cl_request *request, uint32_t index)
{
    const struct model_stream *stream = &request->client->model->streams[index];
    struct prng *prng = &request->client->prng;
    struct msg *msg = &request->call.msg;
    switch (prng_below(prng, 3)) {
    case 0:
        *msg = (struct msg){.tag = TAG_sequence_req, .u.sequence_req = {DEMAND}};
        return;
    case 1:
        *msg = (struct msg){.tag = TAG_version_req,
                            .u.version_req = {DEMAND, .partition_key = stream->key,
                                              .stream = span_of(stream->name, stream->name_len)}};
        return;
    default:
        *msg = (struct msg){
            .tag = TAG_streams_req,
            .u.streams_req = {
                .from = prng_chance(prng, 500000) ? 0 : prng_next(prng) >> (64 - STREAM_HASH_BITS),
                .count = prng_range(prng, 1, 2 * MODEL_STREAMS_MAX),
                .mode = request->mode}};
    }
}

static void ask_events(struct cl_request *request, uint32_t index)
{
    struct prng *prng = &request->client->prng;
    const struct model *model = request->client->model;
    const struct model_stream *stream = &model->streams[index];
    bool partition = prng_chance(prng, 500000), reverse = prng_chance(prng, 500000);
    uint64_t there = partition ? model->partitions[request->partition].watermark
                               : model_stream_known(model, index);
    uint64_t low = prng_chance(prng, 300000) ? 0 : prng_below(prng, there + 2);
    uint64_t high = prng_chance(prng, 400000) ? UINT64_MAX : low + prng_below(prng, there + 2);
    if (prng_chance(prng, 30000))
        high = low > 0 ? low - 1 : 0; /* an empty range */
    uint64_t count = prng_chance(prng, 300000) ? 200 : prng_range(prng, 1, 20);
    uint64_t bytes = prng_chance(prng, 300000) ? SCAN_CHUNK_BYTES : prng_range(prng, 1, 4000);
    const struct filter *filter = NULL;
    if (prng_chance(&request->client->filter_prng, 300000))
        filter = tags_invent_filter(request->client, &request->client->filter_prng);
#define RANGE                                                                                      \
    .from = reverse ? high : low, .to = reverse ? low : high, .reverse = reverse, .count = count,  \
    .bytes = bytes, .watermark = UINT64_MAX,                                                       \
    .filter = filter != NULL ? filter->packed : (struct span)                                      \
    {                                                                                              \
        0                                                                                          \
    }
    struct msg *msg = &request->call.msg;
    if (partition)
        *msg = (struct msg){.tag = TAG_scan_partition_req, .u.scan_partition_req = {DEMAND, RANGE}};
    else
        *msg =
            (struct msg){.tag = TAG_scan_stream_req,
                         .u.scan_stream_req = {DEMAND, RANGE, .partition_key = stream->key,
                                               .stream = span_of(stream->name, stream->name_len)}};
#undef RANGE
}

struct cl_request *request_new_scan(struct cl_client *client, uint32_t stream,
                                    const struct msg_scan_partition_req *scan)
{
    struct cl_request *request = new_read(client, client->model->streams[stream].partition);
    const struct msg_scan_partition_req demand = {DEMAND};
    struct msg_scan_partition_req *own = &request->call.msg.u.scan_partition_req;
    request->call.msg.tag = TAG_scan_partition_req;
    *own = *scan;
    own->partition = demand.partition;
    own->mode = demand.mode;
    own->need = demand.need;
    freshness_choose(request, stream, NO_TX);
    return request;
}

struct cl_request *request_new_log_scan(struct cl_client *client, uint32_t partition)
{
    struct cl_request *request = new_request(client, partition, NO_TX);
    request->final = true;
    request->least = oracle_committed(client->cluster->oracle, partition);
    request->call.msg =
        (struct msg){.tag = TAG_scan_partition_req,
                     .u.scan_partition_req = {DEMAND, .to = UINT64_MAX, .count = UINT64_MAX,
                                              .bytes = SCAN_CHUNK_BYTES, .watermark = UINT64_MAX}};
    return request;
}
