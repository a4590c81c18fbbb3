/* SCAN, EXISTS, TYPE, TTL, OBJECT, MEMORY: streams as keys, for tools that browse a Redis. */
#include "common/stream_name.h"
#include "netd/commands/lookup.h"
#include "proto/mismatch.h"

static enum handled ask_keys(struct request *request, struct args *args, uint32_t count,
                             void (*answered)(struct request *request));
static void write_count(struct request *request);
static void write_type(struct request *request);
static void write_ttl(struct request *request);
static void write_encoding(struct request *request);
static uint64_t count_existing(struct request *request);

/* --- single keys --- */

enum handled cmd_exists(struct request *request, struct args *args)
{
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    return ask_keys(request, args, args->left, write_count);
}

enum handled cmd_type(struct request *request, struct args *args)
{
    return ask_keys(request, args, 1, write_type);
}

enum handled cmd_ttl(struct request *request, struct args *args)
{
    return ask_keys(request, args, 1, write_ttl);
}

enum handled cmd_object(struct request *request, struct args *args)
{
    static const struct subcommand subcommands[] = {{"ENCODING", 1, 1}, {"HELP", 0, 0}, {0}};
    int what = args_subcommand(args, "object", subcommands);
    if (what < 0)
        return HANDLED_FAILED;
    return what == 1 ? command_help(request) : ask_keys(request, args, 1, write_encoding);
}

/* What a stream takes isn't known. */
enum handled cmd_memory(struct request *request, struct args *args)
{
    static const struct subcommand subcommands[] = {{"USAGE", 1, 3}, {"HELP", 0, 0}, {0}};
    struct key key;
    int64_t samples;
    int what = args_subcommand(args, "memory", subcommands);
    if (what < 0)
        return HANDLED_FAILED;
    if (what == 1)
        return command_help(request);
    if (!args_key(args, request->services->config->partition.count, &key))
        return HANDLED_FAILED;
    if (args->left > 0 && !(args_take_word(args, "SAMPLES") && args->left > 0))
        return command_refuse(request, "ERR", "syntax error");
    if (args->left > 0 && !args_integer(args, NULL, &samples))
        return HANDLED_FAILED;
    resp_null(request_out(request), request->proto);
    return HANDLED_DONE;
}

/* Asks for the last version of each. Keys with $ need no asking: those that can be read exist. */
static enum handled ask_keys(struct request *request, struct args *args, uint32_t count,
                             void (*answered)(struct request *request))
{
    if (!lookups_fit(count, args->error))
        return HANDLED_TOO_BIG;
    struct lookup *lookups = lookups_new(request, count);
    uint32_t asked = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct key key;
        if (!args_key(args, request->services->config->partition.count, &key)) {
            lookups_cancel(request);
            return HANDLED_FAILED;
        }
        if (key.kind == KEY_STREAM)
            lookup_last(&lookups[asked++], &key);
        else if (key.kind == KEY_PARTITION || span_equal(key.text, span_str("$all")))
            request->virtual_keys++;
        else if (key.kind == KEY_OF_GROUPS && mismatch_of_key(&key) == NULL)
            args_doubt(args, DOUBT_EXISTENCE);
    }
    request->lookup_count = asked;
    if (asked > 0)
        lookups_send(request, NULL, answered);
    else
        answered(request);
    return HANDLED_LATER;
}

static uint64_t count_existing(struct request *request)
{
    uint64_t count = request->virtual_keys;
    for (uint32_t i = 0; i < request->lookup_count; i++)
        count += request->lookups[i].answer.u.number_reply.present;
    return count;
}

static void write_count(struct request *request)
{
    if (lookups_succeeded(request, TAG_number_reply))
        resp_number(request_out(request), (int64_t)count_existing(request));
    lookups_done(request);
}

static void write_type(struct request *request)
{
    if (lookups_succeeded(request, TAG_number_reply))
        resp_simple_str(request_out(request), count_existing(request) > 0 ? "stream" : "none");
    lookups_done(request);
}

/* Events don't expire: -1. No such key: -2. */
static void write_ttl(struct request *request)
{
    if (lookups_succeeded(request, TAG_number_reply))
        resp_number(request_out(request), count_existing(request) > 0 ? -1 : -2);
    lookups_done(request);
}

static void write_encoding(struct request *request)
{
    struct buf *out = request_out(request);
    if (!lookups_succeeded(request, TAG_number_reply))
        ; /* the error is written */
    else if (count_existing(request) > 0)
        resp_bulk_str(out, "stream");
    else
        resp_null(out, request->proto);
    lookups_done(request);
}

/* --- SCAN --- */

/* The cursor is the bucket and the hash in it from which the walk goes on; 0: begin, or the end. */

static void ask_page(struct request *request);
static void on_page(struct call *call, const struct msg *reply);
static void write_page(struct request *request, uint64_t cursor);
static void on_only(struct request *request);
static bool has_wildcards(struct span pattern);
static enum handled scan_one(struct request *request, struct span name);

