/* Sends lookups through the router, and gathers their answers. */
#include "netd/commands/lookup.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "netd/commands/block.h"
#include "proto/filter.h"

/* Of one request that are on their way at a time. */
#define IN_FLIGHT_MAX 32u

static void keep_answer(struct call *call, const struct msg *reply);
static void start_next(struct request *request);
static void set_need(struct msg *msg, uint64_t need);
static void give_room_back(struct request *request);

void lookup_events(struct lookup *lookup, const struct key *key, uint64_t from, uint64_t to,
                   bool reverse, uint64_t count)
{
    lookup->partition = key->partition;
    lookup->remaining = count;
    lookup->scan = (struct scan_cursor){
        .kind = SCAN_OF_PARTITION,
        .partition = key->partition,
        .from = from,
        .to = to,
        .reverse = reverse,
        .count = max_u64(count, 1), /* COUNT 0 asks whether there is anything at all */
        .bytes = SCAN_CHUNK_BYTES,
        .watermark = UINT64_MAX,
    };
    if (key->kind != KEY_PARTITION) {
        memcpy(lookup->stream, key->name.ptr, key->name.len);
        lookup->scan.kind = SCAN_OF_STREAM;
        lookup->scan.partition_key = key->partition_key;
        lookup->scan.stream = span_of(lookup->stream, key->name.len);
    }
    scan_cursor_request(&lookup->scan, &lookup->call.msg);
}

void lookup_last(struct lookup *lookup, const struct key *key)
{
    struct msg *msg = &lookup->call.msg;
    lookup->partition = key->partition;
    if (key->kind == KEY_PARTITION) {
        msg->tag = TAG_sequence_req;
        msg->u.sequence_req = (struct msg_sequence_req){.partition = key->partition};
        return;
    }
    memmove(lookup->stream, key->name.ptr, key->name.len); /* it may be there already */
    msg->tag = TAG_version_req;
    msg->u.version_req = (struct msg_version_req){.partition = key->partition,
                                                  .partition_key = key->partition_key,
                                                  .stream = span_of(lookup->stream, key->name.len)};
}

/* Its client has all answers before this one, and its request those of the lookups before it. */
static bool is_next(struct call *call)
{
    const struct lookup *lookup = lookup_of_call(call);
    const struct request *request = lookup->request;
    uint64_t before = (uint64_t)(lookup - request->lookups);
    return request->replies->first == request &&
           (before == 0 || before + request->lookups_left == request->lookup_count);
}

/* A read that is woken has asked the leader when it began. */
static enum consistency consistency_of(const struct request *request)
{
    const enum consistency asked =
        request->has_level ? request->level : client_consistency(request->replies->client);
    if (asked == CONSISTENCY_ANY || (request->command->flags & COMMAND_ANY_REPLICA) != 0)
        return CONSISTENCY_ANY;
    return request->wait != NULL ? CONSISTENCY_NODE : asked;
}

void lookup_send(struct lookup *lookup, void (*done)(struct call *, const struct msg *))
{
    struct request *request = lookup->request;
    struct services *services = request->services;
    const struct config *config = services->config;
    if (config_has_others(config) && lookup->partition != LOOKUP_BUCKET)
        set_need(&lookup->call.msg,
                 session_need(&request->replies->client->session, lookup->partition));
    if (lookup->partition != LOOKUP_BUCKET)
        lookup->bucket = bucket_of(lookup->partition, config->bucket.count);
    lookup->call.done = done;
    lookup->call.is_next = is_next;
    lookup->call.consistency = consistency_of(request);
    lookup->call.deadline_ms = request->deadline_ms != 0
                                   ? request->deadline_ms
                                   : services_now_ms(services) + config->network.request_timeout_ms;
    router_submit(services->router, lookup->bucket, &lookup->call);
}

/* All chunks of a scan end at the same watermark, so each replica that is asked must have reached
 * it. */
static void set_need(struct msg *msg, uint64_t need)
{
    if (msg->tag == TAG_get_req) {
        msg->u.get_req.need = need;
    } else if (msg->tag == TAG_version_req) {
        msg->u.version_req.need = need;
    } else if (msg->tag == TAG_sequence_req) {
        msg->u.sequence_req.need = need;
    } else if (msg->tag == TAG_scan_stream_req) {
        struct msg_scan_stream_req *scan = &msg->u.scan_stream_req;
        scan->need = scan->watermark == UINT64_MAX ? need : scan->watermark;
    } else {
        struct msg_scan_partition_req *scan = &msg->u.scan_partition_req;
        scan->need = scan->watermark == UINT64_MAX ? need : scan->watermark;
    }
}

