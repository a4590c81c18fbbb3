/* Reads with STATE (commit.h). A token is the partition's watermark at the read.
 *
 * A page that ends an untrimmed stream tells its whole state. Otherwise the bucket is asked for the
 * stream's ends, and for its first event: if the stream began lower when that was appended, its
 * start was trimmed. If not, it was empty then, which counts as deleted. */
#include "netd/commands/commit/commit.h"

#include <stdio.h>

#include "common/data_format.h"
#include "netd/commands/lookup.h"

/* The versions from `first` on and below `next` can be read. */
struct stream_state {
    uint64_t first, next;
    bool is_trimmed;
};

static void on_ends(struct call *call, const struct msg *reply);
static void on_first(struct call *call, const struct msg *reply);
static bool is_answered(struct request *request, const struct msg *reply, enum msg_tag tag);
static void answer(struct request *request, struct stream_state state);

/* Only as the first option is STATE surely no event type or tag. Elsewhere, its read waits. */
bool commit_is_deciding(const struct command *command, const struct resp_arg *arguments,
                        uint32_t count)
{
    if (strcmp(command->name, "EQUERY") == 0)
        return count > 2 && text_is(arguments[2].value, "STATE");
    if (strcmp(command->name, "ESCAN") == 0)
        return count > 4 && text_is(arguments[4].value, "STATE");
    return strcmp(command->name, "ECOMMIT") == 0;
}

enum handled commit_begin_read(struct request *request, const struct deciding_args *deciding)
{
    request->has_level = deciding->has_level;
    request->level = deciding->level;
    if (!deciding->wants_state)
        return HANDLED_LATER;
    request_mark_deciding(request);
    return lookup_demand_upgrade(request, DATA_FORMAT_COMMITS);
}

void commit_answer_state(struct request *request)
{
    struct lookup *lookup = &request->lookup;
    const struct scan_cursor *scan = &lookup->scan;
    const bool is_at_end = !scan->reverse && !lookup->more && scan->to >= INT64_MAX;
    if (is_at_end && lookup->first == 0 && (lookup->found > 0 || scan->from == 0)) {
        answer(request, (struct stream_state){.next = scan->from});
        return;
    }
    lookup_last(lookup, &(struct key){.kind = KEY_STREAM,
                                      .partition = scan->partition,
                                      .partition_key = scan->partition_key,
                                      .name = scan->stream});
    lookup_send(lookup, on_ends);
}

void commit_write_token(struct buf *out, int proto, const struct lookup *lookup)
{
    char token[32];
    (void)snprintf(token, sizeof token, "%lu@%x", lookup->seen, lookup->partition);
    resp_text(out, proto, span_str("token"));
    resp_bulk_str(out, token);
}

/* A scan with a watermark goes to the bucket, which alone knows `first_before`. */
static void on_ends(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    struct scan_cursor *scan = &lookup->scan;
    if (!is_answered(lookup->request, reply, TAG_number_reply))
        return;
    const struct msg_number_reply *ends = &reply->u.number_reply;
    lookup->answer = *reply;
    if (ends->first == 0 || !ends->present) {
        answer(lookup->request,
               (struct stream_state){.first = ends->first, .next = lookup_next(lookup)});
        return;
    }
    scan->from = ends->first;
    scan->to = ends->value;
    scan->reverse = false;
    scan->count = 1;
    scan->omit = PART_METADATA | PART_PAYLOAD | PART_TAGS;
    scan->watermark = ends->watermark;
    scan_cursor_request(scan, &call->msg);
    lookup_send(lookup, on_first);
}

/* The stream's start may have risen meanwhile. */
static void on_first(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    if (!is_answered(lookup->request, reply, TAG_events_reply))
        return;
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    answer(lookup->request,
           (struct stream_state){.first = chunk->first,
                                 .next = max_u64(lookup_next(lookup), chunk->first),
                                 .is_trimmed =
                                     chunk->count > 0 && chunk->first_before < chunk->first});
}

/* False: the request has ended with the error. */
static bool is_answered(struct request *request, const struct msg *reply, enum msg_tag tag)
{
    if (reply->tag == tag)
        return true;
    request_error_reply(request, reply);
    lookups_done(request);
    return false;
}

static void answer(struct request *request, struct stream_state state)
{
    const struct lookup *lookup = &request->lookup;
    const int proto = request->proto;
    const char *why = state.is_trimmed ? "trimmed" : "deleted";
    struct buf *out = request_out(request);
    reply_scan_begin(out, proto, 6, lookup->more, "first");
    resp_number(out, (int64_t)state.first);
    resp_text(out, proto, span_str("last"));
    if (state.first < state.next)
        resp_number(out, (int64_t)state.next - 1);
    else
        resp_null(out, proto);
    resp_text(out, proto, span_str("start"));
    resp_text(out, proto, span_str(state.first == 0 ? "whole" : why));
    commit_write_token(out, proto, lookup);
    reply_scan_events(out, proto, lookup->found);
    buf_append_span(out, buf_span(&lookup->body));
    lookups_done(request);
}
