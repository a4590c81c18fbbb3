/* Validates an append for one partition key, and runs its checks in order. Each key of a two-phase
 * commit's prepare is checked in the same way.
 *
 * 1. checks_form unpacks the events into the scratch memory. It rejects what is malformed, without
 *    looking at stored data. Requests come from another process, so nothing in them is asserted.
 *    checks_limits rejects what is too large. A retry may have been stored under higher limits, so
 *    an append is looked for between these two. The coordinator does that for a refused prepare.
 * 2. checks_conditions compares the request with the end of the log: guards (expected states of
 *    streams), conditions (queries that must find nothing new), the limit of timers for scheduled
 *    events, acknowledgements for consumer groups, expected versions, and last what a deletion
 *    takes. The first check that fails sends the reply. */
#include "bucketd/core/write/write.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/event_tags.h"

static const char *request_problem(const struct events *events, const struct msg_append_req *req);
static const char *event_problem(const struct msg_append_req *req,
                                 const struct rec_new_event *event);
static const char *tags_problem(struct span tags, uint32_t *tags_in_all);
static bool schedules_fit(struct writer *writer, uint32_t link, const struct msg_append_req *req);
static bool repeats_an_id(struct append_scratch *scratch, uint32_t count);
static int compare_ids(const void *a, const void *b);
static void reserve_scratch(struct append_scratch *scratch, uint32_t count);

bool checks_validate(struct writer *writer, uint32_t link, const struct msg_append_req *req)
{
    return checks_form(writer->events, link, req) && checks_limits(writer, link, req);
}

bool checks_form(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (query_partition(events, link, req->req_id, req->partition) == NULL)
        return false;
    const char *problem = checks_unpack(events, req);
    if (problem != NULL)
        request_fail(events->env, link, req->req_id, ERR_INVALID, "%s", problem);
    return problem == NULL;
}

bool checks_limits(struct writer *writer, uint32_t link, const struct msg_append_req *req)
{
    const struct append_scratch *scratch = &writer->events->append;
    if ((req->flags & APPEND_LOOKS_UP) != 0)
        return true;
    for (uint32_t i = 0; scratch->bytes > writer->event_bytes_max && i < req->count; i++) {
        const struct rec_new_event *event = &scratch->records[i];
        if (event->metadata.len + event->payload.len + event->tags.len > writer->event_bytes_max) {
            request_fail(writer->events->env, link, req->req_id, ERR_INVALID,
                         "%smetadata and payload are larger than append.max_event_bytes",
                         event->tags.len > 0 ? "tags, " : "");
            return false;
        }
    }
    return checks_size(writer, link, req->req_id, scratch->bytes);
}

const char *checks_unpack(struct events *events, const struct msg_append_req *req)
{
    struct append_scratch *scratch = &events->append;
    struct span list = req->events;
    const char *problem = request_problem(events, req);
    if (problem != NULL)
        return problem;
    uint32_t tags_in_all = scratch->schedules = 0;
    scratch->bytes = scratch->deleted = scratch->entry = scratch->outcomes.len = 0;
    reserve_scratch(scratch, (uint32_t)req->count);
    for (uint32_t i = 0; i < req->count; i++) {
        struct rec_new_event *event = &scratch->records[i];
        if (rec_next_new_event(&list, event) != ERR_OK)
            return "fewer events than the transaction says";
        problem = event_problem(req, event);
        if (problem == NULL && event->extensions.len > 0) {
            scratch->schedules += extensions_have_schedule(event->extensions);
            if (!extensions_are_content(event->extensions) ||
                !extensions_are_valid(event->extensions))
                return "an event's extensions are not valid";
        }
        if (problem == NULL && event->tags.len > 0)
            problem = tags_problem(event->tags, &tags_in_all);
        if (problem != NULL)
            return problem;
        scratch->bytes += event->stream.len + event->name.len + event->metadata.len +
                          event->payload.len + event->tags.len;
        scratch->events[i] = (struct wal_event){
            .event_id = event->event_id,
            .timestamp_ms = event->timestamp_ms,
            .stream = event->stream,
            .name = event->name,
            .metadata = event->metadata,
            .payload = event->payload,
            .tags = event->tags,
            .extensions = event->extensions,
            .events_in_all = req->events_in_all,
        };
    }
    if (list.len > 0)
        return "more events than the transaction says";
    /* Only ids that a client has chosen can repeat. */
    if ((req->flags & APPEND_GIVEN_ID) != 0 && repeats_an_id(scratch, (uint32_t)req->count))
        return "an event id occurs twice in the transaction";
    const bool deletes = req->deletes.len > 0 || (req->flags & APPEND_DELETES) != 0;
    return deletes ? deletes_problem(req, scratch->records) : NULL;
}

bool checks_size(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t bytes)
{
    if (bytes <= writer->transaction_bytes_max)
        return true;
    request_fail(writer->events->env, link, req_id, ERR_MAXSIZE,
                 "the transaction has %lu bytes, the limit is %lu (append.max_transaction_bytes)",
                 bytes, writer->transaction_bytes_max);
    return false;
}

bool checks_conditions(struct writer *writer, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = writer->events;
    if (req->guards.len > 0 && !guards_check(events, link, req))
        return false;
    if (req->conditions.len > 0 && !conditions_check(events, link, req))
        return false;
    if (req->count == 0)
        return true;
    if (events->append.schedules > 0 && !schedules_fit(writer, link, req))
        return false;
    if (req->acks.len > 0 && !acks_check(writer->consumers, link, req))
        return false;
    return versions_check(events, link, req) &&
           ((req->flags & APPEND_DELETES) == 0 || deletes_check(writer, link, req));
}

/* A transaction that has missed its deadline may be aborted already. The refusal waits for a proof
 * that this replica still leads. */
