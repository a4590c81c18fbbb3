/* The model of the store. */
#include "tests/sim/cluster/model.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "tests/sim/cluster/model_cross.h"
#include "tests/sim/cluster/model_tags.h"

static void apply_event(struct model *model, struct tx *tx, uint32_t i, uint64_t sequence);
static bool expectation_holds(const struct tx_event *event, uint64_t first, uint64_t next);

void model_init(struct model *model, struct trace *trace, uint32_t partition_count)
{
    *model = (struct model){.trace = trace, .partition_count = partition_count};
    model->partitions = calloc(partition_count, sizeof *model->partitions);
    ASSERT(model->partitions != NULL);
}

void model_release(struct model *model)
{
    for (uint32_t i = 0; i < model->partition_count; i++)
        free(model->partitions[i].slots);
    free(model->partitions);
    for (uint32_t i = 0; i < MODEL_STREAMS_MAX; i++)
        free(model->slots[i].sequences);
    for (uint32_t i = 0; i < model->tx_count; i++) {
        buf_release(&model->txs[i]->bytes);
        buf_release(&model->txs[i]->asks);
        buf_release(&model->txs[i]->report);
        free(model->txs[i]->events);
        free(model->txs[i]);
    }
    free(model->txs);
    buf_release(&model->by_rule);
    model_release_filters(model);
    model_release_crosses(model);
}

void model_add_stream(struct model *model, uint32_t partition, const struct uuid *key,
                      const char *name)
{
    ASSERT(model->stream_count < MODEL_STREAMS_MAX);
    struct model_stream *stream = &model->streams[model->stream_count];
    *stream =
        (struct model_stream){.partition = partition, .key = *key, .slot = model->stream_count};
    stream->name_len = (uint8_t)strlen(name);
    snprintf(stream->name, sizeof stream->name, "%s", name);
    for (uint32_t i = 0; i < model->stream_count; i++) {
        if (model->streams[i].partition == partition && strcmp(model->streams[i].name, name) == 0) {
            stream->slot = model->streams[i].slot;
            break;
        }
    }
    model->stream_count++;
}

uint32_t model_find_stream(const struct model *model, const struct uuid *key, struct span name)
{
    uint32_t i = 0;
    while (!uuid_equal(&model->streams[i].key, key) ||
           !span_equal(span_of(model->streams[i].name, model->streams[i].name_len), name))
        i++;
    return i;
}

struct tx *model_add_tx(struct model *model, uint32_t stream, uint32_t count)
{
    if (model->tx_count == model->tx_cap) {
        model->tx_cap = model->tx_cap == 0 ? 64 : model->tx_cap * 2;
        model->txs = realloc(model->txs, model->tx_cap * sizeof(struct tx *));
        ASSERT(model->txs != NULL);
    }
    struct tx *tx = calloc(1, sizeof *tx);
    ASSERT(tx != NULL && count <= MODEL_TX_EVENTS_MAX);
    tx->events = calloc(max_u64(count, 1), sizeof *tx->events);
    ASSERT(tx->events != NULL);
    tx->index = model->tx_count;
    store_u32(tx->id.bytes + 12, tx->index);
    tx->partition = model->streams[stream].partition;
    tx->key = model->streams[stream].key;
    tx->count = count;
    tx->copy_of = NO_TX;
    tx->cross = NO_CROSS;
    tx->deleted = tx->deleted_told = NEVER;
    for (uint32_t i = 0; i < count; i++)
        tx->events[i] = (struct tx_event){
            .version = NO_VERSION, .trimmed_at = NEVER, .erased_at = NEVER, .emptied_at = NEVER};
    model->txs[model->tx_count++] = tx;
    return tx;
}

struct uuid model_event_id(const struct tx *tx, uint32_t event, const uint8_t head[static 8])
{
    struct uuid id;
    memcpy(id.bytes, head, 8);
    uint16_t hash = uuid_hash(&tx->key);
    id.bytes[8] = (uint8_t)(0x80 | hash >> 10);
    id.bytes[9] = (uint8_t)(hash >> 2);
    id.bytes[10] = (uint8_t)((hash & 3u) << 6 | (event & 0x3f));
    store_u32(id.bytes + 12, tx->index);
    id.bytes[11] = 0xe5;
    return id;
}

struct tx *model_find_tx(const struct model *model, const struct uuid *id)
{
    uint32_t index = load_u32(id->bytes + 12);
    return index < model->tx_count ? model->txs[index] : NULL;
}

