/* EAPPEND, EMAPPEND and XADD. The commands themselves only prepare their events: they check them,
 * make ids, and pack them as they travel. append_send sends what one command or a whole transaction
 * has prepared. */
#include "netd/commands/append.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/event_tags.h"
#include "common/json_quote.h"
#include "common/limits.h"
#include "common/partition_map.h"
#include "netd/commands/chain.h"
#include "netd/commands/mistakes.h"
#include "netd/commands/policy.h"
#include "netd/resp/entry.h"
#include "proto/extensions.h"

/* What services->entry keeps between commands. */
#define ENTRY_KEEP_BYTES (64u << 10)

static enum handled add_event(struct request *request, const struct append_args *event,
                              uint32_t index, struct buf *error);
static enum handled add_tags(struct request *request, struct span tags, struct buf *error);
static enum handled make_schedule(struct request *request, const struct append_args *event,
                                  struct buf *error);
static void take_placeholder(struct request *request, struct append_args *event);
static void add_trim(struct request *request, const struct trim_args *trim);
static void tell_untrimmed(struct request *request, struct span stream, bool is_time);
static enum handled check_event(struct request *request, const struct append_args *event,
                                struct buf *error);
static enum handled check_expectation(struct request *request, const struct append_args *event,
                                      struct buf *error);
static struct uuid event_id(struct services *services, const struct append_args *event,
                            uint32_t index, uint64_t now_ms);
static void on_append(struct call *call, const struct msg *reply);
static void answer(struct request *request, const struct msg *reply);
static enum handled refuse_untagged(struct span stream, struct span tag, struct buf *error);
static bool ids_differ(struct request *request, struct buf *error);
static int compare_ids(const void *a, const void *b);

static bool has_id(const struct append_args *event)
{
    return (event->given & (OPTION_EVENT_ID | OPTION_TOKEN)) != 0;
}

enum handled cmd_eappend(struct request *request, struct args *args)
{
    struct append_args event;
    if (!args_append(args, &event))
        return HANDLED_FAILED;
    enum handled handled = HANDLED_PASSED;
    if ((event.given & OPTION_CHAIN) != 0)
        handled = chain_take(request, &event.link, args->error);
    if (handled == HANDLED_PASSED)
        handled = check_expectation(request, &event, args->error);
    if (handled != HANDLED_PASSED)
        return handled;
    if (event.stream.ptr[0] == '$')
        take_placeholder(request, &event);
    request->append.write = append_write_event;
    request->append.partition_key = event.partition_key;
    return add_event(request, &event, 0, args->error);
}

enum handled cmd_emappend(struct request *request, struct args *args)
{
    struct uuid key;
    uint32_t index = 0;
    const struct span spelling = args->left > 0 ? args->at->value : span_str("");
    const bool is_tag = args_take_tag(args, &key);
    if (!is_tag && !args_uuid(args, "partition key", &key))
        return HANDLED_FAILED;
    request->append.write = append_write_events;
    request->append.partition_key = key;
    request->append.given_key = !is_tag;
    do {
        struct append_args event;
        if (!args_multi_event(args, &event) ||
            check_expectation(request, &event, args->error) != HANDLED_PASSED)
            return HANDLED_FAILED;
        if (event.key_in_name && !uuid_equal(&event.partition_key, &key)) {
            buf_printf(args->error, "the partition key before a stream's name isn't the first "
                                    "argument's: expected it, or none");
            return HANDLED_FAILED;
        }
        if (is_tag && !uuid_equal(&event.partition_key, &key))
            return refuse_untagged(event.stream, spelling, args->error);
        event.partition_key = key;
        if (index > 0)
            mistakes_in_next_stream(request, event.stream);
        enum handled handled = add_event(request, &event, index++, args->error);
        if (handled != HANDLED_PASSED)
            return handled;
    } while (args->left > 0);
    return HANDLED_PASSED;
}

/* Under this key, the stream couldn't be read by its name. */
static enum handled refuse_untagged(struct span stream, struct span tag, struct buf *error)
{
    buf_printf(error, "stream ");
    text_quote(error, stream);
    buf_printf(error, " doesn't have the hash tag ");
    text_quote(error, tag);
    buf_printf(error, ": put it into each stream's name, or use MULTI");
    return HANDLED_FAILED;
}

