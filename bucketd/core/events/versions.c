/* The versions that a transaction's events expect, and those that they get. */
#include "bucketd/core/events/events.h"

#include <stdio.h>

#include "bucketd/core/events/ack_floor.h"
#include "common/json_quote.h"
#include "common/name_hash.h"

static bool give(struct events *events, uint32_t link, const struct msg_append_req *req,
                 bool checks);
static void tell_of_cancelling(struct events *events, const struct msg_append_req *req,
                               const struct tx_stream *stream);
static void fail_read(struct events *events, uint32_t link, const struct msg_append_req *req,
                      enum err err);
static enum err look_up_stream(struct events *events, uint64_t partition, struct tx_stream *stream);
static struct tx_stream *tx_stream_slot(struct append_scratch *scratch, struct span stream);
static bool is_placeholder(const struct events *events, const struct msg_append_req *req);
static bool may_own(struct events *events, uint32_t link, const struct msg_append_req *req,
                    const struct tx_stream *stream);
static bool expectation_holds(const struct rec_new_event *event, const struct tx_stream *stream);
static void fail_version(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint32_t i, const struct tx_stream *stream);

static bool is_missing(const struct rec_new_event *event, const struct tx_stream *stream)
{
    return event->must_exist != 0 && stream->ends.first == stream->ends.next;
}

bool versions_check(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    return give(events, link, req, true);
}

bool versions_give(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    return give(events, link, req, false);
}

static bool give(struct events *events, uint32_t link, const struct msg_append_req *req,
                 bool checks)
{
    struct append_scratch *scratch = &events->append;
    if (req->count > 1) {
        /* Only as much of the table as this transaction can fill. */
        scratch->streams_cap = 16;
        while (scratch->streams_cap < 2 * req->count)
            scratch->streams_cap *= 2;
    } else {
        scratch->streams_cap = 1;
    }
    /* Random, and the client doesn't know it: it can't choose names that all fall into one place.
     */
    scratch->streams_seed = load_u64(req->transaction_id.bytes);
    memset(scratch->streams, 0, scratch->streams_cap * sizeof *scratch->streams);
    scratch->deletes_or_trims = (req->flags & APPEND_DELETES) != 0 || is_placeholder(events, req);
    bool may_trim =
        !scratch->deletes_or_trims && (req->deletes.len > 0 || events->rules->count > 0 ||
                                       events_timers(events)->retentions.by_stream.count > 0);
    const bool has_schedules = events_timers(events)->schedules.by_stream.count > 0;
    struct span asks = req->deletes;
    for (uint32_t i = 0; i < req->count; i++) {
        const struct rec_new_event *event = &scratch->records[i];
        struct tx_stream *stream = tx_stream_slot(scratch, event->stream);
        if (stream->stream.ptr == NULL) {
            stream->stream = event->stream;
            const enum err err = look_up_stream(events, req->partition, stream);
            if (err != ERR_OK) {
                fail_read(events, link, req, err);
                return false;
            }
            if (checks && !may_own(events, link, req, stream))
                return false;
        }
        if (checks && (!expectation_holds(event, stream) || is_missing(event, stream))) {
            events->counts.conflicts++;
            fail_version(events, link, req, i, stream);
            return false;
        }
        if ((stream->gets_schedule || has_schedules) && checks)
            tell_of_cancelling(events, req, stream);
        stream->gets_schedule = extensions_have_schedule(event->extensions);
        scratch->events[i].version = stream->ends.next++;
        if ((may_trim || stream->ends.first > 0) &&
            !trims_apply(events, link, req, i, &asks, stream))
            return false;
        scratch->deletes_or_trims |= stream->gets_schedule;
    }
    return true;
}

/* Any append cancels its stream's schedule. In a queue that loses a job, so the log warns once. */
static void tell_of_cancelling(struct events *events, const struct msg_append_req *req,
                               const struct tx_stream *stream)
{
    const struct timer_table *table = events_timers(events);
    const struct ack_floor floor = {.partition = (uint32_t)req->partition,
                                .key = &req->partition_key,
                                .stream = stream->stream};
    if (events->append.told_of_cancelling)
        return;
    const bool cancels =
        stream->ends.next > stream->stored
            ? stream->gets_schedule
            : timer_table_backlog(table) == 0 &&
                  timer_table_schedule(table, floor.partition, floor.stream) != NULL;
    if (!cancels || !ack_floor_has_own_group(events, floor))
        return;
    struct buf name = {0};
    json_text_quote_any(stream->stream, &name);
    log_warn(events->env->log, "schedule.cancelled",
             "stream=%.*s reason=\"an append cancels the delayed job that waits in this queue\" "
             "help=\"give each delayed job a stream of its own, and read them with a group on "
             "$ce-CATEGORY\"",
             (int)name.len, (const char *)name.ptr);
    buf_release(&name);
    events->append.told_of_cancelling = true;
}

enum err versions_ends(struct events *events, uint32_t partition, const struct uuid *key,
                       struct span name, struct stream_ends *ret_ends)
{
    struct tx_stream stream = {.stream = name};
    enum err err = look_up_stream(events, partition, &stream);
    if (err == ERR_OK)
        *ret_ends = uuid_equal(&stream.owner, key) ? stream.ends : (struct stream_ends){0};
    return err;
}

