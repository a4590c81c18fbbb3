/* Reads: an event by its id, chunks of a partition or a stream in either direction, last versions
 * and sequences. A query sees only sequences below its watermark. It runs as far as the bytes at
 * hand go; where some must come from the disk it waits for them and goes on from its position:
 * nothing but the position is kept across the wait. */
#include "bucketd/core/events/locate.h"

#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/log/event.h"
#include "common/assert.h"

#define READ_AHEAD     (256u << 10)
#define FETCH_KEEP_MAX (1u << 20)

static bool set_request(struct events *events, struct query *query, const struct msg *msg);
static void query_step(struct events *events, struct query *query);
static void query_resume(void *ctx);
static struct query *query_new(struct events *events, uint32_t link, uint64_t req_id);
static void query_end(struct events *events, struct query *query);
static void query_free(struct query *query);
static bool set_partition(struct events *events, struct query *query, uint64_t partition);
static bool set_stream(struct events *events, struct query *query, struct span stream,
                       const struct uuid *key);
static void set_range(struct query *query, uint64_t from, uint64_t to, bool reverse, uint64_t count,
                      uint64_t bytes, uint64_t watermark);
static bool set_filter(struct events *events, struct query *query, struct span filter);
static bool all_readable(const struct events *events, const struct query *query);
static void answer_sequence(struct events *events, uint32_t link,
                            const struct msg_sequence_req *req);
static void fail_damaged(struct events *events, const struct query *query, enum err err);
static enum err run_get(struct events *events, struct query *query);
static enum err run_scan(struct events *events, struct query *query);
static enum err run_version(struct events *events, struct query *query);
static enum err fetch_wanted(struct events *events, struct query *query,
                             const struct cursor *cursor, uint32_t position,
                             struct event_view *ret_event);
static bool is_wanted(const struct query *query, const struct event_view *event);
static bool passes(struct query *query, const struct event_view *event);
static void put_on_shelf(struct events *events, struct query *query, const struct cursor *cursor,
                         const struct event_view *event);
static void show_uncommitted(struct events *events, struct query *query,
                             const struct cursor *cursor, const struct event_view *event);
static void add_record(struct query *query, const struct event_view *event);
static void answer_events(struct events *events, struct query *query, bool more);

static uint64_t first_of(const struct query *query)
{
    return query->first == FIRST_UNKNOWN ? 0 : query->first;
}

void query_on_message(struct events *events, uint32_t link, const struct msg *msg)
{
    events->counts.reads++;
    if (msg->tag == TAG_sequence_req)
        answer_sequence(events, link, &msg->u.sequence_req);
    else
        query_run(events, link, msg, NULL, NULL);
}

void query_run(struct events *events, uint32_t link, const struct msg *msg, query_reader *reader,
               void *ctx)
{
    /* Every request begins with its req_id. */
    struct query *query = query_new(events, link, msg->u.get_req.req_id);
    if (query == NULL) {
        if (reader != NULL)
            reader(ctx, NULL);
        return;
    }
    query->reader = reader;
    query->reader_ctx = ctx;
    if (!set_request(events, query, msg) || !query_knows_erasures(events, link, query->req_id)) {
        query_end(events, query);
        return;
    }
    uint64_t committed = commit_partition(&events->partitions, query->partition)->watermark;
    if (PLANTED(events->config, PLANT_WATERMARK_INCLUSIVE))
        committed = min_u64(committed + 1, wal_next_seq(events->wal, query->partition));
    if (PLANTED(events->config, PLANT_HALF_VISIBLE))
        committed -= committed > 0;
    query->watermark = min_u64(query->watermark, committed);
    query->stale = query_is_stale(events);
    if (query->filter != NULL)
        pace_begin(events, query,
                   msg->tag == TAG_scan_partition_req && msg->u.scan_partition_req.gentle != 0);
    query_step(events, query);
}

