/* EGET, ESCAN, EPSCAN, ESVER, EPSEQ. */
#include "common/limits.h"
#include "netd/commands/block.h"
#include "netd/commands/commit/commit.h"
#include "netd/commands/order/ordered.h"
#include "netd/commands/range.h"
#include "netd/resp/events.h"
#include "netd/subscriptions/wait.h"

static void on_event(struct call *call, const struct msg *reply);
static bool may_see(const struct request *request, const struct msg_events_reply *reply);
static enum handled scan(struct request *request, struct scan_args *scan, const struct key *key);
static bool is_reserved(const struct request *request, const struct key *key);
static void refuse_reserved(struct request *request);
static void write_reserved_head(struct request *request, struct buf *out,
                                const struct lookup *lookup, uint64_t count);
static void write_head(struct request *request, struct buf *out, const struct lookup *lookup,
                       uint64_t count);
static void write_position(struct request *request, struct buf *out, const struct lookup *lookup);
static enum handled ask_last(struct request *request, const struct key *key);
static void on_reserved_last(struct request *request);
static void on_last(struct request *request);

enum handled cmd_eget(struct request *request, struct args *args)
{
    struct uuid id;
    if (!args_uuid(args, "event id", &id) || !args_end(args))
        return HANDLED_FAILED;
    struct lookup *lookup = lookups_new(request, 1);
    lookup->partition = uuid_hash(&id) % request->services->config->partition.count;
    lookup->call.msg.tag = TAG_get_req;
    lookup->call.msg.u.get_req =
        (struct msg_get_req){.event_id = id, .partition = lookup->partition};
    lookup_send(lookup, on_event);
    return HANDLED_LATER;
}

static void on_event(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    struct request *request = lookup->request;
    struct buf *out = request_out(request);
    size_t start = out->len;
    enum err err = ERR_OK;
    if (reply->tag == TAG_events_reply)
        lookup_saw(lookup, reply->u.events_reply.watermark);
    if (reply->tag == TAG_events_reply && !may_see(request, &reply->u.events_reply)) {
        resp_null(out, request->proto);
    } else if (reply->tag != TAG_events_reply ||
               reply_events(out, &lookup->form, reply->u.events_reply.events, 1, &err) != 1) {
        out->len = start;
        request_error_reply(request, reply);
    } else {
        request->services->stats.events_read++;
    }
    lookups_done(request);
}

/* There is an event, and the user may read its stream. */
static bool may_see(const struct request *request, const struct msg_events_reply *reply)
{
    struct span list = reply->events;
    struct rec_stored_event event;
    if (reply->count == 0 || request->replies->client->account == NULL)
        return reply->count > 0;
    return rec_next_stored_event(&list, &event) != ERR_OK ||
           rights_show(request, event.stream, KEY_READ);
}

enum handled cmd_escan(struct request *request, struct args *args)
{
    struct key key = {.kind = KEY_STREAM};
    struct scan_args options = {.form = request->lookup.form};
    if (args_is_ordered_key(args))
        return ordered_escan(request, args);
    if (!args_lack_partition(args, "EPSCAN") || !args_read_stream(args, &options.key, &key.name) ||
        !args_range(args, "version", &options.range) || !args_scan_options(args, true, &options))
        return HANDLED_FAILED;
    key.partition_key = options.key;
    key.partition = uuid_hash(&key.partition_key) % request->services->config->partition.count;
    return scan(request, &options, &key);
}

enum handled cmd_epscan(struct request *request, struct args *args)
{
    struct key key = {.kind = KEY_PARTITION};
    struct scan_args options = {.form = request->lookup.form};
    enum handled handled = HANDLED_FAILED;
    if (args_partition(args, request->services->config->partition.count, &key.partition) &&
        args_range(args, "sequence", &options.range) && args_scan_options(args, false, &options)) {
        if (options.filter.len > 0)
            range_set_filter(request, buf_span(&options.filter));
        handled = scan(request, &options, &key);
    }
    buf_release(&options.filter);
    return handled;
}

static enum handled scan(struct request *request, struct scan_args *scan, const struct key *key)
{
    const struct range_args *range = &scan->range;
    commit_begin_read(request, &scan->deciding);
    struct lookup *lookup = lookups_new(request, 1);
    lookup_events(lookup, key, range->from, range->to, range->reverse, scan->count);
    request->range.then = scan->deciding.wants_state ? commit_answer_state : NULL;
    if (!range->reverse && range->from > range->to && !scan->deciding.wants_state) {
        lookup->more = false;
        write_head(request, request_out(request), lookup, 0);
        lookups_end(request);
        return HANDLED_DONE;
    }
    request->lookup.form = scan->form;
    const bool must_exist =
        is_reserved(request, key) && (range->reverse ? range->to : range->from) == 0;
    request->blocks = scan->block && !range->reverse && !must_exist;
    request->expires_ms = block_until(request->services, scan->block_ms);
    range_read(request, NULL, must_exist ? write_reserved_head : write_head);
    return HANDLED_LATER;
}

