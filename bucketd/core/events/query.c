/* Reads: an event by its id, chunks of a partition, a stream or the whole bucket in either
 * direction, last versions and sequences. A query sees only what its watermark covers. It runs as
 * far as the bytes at hand go; where some must come from the disk it waits for them, and goes on
 * from its position. */
#include "bucketd/core/events/events.h"

#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/events/skips.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/scan/merged.h"
#include "bucketd/core/scan/ordered.h"
#include "bucketd/core/scan/partition.h"
#include "bucketd/core/scan/stream.h"
#include "common/assert.h"

#define KEPT_BYTES_MAX (1u << 20)

static void start(struct events *events, struct query *query, uint64_t count, bool gentle);
static bool set_request(struct events *events, struct query *query, const struct msg *msg,
                        uint64_t *ret_count);
static void see_committed(struct events *events, struct source *source);
static bool is_gentle(const struct msg *msg);
static void query_step(void *ctx);
static struct query *query_new(struct events *events, uint32_t link, uint64_t req_id);
static void query_end(struct events *events, struct query *query);
static void query_free(struct query *query);
static bool set_partition(struct events *events, struct query *query, uint64_t partition);
static bool set_stream(struct events *events, struct query *query, struct span stream,
                       const struct uuid *key);
static void set_range(struct query *query, uint64_t from, uint64_t to, bool reverse,
                      uint64_t watermark);
static bool set_filter(struct events *events, struct query *query, struct span filter);
static void answer_sequence(struct events *events, uint32_t link,
                            const struct msg_sequence_req *req);
static void fail_damaged(struct events *events, const struct query *query, enum err err);
static enum err run_get(struct events *events, struct query *query);
static enum err run_scan(struct events *events, struct query *query);
static enum err run_by_position(struct events *events, struct query *query);
static void put_on_shelf(struct events *events, struct query *query,
                         const struct event_view *event);
static void show_on_shelf(struct events *events, struct query *query,
                          const struct event_view *behind);
static void show_unless_held(struct events *events, const struct query *query);
static void add_record(struct query *query, const struct event_view *event);
static void answer_events(struct events *events, struct query *query, bool more);
static void answer_version(struct events *events, const struct query *query, bool present);

static uint64_t first_of(const struct source *source)
{
    return source->first == FIRST_UNKNOWN ? 0 : source->first;
}

void query_on_message(struct events *events, uint32_t link, const struct msg *msg)
{
    events->counts.reads++;
    if (msg->tag == TAG_sequence_req) {
        answer_sequence(events, link, &msg->u.sequence_req);
        return;
    }
    /* Every request begins with its req_id. */
    struct query *query = query_new(events, link, msg->u.get_req.req_id);
    uint64_t count = 0;
    if (query == NULL)
        return;
    if (set_request(events, query, msg, &count))
        start(events, query, count, is_gentle(msg));
    else
        query_end(events, query);
}

void query_scan(struct events *events, uint32_t link, uint64_t req_id, const struct scan *scan,
                query_receiver *receiver, void *ctx)
{
    struct query *query = query_new(events, link, req_id);
    if (query == NULL) {
        receiver(ctx, NULL);
        return;
    }
    query->receiver = receiver;
    query->receiver_ctx = ctx;
    query->kind = QUERY_SCAN;
    query->omit = scan->omit;
    query->bytes = scan->bytes;
    set_range(query, scan->from, scan->to, false, UINT64_MAX);
    if (set_partition(events, query, scan->partition) &&
        (scan->partition_key == NULL ||
         set_stream(events, query, scan->stream, scan->partition_key)) &&
        set_filter(events, query, scan->filter))
        start(events, query, scan->count, scan->gentle);
    else
        query_end(events, query);
}

static void start(struct events *events, struct query *query, uint64_t count, bool gentle)
{
    if (!query_knows_erasures(events, query->link, query->req_id)) {
        query_end(events, query);
        return;
    }
    if (!query->reader.source.ops->spans_bucket)
        see_committed(events, &query->reader.source);
    query->stale = query_is_stale(events);
    query->reader.filter = query->filter;
    query->reader.skips_erased = query->reader.skips_schedules = query->receiver != NULL;
    reader_begin(&events->scans, &query->reader, count, query->bytes, gentle);
    if (query->filter != NULL && !query->reader.positions.is_used)
        skips_begin(&events->partitions, &query->reader);
    if (pager_admit(events->scans.pager, &query->reader.wait))
        query_step(query);
}

