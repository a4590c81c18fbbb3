/* Runs one read of a key such as $all, in the global order of events, as a state machine whose
 * current state is `step`. The steps are: check the checkpoint or find the store's end, if asked;
 * gather events from the merge of all buckets; block, if there are none; and reply. XRANGE returns
 * all events that it asks for, whereas XREAD and ESCAN may reply with a prefix, from which the
 * client goes on.
 *
 * A read begins when its reply is the next one of its connection, so a pipeline holds one merge at
 * a time. It gathers its events, and writes them behind their number.
 *
 * That number isn't known in advance, since positions have gaps. So the part of an XRANGE that is
 * too long to be held is read twice: first without contents, to count it. */
#include "netd/commands/order/read.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/block.h"
#include "netd/commands/order/checkpoints.h"
#include "netd/order/boundaries.h"
#include "netd/order/deletions.h"
#include "netd/order/filters.h"
#include "netd/order/reader.h"

/* XREAD and ESCAN answer after this time with what they have. */
#define GATHER_MS_MAX 1000U
/* A read of more events always waits for a slot (order/merge_slots.h), unless it may block. */
#define SHORT_COUNT_MAX 64U
/* The option WHOLE adds at most this many events to a page, to end it between transactions. */
#define WHOLE_MORE_MAX 1000U
#define OMIT_ALL                                                                                   \
    (PART_PARTITION_KEY | PART_TRANSACTION_ID | PART_STREAM | PART_METADATA | PART_PAYLOAD |       \
     PART_TAGS)

struct ordered_read {
    struct request *request;
    struct ordered_args asked; /* the views in it are invalid; request->bytes has the key */
    void (*step)(struct ordered_read *read);
    struct order_filters filters;
    struct order_reader reader;
    struct merge_slot slot;
    struct store_end end;
    uint64_t late_ms;
    uint64_t found; /* events in `body` */
    struct buf body;
    struct order_range rest; /* the range of a long reply that follows `body` */
    uint64_t counted;        /* the events of `rest` that aren't written yet */
    bool is_answered;
    uint64_t charged; /* the bytes charged to the memory of blocked reads */

    /* The next fields serve the options in asked.projecting. */
    struct deletion_merge *deletions; /* merges deletions into `reader`, or is NULL */
    struct buf rows;                  /* struct page_row, for each event in `body` */
    uint64_t page_count;              /* the client's COUNT, once `count` was raised */
    uint64_t cut_at; /* the position of the first event that was taken back; 0: none */
    struct buf name;
    uint64_t oldest_ms; /* the time of the page's first event */
};

static void on_turn(struct request *request);
static void on_wake(void *ctx);
static void find_end(struct ordered_read *read);
static void check_checkpoint(struct ordered_read *read);
static void on_lineage(struct call *call, const struct msg *reply);
static void check_position(struct ordered_read *read);
static void take(struct ordered_read *read, const struct rec_stored_event *event);
static void follow(struct ordered_read *read);
static bool awaits_boundary(struct ordered_read *read);
static void gather(struct ordered_read *read);
static void on_pending(struct ordered_read *read);
static void on_end(struct ordered_read *read);
static void begin_blocking(struct ordered_read *read);
static void on_expired(struct request *request);
static void answer(struct ordered_read *read, bool has_more);
static void write_scan_head(const struct ordered_read *read, struct buf *out, bool has_more);
static void count_rest(struct ordered_read *read);
static void write_rest(struct ordered_read *read);
static void fail(struct ordered_read *read);
static void finish(struct ordered_read *read);
static void release(struct request *request);

/* Returns the reader that the last result came from: the events' or the deletion log's. */
static struct order_reader *lowest(struct ordered_read *read)
{
    return read->deletions != NULL ? read->deletions->lowest : &read->reader;
}

/* Returns the position at which the next page begins. */
static uint64_t next_position(const struct ordered_read *read)
{
    if (read->cut_at != 0)
        return read->cut_at;
    return read->deletions != NULL ? deletion_merge_from(read->deletions)
                                   : reader_from(&read->reader);
}

