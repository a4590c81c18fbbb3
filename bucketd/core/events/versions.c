/* What a transaction demands of streams: that watched ones haven't changed, and the versions that
 * its events expect. */
#include "bucketd/core/events/events.h"

#include <stdio.h>
#include <xxhash.h>

static void fail_read(struct events *events, uint32_t link, const struct msg_append_req *req);
static enum err look_up_stream(struct events *events, uint64_t partition, struct tx_stream *stream);
static struct tx_stream *tx_stream_slot(struct append_scratch *scratch, struct span stream);
static uint64_t length_of(const struct tx_stream *stream);
static bool expectation_holds(const struct rec_new_event *event, const struct tx_stream *stream);
static void fail_version(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint32_t i, const struct tx_stream *stream);

bool versions_check_guards(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct span list = req->guards;
    struct rec_guard guard;
    enum err err;
    if (PLANTED(events->config, PLANT_GUARDS_ON_COMMITTED) &&
        commit_partition(&events->partitions, req->partition)->watermark <
            wal_next_seq(events->wal, (uint32_t)req->partition))
        return true;
    while ((err = rec_next_guard(&list, &guard)) == ERR_OK) {
        uint64_t length;
        if (versions_length(events, (uint32_t)req->partition, &req->partition_key, guard.stream,
                            &length) != ERR_OK) {
            fail_read(events, link, req);
            return false;
        }
        if (guard.length == length)
            continue;
        events->counts.conflicts++;
        answers_refuse(&events->answers, link,
                       &(struct msg_fail_reply){.req_id = req->req_id,
                                                .error = ERR_CHANGED,
                                                .text = span_str(err_text(ERR_CHANGED))},
                       true);
        return false;
    }
    if (err == ERR_NOTFOUND)
        return true;
    request_fail(events->env, link, req->req_id, ERR_INVALID, "the list of guards is malformed");
    return false;
}

bool versions_check(struct events *events, uint32_t link, const struct msg_append_req *req)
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
    for (uint32_t i = 0; i < req->count; i++) {
        const struct rec_new_event *event = &scratch->records[i];
        struct tx_stream *stream = tx_stream_slot(scratch, event->stream);
        if (stream->stream.ptr == NULL) {
            stream->stream = event->stream;
            if (look_up_stream(events, req->partition, stream) != ERR_OK) {
                fail_read(events, link, req);
                return false;
            }
        }
        if (stream->exists && !uuid_equal(&stream->owner, &req->partition_key)) {
            char expected[UUID_TEXT_LEN + 1] = {0}, got[UUID_TEXT_LEN + 1] = {0}, text[192];
            uuid_format(&stream->owner, expected);
            uuid_format(&req->partition_key, got);
            int len = snprintf(
                text, sizeof text,
                "partition key must be the same for all events in a stream: expected %s, got %s",
                expected, got);
            answers_refuse(&events->answers, link,
                           &(struct msg_fail_reply){.req_id = req->req_id,
                                                    .error = ERR_INVALID,
                                                    .text = span_of(text, (size_t)len)},
                           true);
            return false;
        }
        if (!expectation_holds(event, stream)) {
            events->counts.conflicts++;
            fail_version(events, link, req, i, stream);
            return false;
        }
        stream->version = stream->exists ? stream->version + 1 : 0;
        stream->owner = req->partition_key;
        stream->exists = true;
        scratch->events[i].version = stream->version;
    }
    return true;
}

enum err versions_length(struct events *events, uint32_t partition, const struct uuid *key,
                         struct span name, uint64_t *ret_length)
{
    struct tx_stream stream = {.stream = name};
    enum err err = look_up_stream(events, partition, &stream);
    if (err == ERR_OK)
        *ret_length = stream.exists && uuid_equal(&stream.owner, key) ? length_of(&stream) : 0;
    return err;
}

static void fail_read(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    request_fail(events->env, link, req->req_id, ERR_READ,
                 "can't tell the stream's version: stored data is damaged");
}

static enum err look_up_stream(struct events *events, uint64_t partition, struct tx_stream *stream)
{
    uint32_t i;
    struct index_stream found;
    enum err err = segments_find_stream(events->segments, (uint32_t)partition, stream->stream,
                                        events->segments->count, &i, &found, NULL);
    stream->exists = err == ERR_OK;
    if (err == ERR_OK) {
        stream->version = found.first_version + found.count - 1;
        stream->owner = found.partition_key;
    }
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static struct tx_stream *tx_stream_slot(struct append_scratch *scratch, struct span stream)
{
    uint32_t mask = scratch->streams_cap - 1;
    if (mask == 0)
        return scratch->streams;
    uint32_t at =
        (uint32_t)XXH3_64bits_withSeed(stream.ptr, stream.len, scratch->streams_seed) & mask;
    while (scratch->streams[at].stream.ptr != NULL &&
           !span_equal(scratch->streams[at].stream, stream))
        at = (at + 1) & mask;
    return &scratch->streams[at];
}

static uint64_t length_of(const struct tx_stream *stream)
{
    return stream->exists ? stream->version + 1 : 0;
}

static bool expectation_holds(const struct rec_new_event *event, const struct tx_stream *stream)
{
    switch ((enum expect)event->expect) {
    case EXPECT_ANY:
        return true;
    case EXPECT_EXISTS:
        return stream->exists;
    case EXPECT_EMPTY:
        return !stream->exists;
    case EXPECT_VERSION:
        return stream->exists && stream->version == event->expect_version;
    }
    return false;
}

static void fail_version(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint32_t i, const struct tx_stream *stream)
{
    const struct rec_new_event *event = &events->append.records[i];
    char current[24] = "empty", expected[24], key[UUID_TEXT_LEN + 1] = {0}, text[320];
    if (stream->exists)
        snprintf(current, sizeof current, "%lu", stream->version);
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
    answers_refuse(&events->answers, link,
                   &(struct msg_fail_reply){.req_id = req->req_id,
                                            .error = ERR_WRONGVER,
                                            .text = span_of(text, (size_t)len),
                                            .event = i,
                                            .length = length_of(stream)},
                   true);
}
