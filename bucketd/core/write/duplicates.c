/* Finds out whether a request's events are stored already, which makes appends idempotent. The
 * events are looked up by their ids before any condition is checked, so a repeated request gets its
 * first reply, whatever was stored since. The results are:
 * - A duplicate: all ids are stored, as one transaction with the same order, key and content.
 * - A conflict, ERR_EXISTS: some id is stored, but not in that way. So is a request whose request
 *   id (idempotency key) is found to have stored other events in its streams.
 * - ERR_WRONGVER: a duplicate in a chain (events/order.h) expects another version than it has.
 * - ERR_REPEAT: an event records a command of ECOMMIT that another request has committed.
 * - A new request: none of its ids is stored. A lookup that fails is never taken for this.
 *
 * An id that netd drew at random can only have been stored by a copy of the same request. Such a
 * request names a position that the bucket had committed before the first copy was sent, and only
 * the segments with later events are searched. Any other id is looked up in the whole log.
 *
 * A *command* is a client's id for one ECOMMIT. The event that records it has a hash of the
 * request, which tells a retry from another request. For a duplicate, the stored versions, times
 * and positions replace those in the scratch memory, for the reply. */
#include "bucketd/core/write/write.h"

#include <stdlib.h>

#include "bucketd/core/log/event.h"
#include "common/stream_name.h"
#include "proto/request_ids.h"

static enum err find_event(struct events *events, const struct msg_append_req *req, uint32_t i,
                           struct event_view *ret_stored);
static enum err find_erasure(struct events *events, const struct msg_append_req *req,
                             struct event_view *ret_stored);
static enum err find_earlier_request(struct events *events, const struct msg_append_req *req,
                                     struct duplicate *found);
static enum err find_in_stream(struct events *events, const struct msg_append_req *req,
                               struct rec_new_event *event);
static int compare_streams(const void *a, const void *b);
static enum err judge_command(const struct command_record *asked, const struct event_view *stored);
static bool contradicts_version(const struct msg_append_req *req,
                                const struct append_scratch *scratch);
static bool same_size(const struct msg_append_req *req, const struct event_view *stored);
static bool same_content(const struct rec_new_event *asked, const struct event_view *stored);
static bool same_schedule(struct span asked, struct span stored);

enum err duplicates_find(struct events *events, const struct msg_append_req *req,
                         struct duplicate *found)
{
    struct append_scratch *scratch = &events->append;
    bool same = true;
    *found = (struct duplicate){0};
    for (uint32_t i = 0; i < req->count; i++) {
        struct event_view stored;
        enum err err = find_event(events, req, i, &stored);
        if (err == ERR_NOTFOUND) {
            same = false;
            continue;
        }
        if (err != ERR_OK)
            return append_must_wait(events, err) ? ERR_AGAIN : ERR_READ;
        if (found->event_id == NULL)
            found->event_id = &scratch->records[i].event_id;
        struct command_record command;
        if (extensions_command(scratch->records[i].extensions, &command) && !command.is_copy)
            err = judge_command(&command, &stored);
        found->position = position_of(stored.position, stored.partition, stored.sequence);
        if (err != ERR_OK)
            return err;
        if (i == 0) {
            found->transaction_id = stored.transaction_id;
            found->first_seq = stored.sequence;
        }
        struct uuid key = stream_name_key(&stored.partition_key, stored.stream);
        same = same && same_content(&scratch->records[i], &stored) && same_size(req, &stored) &&
               stored.sequence == found->first_seq + i &&
               uuid_equal(&found->transaction_id, &stored.transaction_id) &&
               uuid_equal(&key, &req->partition_key);
        scratch->events[i].version = stored.version;
        scratch->events[i].timestamp_ms = stored.timestamp_ms;
        scratch->events[i].position = stored.position;
        for (struct deletion deletion; deletion_next(&stored.deletes, &deletion);)
            scratch->deleted += deletion.count;
        if ((stored.more & MORE_DELETES) != 0)
            scratch->entry = deletion_entry(stored.metadata);
        struct span outcomes;
        if (extensions_find(stored.extensions, EXTENSION_OUTCOMES, &outcomes))
            buf_append_span(&scratch->outcomes, outcomes);
        if (!same)
            break;
    }
    if (found->event_id != NULL && !same)
        return ERR_EXISTS;
    if (found->event_id != NULL)
        return contradicts_version(req, scratch) ? ERR_WRONGVER : ERR_OK;
    return req->request_id.len > 0 ? find_earlier_request(events, req, found) : ERR_NOTFOUND;
}