void ordered_read_start(struct request *request, const struct ordered_args *asked)
{
    struct services *services = request->services;
    struct ordered_read *read = calloc(1, sizeof *read);
    ASSERT(read != NULL);
    read->request = request;
    read->asked = *asked;
    read->step = asked->after_end ? find_end : gather;
    const struct projecting_args *projecting = &asked->projecting;
    const uint64_t needed = (projecting->wants_whole ? PART_TRANSACTION_ID : 0) |
                            (projecting->wants_deletions ? PART_STREAM | PART_PARTITION_KEY : 0);
    if (projecting->has_checkpoint)
        read->step = check_checkpoint;
    read->filters = order_filters_new(&asked->key, asked->filter);
    request_keep(request, order_filters_bytes(&read->filters));
    reader_init(&read->reader, &services->order,
                &(struct reader_config){
                    .range = asked->range,
                    .filters = {read->filters.list[0], read->filters.list[1]},
                    .omit = reply_omits(&asked->form) & ~needed,
                    .consistency = client_consistency(request->replies->client),
                    .wake = on_wake,
                    .ctx = read,
                });
    if (projecting->wants_deletions && read->filters.list[0] != NULL) /* `$all` has them anyway */
        read->deletions = deletion_merge_new(&read->reader, asked->range, &asked->key);
    buf_append_span(&read->name, projecting->reader);
    buf_append_span(&request->bytes, asked->key.text);
    request->ordered = read;
    request->cancel = release;
    request->blocks = asked->block;
    request->replies->blocked += asked->block;
    request->expires_ms = block_until(services, asked->block_ms);
    if (request->replies->first == request)
        on_turn(request);
    else
        request->resume = on_turn;
}

/* Runs when the read's reply is the next one, or when its client has room again. */
static void on_turn(struct request *request)
{
    struct ordered_read *read = request->ordered;
    const struct ordered_args *asked = &read->asked;
    struct order *order = &request->services->order;
    if (read->late_ms == 0 && !asked->block && !asked->after_end &&
        (asked->count > SHORT_COUNT_MAX || merge_slots_are_scarce(&order->slots)))
        merge_slots_ask(&order->slots, &read->slot, &read->reader.alarm);
    else
        order_wake(order, &read->reader.alarm);
}

static void on_wake(void *ctx)
{
    struct ordered_read *read = ctx;
    if (read->late_ms == 0)
        read->late_ms = services_now_ms(read->request->services) + GATHER_MS_MAX;
    if (read->slot.state != SLOT_REFUSED) {
        read->step(read);
        return;
    }
    request_error(read->request, err_code(ERR_BUSY),
                  span_str("$all is overloaded: too many reads are queued on this node"));
    finish(read);
}

static void find_end(struct ordered_read *read)
{
    struct order_reader *reader = &read->reader;
    const enum order_step step = promises_end(reader->order->promises, &read->end, &reader->waiter);
    if (step == ORDER_FAILED)
        fail(read);
    if (step != ORDER_READY)
        return;
    if (read->asked.reply == ORDERED_POSITION) {
        reply_position(request_out(read->request), read->end.position);
        finish(read);
        return;
    }
    reader_seek(reader, (struct order_range){.from = read->end.position + 1, .to = POSITION_MAX});
    if (read->asked.block)
        begin_blocking(read);
    else
        answer(read, false);
}

static void check_checkpoint(struct ordered_read *read)
{
    const struct reader_checkpoint checkpoint = read->asked.projecting.checkpoint;
    if (read->request->services->lineage.len == 0) {
        checkpoints_ask_lineage(read->request, on_lineage);
    } else if (checkpoints_accept(read->request, checkpoint)) {
        read->step = checkpoints_need_heads(read->request, checkpoint) ? check_position : gather;
        read->step(read);
    } else {
        finish(read);
    }
}

static void on_lineage(struct call *call, const struct msg *reply)
{
    struct request *request = (struct request *)((char *)call - offsetof(struct request, call));
    if (checkpoints_take_lineage(request, reply))
        order_wake(&request->services->order, &request->ordered->reader.alarm);
    else
        finish(request->ordered);
}