/* What a copy has in the place of a deletion (proto/deletion.h). */
static bool is_placeholder(const struct events *events, const struct msg_append_req *req)
{
    const struct rec_new_event *event = events->append.records;
    return req->count == 1 && span_equal(event->name, span_str(ERASED_NAME)) &&
           req->deletes.len == 0 && is_deletions(&req->partition_key, event->stream) &&
           uuid_hash(&req->partition_key) == req->partition;
}

/* A stream has one partition key. `$deletions` is the bucket's, unless version 0.1.0 has let a
 * client begin it. */
static bool may_own(struct events *events, uint32_t link, const struct msg_append_req *req,
                    const struct tx_stream *stream)
{
    char text[192];
    int len = 0;
    if (stream->ends.next > 0 && !uuid_equal(&stream->owner, &req->partition_key)) {
        char expected[UUID_TEXT_LEN + 1] = {0}, got[UUID_TEXT_LEN + 1] = {0};
        uuid_format(&stream->owner, expected);
        uuid_format(&req->partition_key, got);
        len = snprintf(
            text, sizeof text,
            "partition key must be the same for all events in a stream: expected %s, got %s",
            expected, got);
    } else if (span_equal(stream->stream, span_str(DELETIONS_STREAM)) &&
               (req->flags & APPEND_DELETES) == 0 && !is_placeholder(events, req) &&
               (stream->ends.next == 0 || is_deletions(&stream->owner, stream->stream))) {
        len = snprintf(text, sizeof text, "only deletions write to %s: choose another name",
                       DELETIONS_STREAM);
    }
    if (len > 0)
        checks_refuse(events, link,
                      &(struct msg_fail_reply){.req_id = req->req_id,
                                               .error = ERR_INVALID,
                                               .text = span_of(text, (size_t)len)},
                      true);
    return len == 0;
}

static void fail_read(struct events *events, uint32_t link, const struct msg_append_req *req,
                      enum err err)
{
    if (append_must_wait(events, err))
        return;
    request_fail(events->env, link, req->req_id, ERR_READ,
                 "can't read the stream's version: stored data is corrupt");
}

static enum err look_up_stream(struct events *events, uint64_t partition, struct tx_stream *stream)
{
    uint32_t i;
    struct index_stream found;
    enum err err =
        runs_find_stream(events->scans.runs, (uint32_t)partition, stream->stream, &i, &found, NULL);
    if (err == ERR_OK) {
        stream->ends = (struct stream_ends){found.first, found.first_version + found.count};
        stream->stored = stream->ends.next;
        stream->owner = found.partition_key;
    }
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static struct tx_stream *tx_stream_slot(struct append_scratch *scratch, struct span stream)
{
    uint32_t mask = scratch->streams_cap - 1;
    if (mask == 0)
        return scratch->streams;
    uint32_t at = (uint32_t)name_hash(scratch->streams_seed, stream) & mask;
    while (scratch->streams[at].stream.ptr != NULL &&
           !span_equal(scratch->streams[at].stream, stream))
        at = (at + 1) & mask;
    return &scratch->streams[at];
}

static bool expectation_holds(const struct rec_new_event *event, const struct tx_stream *stream)
{
    const struct stream_ends *ends = &stream->ends;
    switch ((enum expect)event->expect) {
    case EXPECT_ANY:
        return true;
    case EXPECT_EXISTS:
        return ends->first < ends->next;
    case EXPECT_EMPTY:
        return event->expect_version == 1 ? ends->next == 0 : ends->first == ends->next;
    case EXPECT_VERSION:
        return ends->next > 0 && ends->next - 1 == event->expect_version;
    }
    return false;
}

static void fail_version(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint32_t i, const struct tx_stream *stream)
{
    const struct rec_new_event *event = &events->append.records[i];
    char current[24] = "empty", expected[24], key[UUID_TEXT_LEN + 1] = {0};
    char text[192 + STREAM_ID_LEN_MAX];
    const uint64_t length = is_missing(event, stream) ? 0 : stream->ends.next;
    if (length > 0 && event->expect != EXPECT_EXISTS)
        snprintf(current, sizeof current, "%lu", stream->ends.next - 1);
    if (event->expect == EXPECT_VERSION)
        snprintf(expected, sizeof expected, "%lu", event->expect_version);
    else
        snprintf(expected, sizeof expected, "%s",
                 event->expect == EXPECT_EMPTY ? "empty" : "exists");
    uuid_format(&req->partition_key, key);
    int len = snprintf(
        text, sizeof text,
        "current stream version is %s but expected %s for partition key %s and stream id %.*s",
        current, expected, key, (int)event->stream.len, (const char *)event->stream.ptr);
    checks_refuse(events, link,
                  &(struct msg_fail_reply){.req_id = req->req_id,
                                           .error = ERR_WRONGVER,
                                           .text = span_of(text, (size_t)len),
                                           .event = i,
                                           .length = length},
                  true);
}