enum err duplicates_find_command(struct events *events, const struct rec_guard *guard,
                                 uint64_t *position)
{
    struct event_view stored;
    const enum err err =
        reader_find(&events->scans, &events->append.reader, &guard->event_id, 0, 1, &stored);
    if (err == ERR_NOTFOUND)
        return ERR_OK;
    if (err != ERR_OK)
        return err == ERR_AGAIN ? ERR_AGAIN : ERR_READ;
    *position = position_of(stored.position, stored.partition, stored.sequence);
    return judge_command(&(struct command_record){.request_hash = guard->length}, &stored);
}

void duplicates_refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                       enum err err, const struct duplicate *found)
{
    if (err == ERR_READ) {
        /* The unreadable data may be this request's first try, so a retry's outcome is unknown. If
         * an intact replica takes over, that one decides instead. order_break keeps later requests
         * from overtaking this one. */
        bool retry = (req->flags & APPEND_RETRY) != 0 && !request_defer_corrupt(events->env);
        if (retry)
            order_break(&events->order, req);
        request_fail(events->env, link, req->req_id, retry ? ERR_IO : ERR_READ,
                     "%s: stored data is corrupt",
                     retry ? "outcome unknown, a first try may be stored"
                           : "can't check whether the event ids are new");
    } else if (err == ERR_REPEAT) {
        checks_refuse(events, link,
                      &(struct msg_fail_reply){
                          .req_id = req->req_id,
                          .error = ERR_REPEAT,
                          .text = span_str(err_text(ERR_REPEAT)),
                          .watermark = wal_next_seq(events->wal, (uint32_t)req->partition),
                          .position = found->position},
                      false);
    } else if (err == ERR_EXISTS || err == ERR_WRONGVER) {
        char id[UUID_TEXT_LEN + 1] = {0};
        char text[96];
        uuid_format(found->event_id, id);
        int len = snprintf(text, sizeof text, "event %s already stored", id);
        if (err == ERR_WRONGVER)
            len += snprintf(text + len, sizeof text - (size_t)len, " as version %lu",
                            events->append.events[0].version);
        checks_refuse(events, link,
                      &(struct msg_fail_reply){
                          .req_id = req->req_id, .error = err, .text = span_of(text, (size_t)len)},
                      false);
    }
}

/* Looks up the i-th event by its id, and then by its alternative id, which an older form of its
 * idempotency key gives, if netd has sent one. */
static enum err find_event(struct events *events, const struct msg_append_req *req, uint32_t i,
                           struct event_view *ret_stored)
{
    struct reader *reader = &events->append.reader;
    const struct rec_new_event *event = &events->append.records[i];
    struct uuid other;
    struct span asks = req->deletes;
    struct rec_deletion_ask ask;
    if ((req->flags & APPEND_DELETES) != 0 && rec_next_deletion_ask(&asks, &ask) == ERR_OK &&
        (ask.flags & DELETION_BOUNDED) != 0)
        return find_erasure(events, req, ret_stored);
    const enum err err = reader_find(&events->scans, reader, &event->event_id,
                                     append_ids_after(req), req->count - i, ret_stored);
    if (err != ERR_NOTFOUND || event->other_id.len != sizeof other)
        return err;
    memcpy(other.bytes, event->other_id.ptr, sizeof other);
    return reader_find(&events->scans, reader, &other, 0, req->count - i, ret_stored);
}