/* Nobody can append to a stream of this name. Older versions allowed that, so it may have events.
 */
static bool is_reserved(const struct request *request, const struct key *key)
{
    return key->kind == KEY_STREAM && key->name.ptr[0] == '$' &&
           !(is_deletions(&key->partition_key, key->name) &&
             uuid_hash(&key->partition_key) < request->services->config->partition.count);
}

static void refuse_reserved(struct request *request)
{
    struct args args = {.error = &request->services->error};
    buf_clear(args.error, 4096);
    args_no_virtual_key(&args, request->services->config->partition.count);
    request_error(request, "INVALIDARG", buf_span(args.error));
}

static void write_reserved_head(struct request *request, struct buf *out,
                                const struct lookup *lookup, uint64_t count)
{
    if (count > 0 || lookup->more || lookup->first > 0)
        write_head(request, out, lookup, count);
    else
        refuse_reserved(request);
}

static void write_head(struct request *request, struct buf *out, const struct lookup *lookup,
                       uint64_t count)
{
    if (request->filter == NULL) {
        reply_scan_head(out, request->proto, lookup->more, count);
        return;
    }
    reply_scan_place(out, request->proto, lookup->more, "next");
    write_position(request, out, lookup);
    reply_scan_events(out, request->proto, count);
}

/* Where the next scan is to go on: behind the last event that was looked at. Backwards there is no
 * such place at the end. */
static void write_position(struct request *request, struct buf *out, const struct lookup *lookup)
{
    const struct scan_cursor *scan = &lookup->scan;
    uint64_t next = scan->from;
    if (scan->reverse && !lookup->more) {
        resp_null(out, request->proto);
        return;
    }
    if (request->wait != NULL && scan->to >= next) /* new events were passed over meanwhile */
        next = max_u64(next, min_u64(wait_seen(request->wait, 0), scan->to));
    resp_number(out, (int64_t)next);
}

enum handled cmd_esver(struct request *request, struct args *args)
{
    struct key key = {.kind = KEY_STREAM};
    if (args_is_ordered_key(args))
        return args_fail(args, "$all, $ce-, $et- and $tag- have no version: ESCAN key + - COUNT 1 "
                               "returns the last event, with its position"),
               HANDLED_FAILED;
    if (!args_lack_partition(args, "EPSEQ") ||
        !args_read_stream(args, &key.partition_key, &key.name))
        return HANDLED_FAILED;
    if (args_take_word(args, "PARTITION_KEY")) {
        if (!args_uuid(args, "partition key", &key.partition_key))
            return HANDLED_FAILED;
    } else if (args->left > 0) {
        return args_unexpected(args, "PARTITION_KEY or end of input"), HANDLED_FAILED;
    }
    if (!args_end(args))
        return HANDLED_FAILED;
    key.partition = uuid_hash(&key.partition_key) % request->services->config->partition.count;
    return ask_last(request, &key);
}

enum handled cmd_epseq(struct request *request, struct args *args)
{
    struct key key = {.kind = KEY_PARTITION};
    if (!args_partition(args, request->services->config->partition.count, &key.partition) ||
        !args_end(args))
        return HANDLED_FAILED;
    return ask_last(request, &key);
}

static enum handled ask_last(struct request *request, const struct key *key)
{
    lookup_last(lookups_new(request, 1), key);
    lookups_send(request, NULL, is_reserved(request, key) ? on_reserved_last : on_last);
    return HANDLED_LATER;
}

static void on_reserved_last(struct request *request)
{
    if (request->lookup.answer.tag != TAG_number_reply || lookup_next(&request->lookup) > 0) {
        on_last(request);
        return;
    }
    refuse_reserved(request);
    lookups_done(request);
}

static void on_last(struct request *request)
{
    const struct msg_number_reply *last = &request->lookup.answer.u.number_reply;
    if (!lookups_succeeded(request, TAG_number_reply))
        ; /* the error is written */
    else if (last->present)
        resp_number(request_out(request), (int64_t)last->value);
    else
        resp_null(request_out(request), request->proto);
    lookups_done(request);
}