/* A bucket with a corrupt end never tells its head, but the events before that stay readable. */
static void check_position(struct ordered_read *read)
{
    struct order_reader *reader = &read->reader;
    const enum order_step step =
        promises_heads(reader->order->promises, &read->end, &reader->waiter);
    if (step == ORDER_PENDING)
        return;
    if (step == ORDER_FAILED && reader->waiter.failure.err != ERR_READONLY) {
        fail(read);
    } else if (step == ORDER_FAILED ||
               checkpoints_accept_position(read->request, read->asked.projecting.checkpoint)) {
        reader->waiter.failure.err = ERR_OK;
        read->step = gather;
        gather(read);
    } else {
        finish(read);
    }
}

/* --- gathering --- */

/* Returns how much of the reply may be buffered, which is less the more is buffered for others. */
static uint64_t body_bytes_max(const struct ordered_read *read)
{
    const struct request *request = read->request;
    const struct services *services = request->services;
    return (read->page_count > 0 ? 2 : 1) *
           client_share(request->replies->client,
                        min_u64(services->config->network.reply_bytes,
                                2 * merged_scan_share_bytes(&services->order.base)));
}

/* Takes events until the reply is full, or the reader waits or ends. ESCAN tells whether there are
 * more events, and COUNT 0 whether there is any, so those look at one more than they return. */
static void gather(struct ordered_read *read)
{
    const struct ordered_args *asked = &read->asked;
    struct order_reader *reader = &read->reader;
    const bool looks_on = asked->reply == ORDERED_ESCAN || asked->count == 0;
    const uint64_t bytes_max = body_bytes_max(read);
    if (asked->block && !reader->follows && !asked->range.reverse && read->found == 0 &&
        reader->scan == NULL && reader->config.consistency != CONSISTENCY_LINEARIZABLE &&
        reader_could_follow(reader)) {
        begin_blocking(read);
        return;
    }
    enum order_step step = ORDER_READY;
    while (read->found < asked->count || looks_on) {
        const struct rec_stored_event *event;
        const uint64_t wanted = min_u64(asked->count - read->found, UINT32_MAX) + looks_on;
        step = read->deletions != NULL ? deletion_merge_peek(read->deletions, wanted, &event)
                                       : reader_peek(reader, wanted, &event);
        if (step != ORDER_READY || read->found == asked->count || read->body.len >= bytes_max)
            break;
        take(read, event);
    }
    if (step == ORDER_END) {
        on_end(read);
    } else if (step != ORDER_READY) {
        on_pending(read);
    } else if (asked->reply == ORDERED_XRANGE && read->found < asked->count) {
        read->rest = reader->config.range;
        reader->config.omit = OMIT_ALL;
        read->step = count_rest;
        reader_seek(reader, read->rest);
        count_rest(read);
    } else {
        answer(read, true);
    }
}

static void take(struct ordered_read *read, const struct rec_stored_event *event)
{
    if (read->found++ == 0)
        read->oldest_ms =
            event->position != 0 ? event->position / POSITIONS_PER_MS : event->timestamp_ms;
    if (read->asked.projecting.wants_whole)
        BUF_PUSH(struct page_row, &read->rows,
                 ((struct page_row){event->transaction_id, event->transaction_events,
                                    stored_event_position(event), read->body.len}));
    reply_event(&read->body, &read->asked.form, event);
    if (read->deletions != NULL)
        deletion_merge_pop(read->deletions);
    else
        reader_pop(&read->reader);
}

/* Handles a reader that waits or has failed. A client that can go on from a part of the reply gets
 * that part. */
static void on_pending(struct ordered_read *read)
{
    struct order_reader *reader = lowest(read);
    const struct ordered_args *asked = &read->asked;
    const bool has_failed = reader->waiter.failure.err != ERR_OK;
    const bool has_moved = asked->reply == ORDERED_ESCAN && !asked->block &&
                           reader->config.range.from != asked->range.from;
    const bool has_part = asked->reply != ORDERED_XRANGE && (read->found > 0 || has_moved);
    const bool is_late = services_now_ms(read->request->services) >= read->late_ms;
    if (has_part && (has_failed || is_late || reader_is_caught_up(reader)))
        answer(read, !reader_is_caught_up(reader));
    else if (has_failed)
        fail(read);
    else if (has_part)
        reader_alarm(reader);
}