enum handled cmd_xadd(struct request *request, struct args *args)
{
    struct xadd_args xadd;
    if (!args_xadd(args, request->services->config->partition.count, &request->services->entry,
                   &xadd))
        return HANDLED_FAILED;
    request->append.write = append_write_entry;
    request->append.partition_key = xadd.event.partition_key;
    request->append.must_exist = xadd.must_exist;
    request->append.given_id |= has_id(&xadd.event);
    enum handled handled = HANDLED_PASSED;
    /* Many programs send ~ with each append. It allows that more events stay: so all may. */
    if (xadd.trim.given && rights_may_trim(request, xadd.event.stream))
        add_trim(request, &xadd.trim);
    else if (xadd.trim.given && !xadd.trim.approximate)
        handled = policy_refuse_trim(request, xadd.event.stream, args->error);
    else if (xadd.trim.given || xadd.trim.is_time)
        tell_untrimmed(request, xadd.event.stream, xadd.trim.is_time);
    if (handled == HANDLED_PASSED)
        handled = add_event(request, &xadd.event, 0, args->error);
    buf_clear(&request->services->entry, ENTRY_KEEP_BYTES);
    return handled;
}

enum handled append_add(struct request *request, const struct append_args *event, struct buf *error)
{
    request->append.partition_key = event->partition_key;
    return add_event(request, event, 0, error);
}

/* All that a client can append to a deletion log. It has no content, so it forges no record. */
static void take_placeholder(struct request *request, struct append_args *event)
{
    if (!is_deletions(&event->partition_key, event->stream) ||
        uuid_hash(&event->partition_key) >= request->services->config->partition.count ||
        !span_equal(event->name, span_str(ERASED_NAME)) ||
        (event->given & (OPTION_PARTITION_KEY | OPTION_PAYLOAD | OPTION_METADATA | OPTION_TAGS)) !=
            0)
        return;
    event->is_placeholder = true;
    event->metadata = span_str(DELETION_PLACEHOLDER_METADATA);
}

/* For the event that is added next. */
static void add_trim(struct request *request, const struct trim_args *trim)
{
    rec_pack_deletion_ask(&request->trims,
                          &(struct rec_deletion_ask){.kind = trim->kind,
                                                     .event = request->append.event_count,
                                                     .number = trim->number,
                                                     .approximate = trim->approximate,
                                                     .flags = trim->acked ? DELETION_ACKED : 0});
}

/* Once for each reason: a client that does this does it with every append. */
static void tell_untrimmed(struct request *request, struct span stream, bool is_time)
{
    struct services *services = request->services;
    bool *told = is_time ? &services->told_of_time : &services->told_of_trim;
    if (*told)
        return;
    struct buf name = {0};
    json_text_quote_any(stream, &name);
    log_warn(services->clients->log, "deletion.trim_ignored", "stream=%.*s %s", (int)name.len,
             (const char *)name.ptr,
             is_time ? "reason=\"MINID is a time\" help=\"deletion.rules trims by age\""
                     : "reason=\"this client may not trim it\" help=\"see deletion.streams and the "
                       "permission for XTRIM, or use deletion.rules\"");
    buf_release(&name);
    *told = true;
}

/* HANDLED_PASSED: nothing is wrong with it. index: of the event in its command. */
static enum handled add_event(struct request *request, const struct append_args *event,
                              uint32_t index, struct buf *error)
{
    struct services *services = request->services;
    request->append.given_id |= has_id(event);
    enum handled handled = check_event(request, event, error);
    if (handled == HANDLED_PASSED && event->tags.len > 0)
        handled = add_tags(request, event->tags, error);
    const bool is_schedule = (event->given & (OPTION_DELAY | OPTION_DUE)) != 0;
    services->extensions.len = 0;
    if (event->command.request_hash != 0)
        extensions_add_command(&services->extensions, &event->command);
    if (handled == HANDLED_PASSED && is_schedule)
        handled = make_schedule(request, event, error);
    if (handled != HANDLED_PASSED)
        return handled;
    uint64_t now_ms = services_wall_ms(services);
    rec_pack_new_event(
        &request->bytes,
        &(struct rec_new_event){
            .event_id = event_id(services, event, index, now_ms),
            .expect = event->expect,
            .expect_version = event->expect_version,
            .timestamp_ms = (event->given & OPTION_TIMESTAMP) != 0 ? event->timestamp_ms : now_ms,
            .stream = event->stream,
            .name = is_schedule ? span_str(SCHEDULED_NAME) : event->name,
            .metadata = event->metadata,
            .payload = event->payload,
            .must_exist = event->must_exist,
            .tags = event->tags,
            .extensions = buf_span(&services->extensions),
            .other_id = event->other_id,
        });
    request->append.event_count++;
    request->append.given_key |= event->key_in_name || (event->given & OPTION_PARTITION_KEY) != 0;
    return request->bytes.len <= services->config->append.max_transaction_bytes
               ? HANDLED_PASSED
               : policy_refuse_events(request, error);
}

