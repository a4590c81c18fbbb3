/* Chunk by chunk, each cut at the first one's watermark. */
#include "netd/commands/range.h"

#include "common/assert.h"
#include "common/time_unit.h"
#include "netd/commands/block.h"
#include "proto/filter.h"

/* A reply that is sent whole leaves in parts if it is longer than this. */
#define LONG_REPLY_BYTES (1u << 20)
/* With a filter: who doesn't wait for events gets an answer after this time, whatever was found. */
#define FILTER_MS_MAX 1000u
/* So many trimmed events are filled into a long reply before its client must have room again. */
#define FILLED_MAX 2000u

static void start(struct request *request);
static void on_chunk(struct call *call, const struct msg *reply);
static bool is_late(const struct request *request);
static void ask_last(struct lookup *lookup);
static void begin_behind(struct lookup *lookup, const struct msg *reply);
static bool is_single(const struct request *request);
static bool is_open(const struct request *request);
static void on_failure(struct lookup *lookup, const struct msg *reply);
static void fail(struct request *request, const struct msg *reply);
static bool answer_at_once(struct lookup *lookup, const struct msg_events_reply *chunk,
                           uint64_t count);
static void go_on(struct lookup *lookup, const struct msg_events_reply *chunk, uint64_t count);
static void ask_ahead(struct lookup *lookup);
static void ask(struct lookup *lookup);
static bool may_ask(const struct request *request);
static void ask_again(struct request *request);
static void send_scan(struct lookup *lookup);
static uint64_t bytes_max(const struct request *request);
static void finish(struct lookup *lookup);
static void on_all(struct request *request);
static bool refuse_seconds(struct request *request);
static bool is_over(const struct request *request);
static bool is_cut(const struct lookup *lookup);
static void answer(struct request *request);
static void ask_lengths(struct request *request);
static void on_length(struct call *call, const struct msg *reply);
static void open_reply(struct request *request);
static void write_next(struct request *request);
static void add_part(struct lookup *lookup, const struct msg_events_reply *chunk);
static uint64_t fill_trimmed(struct lookup *lookup, uint64_t first);
static uint64_t pass_to(struct span *events, uint64_t count, uint64_t version);
static void move_by(struct lookup *lookup, uint64_t count);

void range_set_filter(struct request *request, struct span list)
{
    enum err err = filter_new(list, &request->filter);
    ASSERT(err == ERR_OK); /* the parser knows the same limits */
    request_keep(request, filter_bytes(request->filter));
}

void range_read(struct request *request, range_begin *begin, range_head *head)
{
    request->range.begin = begin;
    request->range.head = head;
    request->range.at = 0;
    request->blocks &= request->replies->bytes_max == 0; /* nothing waits within a transaction */
    request->replies->blocked += request->blocks;
    if (request->filter != NULL && !request->blocks)
        request->expires_ms = services_now_ms(request->services) + FILTER_MS_MAX;
    start(request);
}

/* Again, where it has waited for an event: then from the same place on, up to what is there now. */
static void start(struct request *request)
{
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        struct lookup *lookup = &request->lookups[i];
        struct scan_cursor *scan = &lookup->scan;
        scan->watermark = UINT64_MAX;
        scan->bytes = min_u64(SCAN_CHUNK_BYTES, bytes_max(request));
        scan->omit = reply_omits(&lookup->form);
        if (request->filter != NULL)
            scan->filter = request->filter->packed;
        lookup->found = 0;
        lookup->more = false;
        lookup->body.len = 0;
        if (lookup->new_only)
            ask_last(lookup);
        else
            scan_cursor_request(scan, &lookup->call.msg);
    }
    request->range.found_bytes = 0;
    lookups_send(request, on_chunk, on_all);
}