enum handled cmd_scan(struct request *request, struct args *args)
{
    uint64_t cursor;
    int64_t count = 10;
    struct span pattern = {0};
    bool any = true;
    const struct config *config = request->services->config;
    if (!text_parse_u64(args->at->value, &cursor) ||
        cursor >> STREAM_HASH_BITS >= config->bucket.count)
        return command_refuse(request, "ERR", "invalid cursor");
    args->at++;
    args->left--;
    while (args->left > 0) {
        if (args->left > 1 && args_take_word(args, "COUNT")) {
            if (!args_integer(args, NULL, &count))
                return HANDLED_FAILED;
            if (count < 1)
                return command_refuse(request, "ERR", "syntax error");
        } else if (args->left > 1 && args_take_word(args, "MATCH")) {
            pattern = args->at->value;
            any &= pattern.len > 0;
            doubts_note_mismatch(args->doubts, pattern, mismatch_of_pattern(pattern));
            args->at++;
            args->left--;
        } else if (args->left > 1 && args_take_word(args, "TYPE")) {
            any &= text_is(args->at->value, "STREAM");
            args->at++;
            args->left--;
        } else {
            return command_refuse(request, "ERR", "syntax error");
        }
    }
    if (!any) {
        write_page(request, 0);
        return HANDLED_LATER;
    }
    if (pattern.len > STREAM_PATTERN_LEN_MAX) {
        buf_printf(args->error, "a pattern has at most %u bytes", STREAM_PATTERN_LEN_MAX);
        return HANDLED_FAILED;
    }
    if (pattern.len > 0 && !has_wildcards(pattern))
        return scan_one(request, pattern);
    struct lookup *lookup = lookups_new(request, 1);
    buf_append_span(&request->bytes, pattern);
    lookup->partition = LOOKUP_BUCKET;
    lookup->bucket = (uint32_t)(cursor >> STREAM_HASH_BITS);
    lookup->found = 0;
    lookup->remaining = min_u64((uint64_t)count, SCAN_COUNT_MAX);
    lookup->body.len = 0;
    lookup->call.msg.tag = TAG_streams_req;
    lookup->call.msg.u.streams_req = (struct msg_streams_req){
        .from = cursor & ((1ull << STREAM_HASH_BITS) - 1), .pattern = buf_span(&request->bytes)};
    ask_page(request);
    return HANDLED_LATER;
}

static void ask_page(struct request *request)
{
    struct lookup *lookup = &request->lookup;
    lookup->call.msg.u.streams_req.count = min_u64(lookup->remaining, STREAMS_PAGE);
    lookup_send(lookup, on_page);
}

/* Goes on, in this bucket or the next one, until so many names were looked at as COUNT says. */
static void on_page(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    struct request *request = lookup->request;
    if (reply->tag != TAG_streams_reply) {
        request_error_reply(request, reply);
        lookups_done(request);
        return;
    }
    struct span list = reply->u.streams_reply.streams;
    struct rec_stream_name stream;
    struct buf name = {0};
    uint64_t names = 0;
    while (rec_next_stream_name(&list, &stream) == ERR_OK) {
        names++;
        if (!rights_show(request, stream.stream, 0))
            continue;
        name.len = 0;
        stream_name_print(&name, &stream.partition_key, stream.stream);
        resp_bulk(&lookup->body, buf_span(&name));
        lookup->found++;
    }
    buf_release(&name);
    struct msg_streams_req *asked = &call->msg.u.streams_req;
    asked->from = reply->u.streams_reply.next;
    bool ended = asked->from == 0;
    lookup->bucket += ended;
    lookup->remaining -= min_u64(lookup->remaining, ended ? names : STREAMS_PAGE);
    if (lookup->bucket == request->services->config->bucket.count)
        write_page(request, 0);
    else if (lookup->remaining > 0)
        ask_page(request);
    else
        write_page(request, (uint64_t)lookup->bucket << STREAM_HASH_BITS | asked->from);
}

static void write_page(struct request *request, uint64_t cursor)
{
    struct buf *out = request_out(request);
    uint8_t digits[REPLY_NUMBER_LEN_MAX];
    bool any = request->lookups != NULL;
    resp_array(out, 2);
    resp_bulk(out, span_of(digits, reply_number(digits, cursor)));
    resp_array(out, any ? request->lookup.found : 0);
    if (any)
        buf_append_span(out, buf_span(&request->lookup.body));
    lookups_done(request);
}

static bool has_wildcards(struct span pattern)
{
    for (size_t i = 0; i < pattern.len; i++)
        if (strchr("*?[\\", pattern.ptr[i]) != NULL)
            return true;
    return false;
}

/* A pattern that only one name matches: no walk. */
static enum handled scan_one(struct request *request, struct span name)
{
    struct args args = {.at = &(struct resp_arg){.value = name, .type = RESP_STRING},
                        .left = 1,
                        .error = &request->services->error};
    struct key key;
    if (!args_key(&args, request->services->config->partition.count, &key) ||
        key.kind != KEY_STREAM || /* no stream has such a name */
        is_deletions(&key.partition_key, key.name) || !rights_show(request, key.name, 0)) {
        write_page(request, 0);
        return HANDLED_LATER;
    }
    buf_append_span(&request->bytes, name);
    lookup_last(lookups_new(request, 1), &key);
    lookups_send(request, NULL, on_only);
    return HANDLED_LATER;
}

static void on_only(struct request *request)
{
    struct lookup *lookup = &request->lookup;
    if (!lookups_succeeded(request, TAG_number_reply)) {
        lookups_done(request);
        return;
    }
    lookup->found = lookup->answer.u.number_reply.present;
    if (lookup->found > 0)
        resp_bulk(&lookup->body, buf_span(&request->bytes));
    write_page(request, 0);
}
