/* Handles the commands that delete events or set a stream's retention: XDEL, XDELEX, XACKDEL, DEL,
 * UNLINK, EERASE, XTRIM and XCFGSET.
 *
 * 1. The command is parsed into an *ask*, which says what to delete in each of its streams.
 * 2. All streams are checked first, so if one is refused, nothing is deleted in any.
 * 3. For each stream, one event that carries the ask is appended to `$deletions` of the stream's
 *    partition (proto/deletion.h). The bucket's leader works out which events go.
 * 4. The reply is written when all appends are answered.
 *
 * A command with several streams isn't atomic, and its error says so. */
#include "common/partition_map.h"
#include "proto/deletion.h"

#include <xxhash.h>

#include "common/json_quote.h"
#include "netd/commands/append.h"
#include "netd/commands/args/groups.h"
#include "netd/commands/args/deletion.h"
#include "netd/commands/lookup.h"

struct deletion {
    struct args keys;
    const char *event_name;
    struct rec_deletion_ask ask; /* prepare() adds the stream */
};

static enum handled dequeue(struct request *request, struct args *args, uint64_t flags);
static enum handled erase_below(struct request *request, struct args *args);
static enum handled erase(struct request *request, struct deletion *deletion, struct args *ids);
static struct args take_keys(struct args *args, uint32_t count);
static enum handled start(struct request *request, const struct deletion *deletion);
static enum handled check_keys(struct request *request, const struct deletion *deletion);
static void print_payload(const struct request *request, struct buf *out);
static void prepare(struct lookup *lookup, const struct deletion *deletion, const struct key *key,
                    struct span payload);
static struct uuid id_of_bounded(const struct key *key, const struct rec_deletion_ask *ask);
static void on_answer(struct call *call, const struct msg *reply);
static void write_receipt(struct request *request, const struct msg_append_reply *reply);
static void write_outcomes(struct request *request, const struct rec_deletion_ask *ask,
                           struct span outcomes);
static void write_reply(struct request *request);
static void write_error(struct request *request, const struct msg *reply);

enum handled cmd_xdel(struct request *request, struct args *args)
{
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    return erase(request, &(struct deletion){.keys = take_keys(args, 1)}, args);
}

enum handled cmd_xdelex(struct request *request, struct args *args)
{
    if (args->left == 4 && text_is(args->at[1].value, "IDS") && text_is(args->at[2].value, "BELOW"))
        return erase_below(request, args);
    return dequeue(request, args, 0);
}

enum handled cmd_xackdel(struct request *request, struct args *args)
{
    return dequeue(request, args, DELETION_ACKNOWLEDGES);
}

enum handled cmd_del(struct request *request, struct args *args)
{
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    if (!lookups_fit(args->left, args->error))
        return HANDLED_TOO_BIG;
    return start(request, &(struct deletion){.keys = take_keys(args, args->left),
                                             .event_name = DELETION_NAME_DELETED,
                                             .ask.kind = DELETION_STREAM});
}

enum handled cmd_eerase(struct request *request, struct args *args)
{
    if (args->left == 0)
        return args_unexpected(args, "a stream"), HANDLED_FAILED;
    struct deletion deletion = {.keys = take_keys(args, 1)};
    request->bytes.len = 0;
    if (!args_eerase(args, &request->bytes, &deletion.ask))
        return HANDLED_FAILED;
    const bool is_whole = deletion.ask.kind == DELETION_STREAM;
    deletion.event_name = is_whole ? DELETION_NAME_DELETED : DELETION_NAME_ERASED;
    return start(request, &deletion);
}

enum handled cmd_xtrim(struct request *request, struct args *args)
{
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    const struct args keys = take_keys(args, 1);
    struct trim_args trim;
    if (!args_xtrim(args, &trim))
        return HANDLED_FAILED;
    return start(request, &(struct deletion){.keys = keys,
                                             .event_name = DELETION_NAME_TRIMMED,
                                             .ask = {.kind = trim.kind,
                                                     .number = trim.number,
                                                     .flags = trim.acked ? DELETION_ACKED : 0}});
}