/* Checks an event's tags, and counts them for its transaction. */
static enum handled add_tags(struct request *request, struct span tags, struct buf *error)
{
    uint32_t count;
    if (!event_tags_check(tags, &count, error))
        return HANDLED_FAILED;
    request->append.tag_count += count;
    if (request->append.tag_count <= TRANSACTION_TAGS_MAX)
        return HANDLED_PASSED;
    buf_printf(error, "the transaction's events have more than %u tags: split it",
               TRANSACTION_TAGS_MAX);
    return HANDLED_TOO_BIG;
}

/* The clock's millisecond has begun already, so a delay counts from the next one. */
static enum handled make_schedule(struct request *request, const struct append_args *event,
                                  struct buf *error)
{
    struct services *services = request->services;
    const uint64_t now_ms = services_time_ms(services);
    struct schedule schedule = {event->due_ms, event->name};
    if ((event->given & OPTION_DELAY) != 0)
        schedule.due_ms += now_ms + (event->due_ms > 0);
    else if (event->due_ms > now_ms + SCHEDULE_AHEAD_MS_MAX &&
             policy_refuse_due(request, event->due_ms, error) != HANDLED_PASSED)
        return HANDLED_FAILED;
    extensions_add_schedule(&services->extensions, &schedule);
    return HANDLED_PASSED;
}

static enum handled check_event(struct request *request, const struct append_args *event,
                                struct buf *error)
{
    if (event->stream.ptr[0] == '$' && !event->is_placeholder) {
        buf_printf(error, "names that begin with $ are reserved: events are appended to "
                          "streams");
        return HANDLED_FAILED;
    }
    if (uuid_is_nil(&event->partition_key)) {
        buf_printf(error, "the partition key must not be the nil UUID");
        return HANDLED_FAILED;
    }
    if ((event->given & OPTION_EVENT_ID) != 0 && (event->given & OPTION_TOKEN) != 0) {
        buf_printf(error, "EVENT_ID and IDEMPOTENCY_KEY both name the event: expected one of them");
        return HANDLED_FAILED;
    }
    if ((event->given & OPTION_EVENT_ID) != 0 &&
        uuid_hash(&event->event_id) != uuid_hash(&event->partition_key)) {
        buf_printf(error, "the event id must embed the partition hash: give an id of your own as "
                          "IDEMPOTENCY_KEY instead of EVENT_ID");
        return HANDLED_FAILED;
    }
    if (span_equal(event->name, span_str(ENTRY_NAME)) && !entry_is_valid(event->payload)) {
        buf_printf(error,
                   "the payload of an event " ENTRY_NAME " must be a RESP array of fields and "
                   "values (it is what XADD stores for fields of your own)");
        return HANDLED_FAILED;
    }
    uint64_t bytes = event->metadata.len + event->payload.len + event->tags.len;
    return bytes <= request->services->config->append.max_event_bytes
               ? HANDLED_PASSED
               : policy_refuse_event(request, event, bytes, error);
}

static enum handled check_expectation(struct request *request, const struct append_args *event,
                                      struct buf *error)
{
    if (!request->services->config->append.strict_versioning)
        return HANDLED_PASSED;
    request->append.given_id |= has_id(event);
    return policy_check_expectation(request, event, error);
}

static struct uuid event_id(struct services *services, const struct append_args *event,
                            uint32_t index, uint64_t now_ms)
{
    if ((event->given & OPTION_EVENT_ID) != 0)
        return event->event_id;
    if ((event->given & OPTION_TOKEN) != 0)
        return uuid_of_token(&event->partition_key, event->stream, event->producer, event->token,
                             index);
    return uuid_event_id(now_ms, uuid_hash(&event->partition_key), services_random(services, 16));
}

/* --- sending --- */

enum handled append_check(struct request *request)
{
    struct services *services = request->services;
    const uint32_t partition =
        uuid_hash(&request->append.partition_key) % services->config->partition.count;
    request->append.partition = partition;
    if (!append_has_room(services, partition))
        return clients_stall(services->clients, request->replies->client), HANDLED_STALL;
    if (request->append.given_id && request->append.event_count > 1 &&
        !ids_differ(request, &services->error))
        return HANDLED_FAILED;
    return HANDLED_PASSED;
}

bool append_has_room(struct services *services, uint32_t partition)
{
    return !services->formats.appends_wait &&
           router_has_room(services->router, bucket_of(partition, services->config->bucket.count));
}

