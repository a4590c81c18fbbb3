/* Applies deletions to the cluster simulator's model of the log, as the reference for the oracles.
 * A trim moves a stream's first version, and an erasure removes the content of events. Each event
 * keeps the watermark, a count of its partition's events, from which on it is trimmed or erased. A
 * reply can thus be judged for any moment of the past.
 *
 * An "ask" is one requested deletion, and a rule is a retention policy. Deletions are events in
 * each partition's stream $deletions; the model adopts those that a leader writes by itself. An
 * event is doubtful if a history that was lost may have deleted it. A mark is a unique pattern in
 * an event's content, which an oracle can find on disks.
 *
 * A `tx` is one append. It `deletes` if it is such an event of `$deletions`, and its `deleted` then
 * counts the events that went, or is NEVER if that is unknown. The model's streams below
 * `written_count` are those of users, and the rest are the `$deletions`, which only seeds with
 * deletions have. */
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "tests/sim/cluster/model.h"

/* A mark is two fixed bytes and the event's number, multiplied so that it doesn't compress. */
#define MARK_FIRST   0xe7U
#define MARK_SECOND  0x9bU
#define MARK_FACTOR  0x9e3779b97f4a7c15ULL
#define MARK_INVERSE 0xf1de83e19937733dULL
_Static_assert(MARK_FACTOR *MARK_INVERSE == 1, "a mark can be read back");

static void read_asks(const struct model *model, struct span metadata, uint32_t partition,
                      struct buf *asks);
static uint64_t first_asked(const struct tx_ask *ask, uint64_t first, uint64_t next);
static uint64_t trim(struct model *model, uint32_t stream, uint64_t first, uint64_t watermark);
static void apply_ask(struct model *model, struct tx *tx, const struct tx_ask *ask,
                      uint64_t watermark);
static bool is_erased_by(const struct tx_ask *ask, uint64_t version);

void model_add_deletions(struct model *model)
{
    for (uint32_t i = 0; i < model->written_count; i++) {
        uint32_t partition = model->streams[i].partition;
        const struct uuid key = deletions_key(partition);
        if (model_deletions_of(model, partition) == NO_STREAM)
            model_add_stream(model, partition, &key, DELETIONS_STREAM);
    }
}

uint32_t model_deletions_of(const struct model *model, uint32_t partition)
{
    for (uint32_t i = model->written_count; i < model->stream_count; i++) {
        if (model->streams[i].partition == partition)
            return i;
    }
    return NO_STREAM;
}

struct tx_event *model_event_at(const struct model *model, uint32_t partition, uint64_t sequence)
{
    struct slot slot = model->partitions[partition].slots[sequence];
    return &model->txs[slot.tx]->events[slot.event];
}

struct tx_event *model_stream_event(const struct model *model, uint32_t stream, uint64_t version)
{
    const struct model_stream *named = &model->streams[stream];
    return model_event_at(model, named->partition, model->slots[named->slot].sequences[version]);
}