enum handled cmd_xcfgset(struct request *request, struct args *args)
{
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    const struct args keys = take_keys(args, 1);
    struct rec_stream_retention retention;
    if (!args_retention(args, &retention))
        return HANDLED_FAILED;
    return start(request,
                 &(struct deletion){.keys = keys,
                                    .event_name = DELETION_NAME_CONFIGURED,
                                    .ask = {.kind = DELETION_CONFIGURE,
                                            .number = retention.max_len,
                                            .max_age_s = retention.max_age_s,
                                            .flags = retention.acked ? DELETION_ACKED : 0}});
}

/* Handles XDELEX and XACKDEL with a list of ids. Their reply has an outcome for each id. */
static enum handled dequeue(struct request *request, struct args *args, uint64_t flags)
{
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    struct deletion deletion = {.keys = take_keys(args, 1)};
    struct args ids;
    bool acked = false;
    if (((flags & DELETION_ACKNOWLEDGES) != 0 && !args_group_name(args, &deletion.ask.group)) ||
        !args_dequeue(args, &acked, &ids))
        return HANDLED_FAILED;
    deletion.ask.flags = flags | DELETION_DEQUEUES | (acked ? DELETION_ACKED : 0);
    return erase(request, &deletion, &ids);
}

/* Handles XDELEX with IDS BELOW. A number that looks like a time would erase the whole stream, and
 * is refused. */
static enum handled erase_below(struct request *request, struct args *args)
{
    struct deletion deletion = {.keys = take_keys(args, 1),
                                .event_name = DELETION_NAME_ERASED,
                                .ask = {.kind = DELETION_EVENTS, .flags = DELETION_LEADING}};
    args->at += 2;
    args->left -= 2;
    if (!args_bounded(args, "BELOW", 1, DELETION_TIME_SURE - 1, &deletion.ask.number))
        return HANDLED_FAILED;
    return start(request, &deletion);
}

/* Erases the events with these ids. The ask has the versions sorted, and request->bytes keeps them
 * in the client's order, for the reply. */
static enum handled erase(struct request *request, struct deletion *deletion, struct args *ids)
{
    if (ids->left > DELETION_VERSIONS_MAX) {
        buf_printf(ids->error, "%u ids: expected at most %u", ids->left, DELETION_VERSIONS_MAX);
        return HANDLED_TOO_BIG;
    }
    request->bytes.len = 0;
    if (!args_versions(ids, &request->bytes))
        return HANDLED_FAILED;
    struct buf sorted = {0};
    buf_append_span(&sorted, buf_span(&request->bytes));
    versions_sort(&sorted);
    deletion->event_name = DELETION_NAME_ERASED;
    deletion->ask.kind = DELETION_EVENTS;
    deletion->ask.versions = buf_span(&sorted);
    const enum handled handled = start(request, deletion);
    buf_release(&sorted);
    return handled;
}

static struct args take_keys(struct args *args, uint32_t count)
{
    struct args keys = *args;
    keys.left = count;
    args->at += count;
    args->left -= count;
    return keys;
}

/* All appends enter their queues at once, so that no later one of this client passes them. */
static enum handled start(struct request *request, const struct deletion *deletion)
{
    const enum handled handled = check_keys(request, deletion);
    if (handled != HANDLED_PASSED)
        return handled;
    const struct rec_deletion_ask *ask = &deletion->ask;
    if (ask->kind == DELETION_EVENTS && ask->versions.len == 0 && ask->flags == 0) {
        resp_number(request_out(request), 0);
        return HANDLED_DONE;
    }
    struct args keys = deletion->keys;
    struct key key;
    request->writing = true;
    request->read_ns = 0; /* a deletion counts as neither an append nor a read */
    request->deletion_kind = (uint8_t)ask->kind;
    request->lookups_left = keys.left;
    struct buf payload = {0};
    print_payload(request, &payload);
    struct lookup *lookup = lookups_new(request, keys.left);
    while (keys.left > 0 && args_key(&keys, request->services->config->partition.count, &key)) {
        prepare(lookup, deletion, &key, buf_span(&payload));
        lookup_send(lookup++, on_answer);
    }
    buf_release(&payload);
    return HANDLED_LATER;
}

/* PERSIST deletes nothing, and must be able to end the trims of a stream that has left
 * deletion.streams. */