static void on_chunk(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    struct request *request = lookup->request;
    if (lookup->new_only) {
        begin_behind(lookup, reply);
        return;
    }
    if (reply->tag != TAG_events_reply) {
        on_failure(lookup, reply);
        return;
    }
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    lookup_saw(lookup, chunk->watermark);
    lookup->seen = chunk->watermark;
    lookup->first = chunk->first;
    if (is_open(request)) {
        add_part(lookup, chunk);
        return;
    }
    uint64_t count = min_u64(chunk->count, lookup->remaining);
    if (count > 0)
        block_end(request); /* its time can't run out any more */
    bool last = !chunk->more || (count == lookup->remaining && chunk->count > 0) ||
                (request->filter != NULL && is_late(request));
    lookup->more = chunk->more || chunk->count > count; /* COUNT 0 asks whether there is any */
    request->services->stats.events_read += count;
    if (is_single(request) && lookup->found == 0 && last && count > 0 && request->filter == NULL &&
        request->range.then == NULL) {
        if (!answer_at_once(lookup, chunk, count))
            fail(request, reply);
        return;
    }
    go_on(lookup, chunk, count);
    bool ahead =
        !last && may_ask(request) && lookup->body.len + chunk->events.len < bytes_max(request);
    if (ahead)
        ask_ahead(lookup);
    enum err err;
    buf_reserve(&lookup->body, chunk->events.len); /* at once: each step of growth would copy */
    uint64_t written = reply_events(&lookup->body, &lookup->form, chunk->events, count, &err);
    if (err != ERR_OK || written != count || (count == 0 && !last && request->filter == NULL)) {
        fail(request, reply);
        return;
    }
    lookup->found += count;
    if (last) {
        finish(lookup);
    } else if (lookup->body.len >= bytes_max(request)) {
        router_cancel(request->services->router, &lookup->call);
        finish(lookup);
    } else if (!ahead) {
        ask(lookup);
    }
}

static bool is_late(const struct request *request)
{
    return request->expires_ms != 0 && services_now_ms(request->services) >= request->expires_ms;
}

/* Asks for the last position of what the range is of. */
static void ask_last(struct lookup *lookup)
{
    const struct scan_cursor *scan = &lookup->scan;
    lookup_last(lookup, &(struct key){
                            .kind = scan->kind == SCAN_OF_STREAM ? KEY_STREAM : KEY_PARTITION,
                            .partition = scan->partition,
                            .partition_key = scan->partition_key,
                            .name = scan->stream,
                        });
}

/* The range begins behind the last event that is there now: so there is nothing yet. */
static void begin_behind(struct lookup *lookup, const struct msg *reply)
{
    if (reply->tag != TAG_number_reply) {
        fail(lookup->request, reply);
        return;
    }
    const struct msg_number_reply *last = &reply->u.number_reply;
    lookup->scan.from = last->present ? last->value + 1 : last->first;
    lookup_saw(lookup, last->watermark);
    lookup->seen = last->watermark;
    lookup->new_only = false;
    finish(lookup);
}

static bool is_single(const struct request *request)
{
    return request->lookup_count == 1;
}

/* It leaves in parts, and the first one has left. */
static bool is_open(const struct request *request)
{
    return request->replies->open && request->replies->first == request;
}

/* Events before a damaged place are answered. A range that begins at the damage gets the error, and
 * so does one that is answered whole. */
static void on_failure(struct lookup *lookup, const struct msg *reply)
{
    struct request *request = lookup->request;
    bool damaged = reply->tag == TAG_fail_reply && reply->u.fail_reply.error == ERR_READ;
    if (is_open(request)) {
        client_break_reply(request->replies->client);
    } else if (damaged && lookup->found > 0 && !request->range.whole) {
        lookup->more = true;
        finish(lookup);
    } else {
        fail(request, reply);
    }
}

static void fail(struct request *request, const struct msg *reply)
{
    request_error_reply(request, reply);
    lookups_cancel(request);
    request_done(request);
}

/* The usual case: one chunk is the whole answer, written where it will be sent from. */
static bool answer_at_once(struct lookup *lookup, const struct msg_events_reply *chunk,
                           uint64_t count)
{
    struct request *request = lookup->request;
    struct buf *out = request_out(request);
    size_t start_len = out->len;
    enum err err;
    if (request->range.begin != NULL)
        request->range.begin(request, out, 1);
    request->range.head(request, out, lookup, count);
    if (reply_events(out, &lookup->form, chunk->events, count, &err) != count || err != ERR_OK) {
        out->len = start_len;
        return false;
    }
    lookups_done(request);
    return true;
}

/* `count` events of the chunk are taken. */
static void go_on(struct lookup *lookup, const struct msg_events_reply *chunk, uint64_t count)
{
    struct scan_cursor *scan = &lookup->scan;
    lookup->remaining -= count;
    /* COUNT 0 takes no event. Who waits for the last event of a deleted stream looks at its end
     * again. */
    if (chunk->count == count && (count > 0 || !scan->reverse || chunk->first == 0))
        scan->from = chunk->next;
    if (chunk->count == count && chunk->position != 0)
        lookup->position = scan->reverse ? min_u64(lookup->position, chunk->position)
                                         : max_u64(lookup->position, chunk->position);
    scan->watermark = chunk->watermark;
    scan->count = max_u64(lookup->remaining, 1);
}

static void ask(struct lookup *lookup)
{
    if (may_ask(lookup->request))
        send_scan(lookup);
    else
        lookup->request->resume = ask_again;
}