struct tx *model_find_event(const struct model *model, const struct uuid *id, uint32_t *ret_event)
{
    struct tx *tx = model_find_tx(model, id);
    uint32_t i = id->bytes[10] & 0x3f;
    if (tx != NULL && i < tx->count && uuid_equal(&tx->events[i].id, id)) {
        *ret_event = i;
        return tx;
    }
    for (size_t k = 0; k < BUF_COUNT(uint32_t, &model->by_rule); k++) {
        tx = model->txs[BUF_ITEMS(uint32_t, &model->by_rule)[k]];
        if (uuid_equal(&tx->events[0].id, id)) {
            *ret_event = 0;
            return tx;
        }
    }
    return NULL;
}

struct span tx_bytes(const struct tx *tx, uint32_t at, uint32_t len)
{
    return span_of(tx->bytes.ptr == NULL ? (const uint8_t *)"" : tx->bytes.ptr + at, len);
}

uint32_t tx_add_bytes(struct tx *tx, struct span bytes)
{
    const uint32_t at = (uint32_t)tx->bytes.len;
    buf_append_span(&tx->bytes, bytes);
    return at;
}

/* --- what is stored --- */

bool model_match(struct model *model, const struct rec_stored_event *event, struct tx **ret_tx,
                 uint32_t *ret_event)
{
    uint32_t i;
    struct tx *tx = model_find_event(model, &event->event_id, &i);
    if (tx == NULL) {
        trace_fail(model->trace, "p%lu seq %lu: an event that nobody sent", event->partition,
                   event->sequence);
        return false;
    }
    const struct tx_event *sent = &tx->events[i];
    const struct model_stream *stream = &model->streams[sent->stream];
    const struct uuid key = stream_name_key(&event->partition_key, event->stream);
    const char *wrong = NULL;
    if (tx_is_part(tx) && uuid_equal(&tx->id, &(struct uuid){0}))
        tx->id = event->transaction_id;
    if (event->partition != tx->partition)
        wrong = "partition";
    else if (!uuid_equal(&key, &tx->key))
        wrong = "partition key";
    else if (!uuid_equal(&event->transaction_id,
                         tx->count == 1 && !tx_is_part(tx) ? &event->event_id : &tx->id))
        wrong = "transaction id";
    else if (event->transaction_events !=
             (tx_is_part(tx) ? model_cross(model, tx->cross)->events : tx->count))
        wrong = "number of events in all";
    else if (event->timestamp_ms != sent->timestamp_ms)
        wrong = "timestamp";
    else if (!span_equal(event->stream, span_of(stream->name, stream->name_len)))
        wrong = "stream";
    else if (is_emptied(event) && !tx->deletes && model->written_count < model->stream_count)
        wrong = NULL; /* cl_oracle_delete.c judges that */
    else if (!span_equal(event->name, tx_bytes(tx, sent->name_at, sent->name_len)))
        wrong = "name";
    else if (!tx->deletes &&
             !span_equal(event->metadata, tx_bytes(tx, sent->metadata_at, sent->metadata_len)))
        wrong = "metadata";
    else if (!span_equal(event->payload, tx_bytes(tx, sent->payload_at, sent->payload_len)))
        wrong = "payload";
    else if (!span_equal(event->tags, tx_bytes(tx, sent->tags_at, sent->tags_len)))
        wrong = "list of tags";
    if (wrong != NULL) {
        trace_fail(model->trace, "tx %u event %u, p%lu seq %lu: its %s isn't what was sent",
                   tx->index, i, event->partition, event->sequence, wrong);
        return false;
    }
    *ret_tx = tx;
    *ret_event = i;
    return true;
}

void model_see(struct model *model, const struct rec_stored_event *event)
{
    struct tx *tx;
    uint32_t i;
    if (model_find_event(model, &event->event_id, &i) == NULL)
        model_adopt(model, event);
    if (!model_match(model, event, &tx, &i))
        return;
    if (event->sequence < i) {
        trace_fail(model->trace, "tx %u event %u has sequence %lu", tx->index, i, event->sequence);
        return;
    }
    if (tx->events[i].version == NO_VERSION)
        tx->events[i].version = event->version;
    if (tx->events[i].version != event->version)
        trace_fail(model->trace, "tx %u event %u has version %lu here, %lu elsewhere", tx->index, i,
                   event->version, tx->events[i].version);
    model_place(model, tx, event->sequence - i);
}