/* False: the request is failed. */
static bool set_request(struct events *events, struct query *query, const struct msg *msg)
{
    if (msg->tag == TAG_get_req) {
        query->kind = QUERY_GET;
        query->event_id = msg->u.get_req.event_id;
        query->fetcher.ahead = 0;
        return set_partition(events, query, msg->u.get_req.partition);
    }
    if (msg->tag == TAG_scan_partition_req) {
        const struct msg_scan_partition_req *req = &msg->u.scan_partition_req;
        query->kind = QUERY_PARTITION;
        query->omit = req->omit;
        set_range(query, req->from, req->to, req->reverse, req->count, req->bytes, req->watermark);
        return set_partition(events, query, req->partition) &&
               set_filter(events, query, req->filter);
    }
    if (msg->tag == TAG_scan_stream_req) {
        const struct msg_scan_stream_req *req = &msg->u.scan_stream_req;
        query->kind = QUERY_STREAM;
        query->omit = req->omit;
        set_range(query, req->from, req->to, req->reverse, req->count, req->bytes, req->watermark);
        return set_partition(events, query, req->partition) &&
               set_stream(events, query, req->stream, &req->partition_key) &&
               set_filter(events, query, req->filter);
    }
    const struct msg_version_req *req = &msg->u.version_req;
    query->kind = QUERY_VERSION;
    set_range(query, UINT64_MAX, 0, true, 1, UINT64_MAX, UINT64_MAX);
    return set_partition(events, query, req->partition) &&
           set_stream(events, query, req->stream, &req->partition_key);
}

/* The bytes that it waited for are there. */
static void query_resume(void *ctx)
{
    struct query *query = ctx;
    query_step(query->events, query);
}

static void query_step(struct events *events, struct query *query)
{
    enum err err;
    if (query->kind == QUERY_GET)
        err = run_get(events, query);
    else if (query->kind == QUERY_VERSION)
        err = run_version(events, query);
    else
        err = run_scan(events, query);
    if (err == ERR_AGAIN)
        return;
    if (err != ERR_OK)
        fail_damaged(events, query, err);
    query_end(events, query);
}

static void fail_damaged(struct events *events, const struct query *query, enum err err)
{
    char what[64] = "the event, if there is one,";
    if (query->kind == QUERY_VERSION || query->at == UINT64_MAX)
        snprintf(what, sizeof what, "the newest event");
    else if (query->kind != QUERY_GET)
        snprintf(what, sizeof what, "%s %lu",
                 query->kind == QUERY_STREAM ? "stream version" : "sequence", query->at);
    request_fail(
        events->env, query->link, query->req_id, ERR_READ,
        "partition %u: %s is in a missing or damaged part of the log (%s); sierradb verify "
        "tells which",
        query->partition, what, err_name(err));
}

void query_release(struct events *events)
{
    struct query *lists[2] = {events->queries, events->queries_free};
    for (unsigned i = 0; i < 2; i++) {
        while (lists[i] != NULL) {
            struct query *query = lists[i];
            lists[i] = query->next;
            query->fetcher.range.running = false;
            query_free(query);
        }
    }
}

void query_forget_places(struct events *events)
{
    for (struct query *query = events->queries; query != NULL; query = query->next)
        fetcher_forget(&query->fetcher);
    for (struct query *query = events->queries_free; query != NULL; query = query->next)
        fetcher_forget(&query->fetcher);
    fetcher_forget(&events->append.fetcher);
}