/* Looks up the record of an EERASE. Its possible ids form a fixed series, whose first is derived
 * from the command's arguments. A repeat is a duplicate of the last record in the series, unless it
 * would erase more than all of them have. With ERR_NOTFOUND, the event has the first free id.
 *
 * In a store that was copied from another, an id may belong to the placeholder of the source's
 * record, which has erased nothing here. */
static enum err find_erasure(struct events *events, const struct msg_append_req *req,
                             struct event_view *ret_stored)
{
    struct append_scratch *scratch = &events->append;
    struct uuid *id = &scratch->events[0].event_id;
    struct uuid last = {{0}};
    struct buf earlier = {0};
    enum err err;
    while ((err = reader_find(&events->scans, &scratch->reader, id, 0, 1, ret_stored)) == ERR_OK) {
        if ((ret_stored->more & MORE_DELETES) != 0) {
            last = *id;
            buf_append_span(&earlier, ret_stored->deletes);
        }
        *id = uuid_of_token(&req->partition_key, span_str(DELETIONS_STREAM), span_str(""),
                            span_of(id->bytes, sizeof id->bytes), UINT32_MAX);
    }
    if (err == ERR_NOTFOUND && earlier.len > 0)
        err = deletes_check_repeat(events, req, buf_span(&earlier));
    buf_release(&earlier);
    if (err != ERR_OK)
        return err;
    *id = last;
    return reader_find(&events->scans, &scratch->reader, id, 0, 1, ret_stored);
}

/* Handles a request none of whose ids is stored. Event ids are derived from the request id, so an
 * earlier request with the same one has left predictable ids in its streams. Returns ERR_EXISTS if
 * one of those is stored. An event that records a command is skipped, because its id isn't derived
 * so. */
static enum err find_earlier_request(struct events *events, const struct msg_append_req *req,
                                     struct duplicate *found)
{
    struct append_scratch *scratch = &events->append;
    struct buf list = {0};
    struct command_record command;
    for (uint32_t i = 0; i < req->count; i++) {
        if (!extensions_command(scratch->records[i].extensions, &command))
            BUF_PUSH(struct rec_new_event *, &list, &scratch->records[i]);
    }
    struct rec_new_event **sorted = BUF_ITEMS(struct rec_new_event *, &list);
    const size_t count = BUF_COUNT(struct rec_new_event *, &list);
    enum err err = ERR_NOTFOUND;
    if (count > 1)
        qsort((void *)sorted, count, sizeof *sorted, compare_streams);
    for (size_t i = 0; i < count && err == ERR_NOTFOUND; i++) {
        if (i == 0 || !span_equal(sorted[i - 1]->stream, sorted[i]->stream))
            err = find_in_stream(events, req, sorted[i]);
        if (err == ERR_OK)
            found->event_id = &sorted[i]->event_id;
    }
    buf_release(&list);
    if (err == ERR_OK || err == ERR_NOTFOUND)
        return err == ERR_OK ? ERR_EXISTS : err;
    return append_must_wait(events, err) ? ERR_AGAIN : ERR_READ;
}

/* Looks for such ids in the event's stream. With ERR_OK, `event` gets the id that was found, so
 * that the refusal names it. */
static enum err find_in_stream(struct events *events, const struct msg_append_req *req,
                               struct rec_new_event *event)
{
    const struct request_stream of = {req->request_id, &req->partition_key, event->stream};
    struct index_stream stream;
    struct request_ids earlier;
    struct event_view stored;
    uint32_t part;
    enum err err = runs_find_stream(events->scans.runs, (uint32_t)req->partition, event->stream,
                                    &part, &stream, NULL);
    if (err == ERR_NOTFOUND || err == ERR_AGAIN)
        return err;
    request_ids_of_earlier(&of, event->other_id.len > 0, &earlier);
    err = ERR_NOTFOUND;
    for (uint32_t i = 0; i < earlier.count && err == ERR_NOTFOUND; i++) {
        if (!uuid_equal(&earlier.ids[i], &event->event_id))
            err =
                reader_find(&events->scans, &events->append.reader, &earlier.ids[i], 0, 1, &stored);
    }
    if (err == ERR_OK)
        event->event_id = stored.event_id;
    return err;
}