void model_place(struct model *model, struct tx *tx, uint64_t first_seq)
{
    struct partition_log *log = &model->partitions[tx->partition];
    if (tx->placed) {
        if (tx->first_seq != first_seq)
            trace_fail(model->trace, "tx %u is at p%u seq %lu and at %lu", tx->index, tx->partition,
                       tx->first_seq, first_seq);
        return;
    }
    if (!tx->possible) {
        trace_fail(model->trace, "tx %u is stored at p%u seq %lu, but %s", tx->index, tx->partition,
                   first_seq, tx->refused ? "was refused" : "never reached the bucket");
        return;
    }
    uint64_t end = first_seq + tx->count;
    if (end > log->cap) {
        uint64_t cap = log->cap == 0 ? 64 : log->cap;
        while (cap < end)
            cap *= 2;
        ASSERT(cap < 1u << 24);
        log->slots = realloc(log->slots, cap * sizeof *log->slots);
        ASSERT(log->slots != NULL);
        for (uint64_t i = log->cap; i < cap; i++)
            log->slots[i].tx = NO_TX;
        log->cap = cap;
    }
    for (uint32_t i = 0; i < tx->count; i++) {
        struct slot *slot = &log->slots[first_seq + i];
        if (slot->tx != NO_TX) {
            trace_fail(model->trace, "tx %u and tx %u are both at p%u seq %lu", tx->index, slot->tx,
                       tx->partition, first_seq + i);
            return;
        }
        *slot = (struct slot){.tx = tx->index, .event = i};
    }
    tx->placed = true;
    tx->first_seq = first_seq;
    log->count = max_u64(log->count, end);
    model_advance(model, tx->partition);
}

void model_advance(struct model *model, uint32_t partition)
{
    struct partition_log *log = &model->partitions[partition];
    while (log->known < log->count && log->slots[log->known].tx != NO_TX && !model->trace->failed) {
        struct slot slot = log->slots[log->known];
        struct tx *tx = model->txs[slot.tx];
        if (slot.event == 0 && !model_guards_hold(model, tx, log->known))
            trace_fail(model->trace,
                       "tx %u was stored at p%u seq %lu, and a stream that it watches had changed",
                       tx->index, partition, log->known);
        apply_event(model, tx, slot.event, log->known);
        if (!model->trace->failed)
            model_apply_deletions(model, tx, slot.event, log->known);
        log->known++;
    }
}

bool model_guards_hold(const struct model *model, const struct tx *tx, uint64_t k)
{
    for (uint32_t i = 0; i < tx->guard_count; i++) {
        const struct tx_guard *guard = &tx->guards[i];
        uint64_t length = model_stream_count(model, guard->stream, k);
        bool gone = length > 0 && model_stream_first(model, guard->stream, k) == length;
        if (length != guard->length || gone != guard->gone)
            return false;
    }
    return true;
}

static void apply_event(struct model *model, struct tx *tx, uint32_t i, uint64_t sequence)
{
    struct tx_event *event = &tx->events[i];
    struct stream_log *stream = &model->slots[model->streams[event->stream].slot];
    uint64_t version = stream->count;
    if (version == 0)
        stream->owner = event->stream;
    else if (!uuid_equal(&model->streams[stream->owner].key, &tx->key))
        trace_fail(model->trace,
                   "tx %u event %u was stored in a stream that belongs to another key", tx->index,
                   i);
    if (event->version == NO_VERSION)
        event->version = version;
    if (event->version != version)
        trace_fail(model->trace, "tx %u event %u, p%u seq %lu: version %lu was told, it is %lu",
                   tx->index, i, tx->partition, sequence, event->version, version);
    if (!expectation_holds(event, model_stream_first(model, event->stream, sequence), version))
        trace_fail(model->trace, "tx %u event %u was stored as version %lu against its expectation",
                   tx->index, i, version);
    if (stream->count == stream->cap) {
        stream->cap = stream->cap == 0 ? 64 : stream->cap * 2;
        stream->sequences = realloc(stream->sequences, stream->cap * sizeof *stream->sequences);
        ASSERT(stream->sequences != NULL);
    }
    stream->sequences[stream->count++] = sequence;
}

static bool expectation_holds(const struct tx_event *event, uint64_t first, uint64_t next)
{
    switch (event->expect) {
    case EXPECT_ANY:
        break;
    case EXPECT_EMPTY:
        return event->expect_version == 1 ? next == 0 : first == next;
    case EXPECT_EXISTS:
        return first < next;
    case EXPECT_VERSION:
        return next > 0 && next - 1 == event->expect_version;
    }
    return true;
}