enum err query_read(struct events *events, uint32_t partition, const struct uuid *key,
                    struct span stream, uint64_t number, struct event_view *ret_event)
{
    struct reader *reader = &events->append.reader;
    const struct partition *p = commit_partition(&events->partitions, partition);
    const uint64_t end = wal_next_seq(events->wal, partition);
    reader->source = (struct source){.ops = stream.len > 0 ? &stream_source : &partition_source,
                                     .partition = partition,
                                     .partition_key = *key,
                                     .stream = stream,
                                     .at = number,
                                     .end = number,
                                     .watermark = end,
                                     .end_unknown = p->end_unknown && end == p->watermark};
    return reader_read(&events->scans, reader, ret_event);
}

/* False: the request is failed. *ret_count: the events that it asks for. */
static bool set_request(struct events *events, struct query *query, const struct msg *msg,
                        uint64_t *ret_count)
{
    if (msg->tag == TAG_get_req) {
        query->kind = QUERY_GET;
        query->event_id = msg->u.get_req.event_id;
        set_range(query, 0, 0, false, UINT64_MAX);
        return set_partition(events, query, msg->u.get_req.partition);
    }
    if (msg->tag == TAG_scan_partition_req) {
        const struct msg_scan_partition_req *req = &msg->u.scan_partition_req;
        query->kind = QUERY_SCAN;
        query->omit = req->omit;
        query->bytes = req->bytes;
        *ret_count = req->count;
        set_range(query, req->from, req->to, req->reverse, req->watermark);
        if (req->by_position != 0)
            positions_set_range(&query->reader.positions, &query->reader.source, req->from,
                                req->to);
        return set_partition(events, query, req->partition) &&
               set_filter(events, query, req->filter);
    }
    if (msg->tag == TAG_scan_stream_req) {
        const struct msg_scan_stream_req *req = &msg->u.scan_stream_req;
        query->kind = QUERY_SCAN;
        query->omit = req->omit;
        query->bytes = req->bytes;
        *ret_count = req->count;
        set_range(query, req->from, req->to, req->reverse, req->watermark);
        if (req->with_trimmed != 0) {
            query->reader.source.first = 0;
            query->is_on_shelf = true; /* so that nothing trimmed is put there */
        }
        return set_partition(events, query, req->partition) &&
               set_stream(events, query, req->stream, &req->partition_key) &&
               set_filter(events, query, req->filter);
    }
    if (msg->tag == TAG_scan_order_req) {
        const struct msg_scan_order_req *req = &msg->u.scan_order_req;
        struct source *source = &query->reader.source;
        query->kind = QUERY_SCAN;
        query->omit = req->omit;
        query->bytes = req->bytes;
        *ret_count = req->count;
        ordered_set_range(source, req->from, req->to, req->reverse, events->partitions.reached);
        source->end_unknown = commit_is_end_unknown(&events->partitions);
        return set_filter(events, query, req->filter);
    }
    /* The last version is where a backward scan stands that has no room for an event. */
    const struct msg_version_req *req = &msg->u.version_req;
    query->kind = QUERY_VERSION;
    set_range(query, UINT64_MAX, 0, true, UINT64_MAX);
    return set_partition(events, query, req->partition) &&
           set_stream(events, query, req->stream, &req->partition_key);
}

/* Of a partition or a stream. */
static void see_committed(struct events *events, struct source *source)
{
    const struct partition *p = commit_partition(&events->partitions, source->partition);
    uint64_t committed = p->watermark;
    source->watermark = min_u64(source->watermark, committed);
    source->end_unknown = p->end_unknown && source->watermark == p->watermark;
}

static bool is_gentle(const struct msg *msg)
{
    return (msg->tag == TAG_scan_partition_req && msg->u.scan_partition_req.gentle != 0) ||
           (msg->tag == TAG_scan_order_req && msg->u.scan_order_req.gentle);
}

/* At first, and whenever the bytes that it waited for are there. */
static void query_step(void *ctx)
{
    struct query *query = ctx;
    struct events *events = query->events;
    reader_enter(&events->scans, &query->reader);
    enum err err;
    if (query->kind == QUERY_GET)
        err = run_get(events, query);
    else if (query->reader.positions.is_used)
        err = run_by_position(events, query);
    else
        err = run_scan(events, query);
    if (err == ERR_AGAIN && query->records.len > QUERY_USUAL_BYTES_MAX)
        query->reader.wait.held_bytes = query->records.len;
    reader_leave(&events->scans, &query->reader, err);
    if (err == ERR_AGAIN)
        return;
    if (err != ERR_NOTFOUND && err != ERR_FULL)
        fail_damaged(events, query, err);
    else if (query->kind == QUERY_VERSION)
        answer_version(events, query, err == ERR_FULL);
    else
        answer_events(events, query, err == ERR_FULL);
    query_end(events, query);
}