static struct query *query_new(struct events *events, uint32_t link, uint64_t req_id)
{
    if (events->queries_len >= QUERIES_MAX) {
        request_fail(events->env, link, req_id, ERR_BUSY, "bucket %u: too many reads wait",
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
        query->fetcher.done = query_resume;
        query->fetcher.ctx = query;
    }
    query->link = link;
    query->req_id = req_id;
    query->watermark = UINT64_MAX;
    query->first = FIRST_UNKNOWN;
    query->changes = events->deletions->changes;
    query->stream_len = 0;
    query->found = query->found_bytes = query->shown = 0;
    query->omit = 0;
    query->filtered = 0;
    query->fetcher.range.len = 0;
    query->fetcher.range.bytes.len = 0;
    query->fetcher.link = link;
    query->fetcher.ahead = READ_AHEAD;
    query->fetcher.backward = false;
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
    if (query->reader != NULL)
        query->reader(query->reader_ctx, NULL);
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
    buf_clear(&query->records, FETCH_KEEP_MAX);
    buf_clear(&query->fetcher.range.bytes, FETCH_KEEP_MAX);
    buf_clear(&query->fetcher.assembled, FETCH_KEEP_MAX);
    buf_clear(&query->fetcher.scratch, FETCH_KEEP_MAX);
    query->next = events->queries_free;
    events->queries_free = query;
    events->queries_free_len++;
}

static void query_free(struct query *query)
{
    fetcher_release(&query->fetcher);
    filter_free(query->filter);
    buf_release(&query->records);
    free(query);
}

static bool set_partition(struct events *events, struct query *query, uint64_t partition)
{
    if (query_partition(events, query->link, query->req_id, partition) == NULL)
        return false;
    query->partition = (uint32_t)partition;
    return true;
}

static bool set_stream(struct events *events, struct query *query, struct span stream,
                       const struct uuid *key)
{
    if (stream.len < 1 || stream.len > STREAM_ID_LEN_MAX) {
        request_fail(events->env, query->link, query->req_id, ERR_INVALID,
                     "stream id must be between 1 and 64 characters in length, but got %zu",
                     stream.len);
        return false;
    }
    memcpy(query->stream, stream.ptr, stream.len);
    query->stream_len = (uint8_t)stream.len;
    query->partition_key = *key;
    return true;
}

static void set_range(struct query *query, uint64_t from, uint64_t to, bool reverse, uint64_t count,
                      uint64_t bytes, uint64_t watermark)
{
    query->at = from;
    query->end = to;
    query->reverse = reverse;
    query->count = count;
    query->bytes = bytes;
    query->watermark = watermark;
    query->fetcher.backward = reverse;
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
                 "partition %lu: its newest events are damaged; see sierradb verify", partition);
    return NULL;
}

bool query_knows_erasures(struct events *events, uint32_t link, uint64_t req_id)
{
    if (!events->deletions->incomplete || raft_is_alone(events->raft))
        return true;
    request_fail(events->env, link, req_id, ERR_READ,
                 "can't tell which events are erased: stored data is damaged; see sierradb verify");
    return false;
}

static void answer_sequence(struct events *events, uint32_t link,
                            const struct msg_sequence_req *req)
{
    const struct partition *p = query_whole_partition(events, link, req->req_id, req->partition);
    if (p == NULL)
        return;
    struct buf *out = events->env->ops->outbox(events->env, link);
    if (out != NULL)
        msg_pack_number_reply(
            out, &(struct msg_number_reply){.req_id = req->req_id,
                                            .present = p->watermark > 0,
                                            .value = p->watermark > 0 ? p->watermark - 1 : 0,
                                            .watermark = p->watermark,
                                            .stale = query_is_stale(events)});
}

static enum err run_get(struct events *events, struct query *query)
{
    struct event_search search = {.left = events->segments->count};
    uint64_t segment;
    uint32_t position;
    enum err err;
    while ((err = segments_find_event(events->segments, &query->event_id, &search, &segment,
                                      &position)) == ERR_OK) {
        struct event_view event;
        err = fetch_event(&events->fetch, &query->fetcher, segment, position, &event);
        if (err != ERR_OK)
            return err;
        if (!uuid_equal(&event.event_id, &query->event_id))
            continue;
        if (event.partition == query->partition && event.sequence < query->watermark)
            add_record(query, &event);
        break;
    }
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    answer_events(events, query, false);
    return ERR_OK;
}

/* Emits events until the chunk is full or the range ends; then looks whether another one would
 * follow. */
