/* Merges two readers by position: that of the events, and that of the deletion log. Each has a
 * *next position*: that of its next event, or else how far it has looked.
 *
 * A peek returns the step of the reader whose next position is lower. If that reader has to wait,
 * so does the merge, because it may still find an earlier event. So positions ascend, and no
 * deletion is delivered before an event that precedes it. Records that the first reader finds
 * itself are dropped, so none comes twice. */
#include "netd/order/deletions.h"

#include <stdlib.h>

#include "common/assert.h"
#include "proto/deletion.h"

static enum order_step peek_events(struct deletion_merge *merge, uint64_t wanted,
                                   const struct rec_stored_event **ret_event);
static enum order_step peek_log(struct deletion_merge *merge, uint64_t wanted);
static bool take_record(struct deletion_merge *merge, const struct rec_stored_event *record);

struct deletion_merge *deletion_merge_new(struct order_reader *events, struct order_range range,
                                          const struct key *key)
{
    struct deletion_merge *merge = calloc(1, sizeof *merge);
    ASSERT(merge != NULL);
    merge->events = merge->lowest = events;
    merge->filter = filter_new_of_deletions(
        (const char *[]){DELETION_NAME_ERASED, DELETION_NAME_DELETED, DELETION_NAME_TRIMMED, NULL});
    if (key_is_category(key))
        buf_append_span(&merge->category, key->name);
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

/* Copies a record with only its wanted streams, and returns false if it has none. */
static bool take_record(struct deletion_merge *merge, const struct rec_stored_event *record)
{
    merge->metadata.len = 0;
    if (!is_deletions(&record->partition_key, record->stream) ||
        !deletion_select(record->metadata, buf_span(&merge->category), &merge->metadata))
        return false;
    merge->record = *record;
    merge->record.metadata = buf_span(&merge->metadata);
    merge->record.payload.len = 0;
    return true;
}