static void fail_damaged(struct events *events, const struct query *query, enum err err)
{
    const struct source *source = &query->reader.source;
    char what[96];
    /* A group's request that has outlived the leadership: netd asks no other replica by itself. */
    if (query->receiver != NULL && query->link != PAGER_NO_LINK && !raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, query->link, query->req_id);
        return;
    }
    if (source->ops->spans_bucket)
        snprintf(what, sizeof what, "bucket %u: the event at or %s position %lu",
                 events->config->bucket, source->reverse ? "before" : "after", source->at);
    else if (query->kind == QUERY_VERSION || source->at == UINT64_MAX)
        snprintf(what, sizeof what, "partition %u: the newest event", source->partition);
    else if (query->kind == QUERY_GET)
        snprintf(what, sizeof what, "partition %u: the event, if there is one,", source->partition);
    else
        snprintf(what, sizeof what, "partition %u: %s %lu", source->partition,
                 source->ops->unit, source->at);
    request_fail(events->env, query->link, query->req_id, ERR_READ,
                 "%s is in%s a missing or corrupt part of the log (%s); sierradb verify locates it",
                 what, deletions_lack_some(events->deletions) ? ", or may be erased by," : "",
                 err_name(err));
}

void query_release(struct events *events)
{
    struct query *lists[2] = {events->queries, events->queries_free};
    for (unsigned i = 0; i < 2; i++) {
        while (lists[i] != NULL) {
            struct query *query = lists[i];
            lists[i] = query->next;
            query_free(query);
        }
    }
    ordered_release(&events->scans);
    merged_release(&events->scans);
}

static struct query *query_new(struct events *events, uint32_t link, uint64_t req_id)
{
    if (events->queries_len >= QUERIES_MAX) {
        request_fail(events->env, link, req_id, ERR_BUSY, "bucket %u: too many reads queued",
                     events->config->bucket);
        return NULL;
    }
    struct query *query = events->queries_free;
    if (query != NULL) {
        events->queries_free = query->next;
        events->queries_free_len--;
    } else {
        query = calloc(1, sizeof *query);
        ASSERT(query != NULL);
        query->events = events;
        query->reader.wait.resume = query_step;
        query->reader.wait.ctx = query;
    }
    query->link = query->reader.wait.link = link;
    query->req_id = req_id;
    query->receiver = NULL;
    query->changes = events->deletions->changes;
    query->found = query->found_bytes = query->shown = query->first_before = 0;
    query->is_on_shelf = false;
    query->omit = 0;
    query->bytes = UINT64_MAX;
    query->reader.positions.is_used = false;
    query->reader.source.ops = &partition_source;
    query->reader.source.stream.len = 0;
    query->reader.source.first = FIRST_UNKNOWN;
    query->reader.source.avoids_runs = false;
    query->prev = NULL;
    query->next = events->queries;
    if (query->next != NULL)
        query->next->prev = query;
    events->queries = query;
    events->queries_len++;
    return query;
}

static void query_end(struct events *events, struct query *query)
{
    if (query->receiver != NULL)
        query->receiver(query->receiver_ctx, NULL);
    if (query->prev != NULL)
        query->prev->next = query->next;
    else
        events->queries = query->next;
    if (query->next != NULL)
        query->next->prev = query->prev;
    events->queries_len--;
    filter_free(query->filter);
    query->filter = NULL;
    if (events->queries_free_len >= QUERIES_KEPT_MAX) {
        query_free(query);
        return;
    }
    buf_clear(&query->records, KEPT_BYTES_MAX);
    fetcher_clear(&query->reader.fetcher, KEPT_BYTES_MAX);
    query->next = events->queries_free;
    events->queries_free = query;
    events->queries_free_len++;
}

static void query_free(struct query *query)
{
    reader_release_memory(&query->reader);
    filter_free(query->filter);
    buf_release(&query->records);
    free(query);
}

static bool set_partition(struct events *events, struct query *query, uint64_t partition)
{
    if (query_partition(events, query->link, query->req_id, partition) == NULL)
        return false;
    query->reader.source.partition = (uint32_t)partition;
    return true;
}