void model_rewind(struct model *model, uint32_t partition, uint64_t count)
{
    struct partition_log *log = &model->partitions[partition];
    for (uint64_t at = count; at < log->count; at++)
        log->slots[at] = (struct slot){.tx = NO_TX};
    log->count = min_u64(log->count, count);
    log->known = min_u64(log->known, count);
    log->watermark = min_u64(log->watermark, count);
    for (uint32_t i = 0; i < model->stream_count; i++) {
        struct stream_log *stream = &model->slots[model->streams[i].slot];
        while (model->streams[i].partition == partition && stream->count > 0 &&
               stream->sequences[stream->count - 1] >= count)
            stream->count--;
    }
    for (uint32_t i = 0; i < model->tx_count; i++) {
        struct tx *tx = model->txs[i];
        if (tx->partition == partition && model->written_count < model->stream_count)
            model_rewind_deletions(tx, count);
        if (tx->partition != partition || (tx->placed && tx->first_seq < count))
            continue;
        tx->placed = tx->acked = tx->refused = false;
        for (uint32_t k = 0; k < tx->count; k++)
            tx->events[k].version = NO_VERSION;
    }
}

static uint64_t slot_count_below(const struct stream_log *stream, uint64_t watermark)
{
    uint64_t low = 0, high = stream->count;
    while (low < high) {
        uint64_t middle = (low + high) / 2;
        if (stream->sequences[middle] < watermark)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint64_t model_stream_count(const struct model *model, uint32_t stream, uint64_t watermark)
{
    const struct stream_log *slot = &model->slots[model->streams[stream].slot];
    if (slot->count == 0 ||
        !uuid_equal(&model->streams[slot->owner].key, &model->streams[stream].key))
        return 0;
    return slot_count_below(slot, watermark);
}

uint64_t model_stream_known(const struct model *model, uint32_t stream)
{
    return model_stream_count(model, stream, UINT64_MAX);
}

/* --- refusals --- */

static const char *version_text(char text[static 24], uint64_t version)
{
    if (version == NO_VERSION)
        return "empty";
    snprintf(text, 24, "%" PRIu64, version);
    return text;
}

bool model_claim_holds(const struct model *model, const struct model_claim *claim, uint64_t k)
{
    const struct tx *tx = model->txs[claim->tx];
    if (claim->err == ERR_OK)
        return model_deletes_nothing(model, tx, k);
    if (claim->err == ERR_EXISTS)
        return tx->copy_of != NO_TX && model->txs[tx->copy_of]->placed &&
               model->txs[tx->copy_of]->first_seq < k;
    if (!model_guards_hold(model, tx, k))
        return claim->err == ERR_CHANGED;
    const struct conflict conflict = model_find_conflict(model, tx, k);
    if (claim->err == ERR_CHANGED || conflict.certain != NEVER)
        return claim->err == ERR_CHANGED && conflict.possible < claim->watermark;
    char key[UUID_TEXT_LEN + 1] = {0}, owner_key[UUID_TEXT_LEN + 1] = {0}, text[400], a[24], b[24];
    uuid_format(&tx->key, key);
    for (uint32_t i = 0; i < tx->count; i++) {
        const struct tx_event *event = &tx->events[i];
        const struct model_stream *stream = &model->streams[event->stream];
        const struct stream_log *slot = &model->slots[stream->slot];
        uint64_t stored = slot_count_below(slot, k), count = stored;
        uint64_t first = model_stream_first(model, event->stream, k);
        for (uint32_t j = 0; j < i; j++) {
            if (model->streams[tx->events[j].stream].slot == stream->slot)
                first = model_first_behind(model, tx, j, count++, first);
        }
        if (stored > 0 && !uuid_equal(&model->streams[slot->owner].key, &tx->key)) {
            uuid_format(&model->streams[slot->owner].key, owner_key);
            snprintf(
                text, sizeof text,
                "partition key must be the same for all events in a stream: expected %s, got %s",
                owner_key, key);
            return claim->err == ERR_INVALID && strcmp(text, claim->text) == 0;
        }
        if (expectation_holds(event, first, count))
            continue;
        const char *expected = event->expect == EXPECT_EMPTY ? "empty"
                               : event->expect == EXPECT_EXISTS
                                   ? "exists"
                                   : version_text(a, event->expect_version);
        snprintf(
            text, sizeof text,
            "current stream version is %s but expected %s for partition key %s and stream id %s",
            version_text(b, count == 0 || event->expect == EXPECT_EXISTS ? NO_VERSION : count - 1),
            expected, key, stream->name);
        return claim->err == ERR_WRONGVER && strcmp(text, claim->text) == 0;
    }
    return false;
}
