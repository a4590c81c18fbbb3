/* Answers reads with STATE, which tell a client what it needs for a later ECOMMIT: a stream's first
 * and last version, its start, and a token. The token is the partition's watermark at the page.
 *
 * The rule for the start of a stream whose first version is F:
 * - It is "whole" if F is 0.
 * - It is "deleted" if one deletion left the stream empty at F, and erased all versions below F
 *   (deletion_erases_start). That is, its record precedes event F, if there is such an event.
 * - It is "trimmed" in every other case, also if several deletions have erased all that is gone.
 *
 * A page that ends a stream with F = 0 tells the whole state. Otherwise each step asks the bucket:
 * 1. on_ends gets F and the last version. If no event is left, step 2 is skipped.
 * 2. on_first gets event F, whose sequence ends the search. If the stream began below F when that
 *    was appended, no record can fit. If F has risen meanwhile, the steps begin again.
 * 3. on_last_gone gets event F - 1, whose sequence begins the search. This step only saves work.
 * 4. on_erasures searches the deletion log between the two, backwards.
 * An error in any step but 3 is the reply, so an unreadable record never counts as "trimmed". */
#include "netd/commands/commit/commit.h"

#include <stdio.h>

#include "common/assert.h"
#include "netd/commands/lookup.h"
#include "proto/deletion.h"
#include "proto/filter.h"

/* A chunk of the deletion log. Mostly the first record is the wanted one. */
#define RECORDS_PER_CHUNK 256U

/* The versions from `first` on and below `next` can be read. */
struct stream_state {
    uint64_t first, next;
    bool is_trimmed;
};

static void ask_ends(struct lookup *lookup);
static void on_ends(struct call *call, const struct msg *reply);
static void ask_event(struct lookup *lookup, uint64_t version, bool is_trimmed,
                      void (*done)(struct call *call, const struct msg *reply));
static void on_first(struct call *call, const struct msg *reply);
static void on_last_gone(struct call *call, const struct msg *reply);
static void ask_erasures(struct lookup *lookup);
static void on_erasures(struct call *call, const struct msg *reply);
static bool has_deletion(const struct lookup *lookup, struct span records);
static void answer_start(struct lookup *lookup, bool is_trimmed);
static bool is_answered(struct request *request, const struct msg *reply, enum msg_tag tag);
static void answer(struct request *request, struct stream_state state);

/* Whether the command is an ECOMMIT, or a read with STATE as its first option. In a later place,
 * the word could be an event type or a tag, so such a read waits as any other does. */
bool commit_is_deciding(const struct command *command, const struct resp_arg *arguments,
                        uint32_t count)
{
    if (strcmp(command->name, "EQUERY") == 0)
        return count > 2 && text_is(arguments[2].value, "STATE");
    if (strcmp(command->name, "ESCAN") == 0)
        return count > 4 && text_is(arguments[4].value, "STATE");
    return strcmp(command->name, "ECOMMIT") == 0;
}

void commit_begin_read(struct request *request, const struct deciding_args *deciding)
{
    request->has_level = deciding->has_level;
    request->level = deciding->level;
    if (deciding->wants_state)
        request_mark_deciding(request);
}

/* Runs after the page of events was read. scan->from is then the version after the page, and
 * lookup->first the stream's first version. */
void commit_answer_state(struct request *request)
{
    struct lookup *lookup = &request->lookup;
    const struct scan_cursor *scan = &lookup->scan;
    const bool is_at_end = !scan->reverse && !lookup->more && scan->to >= INT64_MAX;
    if (is_at_end && lookup->first == 0 && (lookup->found > 0 || scan->from == 0)) {
        answer(request, (struct stream_state){.next = scan->from});
        return;
    }
    ask_ends(lookup);
}

void commit_write_token(struct buf *out, int proto, const struct lookup *lookup)
{
    char token[32];
    (void)snprintf(token, sizeof token, "%lu@%x", lookup->seen, lookup->partition);
    resp_text(out, proto, span_str("token"));
    resp_bulk_str(out, token);
}

static void ask_ends(struct lookup *lookup)
{
    const struct scan_cursor *scan = &lookup->scan;
    lookup_last(lookup, &(struct key){.kind = KEY_STREAM,
                                      .partition = scan->partition,
                                      .partition_key = scan->partition_key,
                                      .name = scan->stream});
    lookup_send(lookup, on_ends);
}

/* Takes the stream's ends. If it has no events left, it isn't `present`, and `first` is its next
 * version. From here on lookup->answer keeps them, and the cursor's range is that of the sequences
 * in which the deletion may be recorded. */