/* A client that has simply gone may never have wanted a reply. */
static enum demand demand_of(struct call *call)
{
    const struct request *request =
        (struct request *)((char *)call - offsetof(struct request, call));
    const struct replies *replies = request->replies;
    if (replies != NULL && replies->client->has_left)
        return DEMAND_NONE;
    return replies != NULL && replies == &replies->client->replies && replies->pending == 1
               ? DEMAND_ALONE
               : DEMAND_PIPELINE;
}

void append_send(struct request *request, const struct append_demands *demands,
                 void (*done)(struct request *request, const struct msg *reply))
{
    struct services *services = request->services;
    const uint32_t bucket = bucket_of(request->append.partition, services->config->bucket.count);
    request->writing = true;
    request->append.done = done != NULL ? done : answer;
    request->call.done = on_append;
    request->call.demand = demand_of;
    request->call.deadline_ms =
        services_now_ms(services) + services->config->network.request_timeout_ms;
    request->call.bytes = (uint32_t)(request->bytes.len + demands->conditions.len);
    request->call.msg.tag = TAG_append_req;
    request->call.msg.u.append_req = (struct msg_append_req){
        .flags = (request->append.given_id ? APPEND_GIVEN_ID : 0) |
                 (request->append.given_key ? 0 : APPEND_NAMES_KEY),
        .partition = request->append.partition,
        .partition_key = request->append.partition_key,
        .transaction_id = request->append.event_count > 1
                              ? uuid_random(services_random(services, 16))
                              : (struct uuid){{0}},
        .count = request->append.event_count,
        .events = buf_span(&request->bytes),
        .guards = demands->guards,
        .conditions = demands->conditions,
        .acks = demands->acks,
        .request_id = demands->request_id,
        .deletes = buf_span(&request->trims),
        .connection = append_writer(request),
        .drawn_after = request->append.given_id ? 0 : router_reached(services->router, bucket),
    };
    struct msg_append_req *req = &request->call.msg.u.append_req;
    if (policy_has_deferred(request)) {
        req->flags |= APPEND_LOOKS_UP;
        req->guards = req->conditions = req->acks = span_of(NULL, 0);
    } else if (request->append.is_link) {
        req->flags |= APPEND_CHAINED;
        req->guards = chain_send(request, bucket);
    }
    router_submit(services->router, bucket, &request->call);
}

bool append_end(struct request *request, bool is_new)
{
    request->writing = false;
    if (is_new) {
        request->services->stats.appends++;
        request->services->stats.events_appended += request->append.event_count;
    }
    if (request->replies != NULL)
        return true;
    if (request->cancel != NULL)
        request->cancel(request);
    request_done(request);
    return false;
}

static void on_append(struct call *call, const struct msg *reply)
{
    struct request *request = (struct request *)((char *)call - offsetof(struct request, call));
    struct services *services = request->services;
    bool stored = reply->tag == TAG_append_reply;
    if (!append_end(request, stored && !reply->u.append_reply.duplicate))
        return;
    if (stored && config_has_others(services->config))
        session_saw(&request->replies->client->session, request->append.partition,
                    reply->u.append_reply.first_sequence + request->append.event_count);
    request->append.done(request, reply);
}

/* Of a command that stands alone. */
static void answer(struct request *request, const struct msg *reply)
{
    struct buf *out = request_out(request);
    size_t start = out->len;
    if (reply->tag != TAG_append_reply) {
        append_error(request, request->command, reply);
        request_done(request);
    } else if (request->append.write(request, &reply->u.append_reply)) {
        request_done(request);
    } else {
        out->len = start;
        request_fail_reply(request, reply);
    }
}

/* An id may be used only once in a transaction. Ids made here are random and never equal. The ids
 * are sorted, not hashed: a client could choose ids that all have the same hash. */
static bool ids_differ(struct request *request, struct buf *error)
{
    struct span list = buf_span(&request->bytes);
    struct rec_new_event event;
    struct uuid *ids = calloc(request->append.event_count, sizeof *ids);
    ASSERT(ids != NULL);
    uint64_t count = 0;
    while (count < request->append.event_count && rec_next_new_event(&list, &event) == ERR_OK)
        ids[count++] = event.event_id;
    qsort(ids, count, sizeof *ids, compare_ids);
    uint64_t i = 1;
    while (i < count && !uuid_equal(&ids[i - 1], &ids[i]))
        i++;
    bool differ = i >= count;
    if (!differ) {
        char id[UUID_TEXT_LEN];
        uuid_format(&ids[i], id);
        buf_printf(error, "event id %.*s is given twice", UUID_TEXT_LEN, id);
    }
    free(ids);
    return differ;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct uuid));
}
