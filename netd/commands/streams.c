/* XRANGE, XREVRANGE, XREAD, XLEN, XINFO: events as Redis's streams. */
#include "common/partition_map.h"
#include "netd/commands/block.h"
#include "netd/commands/groups/work.h"
#include "netd/commands/order/ordered.h"
#include "netd/commands/range.h"
#include "netd/commands/stream_report.h"
#include "netd/resp/entry.h"

static enum handled read_range(struct request *request, struct args *args, bool reverse);
static void write_array(struct request *request, struct buf *out, const struct lookup *lookup,
                        uint64_t count);
static void on_length(struct request *request);
static bool take_sources(struct request *request, struct args *args, uint64_t count);
static void write_keys(struct request *request, struct buf *out, uint32_t found);
static void write_key(struct request *request, struct buf *out, const struct lookup *lookup,
                      uint64_t count);
static void count_groups(struct request *request, struct lookup *lookup, const struct key *key);
static void keep_entry(struct call *call, const struct msg *reply);
static void on_info(struct request *request);
static void write_info(const struct request *request, struct buf *out, uint64_t groups);
static void write_entry(const struct request *request, struct buf *out, const char *name,
                        const struct lookup *lookup);

static uint32_t partitions(const struct request *request)
{
    return request->services->config->partition.count;
}

/* Of entries under this key. */
static enum event_form_kind form_of(const struct key *key)
{
    return key->kind == KEY_PARTITION ? FORM_PARTITION_ENTRY : FORM_ENTRY;
}

/* --- XRANGE, XREVRANGE --- */

enum handled cmd_xrange(struct request *request, struct args *args)
{
    return read_range(request, args, false);
}

enum handled cmd_xrevrange(struct request *request, struct args *args)
{
    return read_range(request, args, true);
}

static enum handled read_range(struct request *request, struct args *args, bool reverse)
{
    struct key key;
    struct entry_range range;
    uint64_t count;
    if (args_is_ordered_key(args))
        return ordered_xrange(request, args, reverse);
    if (!args_readable_key(args, partitions(request), &key) ||
        !args_entry_range(args, reverse, &range) || !args_range_count(args, &count))
        return HANDLED_FAILED;
    if (range.empty) {
        resp_array(request_out(request), 0);
        return HANDLED_DONE;
    }
    request->lookup.form.kind = (uint8_t)form_of(&key);
    request->range.whole = true;
    lookup_events(lookups_new(request, 1), &key, reverse ? range.to : range.from,
                  reverse ? range.from : range.to, reverse, count);
    range_read(request, NULL, write_array);
    return HANDLED_LATER;
}

/* With COUNT 0 Redis answers null where it would have found something. */
static void write_array(struct request *request, struct buf *out, const struct lookup *lookup,
                        uint64_t count)
{
    if (count == 0 && lookup->more)
        resp_null_array(out, request->proto);
    else
        resp_array(out, count);
}

/* --- XLEN --- */

enum handled cmd_xlen(struct request *request, struct args *args)
{
    struct key key;
    if (!args_readable_key(args, partitions(request), &key))
        return HANDLED_FAILED;
    lookup_last(lookups_new(request, 1), &key);
    lookups_send(request, NULL, on_length);
    return HANDLED_LATER;
}

static void on_length(struct request *request)
{
    if (lookups_succeeded(request, TAG_number_reply))
        resp_number(request_out(request), (int64_t)lookup_length(&request->lookup));
    lookups_done(request);
}

/* --- XREAD --- */

enum handled cmd_xread(struct request *request, struct args *args)
{
    struct xread_args xread;
    if (!args_xread(args, &xread))
        return HANDLED_FAILED;
    if (args->left == 2 && args_is_ordered_key(args))
        return ordered_xread(request, args, &xread);
    if (!lookups_fit(args->left / 2, args->error))
        return HANDLED_TOO_BIG;
    request->expires_ms = block_until(request->services, (uint64_t)xread.block_ms);
    if (!take_sources(request, args, xread.count <= 0 ? INT64_MAX : (uint64_t)xread.count)) {
        lookups_cancel(request);
        return HANDLED_FAILED;
    }
    request->blocks = xread.block;
    request->range.whole = true;
    range_read(request, write_keys, write_key);
    return HANDLED_LATER;
}

/* First all keys, then their ids. The keys' texts are kept: the reply names them as they were
 * written. */
static bool take_sources(struct request *request, struct args *args, uint64_t count)
{
    uint32_t keys = args->left / 2;
    struct args ids = {
        .at = args->at + keys, .left = keys, .error = args->error, .doubts = args->doubts};
    struct lookup *lookups = lookups_new(request, keys);
    for (uint32_t i = 0; i < keys; i++) {
        struct key key;
        struct entry_range range = {.to = UINT64_MAX};
        if (!args_readable_key(args, partitions(request), &key))
            return false;
        bool last = args_take_word(&ids, "+"); /* the last event, or the first one that comes */
        lookups[i].new_only = !last && args_take_word(&ids, "$");
        if (!last && !lookups[i].new_only &&
            (!args_lack_group_id(&ids) || !args_entries_after(&ids, &range)))
            return false;
        lookup_events(&lookups[i], &key, last || range.empty ? UINT64_MAX : range.from,
                      last || range.empty ? 0 : range.to, last, last ? 1 : count);
        lookups[i].form.kind = (uint8_t)form_of(&key);
        uint32_t len = (uint32_t)key.text.len;
        lookups[i].key_at = request->bytes.len;
        buf_append(&request->bytes, &len, sizeof len);
        buf_append_span(&request->bytes, key.text);
    }
    return true;
}

