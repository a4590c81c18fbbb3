/* Invents the deletions that simulated users request. An erasure removes the content of some events
 * or of a whole stream, and is a request of its own. A trim drops a stream's oldest events, and may
 * also be a part of an append. A `tx_ask` is one such deletion. The versions that they name lie in
 * what the model knows of the stream, or a little beyond it.
 *
 * Each long enough field of a new event gets a mark that identifies the event, so that
 * cl_oracle_erase.c can search the disks for erased content. */
#include "tests/sim/cluster/cl_client_internal.h"

static void draw_trim(struct cl_client *client, struct tx_ask *ask);
static void draw_versions(struct cl_client *client, struct tx_ask *ask);
static void mark(struct tx *tx, uint32_t i, uint32_t at, uint32_t len);

/* Turns a transaction of one event into a deletion. The store records each deletion as an event of
 * the stream `$deletions`, whose type tells the kind and whose metadata the leader writes. */
void delete_invent(struct cl_client *client, struct tx *tx, uint32_t stream)
{
    struct prng *prng = &client->prng;
    struct tx_event *event = &tx->events[0];
    struct tx_ask ask = {.kind = DELETION_STREAM, .stream = stream};
    const char *name = DELETION_NAME_DELETED;
    if (!prng_chance(prng, client->workload->erase_chance)) {
        draw_trim(client, &ask);
        name = DELETION_NAME_TRIMMED;
    } else if (prng_chance(prng, 800000)) {
        draw_versions(client, &ask);
        name = DELETION_NAME_ERASED;
    }
    BUF_PUSH(struct tx_ask, &tx->asks, ask);
    tx->deletes = true;
    tx->invalid = false;
    event->expect = EXPECT_ANY;
    event->expect_version = 0;
    event->metadata_len = 0;
    event->payload_len = (uint32_t)min_u64(event->payload_len, 60);
    event->name_at = (uint32_t)tx->bytes.len;
    event->name_len = (uint32_t)strlen(name);
    buf_append_span(&tx->bytes, span_str(name));
}

void delete_prepare_event(struct cl_client *client, struct tx *tx, uint32_t i)
{
    struct prng *prng = &client->prng;
    struct tx_event *event = &tx->events[i];
    mark(tx, i, event->name_at, event->name_len);
    mark(tx, i, event->metadata_at, event->metadata_len);
    mark(tx, i, event->payload_at, event->payload_len);
    /* EXPECT_EMPTY has two forms: expect_version 0 also accepts a stream whose events are all
     * deleted, and 1 only a stream that never had any. */
    if (event->expect == EXPECT_EMPTY || prng_chance(prng, 30000)) {
        event->expect = EXPECT_EMPTY;
        event->expect_version = prng_below(prng, 2);
    }
    if (!prng_chance(prng, client->workload->trim_chance))
        return;
    struct tx_ask ask = {.event = i, .stream = event->stream};
    draw_trim(client, &ask);
    BUF_PUSH(struct tx_ask, &tx->asks, ask);
}

void delete_pack_asks(const struct model *model, const struct tx *tx, struct buf *out)
{
    for (size_t i = 0; i < BUF_COUNT(struct tx_ask, &tx->asks); i++) {
        const struct tx_ask *ask = &BUF_ITEMS(struct tx_ask, &tx->asks)[i];
        const struct model_stream *stream = &model->streams[ask->stream];
        uint8_t versions[sizeof ask->versions];
        struct rec_deletion_ask record = {
            .kind = ask->kind, .event = ask->event, .number = ask->number};
        for (size_t k = 0; k < ask->version_count; k++)
            store_u64(versions + k * sizeof(uint64_t), ask->versions[k]);
        if (tx->deletes) {
            record.partition_key = stream->key;
            record.stream = span_of(stream->name, stream->name_len);
            record.versions = span_of(versions, ask->version_count * sizeof(uint64_t));
        }
        rec_pack_deletion_ask(out, &record);
    }
}

/* Draws a trim that keeps the last `number` events (DELETION_KEEP), or drops the versions below
 * `number`. Some get the largest number of their kind: from DELETION_TIME_MIN on, the store may
 * take a version for a time. */
static void draw_trim(struct cl_client *client, struct tx_ask *ask)
{
    struct prng *prng = &client->prng;
    uint64_t next = model_stream_known(client->model, ask->stream);
    ask->kind = prng_chance(prng, 500000) ? DELETION_KEEP : DELETION_BELOW;
    ask->number = prng_below(prng, next + 3);
    if (ask->kind == DELETION_KEEP && prng_chance(prng, 300000))
        ask->number = prng_below(prng, 3);
    else if (prng_chance(prng, 30000))
        ask->number = ask->kind == DELETION_BELOW ? DELETION_TIME_MIN - 1 : UINT64_MAX;
}

/* Draws the versions to erase. These are often the newest ones, which may not be committed yet and
 * are in the open segment. */
static void draw_versions(struct cl_client *client, struct tx_ask *ask)
{
    struct prng *prng = &client->prng;
    uint64_t next = model_stream_known(client->model, ask->stream);
    uint64_t version = prng_chance(prng, 400000) ? next - min_u64(next, prng_below(prng, 3))
                                                 : prng_below(prng, next + 1);
    ask->kind = DELETION_EVENTS;
    ask->version_count = (uint32_t)prng_range(prng, 1, MODEL_VERSIONS_MAX);
    for (uint32_t i = 0; i < ask->version_count; i++) {
        ask->versions[i] = version;
        version += 1 + prng_below(prng, prng_chance(prng, 500000) ? 1 : next / 4 + 1);
    }
}

static void mark(struct tx *tx, uint32_t i, uint32_t at, uint32_t len)
{
    if (len >= MODEL_MARK_BYTES)
        model_write_mark(tx, i, tx->bytes.ptr + at);
}