/* Handles the end of the range, or of the store. */
static void on_end(struct ordered_read *read)
{
    struct order_reader *reader = lowest(read);
    const struct order_range *left = &reader->config.range;
    if (read->found > 0 || !read->asked.block || (!left->reverse && left->from > left->to)) {
        answer(read, false);
        return;
    }
    if (left->reverse) /* XREAD's + has found no last event */
        reader_seek(reader, (struct order_range){.from = 0, .to = POSITION_MAX});
    begin_blocking(read);
}

static void begin_blocking(struct ordered_read *read)
{
    struct request *request = read->request;
    const uint64_t bytes = sizeof *read + order_filters_bytes(&read->filters);
    if (!block_has_room(request, bytes)) {
        block_refuse(request);
        return;
    }
    read->charged = bytes;
    hubs_charge(request->services->hubs, (int64_t)bytes);
    block_enter(request, on_expired);
    follow(read);
}

static void follow(struct ordered_read *read)
{
    struct request *request = read->request;
    if (!read->reader.follows) {
        reader_follow(&read->reader);
        if (read->deletions != NULL)
            reader_follow(&read->deletions->log);
    }
    read->step = gather;
    order_wake(&request->services->order, &read->reader.alarm);
}

static void on_expired(struct request *request)
{
    struct ordered_read *read = request->ordered;
    answer(read, !reader_is_caught_up(lowest(read)));
}

/* Ends a page of WHOLE between two transactions, by taking back the events after the last such
 * boundary. If there is none, it returns true, and the read goes on for one within its limits of
 * time and size. After those, transactions count as far as they were seen. */
static bool awaits_boundary(struct ordered_read *read)
{
    const struct page_row *rows = BUF_ITEMS(struct page_row, &read->rows);
    const uint64_t now_ms = services_now_ms(read->request->services);
    const uint64_t wanted = read->page_count > 0 ? read->page_count : read->found;
    uint64_t kept = boundaries_find(rows, read->found, wanted, true);
    const bool may_go_on =
        lowest(read)->waiter.failure.err == ERR_OK && next_position(read) <= read->asked.range.to;
    if (kept == 0 && may_go_on && read->page_count == 0) {
        read->page_count = read->asked.count;
        read->asked.count = read->found + WHOLE_MORE_MAX;
        read->late_ms = now_ms + GATHER_MS_MAX;
        block_end(read->request);
        follow(read);
        return true;
    }
    if (kept == 0 && may_go_on && now_ms < read->late_ms && read->found < read->asked.count &&
        read->body.len < body_bytes_max(read)) {
        reader_alarm(&read->reader);
        return true;
    }
    if (kept == 0)
        kept = boundaries_find(rows, read->found, wanted, false);
    if (kept < read->found) {
        read->cut_at = rows[kept].position;
        read->body.len = rows[kept].offset;
        read->found = kept;
    }
    return false;
}

/* --- replies --- */

static void answer(struct ordered_read *read, bool has_more)
{
    struct request *request = read->request;
    if (read->rows.len > 0 && awaits_boundary(read))
        return;
    if (read->name.len > 0)
        activity_note_reader(
            &request->services->activity,
            &(struct rec_named_reader){.name = buf_span(&read->name),
                                       .checkpoint = max_u64(read->asked.range.from, 1) - 1,
                                       .oldest_ms = read->oldest_ms,
                                       .seen_ms = services_time_ms(request->services)});
    struct buf *out = request_out(request);
    const enum ordered_reply reply = read->asked.reply;
    if (reply == ORDERED_ESCAN) {
        write_scan_head(read, out, has_more || read->cut_at != 0);
    } else if (read->found == 0 && (reply == ORDERED_XREAD || has_more)) {
        resp_null_array(out, request->proto);
    } else {
        if (reply == ORDERED_XREAD) {
            reply_xread_keys(out, request->proto, 1);
            reply_xread_key(out, request->proto, buf_span(&request->bytes));
        }
        resp_array(out, read->found);
    }
    buf_append_span(out, buf_span(&read->body));
    request->services->stats.events_read += read->found;
    finish(read);
}