static void write_keys(struct request *request, struct buf *out, uint32_t found)
{
    reply_xread_keys(out, request->proto, found);
}

static void write_key(struct request *request, struct buf *out, const struct lookup *lookup,
                      uint64_t count)
{
    const uint8_t *key = request->bytes.ptr + lookup->key_at;
    reply_xread_key(out, request->proto, span_of(key + 4, load_u32(key)));
    resp_array(out, count);
}

/* --- XINFO --- */

enum info { INFO_STREAM, INFO_GROUPS, INFO_CONSUMERS, INFO_HELP };

enum handled cmd_xinfo(struct request *request, struct args *args)
{
    static const struct subcommand subcommands[] = {[INFO_STREAM] = {"STREAM", 1, 4},
                                                    [INFO_GROUPS] = {"GROUPS", 1, 1},
                                                    [INFO_CONSUMERS] = {"CONSUMERS", 2, 2},
                                                    [INFO_HELP] = {"HELP", 0, 0},
                                                    {0}};
    struct key key;
    int what = args_subcommand(args, "xinfo", subcommands);
    if (what < 0)
        return HANDLED_FAILED;
    if (what == INFO_HELP)
        return command_help(request);
    if (what == INFO_STREAM && args->left > 1)
        return stream_report_start(request, args);
    if (what == INFO_GROUPS)
        return group_info_groups(request, args);
    if (what == INFO_CONSUMERS)
        return group_info_consumers(request, args);
    if (!args_readable_key(args, partitions(request), &key))
        return HANDLED_FAILED;
    struct lookup *lookups = lookups_new(request, 3);
    lookup_events(&lookups[0], &key, 0, UINT64_MAX, false, 1);
    lookup_events(&lookups[1], &key, UINT64_MAX, 0, true, 1);
    for (unsigned i = 0; i < 2; i++)
        lookups[i].form.kind = (uint8_t)form_of(&key);
    count_groups(request, &lookups[2], &key);
    lookups_send(request, keep_entry, on_info);
    return HANDLED_LATER;
}

static void count_groups(struct request *request, struct lookup *lookup, const struct key *key)
{
    key_print(key, &request->bytes);
    lookup->partition = LOOKUP_BUCKET;
    lookup->bucket = bucket_of(key->partition, request->services->config->bucket.count);
    lookup->call.msg = (struct msg){
        .tag = TAG_group_req, .u.group_req = {.op = GROUP_COUNT, .key = buf_span(&request->bytes)}};
}

static void keep_entry(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    if (reply->tag == TAG_group_reply) {
        lookup->answer.tag = TAG_events_reply; /* it has succeeded, as the others */
        lookup->found = reply->u.group_reply.count;
        buf_append_span(&lookup->body, reply->u.group_reply.found);
        lookup_finish(lookup);
        return;
    }
    struct rec_stored_event event;
    struct span list =
        reply->tag == TAG_events_reply ? reply->u.events_reply.events : (struct span){0};
    lookup_keep(lookup, reply);
    lookup->found = rec_next_stored_event(&list, &event) == ERR_OK;
    if (lookup->found > 0) {
        bool in_partition = lookup->form.kind == FORM_PARTITION_ENTRY;
        lookup->position = in_partition ? event.sequence : event.version;
        reply_event(&lookup->body, &lookup->form, &event);
    }
    lookup_finish(lookup);
}

/* A stream_retention, or nothing. */
static struct span retention_of(const struct request *request)
{
    return buf_span(&request->lookups[2].body);
}

static void on_info(struct request *request)
{
    const struct lookup *first = &request->lookups[0], *last = &request->lookups[1];
    uint64_t groups = request->lookups[2].found;
    struct buf *out = request_out(request);
    if (!lookups_succeeded(request, TAG_events_reply))
        ; /* the error is written */
    else if ((first->found == 0 || last->found == 0) && groups == 0 &&
             retention_of(request).len == 0)
        request_error(request, "ERR", span_str("no such key"));
    else
        write_info(request, out, groups);
    lookups_done(request);
}

/* Redis 7.0's ten fields, and no more unless XCFGSET was used: some clients fail on others. */
static void write_info(const struct request *request, struct buf *out, uint64_t groups)
{
    const struct lookup *first = &request->lookups[0], *last = &request->lookups[1];
    const uint64_t trimmed = last->answer.u.events_reply.first;
    const uint64_t added = last->found > 0 ? last->position + 1 : trimmed;
    struct span list = retention_of(request);
    struct rec_stream_retention retention;
    const bool has_retention = rec_next_stream_retention(&list, &retention) == ERR_OK;
    resp_map(out, request->proto, has_retention ? 13 : 10);
    stream_report_write_counts(out, trimmed, added);
    resp_named_number(out, "groups", groups);
    write_entry(request, out, "first-entry", first);
    write_entry(request, out, "last-entry", last);
    if (has_retention) {
        resp_named_number(out, "max-len", retention.max_len);
        resp_named_number(out, "max-age", retention.max_age_s);
        resp_named_number(out, "acked", retention.acked);
    }
}

/* A stream that has only groups has none. */
static void write_entry(const struct request *request, struct buf *out, const char *name,
                        const struct lookup *lookup)
{
    resp_bulk_str(out, name);
    if (lookup->found > 0)
        buf_append_span(out, buf_span(&lookup->body));
    else
        resp_null(out, request->proto);
}
