/* Merges the deletion log, the streams `$deletions`, into a filtered forward read of the global
 * order, so that the reader learns of deletions among its events. It is a two-way merge by
 * position. Each of the two readers has a *next position*: that of its next event, or else how far
 * it has looked. A peek gives ORDER_READY with an event, or says that it waits, has failed or has
 * ended.
 *
 * A peek returns the step of the reader whose next position is lower. If that reader has to wait,
 * so does the merge, because it may still find an earlier event. So positions ascend, and no
 * deletion is delivered before an event that precedes it. Records that the first reader finds
 * itself are dropped, so none comes twice.
 *
 * A record's metadata is JSON that the leader wrote, with one object for each stream. take_record
 * copies only the objects of the wanted category, and skips a record that has none. It drops the
 * payload, which says who deleted. */
#include "netd/order/deletions.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/json_quote.h"
#include "common/stream_name.h"
#include "proto/deletion.h"

/* Each stream's object in a record begins with this (proto/deletion.h). No JSON string can contain
 * these bytes, because its quotes would be escaped. */
#define STREAM_BEGIN "{\"stream\":"

static struct filter *new_filter(void);
static enum order_step peek_events(struct deletion_merge *merge, uint64_t wanted,
                                   const struct rec_stored_event **ret_event);
static enum order_step peek_log(struct deletion_merge *merge, uint64_t wanted);
static bool take_record(struct deletion_merge *merge, const struct rec_stored_event *record);
static const uint8_t *find_stream(const uint8_t *from, const uint8_t *end);
static bool is_wanted(const struct deletion_merge *merge, struct span stream);

struct deletion_merge *deletion_merge_new(struct order_reader *events, struct order_range range,
                                          const struct key *key)
{
    struct deletion_merge *merge = calloc(1, sizeof *merge);
    ASSERT(merge != NULL);
    merge->events = merge->lowest = events;
    merge->filter = new_filter();
    if (key_is_category(key)) {
        json_text_quote_any(key->name, &merge->category);
        /* The category is compared in its JSON escaping, without the two quotes. */
        buf_consume(&merge->category, 1);
        merge->category.len--;
    }
    struct reader_config config = events->config;
    config.range = range;
    config.filters[0] = merge->filter;
    config.filters[1] = NULL;
    config.omit = 0;
    reader_init(&merge->log, events->order, &config);
    return merge;
}

void deletion_merge_free(struct deletion_merge *merge)
{
    if (merge == NULL)
        return;
    reader_release(&merge->log);
    filter_free(merge->filter);
    buf_release(&merge->category);
    buf_release(&merge->metadata);
    free(merge);
}

enum order_step deletion_merge_peek(struct deletion_merge *merge, uint64_t wanted,
                                    const struct rec_stored_event **ret_event)
{
    const enum order_step step = peek_events(merge, wanted, ret_event);
    if (merge->peeked < merge->log_next)
        return step;
    const enum order_step log_step = peek_log(merge, wanted);
    if (merge->log_next > merge->peeked ||
        (merge->log_next == merge->peeked && log_step != ORDER_READY))
        /* The other reader's peek has invalidated the event, so it is fetched again. */
        return step == ORDER_READY ? reader_peek(merge->events, wanted, ret_event) : step;
    merge->lowest = &merge->log;
    merge->peeked = merge->log_next;
    *ret_event = &merge->record;
    return log_step;
}

void deletion_merge_pop(struct deletion_merge *merge)
{
    reader_pop(merge->lowest);
    merge->popped = merge->peeked + 1;
}

uint64_t deletion_merge_from(const struct deletion_merge *merge)
{
    return max_u64(merge->popped, min_u64(reader_from(merge->events), reader_from(&merge->log)));
}

/* The filter names the records' types, because buckets can skip data that has none of these
 * types. */