static void on_ends(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    if (!is_answered(lookup->request, reply, TAG_number_reply))
        return;
    const struct msg_number_reply *ends = &reply->u.number_reply;
    lookup->answer = *reply;
    lookup->scan.from = UINT64_MAX;
    lookup->scan.to = 0;
    lookup_saw(lookup, ends->watermark);
    if (ends->first == 0)
        answer_start(lookup, false);
    else if (ends->present)
        ask_event(lookup, ends->first, false, on_first);
    else
        ask_event(lookup, ends->first - 1, true, on_last_gone);
}

/* Asks for the first event from this version on. A scan with a watermark goes to the bucket, which
 * alone knows trimmed events, and `first_before`: where the stream began when the event was
 * appended. */
static void ask_event(struct lookup *lookup, uint64_t version, bool is_trimmed,
                      void (*done)(struct call *call, const struct msg *reply))
{
    const struct scan_cursor *scan = &lookup->scan;
    lookup->call.msg =
        (struct msg){.tag = TAG_scan_stream_req,
                     .u.scan_stream_req = {.partition = scan->partition,
                                           .partition_key = scan->partition_key,
                                           .stream = scan->stream,
                                           .from = version,
                                           .to = lookup_next(lookup) - 1,
                                           .count = 1,
                                           .bytes = SCAN_CHUNK_BYTES,
                                           .watermark = lookup->answer.u.number_reply.watermark,
                                           .omit = PART_METADATA | PART_PAYLOAD | PART_TAGS,
                                           .with_trimmed = is_trimmed}};
    lookup_send(lookup, done);
}

/* The stream's start may have risen meanwhile, even beyond the end that is known. */
static void on_first(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    if (!is_answered(lookup->request, reply, TAG_events_reply))
        return;
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    struct span list = chunk->events;
    struct rec_stored_event first;
    if (rec_next_stored_event(&list, &first) != ERR_OK) {
        lookup_saw(lookup, chunk->watermark);
        if (chunk->first > lookup->answer.u.number_reply.first)
            ask_ends(lookup);
        else
            answer_start(lookup, true);
        return;
    }
    lookup->answer.u.number_reply.first = first.version;
    lookup->scan.from = first.sequence;
    if (chunk->first_before < first.version)
        answer_start(lookup, true);
    else
        ask_event(lookup, first.version - 1, true, on_last_gone);
}

/* Takes the last event that is gone, whose sequence bounds the search in the deletion log. The
 * search goes on without it if need be, because its segment may be corrupt. */
static void on_last_gone(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    struct span list =
        reply->tag == TAG_events_reply ? reply->u.events_reply.events : (struct span){0};
    struct rec_stored_event last;
    if (rec_next_stored_event(&list, &last) == ERR_OK &&
        last.version < lookup->answer.u.number_reply.first)
        lookup->scan.to = last.sequence;
    /* The request keeps the filter until its lookups end. A stream's own read has none. */
    ASSERT(lookup->request->filter == NULL);
    lookup->request->filter = filter_new_of_deletions(
        (const char *[]){DELETION_NAME_DELETED, DELETION_NAME_ERASED, NULL});
    ask_erasures(lookup);
}

static void ask_erasures(struct lookup *lookup)
{
    scan_cursor_request(&(struct scan_cursor){.kind = SCAN_OF_PARTITION,
                                              .partition = lookup->scan.partition,
                                              .reverse = true,
                                              .from = lookup->scan.from,
                                              .to = lookup->scan.to,
                                              .count = RECORDS_PER_CHUNK,
                                              .bytes = SCAN_CHUNK_BYTES,
                                              .omit = PART_PAYLOAD,
                                              .filter = lookup->request->filter->packed,
                                              .watermark = UINT64_MAX},
                        &lookup->call.msg);
    lookup_send(lookup, on_erasures);
}

static void on_erasures(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    if (!is_answered(lookup->request, reply, TAG_events_reply))
        return;
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    const bool is_deleted = has_deletion(lookup, chunk->events);
    lookup->scan.from = chunk->next;
    if (is_deleted || !chunk->more)
        answer_start(lookup, !is_deleted);
    else
        ask_erasures(lookup);
}

static bool has_deletion(const struct lookup *lookup, struct span records)
{
    for (struct rec_stored_event record; rec_next_stored_event(&records, &record) == ERR_OK;) {
        if (is_deletions(&record.partition_key, record.stream) &&
            deletion_erases_start(record.metadata, &lookup->scan.partition_key, lookup->scan.stream,
                                  lookup->answer.u.number_reply.first))
            return true;
    }
    return false;
}

static void answer_start(struct lookup *lookup, bool is_trimmed)
{
    answer(lookup->request, (struct stream_state){.first = lookup->answer.u.number_reply.first,
                                                  .next = lookup_next(lookup),
                                                  .is_trimmed = is_trimmed});
}

/* Returns false if the request has ended with the reply's error. */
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