static enum err run_scan(struct events *events, struct query *query)
{
    struct cursor cursor = {0};
    for (;;) {
        bool over = query->reverse ? query->at < query->end : query->at > query->end;
        bool nothing = query->watermark == 0 &&
                       !commit_partition(&events->partitions, query->partition)->end_unknown;
        if (over || nothing) {
            answer_events(events, query, false);
            return ERR_OK;
        }
        bool full = query->found >= query->count ||
                    (query->found > 0 && query->found_bytes >= query->bytes);
        uint32_t position;
        enum err err = locate_next(events, query, &cursor, &position);
        if (err == ERR_NOTFOUND) {
            if (query->shown != 0 && !query->reverse)
                shelf_show(events->partitions.shelf, query->partition,
                           span_of(query->stream, query->stream_len), query->shown);
            answer_events(events, query, false);
            return ERR_OK;
        }
        /* It can be read, whatever it is: no need to look at the event itself. */
        if (err == ERR_OK && full &&
            (query->kind == QUERY_PARTITION || all_readable(events, query))) {
            answer_events(events, query, true);
            return ERR_OK;
        }
        if (err == ERR_OK && query->filter != NULL && pace_rests(events, query))
            return ERR_AGAIN;
        if (err == ERR_OK && query->filter != NULL &&
            locate_pass_over(events, query, &cursor, position))
            continue;
        struct event_view event;
        if (err == ERR_OK)
            err = fetch_wanted(events, query, &cursor, position, &event);
        /* The events before the damage are answered; the next request from there gets the error. */
        if (err == ERR_CORRUPT && (query->found > 0 || query->filtered > 0)) {
            answer_events(events, query, true);
            return ERR_OK;
        }
        if (err != ERR_OK)
            return err;
        bool readable = event.sequence < query->watermark;
        if (!readable && !query->reverse) {
            if (PLANTED(events->config, PLANT_SHOWN_UNCOMMITTED))
                show_uncommitted(events, query, &cursor, &event);
            answer_events(events, query, false);
            return ERR_OK;
        }
        if (readable && full) {
            answer_events(events, query, true);
            return ERR_OK;
        }
        if (readable && ((query->filter == NULL && event.more == 0) || passes(query, &event))) {
            add_record(query, &event);
            put_on_shelf(events, query, &cursor, &event);
        }
        if (query->reverse ? query->at == 0 : query->at == UINT64_MAX) {
            answer_events(events, query, false);
            return ERR_OK;
        }
        query->at += query->reverse ? UINT64_MAX : 1;
    }
}

/* Whether the asker's filter lets it through. Consumer groups get no erased events. */
static bool passes(struct query *query, const struct event_view *event)
{
    const struct filter *filter = query->filter;
    if ((event->more & MORE_EMPTIED) != 0 && query->reader != NULL) {
        query->shown = 0;
        query->changes = UINT64_MAX; /* without it, the stream can't go to the shelf */
        query_add_cost(query, FILTER_COST_EVENT);
        return false;
    }
    if (filter == NULL)
        return true;
    query_add_cost(query, FILTER_COST_EVENT + event->metadata.len + event->payload.len +
                              filter_cost(filter, event->stream));
    return filter_passes(filter, event->stream, event->name);
}

/* The end of a stream that is read goes there event by event. It is shown when the index has no
 * further one: later ones are added as they are committed. Of a stream that is read backwards the
 * newest event is enough: often it is the only one wanted. The shelf can't tell where a trimmed
 * stream begins, and what was read before a deletion may be erased now. */
static void put_on_shelf(struct events *events, struct query *query, const struct cursor *cursor,
                         const struct event_view *event)
{
    struct shelf *shelf = events->partitions.shelf;
    uint64_t left = cursor->last_version - event->version;
    if (shelf == NULL || query->kind != QUERY_STREAM || query->filter != NULL ||
        left >= (query->reverse ? 1 : SHELF_STRETCH_MAX / 2) ||
        commit_partition(&events->partitions, query->partition)->end_unknown)
        return;
    if (query->first > 0 || query->changes != events->deletions->changes) {
        query->shown = 0;
        return;
    }
    struct rec_stored_event record = commit_record(event, 0);
    query->shown = shelf_put(shelf, &record, query->shown);
    if (query->reverse && query->shown != 0)
        shelf_show(shelf, query->partition, event->stream, query->shown);
}