/* Returns the stream's first version that isn't trimmed at this watermark. */
uint64_t model_stream_first(const struct model *model, uint32_t stream, uint64_t watermark)
{
    uint64_t low = 0;
    uint64_t high = model->written_count < model->stream_count
                        ? model_stream_count(model, stream, watermark)
                        : 0;
    while (low < high) {
        uint64_t middle = (low + high) / 2;
        if (model_stream_event(model, stream, middle)->trimmed_at <= watermark)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct retention_rule *model_rule_of(const struct model *model, uint32_t stream)
{
    const struct model_stream *named = &model->streams[stream];
    if (model->rules == NULL || stream >= model->written_count)
        return NULL;
    return retention_find(model->rules, span_of(named->name, named->name_len));
}

/* Makes a transaction of a trim that a leader has written for a retention policy by age, which no
 * user has sent. */
void model_adopt(struct model *model, const struct rec_stored_event *event)
{
    struct buf asks = {0};
    uint32_t stream = model_deletions_of(model, (uint32_t)event->partition);
    if (stream != NO_STREAM && span_equal(event->name, span_str(DELETION_NAME_TRIMMED)))
        read_asks(model, event->metadata, (uint32_t)event->partition, &asks);
    if (asks.len == 0)
        return;
    struct tx *tx = model_add_tx(model, stream, 1);
    struct tx_event *own = &tx->events[0];
    tx->asks = asks;
    tx->deletes = tx->by_rule = tx->possible = true;
    own->id = event->event_id;
    own->stream = stream;
    own->timestamp_ms = event->timestamp_ms;
    own->payload_at = own->name_len = (uint32_t)event->name.len;
    own->payload_len = (uint32_t)event->payload.len;
    buf_append_span(&tx->bytes, event->name);
    buf_append_span(&tx->bytes, event->payload);
    BUF_PUSH(uint32_t, &model->by_rule, tx->index);
}

/* Returns the stream's first version after event i, given that it was `first` before. A policy by
 * count applies, and so do the trims that came with the event. */
uint64_t model_first_behind(const struct model *model, const struct tx *tx, uint32_t i,
                            uint64_t version, uint64_t first)
{
    const struct retention_rule *rule = model_rule_of(model, tx->events[i].stream);
    if (rule != NULL && rule->count > 0)
        first = first_asked(&(struct tx_ask){.kind = DELETION_KEEP, .number = rule->count}, first,
                            version + 1);
    for (size_t k = 0; k < BUF_COUNT(struct tx_ask, &tx->asks); k++) {
        const struct tx_ask *ask = &BUF_ITEMS(struct tx_ask, &tx->asks)[k];
        if (ask->event == i)
            first = first_asked(ask, first, version + 1);
    }
    return first;
}

void model_apply_deletions(struct model *model, struct tx *tx, uint32_t i, uint64_t sequence)
{
    const struct tx_event *event = &tx->events[i];
    if (model->written_count == model->stream_count)
        return;
    if (!tx->deletes) {
        uint64_t first = model_stream_first(model, event->stream, sequence);
        (void)trim(model, event->stream, model_first_behind(model, tx, i, event->version, first),
                   sequence + 1);
        return;
    }
    tx->deleted = 0;
    for (size_t k = 0; k < BUF_COUNT(struct tx_ask, &tx->asks); k++)
        apply_ask(model, tx, &BUF_ITEMS(struct tx_ask, &tx->asks)[k], sequence + 1);
}

/* Tells whether the deletion may change nothing when its partition has k events. */
bool model_deletes_nothing(const struct model *model, const struct tx *tx, uint64_t k)
{
    const struct tx_ask *ask = BUF_ITEMS(struct tx_ask, &tx->asks);
    uint64_t first = model_stream_first(model, ask->stream, k);
    uint64_t next = model_stream_count(model, ask->stream, k);
    for (uint64_t version = 0; version < next; version++) {
        const struct tx_event *event = model_stream_event(model, ask->stream, version);
        if (is_erased_by(ask, version) && event->erased_at > k && !event->doubtful)
            return false;
    }
    return first_asked(ask, first, next) == first;
}

/* Old copies of the disks were put back, so only the partition's first `count` events are certain.
 * `whole_at` and `emptied_at`, which record what replies have shown, begin anew. */
void model_rewind_deletions(struct tx *tx, uint64_t count)
{
    for (uint32_t i = 0; i < tx->count; i++) {
        struct tx_event *event = &tx->events[i];
        event->trimmed_at = event->trimmed_at <= count ? event->trimmed_at : NEVER;
        event->erased_at = event->erased_at <= count ? event->erased_at : NEVER;
        event->whole_at = 0;
        event->emptied_at = NEVER;
        event->doubtful = !tx->deletes;
    }
    if (tx->placed && tx->first_seq < count)
        return;
    tx->deleted = tx->deleted_told = NEVER;
    tx->report.len = 0;
}

uint64_t model_mark_of(const struct tx *tx, uint32_t i)
{
    return ((uint64_t)tx->index * MODEL_TX_EVENTS_MAX + i + 1) * MARK_FACTOR;
}

struct tx *model_find_marked(const struct model *model, uint64_t mark, uint32_t *ret_event)
{
    const uint64_t number = mark * MARK_INVERSE - 1;
    if (number / MODEL_TX_EVENTS_MAX >= model->tx_count)
        return NULL;
    struct tx *tx = model->txs[number / MODEL_TX_EVENTS_MAX];
    *ret_event = (uint32_t)(number % MODEL_TX_EVENTS_MAX);
    return *ret_event < tx->count ? tx : NULL;
}

void model_write_mark(const struct tx *tx, uint32_t i, uint8_t place[static MODEL_MARK_BYTES])
{
    place[0] = MARK_FIRST;
    place[1] = MARK_SECOND;
    store_u64(place + 2, model_mark_of(tx, i));
}

struct tx *model_next_mark(const struct model *model, struct span *bytes, uint32_t *ret_event)
{
    while (bytes->len >= MODEL_MARK_BYTES) {
        const uint8_t *at = memchr(bytes->ptr, MARK_FIRST, bytes->len - MODEL_MARK_BYTES + 1);
        if (at == NULL)
            break;
        *bytes = span_of(at + 1, bytes->len - (size_t)(at + 1 - bytes->ptr));
        struct tx *tx =
            at[1] == MARK_SECOND ? model_find_marked(model, load_u64(at + 2), ret_event) : NULL;
        if (tx != NULL)
            return tx;
    }
    return NULL;
}

/* Parses the trims in a deletion's metadata, for the streams that have a policy by age. If the
 * deletion trims another stream, reads of that one fail the run. */
static void read_asks(const struct model *model, struct span metadata, uint32_t partition,
                      struct buf *asks)
{
    struct buf text = {0};
    struct buf head = {0};
    buf_append_span(&text, metadata);
    buf_append(&text, "", 1);
    for (uint32_t s = 0; s < model->written_count; s++) {
        const struct model_stream *stream = &model->streams[s];
        const struct retention_rule *rule = model_rule_of(model, s);
        if (stream->partition != partition || rule == NULL || rule->age_ms == 0)
            continue;
        head.len = 0;
        buf_printf(&head, "{\"stream\":\"");
        stream_name_print(&head, &stream->key, span_of(stream->name, stream->name_len));
        buf_printf(&head, "\",\"first\":");
        const char *at = memmem(text.ptr, text.len, head.ptr, head.len);
        struct tx_ask ask = {.kind = DELETION_BELOW, .stream = s};
        ask.number = at != NULL ? strtoull(at + head.len, NULL, 10) : 0;
        if (ask.number > 0)
            BUF_PUSH(struct tx_ask, asks, ask);
    }
    buf_release(&text);
    buf_release(&head);
}

/* Returns a stream's first version after the ask, given its first and next versions before. */
static uint64_t first_asked(const struct tx_ask *ask, uint64_t first, uint64_t next)
{
    switch (ask->kind) {
    case DELETION_KEEP:
        return max_u64(first, next - min_u64(next, ask->number));
    case DELETION_BELOW:
        return max_u64(first, min_u64(next, ask->number));
    case DELETION_STREAM:
        return next;
    case DELETION_EVENTS:
    case DELETION_CONFIGURE:
        break;
    }
    return first;
}

/* Trims the stream below version `first`. Returns the number of events that this removes. */
static uint64_t trim(struct model *model, uint32_t stream, uint64_t first, uint64_t watermark)
{
    uint64_t before = model_stream_first(model, stream, watermark);
    ASSERT(before <= first);
    for (uint64_t version = before; version < first; version++)
        model_stream_event(model, stream, version)->trimmed_at = watermark;
    return first - before;
}

static void apply_ask(struct model *model, struct tx *tx, const struct tx_ask *ask,
                      uint64_t watermark)
{
    uint64_t first = model_stream_first(model, ask->stream, watermark);
    uint64_t next = model_stream_count(model, ask->stream, watermark);
    bool doubtful = false;
    tx->deleted += trim(model, ask->stream, first_asked(ask, first, next), watermark);
    for (uint64_t version = 0; version < next; version++) {
        struct tx_event *event = model_stream_event(model, ask->stream, version);
        if (!is_erased_by(ask, version) || event->erased_at != NEVER)
            continue;
        event->erased_at = watermark;
        tx->deleted += ask->kind == DELETION_EVENTS && version >= first;
        doubtful |= ask->kind == DELETION_EVENTS && event->doubtful;
    }
    if (doubtful)
        tx->deleted = NEVER;
}

static bool is_erased_by(const struct tx_ask *ask, uint64_t version)
{
    for (uint32_t i = 0; i < ask->version_count; i++) {
        if (ask->versions[i] == version)
            return true;
    }
    return ask->kind == DELETION_STREAM;
}