static enum handled check_keys(struct request *request, const struct deletion *deletion)
{
    const struct rec_deletion_ask *ask = &deletion->ask;
    const bool persists =
        ask->kind == DELETION_CONFIGURE && ask->number == 0 && ask->max_age_s == 0;
    struct args keys = deletion->keys;
    struct services *services = request->services;
    bool has_room = true;
    while (keys.left > 0) {
        struct key key;
        if (!args_key(&keys, services->config->partition.count, &key))
            return HANDLED_FAILED;
        if (key.kind != KEY_STREAM || is_deletions(&key.partition_key, key.name))
            return command_refuse(request, "ERR",
                                  "names that begin with $ are reserved: events are deleted "
                                  "from streams");
        if (!persists && !rights_may_delete(request, key.name))
            return rights_refuse_deletion(request, key.name);
        has_room &= append_has_room(services, key.partition);
    }
    if (has_room)
        return HANDLED_PASSED;
    clients_stall(services->clients, request->replies->client);
    return HANDLED_STALL;
}

/* Writes the payload of the event in `$deletions`, which records who has deleted. */
static void print_payload(const struct request *request, struct buf *out)
{
    const struct client *client = request->replies->client;
    buf_printf(out, "{\"command\":\"%s\",\"user\":", request->command->name);
    json_text_quote_any(span_str(client->user), out);
    buf_printf(out, ",\"address\":");
    json_text_quote_any(span_str(client->address), out);
    buf_printf(out, "}");
}

/* The lookup's body holds the records until the answer comes. */
static void prepare(struct lookup *lookup, const struct deletion *deletion, const struct key *key,
                    struct span payload)
{
    struct services *services = lookup->request->services;
    const struct uuid own_key = deletions_key(key->partition);
    const uint64_t now_ms = services_wall_ms(services);
    struct buf *body = &lookup->body;
    const bool is_bounded = (deletion->ask.flags & DELETION_BOUNDED) != 0;
    const struct uuid id =
        is_bounded ? id_of_bounded(key, &deletion->ask)
                   : uuid_event_id(now_ms, uuid_hash(&own_key), services_random(services, 16));
    rec_pack_new_event(body, &(struct rec_new_event){
                                 .event_id = id,
                                 .expect = EXPECT_ANY,
                                 .timestamp_ms = now_ms,
                                 .stream = span_str(DELETIONS_STREAM),
                                 .name = span_str(deletion->event_name),
                                 .payload = payload,
                             });
    const size_t event_len = body->len;
    struct rec_deletion_ask ask = deletion->ask;
    ask.partition_key = key->partition_key;
    ask.stream = key->name;
    rec_pack_deletion_ask(body, &ask);
    lookup->partition = LOOKUP_BUCKET;
    lookup->bucket = bucket_of(key->partition, services->config->bucket.count);
    lookup->call.bytes = (uint32_t)body->len;
    lookup->call.msg.tag = TAG_append_req;
    lookup->call.msg.u.append_req = (struct msg_append_req){
        .flags = APPEND_DELETES | (is_bounded ? APPEND_GIVEN_ID : 0),
        .partition = key->partition,
        .partition_key = own_key,
        .count = 1,
        .events = span_of(body->ptr, event_len),
        .deletes = span_of(body->ptr + event_len, body->len - event_len),
        .connection = lookup->request->replies->client->id,
        .drawn_after = router_reached(services->router, lookup->bucket),
    };
}

/* Derives the event id of an EERASE. The same erasure has the same id. So a late copy gets the
 * first reply, and writes no second record, which would tell projections of an erasure after newer
 * events.
 *
 * A list of versions determines `number`, which must not seed its hash: XXH3 lets a small seed
 * cancel a difference between short inputs. Such lists have their own index in the id, so that they
 * can't match the seeded ids in older logs. */
static struct uuid id_of_bounded(const struct key *key, const struct rec_deletion_ask *ask)
{
    const struct uuid own_key = deletions_key(key->partition);
    const bool is_list = ask->versions.len > sizeof(uint64_t);
    const XXH128_hash_t what =
        XXH3_128bits_withSeed(ask->versions.ptr, ask->versions.len, is_list ? 0 : ask->number);
    return uuid_of_token(&own_key, key->name, span_of(&key->partition_key, sizeof own_key),
                         span_of(&what, sizeof what), UINT32_MAX - is_list);
}