/* Many scans in a pipeline would each hold a whole reply: only the first one goes on. */
static bool may_ask(const struct request *request)
{
    return !is_single(request) || request->replies->first == request;
}

/* Before the last chunk is written as a reply: the bucket works at the same time. */
static void ask_ahead(struct lookup *lookup)
{
    send_scan(lookup);
    router_hurry(lookup->request->services->router, lookup->bucket);
}

static void ask_again(struct request *request)
{
    send_scan(&request->lookups[request->range.at]);
}

static void send_scan(struct lookup *lookup)
{
    scan_cursor_request(&lookup->scan, &lookup->call.msg);
    lookup_send(lookup, on_chunk);
}

/* What may be held of one range. */
static uint64_t bytes_max(const struct request *request)
{
    if (request->replies->bytes_max != 0 && request->range.whole)
        return request->replies->bytes_max / request->lookup_count;
    bool long_reply = is_single(request) && request->range.whole;
    uint64_t most = long_reply ? LONG_REPLY_BYTES : request->services->config->network.reply_bytes;
    return client_share(request->replies->client, most) / request->lookup_count;
}

/* Nothing more is wanted of this range, or it has what may be held. Where all have that, the others
 * aren't read now. */
static void finish(struct lookup *lookup)
{
    struct request *request = lookup->request;
    request->range.found_bytes += lookup->body.len;
    if (request->range.found_bytes >= request->lookup_count * bytes_max(request)) {
        for (uint32_t i = request->lookups_sent; i < request->lookup_count; i++)
            request->lookups[i].more = true;
        lookups_stop(request);
    }
    lookup_finish(lookup);
}

/* All ranges are read, as far as they may be held. */
static void on_all(struct request *request)
{
    bool cut = false, found = false;
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        cut |= is_cut(&request->lookups[i]);
        found |= request->lookups[i].found > 0 || request->lookups[i].more;
    }
    if (!found && refuse_seconds(request))
        return;
    if (!found && request->blocks && !is_over(request)) {
        block_wait(request, start, answer);
    } else if (!cut || !request->range.whole) {
        answer(request);
    } else if (request->replies->bytes_max == 0) {
        ask_lengths(request);
    } else {
        lookups_cancel(request);
        request_fail(request, "MAXSIZE",
                     span_str("the reply is too long for a transaction: expected a COUNT, or "
                              "the command outside of MULTI (network.output_buffer_bytes)"));
    }
}

/* Only the partition's length tells a time in seconds from a version or a sequence. */
static bool refuse_seconds(struct request *request)
{
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        const struct lookup *lookup = &request->lookups[i];
        const struct scan_cursor *scan = &lookup->scan;
        if (scan->reverse || scan->by_position || lookup->seen >= scan->from / 2 ||
            time_unit_of(scan->from) != TIME_S)
            continue;
        const bool is_own = (request->command->flags & COMMAND_EVENTS) != 0;
        lookups_cancel(request);
        request_fail(request, is_own ? "INVALIDARG" : "ERR",
                     span_str("the start is a time in seconds: events are numbered here (0-1 is "
                              "the first one, 1-1 the next), and have their time in the field "
                              "timestamp"));
        return true;
    }
    return false;
}

/* All events of ESCAN's range are trimmed. Or all of EPSCAN's are there, and a filter has let none
 * through. Waiting is no use. */
static bool is_over(const struct request *request)
{
    if (request->range.whole)
        return false;
    const struct scan_cursor *scan = &request->lookup.scan;
    if (scan->kind == SCAN_OF_STREAM)
        return request->lookup.first > scan->to;
    return request->filter != NULL && scan->from > scan->to;
}

/* There are further events that the command wants. */
static bool is_cut(const struct lookup *lookup)
{
    return lookup->more && lookup->remaining > 0;
}

static void answer(struct request *request)
{
    if (request->range.then != NULL) {
        block_end(request);
        request->range.then(request);
        return;
    }
    struct buf *out = request_out(request);
    uint32_t found = 0;
    for (uint32_t i = 0; i < request->lookup_count; i++)
        found += request->lookups[i].found > 0;
    if (request->range.begin != NULL)
        request->range.begin(request, out, found);
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        const struct lookup *lookup = &request->lookups[i];
        if (lookup->found == 0 && request->range.begin != NULL)
            continue;
        request->range.head(request, out, lookup, lookup->found);
        buf_append_span(out, buf_span(&lookup->body));
    }
    lookups_done(request);
}

/* --- long replies --- */

/* A reply says how many events follow. Versions and sequences have no holes, so it is known before
 * they are read: from the last one. */