bool checks_deadline(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (!stamps_is_late(events, req))
        return true;
    checks_refuse(events, link,
                  &(struct msg_fail_reply){.req_id = req->req_id,
                                           .error = ERR_LATE,
                                           .text = span_str(err_text(ERR_LATE)),
                                           .high = stamps_high(events)},
                  true);
    return false;
}

bool checks_next_key(const struct events *events, struct span *keys, struct msg_append_req *part)
{
    const uint64_t of_keys = APPEND_GIVEN_ID | APPEND_NAMES_KEY;
    struct span rest = *keys;
    struct rec_prepared_key key;
    if (rec_next_prepared_key(&rest, &key) != ERR_OK || (key.flags & ~of_keys) != 0)
        return false;
    *keys = rest;
    part->flags = (part->flags & ~of_keys) | key.flags;
    part->partition = uuid_hash(&key.partition_key) % events->config->partition_count;
    part->partition_key = key.partition_key;
    part->count = key.count;
    part->events = key.events;
    part->guards = key.guards;
    part->conditions = key.conditions;
    part->deletes = key.deletes;
    return true;
}

static const char *request_problem(const struct events *events, const struct msg_append_req *req)
{
    if (req->proposal > STAMPS_ASKED_MAX)
        return "the proposed position is too high";
    if (req->request_id.len > TOKEN_LEN_MAX)
        return "the request's id is too long";
    if (req->count == 0 || req->count > req->events.len)
        return "a transaction has at least one event, and as many as it says";
    if (uuid_hash(&req->partition_key) % events->config->partition_count != req->partition ||
        uuid_is_nil(&req->partition_key))
        return "the partition key doesn't belong to the partition";
    if ((req->deadline | req->events_in_all) != 0 &&
        (req->events_in_all < req->count || req->events_in_all > UINT32_MAX ||
         (req->flags & APPEND_DELETES) != 0))
        return "a part of a transaction says how many events all parts have, and is no deletion";
    return NULL;
}

static const char *event_problem(const struct msg_append_req *req,
                                 const struct rec_new_event *event)
{
    _Static_assert(STREAM_ID_LEN_MAX == 255 && EVENT_NAME_LEN_MAX == 255, "the texts name them");
    if (event->stream.len < 1 || event->stream.len > STREAM_ID_LEN_MAX)
        return "stream id must be between 1 and 255 characters in length";
    if (event->name.len > EVENT_NAME_LEN_MAX)
        return "event name must be at most 255 bytes";
    if (event->timestamp_ms > UINT64_MAX / NS_PER_MS)
        return "invalid timestamp format: expected milliseconds, got nanoseconds";
    if (event->expect > EXPECT_VERSION)
        return "unknown kind of expected version";
    /* Both carry 16 bits that select the partition, so an event can be found by its id alone. */
    if (uuid_hash(&event->event_id) != uuid_hash(&req->partition_key))
        return "the event id must embed the partition hash";
    return NULL;
}

/* Checks one event's tags, and adds their number to the transaction's. */
static const char *tags_problem(struct span tags, uint32_t *tags_in_all)
{
    _Static_assert(TRANSACTION_TAGS_MAX == 100000, "the text names it");
    uint32_t count;
    if (!event_tags_check(tags, &count, NULL))
        return "an event's tags are not valid";
    *tags_in_all += count;
    return *tags_in_all > TRANSACTION_TAGS_MAX ? "a transaction has at most 100000 tags" : NULL;
}

/* Checks the limit of timers. A schedule that replaces its stream's earlier one needs no new
 * timer. */
static bool schedules_fit(struct writer *writer, uint32_t link, const struct msg_append_req *req)
{
    const struct events *events = writer->events;
    uint64_t count = 0;
    if (timer_table_count(events_timers(events)) + req->count > writer->timers_max)
        timer_table_catch_up(events_timers(events), UINT64_MAX);
    for (uint32_t i = 0; i < req->count; i++) {
        const struct wal_event *event = &events->append.events[i];
        count += extensions_have_schedule(event->extensions) &&
                 timer_table_schedule(events_timers(events), (uint32_t)req->partition,
                                      event->stream) == NULL;
    }
    return firing_has_room(writer, link, req->req_id, count);
}

static bool repeats_an_id(struct append_scratch *scratch, uint32_t count)
{
    if (count < 2)
        return false;
    struct uuid *ids = malloc(count * sizeof *ids);
    ASSERT(ids != NULL);
    for (uint32_t i = 0; i < count; i++)
        ids[i] = scratch->records[i].event_id;
    qsort(ids, count, sizeof *ids, compare_ids);
    bool repeats = false;
    for (uint32_t i = 1; i < count; i++)
        repeats |= uuid_equal(&ids[i - 1], &ids[i]);
    free(ids);
    return repeats;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct uuid));
}

/* Grows the scratch's arrays for this many events. Their contents are lost. */
static void reserve_scratch(struct append_scratch *scratch, uint32_t count)
{
    if (count <= scratch->cap)
        return;
    scratch->cap = count < 16 ? 16 : count;
    uint32_t streams = 16;
    while (streams < 2 * scratch->cap)
        streams *= 2;
    free(scratch->events);
    free(scratch->records);
    free(scratch->positions);
    free(scratch->streams);
    scratch->events = malloc(scratch->cap * sizeof *scratch->events);
    scratch->records = malloc(scratch->cap * sizeof *scratch->records);
    scratch->positions = malloc(scratch->cap * sizeof *scratch->positions);
    scratch->streams = malloc(streams * sizeof *scratch->streams);
    ASSERT(scratch->events != NULL && scratch->records != NULL && scratch->positions != NULL &&
           scratch->streams != NULL);
}