static void on_answer(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    struct request *request = lookup->request;
    const bool has_client = request->replies != NULL;
    lookup->partition = (uint32_t)call->msg.u.append_req.partition;
    lookup_keep(lookup, reply);
    if (has_client && reply->tag == TAG_append_reply)
        lookup_saw(lookup, reply->u.append_reply.first_sequence + reply->u.append_reply.count);
    if (--request->lookups_left > 0)
        return;
    request->writing = false;
    struct span asks = call->msg.u.append_req.deletes;
    struct rec_deletion_ask ask;
    const bool is_answered = has_client && reply->tag == TAG_append_reply &&
                             rec_next_deletion_ask(&asks, &ask) == ERR_OK;
    if (is_answered && (ask.flags & DELETION_DEQUEUES) != 0)
        write_outcomes(request, &ask, reply->u.append_reply.outcomes);
    else if (is_answered && (ask.flags & DELETION_LEADING) != 0 &&
             reply->u.append_reply.outcomes.len == 0)
        request_error(request, "ERR",
                      span_str("nothing was erased: upgrade all nodes before using IDS BELOW"));
    else if (is_answered && (ask.flags & DELETION_BOUNDED) != 0)
        write_receipt(request, &reply->u.append_reply);
    else if (has_client)
        write_reply(request);
    lookups_done(request);
}

static void write_receipt(struct request *request, const struct msg_append_reply *reply)
{
    struct buf *out = request_out(request);
    resp_map(out, request->proto, 2);
    resp_named_number(out, "erased", reply->deleted);
    resp_bulk_str(out, "receipt");
    if (reply->entry != 0)
        resp_number(out, (int64_t)reply->entry);
    else
        resp_null(out, request->proto);
}

/* Replies with the outcome of each id, in Redis's numbers: no such event, erased, or still needed
 * by a group. An id that is given twice has its effect the first time. */
static void write_outcomes(struct request *request, const struct rec_deletion_ask *ask,
                           struct span outcomes)
{
    static const int64_t replies[] = {
        [OUTCOME_NO_EVENT] = -1, [OUTCOME_ERASED] = 1, [OUTCOME_NEEDED] = 2};
    const size_t count = BUF_COUNT(uint64_t, &request->bytes);
    struct buf *out = request_out(request);
    struct buf left = {0};
    buf_append_span(&left, outcomes);
    resp_array(out, count);
    for (size_t i = 0; i < count; i++) {
        const size_t at = versions_find(ask->versions, BUF_ITEMS(uint64_t, &request->bytes)[i]);
        const bool is_told = at < left.len && left.ptr[at] <= OUTCOME_NEEDED;
        resp_number(out, replies[is_told ? left.ptr[at] : OUTCOME_NO_EVENT]);
        if (is_told &&
            (left.ptr[at] == OUTCOME_ERASED || (ask->flags & DELETION_ACKNOWLEDGES) != 0))
            left.ptr[at] = OUTCOME_NO_EVENT;
    }
    buf_release(&left);
}

static void write_reply(struct request *request)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        const struct msg *answer = &request->lookups[i].answer;
        if (answer->tag != TAG_append_reply) {
            write_error(request, answer);
            return;
        }
        const uint64_t deleted = answer->u.append_reply.deleted;
        sum += request->deletion_kind == DELETION_STREAM ? deleted > 0 : deleted;
    }
    if (request->deletion_kind == DELETION_CONFIGURE)
        resp_simple_str(request_out(request), "OK");
    else
        resp_number(request_out(request), (int64_t)sum);
}

static void write_error(struct request *request, const struct msg *reply)
{
    struct msg answer = *reply;
    struct buf *text = &request->services->error;
    if (answer.tag == TAG_fail_reply && answer.u.fail_reply.error == ERR_NOTFOUND) {
        request_error(request, "ERR", answer.u.fail_reply.text); /* Redis has this code */
        return;
    }
    if (answer.tag == TAG_fail_reply && request->lookup_count > 1) {
        buf_clear(text, 4096);
        buf_append_span(text, answer.u.fail_reply.text);
        buf_printf(text, ". Some of the streams may be deleted: send it again");
        answer.u.fail_reply.text = buf_span(text);
    }
    request_error_reply(request, &answer);
}