/* Writes ESCAN's reply up to its events. A backward read that has ended has no position to go on
 * from. */
static void write_scan_head(const struct ordered_read *read, struct buf *out, bool has_more)
{
    const int proto = read->request->proto;
    const struct order_range *left = &read->reader.config.range;
    const bool has_checkpoint = read->asked.projecting.has_checkpoint;
    reply_scan_begin(out, proto, 3U + has_checkpoint, has_more, "next");
    if (left->reverse && !has_more)
        resp_null(out, proto);
    else
        reply_position(out, next_position(read));
    const struct reader_checkpoint *start = &read->asked.projecting.checkpoint;
    const uint64_t end = next_position(read) - 1;
    if (has_checkpoint)
        checkpoints_write(read->request, out, end,
                          end == read->asked.range.to ||
                              (start->history == 0 && end == start->position));
    reply_scan_events(out, proto, read->found);
}

static void count_rest(struct ordered_read *read)
{
    struct order_reader *reader = &read->reader;
    struct request *request = read->request;
    const uint64_t wanted = read->asked.count - read->found;
    const struct rec_stored_event *event;
    enum order_step step = ORDER_READY;
    while (read->counted < wanted &&
           (step = reader_peek(reader, wanted - read->counted, &event)) == ORDER_READY) {
        read->rest.to = stored_event_position(event);
        read->counted++;
        reader_pop(reader);
    }
    if (step == ORDER_FAILED)
        fail(read);
    if (step == ORDER_FAILED || step == ORDER_PENDING)
        return;
    resp_array(request_out(request), read->found + read->counted);
    buf_append_span(&request->replies->out, buf_span(&read->body));
    buf_release(&read->body);
    request->services->stats.events_read += read->found + read->counted;
    request->replies->open = true;
    reader->config.omit = reply_omits(&read->asked.form);
    reader_seek(reader, read->rest);
    read->step = write_rest;
    write_rest(read);
}

/* Streams the counted events. An erasure can take one of them out of an event type meanwhile. Then,
 * as after a failure, the reply can't be finished. */
static void write_rest(struct ordered_read *read)
{
    struct request *request = read->request;
    struct client *client = request->replies->client;
    client_mark(client, false);
    for (; read->counted > 0 && client_has_room(client); read->counted--) {
        const struct rec_stored_event *event;
        const enum order_step step = reader_peek(&read->reader, read->counted, &event);
        if (step != ORDER_READY) {
            if (step != ORDER_PENDING)
                client_break_reply(client);
            return;
        }
        reply_event(&request->replies->out, &read->asked.form, event);
        reader_pop(&read->reader);
    }
    if (read->counted == 0) {
        finish(read);
        return;
    }
    request->resume = on_turn;
    reader_pause(&read->reader);
}

static void fail(struct ordered_read *read)
{
    const struct order_failure *failure = &lowest(read)->waiter.failure;
    request_error(read->request, err_code(failure->err), span_str(failure->text));
    finish(read);
}

static void finish(struct ordered_read *read)
{
    struct request *request = read->request;
    read->is_answered = true;
    release(request);
    request_done(request);
}

static void release(struct request *request)
{
    struct ordered_read *read = request->ordered;
    block_end(request);
    hubs_charge(request->services->hubs, -(int64_t)read->charged);
    merge_slots_leave(&request->services->order.slots, &read->slot, read->is_answered);
    router_cancel(request->services->router, &request->call);
    deletion_merge_free(read->deletions);
    reader_release(&read->reader);
    buf_release(&read->rows);
    buf_release(&read->name);
    order_filters_release(&read->filters);
    request_keep_nothing(request);
    buf_release(&read->body);
    free(read);
    request->ordered = NULL;
    request->resume = request->cancel = NULL;
}