static int compare_streams(const void *a, const void *b)
{
    const struct rec_new_event *const *one = (const struct rec_new_event *const *)a;
    const struct rec_new_event *const *other = (const struct rec_new_event *const *)b;
    return span_compare((*one)->stream, (*other)->stream);
}

/* Judges a stored event that has a command's id. ERR_OK: this very request has stored it. A record
 * that was copied from another store (`is_copy`) never counts as that. */
static enum err judge_command(const struct command_record *asked, const struct event_view *stored)
{
    struct command_record record;
    if (!extensions_command(stored->extensions, &record))
        return ERR_EXISTS;
    const bool is_own = record.request_hash == asked->request_hash && !record.is_copy;
    return is_own ? ERR_OK : ERR_REPEAT;
}

/* A chain's link must not pass for stored under a version that it doesn't have. Other retries may
 * have read their stream again, and a placeholder of the deletion log is looked up with an
 * impossible version. */
static bool contradicts_version(const struct msg_append_req *req,
                                const struct append_scratch *scratch)
{
    const struct rec_new_event *asked = &scratch->records[0];
    const uint64_t version = scratch->events[0].version;
    if ((req->flags & APPEND_CHAINED) == 0 || is_deletions(&req->partition_key, asked->stream))
        return false;
    if (asked->expect == EXPECT_EMPTY)
        return asked->expect_version == 1 && version != 0;
    return asked->expect == EXPECT_VERSION &&
           (version == 0 || version - 1 != asked->expect_version);
}

/* Compares the numbers of events. Only events count, because guards and acknowledgements on other
 * keys decide whether the same events are stored as one entry or in two phases. An append of one
 * key also counts as a repeat of that key's events in a larger transaction. */
static bool same_size(const struct msg_append_req *req, const struct event_view *stored)
{
    const uint32_t in_all = stored->events_in_all != 0 ? stored->events_in_all : stored->count;
    return stored->count == req->count && (req->events_in_all == 0 || req->events_in_all == in_all);
}

/* An export shows an erased event in this form, and an import stores it so. */
#define IS_PLACEHOLDER(event)                                                                      \
    ((event)->metadata.len + (event)->payload.len + (event)->tags.len == 0 &&                      \
     span_equal((event)->name, span_str(ERASED_NAME)))

/* Compares only the streams if either event lacks its content: a late retry must not bring erased
 * content back, and a later export may lack what an earlier one had. The same holds for a
 * deletion's event, which the leader has completed. */
static bool same_content(const struct rec_new_event *asked, const struct event_view *stored)
{
    if ((stored->more & (MORE_EMPTIED | MORE_DELETES)) != 0 || IS_PLACEHOLDER(stored) ||
        IS_PLACEHOLDER(asked) ||
        (stored->extensions.len > 0 && !extensions_are_content(stored->extensions)))
        return span_equal(asked->stream, stored->stream);
    return span_equal(asked->stream, stored->stream) && span_equal(asked->name, stored->name) &&
           span_equal(asked->metadata, stored->metadata) &&
           span_equal(asked->payload, stored->payload) && span_equal(asked->tags, stored->tags) &&
           same_schedule(asked->extensions, stored->extensions);
}

/* The times aren't compared, because a retry with a relative delay is due later than its first
 * try. */
static bool same_schedule(struct span asked, struct span stored)
{
    struct schedule one;
    struct schedule other;
    if (!extensions_schedule(asked, &one))
        return !extensions_have_schedule(stored);
    return extensions_schedule(stored, &other) && span_equal(one.name, other.name);
}