/* A planted bug. */
static void show_uncommitted(struct events *events, struct query *query,
                             const struct cursor *cursor, const struct event_view *event)
{
    put_on_shelf(events, query, cursor, event);
    shelf_show(events->partitions.shelf, query->partition, event->stream, query->shown);
    shelf_set_watermark(events->partitions.shelf, query->partition, event->sequence + 1);
}

/* With nothing in the partition behind the watermark what the index has is readable. */
static bool all_readable(const struct events *events, const struct query *query)
{
    return wal_next_seq(events->wal, query->partition) <= query->watermark;
}

/* The last committed version of a stream: the newest event below the watermark. */
static enum err run_version(struct events *events, struct query *query)
{
    struct cursor cursor = {0};
    bool present = false;
    uint32_t position;
    enum err err;
    while (!present && (err = locate(events, query, &cursor, &position)) == ERR_OK) {
        if (!all_readable(events, query)) {
            struct event_view event;
            err = fetch_event(&events->fetch, &query->fetcher,
                              events->segments->list[cursor.i].number, position, &event);
            if (err != ERR_OK)
                return err;
            if (event.sequence >= query->watermark) {
                if (query->at == query->end)
                    break;
                query->at--;
                continue;
            }
        }
        present = true;
    }
    if (!present && err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    struct buf *out = events->env->ops->outbox(events->env, query->link);
    if (out != NULL)
        msg_pack_number_reply(out, &(struct msg_number_reply){.req_id = query->req_id,
                                                              .present = present,
                                                              .value = present ? query->at : 0,
                                                              .watermark = query->watermark,
                                                              .stale = query->stale,
                                                              .first = first_of(query)});
    return ERR_OK;
}

/* ERR_CORRUPT also where the index led to another event than the one that was looked for. */
static enum err fetch_wanted(struct events *events, struct query *query,
                             const struct cursor *cursor, uint32_t position,
                             struct event_view *ret_event)
{
    enum err err = fetch_event(&events->fetch, &query->fetcher,
                               events->segments->list[cursor->i].number, position, ret_event);
    return err == ERR_OK && !is_wanted(query, ret_event) ? ERR_CORRUPT : err;
}

static bool is_wanted(const struct query *query, const struct event_view *event)
{
    if (event->partition != query->partition)
        return false;
    if (query->kind == QUERY_PARTITION)
        return event->sequence == query->at;
    return event->version == query->at &&
           span_equal(event->stream, span_of(query->stream, query->stream_len));
}

static void add_record(struct query *query, const struct event_view *event)
{
    commit_pack_event(&query->records, event, query->omit);
    query->found_bytes += sizeof(struct stored_event_head) + event->stream.len + event->name.len +
                          event->metadata.len + event->payload.len;
    query->found++;
}

static void answer_events(struct events *events, struct query *query, bool more)
{
    uint64_t next = query->at;
    if (PLANTED(events->config, PLANT_FILTER_SKIPS) && query->filter != NULL && !query->reverse)
        next += more;
    struct msg_events_reply reply = {.req_id = query->req_id,
                                     .count = query->found,
                                     .more = more,
                                     .next = next,
                                     .watermark = query->watermark,
                                     .stale = query->stale,
                                     .first = first_of(query),
                                     .events = buf_span(&query->records)};
    query_reader *reader = query->reader;
    query->reader = NULL;
    if (reader != NULL) {
        reader(query->reader_ctx, &reply);
        return;
    }
    struct buf *out = events->env->ops->outbox(events->env, query->link);
    if (out != NULL)
        msg_pack_events_reply(out, &reply);
}