bool lookups_fit(uint32_t count, struct buf *error)
{
    if (count > LOOKUPS_MAX)
        buf_printf(error, "%u keys: expected at most %u", count, LOOKUPS_MAX);
    return count <= LOOKUPS_MAX;
}

struct lookup *lookups_new(struct request *request, uint32_t count)
{
    request->cancel = lookups_cancel;
    request->lookup_count = count;
    request->lookups = &request->lookup;
    if (count == 1)
        return request->lookups;
    request->lookups = calloc(count, sizeof *request->lookups);
    ASSERT(request->lookups != NULL);
    request_keep(request, count * sizeof *request->lookups);
    if (count > LOOKUPS_NARROW_MAX) {
        request->wide_bytes += count * sizeof *request->lookups;
        request->services->wide_bytes += count * sizeof *request->lookups;
    }
    for (uint32_t i = 0; i < count; i++)
        request->lookups[i] = (struct lookup){.request = request, .form = request->lookup.form};
    return request->lookups;
}

void lookups_send(struct request *request, void (*done)(struct call *, const struct msg *),
                  void (*answered)(struct request *request))
{
    request->answered = answered;
    request->lookup_done = done != NULL ? done : keep_answer;
    request->lookups_left = request->lookup_count;
    request->lookups_sent = 0;
    for (uint32_t i = 0; i < IN_FLIGHT_MAX; i++)
        start_next(request);
}

static void start_next(struct request *request)
{
    if (request->lookups_sent < request->lookup_count)
        lookup_send(&request->lookups[request->lookups_sent++], request->lookup_done);
}

void lookups_stop(struct request *request)
{
    request->lookups_left -= request->lookup_count - request->lookups_sent;
    request->lookups_sent = request->lookup_count;
}

void lookup_finish(struct lookup *lookup)
{
    struct request *request = lookup->request;
    start_next(request);
    if (--request->lookups_left > 0)
        return;
    give_room_back(request); /* if it blocks now, it counts among the blocked reads */
    request->answered(request);
}

static void give_room_back(struct request *request)
{
    struct services *services = request->services;
    if (request->wide_bytes == 0)
        return;
    const bool was_full = !lookups_have_room(services);
    services->wide_bytes -= request->wide_bytes;
    request->wide_bytes = 0;
    if (was_full && lookups_have_room(services))
        clients_wake_stalled(services->clients);
}

void lookup_keep(struct lookup *lookup, const struct msg *reply)
{
    lookup->answer = *reply;
    lookup->body.len = 0;
    if (reply->tag == TAG_fail_reply) {
        buf_append_span(&lookup->body, reply->u.fail_reply.text);
        lookup->answer.u.fail_reply.text = buf_span(&lookup->body);
    }
}

static void keep_answer(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    lookup_keep(lookup, reply);
    if (reply->tag == TAG_number_reply)
        lookup_saw(lookup, reply->u.number_reply.watermark);
    lookup_finish(lookup);
}

void lookup_saw(const struct lookup *lookup, uint64_t watermark)
{
    const struct request *request = lookup->request;
    if (config_has_others(request->services->config))
        session_saw(&request->replies->client->session, lookup->partition, watermark);
}

bool lookups_succeeded(struct request *request, enum msg_tag tag)
{
    for (uint32_t i = 0; i < request->lookup_count; i++)
        if (request->lookups[i].answer.tag != tag) {
            request_error_reply(request, &request->lookups[i].answer);
            return false;
        }
    return true;
}

void lookups_done(struct request *request)
{
    lookups_end(request);
    request_done(request);
}

void lookups_cancel(struct request *request)
{
    router_cancel(request->services->router, &request->lookup.call);
    for (uint32_t i = 0; request->lookups != NULL && i < request->lookup_count; i++)
        router_cancel(request->services->router, &request->lookups[i].call);
    lookups_end(request);
}

void lookups_end(struct request *request)
{
    block_end(request);
    give_room_back(request);
    if (request->lookups != NULL && request->lookups != &request->lookup) {
        for (uint32_t i = 0; i < request->lookup_count; i++)
            buf_release(&request->lookups[i].body);
        free(request->lookups);
    }
    request_keep_nothing(request);
    request->lookups = NULL;
    filter_free(request->filter);
    request->filter = NULL;
}