static void ask_lengths(struct request *request)
{
    for (uint32_t i = 0; i < request->lookup_count; i++)
        if (!request->lookups[i].new_only) /* else it asks for that already */
            ask_last(&request->lookups[i]);
    lookups_send(request, on_length, open_reply);
}

/* The last position is of this answer's watermark: the rest is read up to there. */
static void on_length(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    if (reply->tag != TAG_number_reply) {
        fail(lookup->request, reply);
        return;
    }
    const struct msg_number_reply *last = &reply->u.number_reply;
    struct scan_cursor *scan = &lookup->scan;
    uint64_t low = max_u64(scan->reverse ? scan->to : scan->from, last->first);
    uint64_t high = min_u64(scan->reverse ? scan->from : scan->to, last->value);
    uint64_t left = last->present && low <= high ? high - low + 1 : 0;
    if (lookup->new_only || !is_cut(lookup))
        left = 0;
    lookup->remaining = min_u64(lookup->remaining, left);
    lookup_saw(lookup, last->watermark);
    scan->from = scan->reverse ? high : low;
    scan->watermark = last->watermark;
    scan->count = lookup->remaining;
    lookup_finish(lookup);
}

static void open_reply(struct request *request)
{
    if (request->replies->first != request) {
        request->resume = open_reply;
        return;
    }
    uint32_t found = 0;
    for (uint32_t i = 0; i < request->lookup_count; i++)
        found += request->lookups[i].found + request->lookups[i].remaining > 0;
    if (request->range.begin != NULL)
        request->range.begin(request, request_out(request), found);
    request->replies->open = true;
    write_next(request);
}

/* What is held of the next ranges, up to one that has to be read on. */
static void write_next(struct request *request)
{
    struct buf *out = &request->replies->out;
    client_mark(request->replies->client, false);
    for (; request->range.at < request->lookup_count; request->range.at++) {
        struct lookup *lookup = &request->lookups[request->range.at];
        uint64_t count = lookup->found + lookup->remaining;
        if (count == 0)
            continue;
        request->range.head(request, out, lookup, count);
        buf_append_span(out, buf_span(&lookup->body));
        buf_clear(&lookup->body, 0);
        if (lookup->remaining > 0) {
            ask_again(request);
            return;
        }
    }
    lookups_done(request);
}

static void add_part(struct lookup *lookup, const struct msg_events_reply *chunk)
{
    struct request *request = lookup->request;
    struct client *client = request->replies->client;
    struct span events = chunk->events;
    uint64_t count = chunk->count, filled = fill_trimmed(lookup, chunk->first);
    enum err err;
    if (filled > 0)
        count = pass_to(&events, count, lookup->scan.from);
    count = min_u64(count, lookup->remaining);
    move_by(lookup, count);
    bool ahead = lookup->remaining > 0 && count + filled > 0 && client_has_room(client);
    if (ahead)
        ask_ahead(lookup);
    if (count + filled == 0 ||
        reply_events(&request->replies->out, &lookup->form, events, count, &err) != count) {
        client_break_reply(request->replies->client);
        return;
    }
    request->services->stats.events_read += count;
    client_mark(client, false);
    if (lookup->remaining == 0) {
        request->range.at++;
        write_next(request);
    } else if (!ahead) {
        request->resume = ask_again;
    }
}

/* Events were trimmed after their number was promised. Returns how many it has written. */
static uint64_t fill_trimmed(struct lookup *lookup, uint64_t first)
{
    struct scan_cursor *scan = &lookup->scan;
    uint64_t filled = 0;
    for (; scan->from < first && lookup->remaining > 0 && filled < FILLED_MAX; filled++) {
        reply_event(
            &lookup->request->replies->out, &lookup->form,
            &(struct rec_stored_event){.version = scan->from, .name = span_str(ERASED_NAME)});
        move_by(lookup, 1);
    }
    return filled;
}

/* Takes off the list of `count` events what stands before this version; returns how many are left.
 */
static uint64_t pass_to(struct span *events, uint64_t count, uint64_t version)
{
    struct span rest = *events;
    struct rec_stored_event event;
    for (; count > 0 && rec_next_stored_event(&rest, &event) == ERR_OK; count--) {
        if (event.version == version)
            return count;
        *events = rest;
    }
    return 0;
}

static void move_by(struct lookup *lookup, uint64_t count)
{
    struct scan_cursor *scan = &lookup->scan;
    lookup->remaining -= count;
    scan->from = scan->reverse ? scan->from - count : scan->from + count;
    scan->count = max_u64(lookup->remaining, 1);
}