static bool set_stream(struct events *events, struct query *query, struct span stream,
                       const struct uuid *key)
{
    struct source *source = &query->reader.source;
    if (stream.len < 1 || stream.len > STREAM_ID_LEN_MAX) {
        request_fail(events->env, query->link, query->req_id, ERR_INVALID,
                     "stream id must be between 1 and %u characters in length, but got %zu",
                     STREAM_ID_LEN_MAX, stream.len);
        return false;
    }
    memcpy(query->stream, stream.ptr, stream.len);
    source->ops = &stream_source;
    source->stream = span_of(query->stream, stream.len);
    source->partition_key = *key;
    return true;
}

static void set_range(struct query *query, uint64_t from, uint64_t to, bool reverse,
                      uint64_t watermark)
{
    struct source *source = &query->reader.source;
    source->at = from;
    source->end = to;
    source->reverse = reverse;
    source->watermark = watermark;
}

static bool set_filter(struct events *events, struct query *query, struct span filter)
{
    if (filter.len == 0 || filter_new(filter, &query->filter) == ERR_OK)
        return true;
    request_fail(events->env, query->link, query->req_id, ERR_INVALID, "the filter can't be read");
    return false;
}

struct partition *query_whole_partition(struct events *events, uint32_t link, uint64_t req_id,
                                        uint64_t partition)
{
    struct partition *p = query_partition(events, link, req_id, partition);
    if (p == NULL || !p->end_unknown)
        return p;
    request_fail(events->env, link, req_id, ERR_READ,
                 "partition %lu: its newest events are corrupt; see sierradb verify", partition);
    return NULL;
}

bool query_knows_erasures(struct events *events, uint32_t link, uint64_t req_id)
{
    if (!events->deletions->incomplete || raft_is_alone(events->raft))
        return true;
    request_fail(events->env, link, req_id, ERR_READ,
                 "can't check for erased events: stored data is corrupt; see sierradb verify");
    return false;
}

static void answer_sequence(struct events *events, uint32_t link,
                            const struct msg_sequence_req *req)
{
    const struct partition *p = query_whole_partition(events, link, req->req_id, req->partition);
    if (p == NULL)
        return;
    const bool held = holds_oldest_part(events->partitions.derived->holds) != 0;
    struct buf *out = env_reply_to(events->env, link);
    if (out != NULL)
        msg_pack_number_reply(
            out, &(struct msg_number_reply){.req_id = req->req_id,
                                            .present = p->watermark > 0,
                                            .value = p->watermark > 0 ? p->watermark - 1 : 0,
                                            .watermark = p->watermark,
                                            .stale = query_is_stale(events),
                                            .held = held});
}

/* Both end as reader_next does, when there is no further event or no room for one. */
static enum err run_get(struct events *events, struct query *query)
{
    const struct source *source = &query->reader.source;
    struct event_view event;
    const enum err err =
        reader_find(&events->scans, &query->reader, &query->event_id, 0, 1, &event);
    if (err != ERR_OK)
        return err;
    if (event.partition != source->partition)
        return ERR_NOTFOUND;
    if (event.sequence >= source->watermark) /* A lost end may hide that it is committed. */
        return source->end_unknown ? ERR_CORRUPT : ERR_NOTFOUND;
    if (scans_withhold(&events->scans, &event))
        return ERR_CORRUPT;
    add_record(query, &event);
    return ERR_NOTFOUND;
}

static enum err run_scan(struct events *events, struct query *query)
{
    struct reader *reader = &query->reader;
    struct event_view event;
    enum err err;
    while ((err = reader_next(&events->scans, reader, &event)) == ERR_OK) {
        add_record(query, &event);
        if (reader->source.stream.len > 0)
            put_on_shelf(events, query, &event);
        if (query->found_bytes >= query->bytes)
            reader->count = 0;
    }
    if (err == ERR_NOTFOUND && !reader->source.reverse && !source_is_over(&reader->source))
        show_on_shelf(events, query, reader->met_uncommitted ? &event : NULL);
    /* The events before the damage are answered; the next request from there gets the error. */
    const bool has_moved = reader->cost > 0 && reader->source.at != reader->began_at;
    return err == ERR_CORRUPT && (query->found > 0 || has_moved) ? ERR_FULL : err;
}