static struct filter *new_filter(void)
{
    static const char types[][8] = {DELETION_NAME_ERASED, DELETION_NAME_DELETED,
                                    DELETION_NAME_TRIMMED};
    struct buf words = {0};
    struct filter *filter = NULL;
    rec_pack_filter_word(&words, &(struct rec_filter_word){.text = span_str(DELETIONS_STREAM)});
    for (size_t i = 0; i < sizeof types / sizeof *types; i++)
        rec_pack_filter_word(
            &words, &(struct rec_filter_word){.is_name = true, .text = span_str(types[i])});
    const enum err err = filter_new(buf_span(&words), &filter);
    ASSERT(err == ERR_OK);
    buf_release(&words);
    return filter;
}

/* Peeks at the filtered read, and drops the log's records that pass its filters. */
static enum order_step peek_events(struct deletion_merge *merge, uint64_t wanted,
                                   const struct rec_stored_event **ret_event)
{
    enum order_step step;
    while ((step = reader_peek(merge->events, wanted, ret_event)) == ORDER_READY &&
           is_deletions(&(*ret_event)->partition_key, (*ret_event)->stream))
        reader_pop(merge->events);
    merge->lowest = merge->events;
    merge->peeked =
        step == ORDER_READY ? stored_event_position(*ret_event) : reader_from(merge->events);
    return step;
}

static enum order_step peek_log(struct deletion_merge *merge, uint64_t wanted)
{
    const struct rec_stored_event *record;
    enum order_step step;
    while ((step = reader_peek(&merge->log, wanted, &record)) == ORDER_READY &&
           !take_record(merge, record))
        reader_pop(&merge->log);
    merge->log_next =
        step == ORDER_READY ? stored_event_position(record) : reader_from(&merge->log);
    return step;
}

/* Copies a record with only its wanted streams, and returns false if it has none. Each stream's
 * object is followed by a comma, or by `]}`. */
static bool take_record(struct deletion_merge *merge, const struct rec_stored_event *record)
{
    const uint8_t *end = record->metadata.ptr + record->metadata.len;
    struct buf *kept = &merge->metadata;
    if (!is_deletions(&record->partition_key, record->stream))
        return false;
    const uint8_t *stream = find_stream(record->metadata.ptr, end);
    kept->len = 0;
    buf_append(kept, record->metadata.ptr, (size_t)(stream - record->metadata.ptr));
    const size_t head_len = kept->len;
    for (const uint8_t *next; stream < end; stream = next) {
        next = find_stream(stream + 1, end);
        if (!is_wanted(merge, span_of(stream, (size_t)(next - stream))))
            continue;
        buf_append(kept, ",", kept->len > head_len);
        buf_append(kept, stream, (size_t)(next - stream) - (next < end ? 1 : 2));
    }
    const bool has_any = kept->len > head_len;
    buf_printf(kept, "]}");
    merge->record = *record;
    merge->record.metadata = buf_span(kept);
    merge->record.payload.len = 0;
    return has_any;
}

/* Returns the start of the next stream's object, or `end`. */
static const uint8_t *find_stream(const uint8_t *from, const uint8_t *end)
{
    const uint8_t *found = memmem(from, (size_t)(end - from), STREAM_BEGIN, strlen(STREAM_BEGIN));
    return found != NULL ? found : end;
}

/* Returns true if the object's stream is of the category. A prefix `{partition key}` is ignored. */
static bool is_wanted(const struct deletion_merge *merge, struct span stream)
{
    const struct span category = buf_span(&merge->category);
    const size_t name_at = strlen(STREAM_BEGIN "\"");
    struct span name;
    struct uuid key;
    if (category.len == 0 || stream.len <= name_at)
        return category.len == 0;
    name = span_of(stream.ptr + name_at, stream.len - name_at);
    if (name.len > STREAM_PREFIX_LEN && name.ptr[0] == '{' &&
        name.ptr[STREAM_PREFIX_LEN - 1] == '}' &&
        uuid_parse(span_of(name.ptr + 1, UUID_TEXT_LEN), &key))
        name = span_of(name.ptr + STREAM_PREFIX_LEN, name.len - STREAM_PREFIX_LEN);
    return name.len > category.len && memcmp(name.ptr, category.ptr, category.len) == 0 &&
           (name.ptr[category.len] == '-' || name.ptr[category.len] == ':');
}