/* After a wait for the last event's position the scan runs again, and ends where it stands. */
static enum err run_by_position(struct events *events, struct query *query)
{
    struct scans *scans = &events->scans;
    struct reader *reader = &query->reader;
    struct source *source = &reader->source;
    enum err err = ERR_OK;
    if (!reader->positions.has_begun) {
        err = positions_begin(scans, &reader->positions, source, &reader->fetcher);
        reader->began_at = source->at;
        reader->fetcher.source = source;
        if (err == ERR_OK && query->filter != NULL)
            skips_begin(&events->partitions, reader);
    }
    if (err == ERR_OK)
        err = run_scan(events, query);
    if (err != ERR_NOTFOUND && err != ERR_FULL)
        return err;
    query->reached.more = err == ERR_FULL;
    err = positions_end(scans, &reader->positions, source, &reader->fetcher, &query->reached);
    if (err != ERR_OK)
        return err;
    return query->reached.more ? ERR_FULL : ERR_NOTFOUND;
}

/* Of a stream that is read backwards the newest event is enough: often it is the only one wanted.
 * Forwards, only a scan that gets beyond the stream's end can show it. */
static bool is_for_shelf(const struct query *query, const struct event_view *event)
{
    const struct source *source = &query->reader.source;
    const uint64_t last = source->cursor.last_version, left = last - event->version;
    if (query->filter != NULL || query->is_on_shelf)
        return false;
    return source->reverse
               ? left == 0
               : left < SHELF_STRETCH_MAX && left <= query->reader.count && source->end > last;
}

/* The end of a stream that is read goes there event by event. What was read before a deletion may
 * be erased now. */
static void put_on_shelf(struct events *events, struct query *query, const struct event_view *event)
{
    const struct source *source = &query->reader.source;
    struct shelf *shelf = events->partitions.shelf;
    if (shelf == NULL)
        return;
    if (!is_for_shelf(query, event) || query->changes != events->deletions->changes ||
        query->reader.skipped > 0) {
        query->shown = 0;
        return;
    }
    query->is_on_shelf =
        query->shown == 0 && shelf_has(shelf, source->partition, source->stream, event->version);
    if (query->is_on_shelf)
        return;
    struct rec_stored_event record = commit_record(event, 0);
    query->shown =
        shelf_put(shelf, &record, &source->partition_key, first_of(source), query->shown);
    if (source->reverse && query->shown != 0)
        show_unless_held(events, query);
}

/* A stream is shown when the index has no further event of it: later ones are added as they are
 * committed. behind: there is one, which isn't committed. */
static void show_on_shelf(struct events *events, struct query *query,
                          const struct event_view *behind)
{
    if (behind == NULL && query->shown != 0 && query->reader.skipped == 0 &&
        query->changes == events->deletions->changes)
        show_unless_held(events, query);
}

static void show_unless_held(struct events *events, const struct query *query)
{
    const struct source *source = &query->reader.source;
    if (commit_may_show(&events->partitions, source->partition, source->stream))
        shelf_show(events->partitions.shelf, source->partition, source->stream, query->shown);
}

static void add_record(struct query *query, const struct event_view *event)
{
    commit_pack_event(&query->records, event, query->omit);
    query->found_bytes += sizeof(struct stored_event_head) + event->stream.len + event->name.len +
                          event->metadata.len + event->payload.len + event->tags.len;
    query->found++;
    query->first_before = event->first_before;
}

static void answer_events(struct events *events, struct query *query, bool more)
{
    const struct source *source = &query->reader.source;
    const bool by_position = query->reader.positions.is_used;
    if (query->filter != NULL)
        skips_end(&events->partitions, &query->reader, buf_span(&query->records), more);
    uint64_t next = by_position ? query->reached.next : source->at;
    struct msg_events_reply reply = {.req_id = query->req_id,
                                     .count = query->found,
                                     .more = more,
                                     .next = next,
                                     .watermark = source->watermark,
                                     .stale = query->stale,
                                     .first = first_of(source),
                                     .first_before = query->first_before,
                                     .position = by_position ? query->reached.position : 0,
                                     .events = buf_span(&query->records)};
    query_receiver *receiver = query->receiver;
    query->receiver = NULL;
    if (receiver != NULL) {
        receiver(query->receiver_ctx, &reply);
        return;
    }
    struct buf *out = env_reply_to(events->env, query->link);
    if (out != NULL)
        msg_pack_events_reply(out, &reply);
}

static void answer_version(struct events *events, const struct query *query, bool present)
{
    const struct source *source = &query->reader.source;
    struct buf *out = env_reply_to(events->env, query->link);
    if (out != NULL)
        msg_pack_number_reply(out, &(struct msg_number_reply){.req_id = query->req_id,
                                                              .present = present,
                                                              .value = present ? source->at : 0,
                                                              .watermark = source->watermark,
                                                              .stale = query->stale,
                                                              .first = first_of(source)});
}
