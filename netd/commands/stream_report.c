/* Gathers XINFO STREAM FULL with one question at a time: the stream's ends, its events, its groups,
 * and then the pending events of each group and of each consumer that has some. So the reply is no
 * snapshot: the stream and its groups may change in between. A bucket walks a group's pending
 * events for each question, so with many consumers they are all listed once, and sorted here.
 *
 * Each step is a callback that takes a bucket's reply and sends the next request, in the order of
 * this file. The reply is built in memory, and is refused once it exceeds network.reply_bytes. */
#include "netd/commands/stream_report.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/groups/work.h"
#include "netd/resp/entry.h"

#define COUNT_DEFAULT       10
#define ASKED_CONSUMERS_MAX 16U

struct stream_report {
    uint64_t count; /* the most items of each list */
    uint64_t first, next;
    uint64_t at; /* the next event to read; they gather in work->entries */
    struct buf out;

    struct buf described; /* packed group_info */
    struct span groups;   /* the groups that aren't written yet */
    struct span consumers;
    struct rec_group_info group;
    struct rec_group_consumer consumer;
    bool has_listed_all;
    struct buf listed; /* packed group_pending: those of the group */
    struct buf held;   /* struct rec_group_pending: views of those that a consumer holds, by name */
    size_t held_at;    /* the first of them that may be the current consumer's */
};

static group_starter start;
static group_step release, read_events, end_events, on_groups, next_group, on_group_pending,
    next_consumer, on_consumer_pending;
static void on_ends(struct request *request);
static void on_events(struct call *call, const struct msg *reply);
static void ask_pending(struct group_work *work, uint64_t flags, group_step *answered);
static bool write_pending(struct group_work *work, bool with_consumer);
static void write_held(struct group_work *work);
static void write_delivery(struct group_work *work, const struct rec_group_pending *pending,
                           bool with_consumer);
static void write_consumer(struct group_work *work);
static bool fits(struct group_work *work);
static void write_last_id(struct buf *out, const char *name, uint64_t count);

enum handled stream_report_start(struct request *request, struct args *args)
{
    return group_start(request, args, start);
}

/* The radix tree is Redis's, and has no counterpart here. */
void stream_report_write_counts(struct buf *out, uint64_t trimmed, uint64_t added)
{
    resp_named_number(out, "length", added - trimmed);
    resp_named_number(out, "radix-tree-keys", 0);
    resp_named_number(out, "radix-tree-nodes", 0);
    write_last_id(out, "last-generated-id", added);
    write_last_id(out, "max-deleted-entry-id", trimmed);
    resp_named_number(out, "entries-added", added);
    write_last_id(out, "recorded-first-entry-id", added > trimmed ? trimmed + 1 : 0);
}

static enum handled start(struct group_work *work, struct args *args)
{
    struct request *request = work->request;
    struct key key;
    int64_t count = COUNT_DEFAULT;
    if (!args_readable_key(args, request->services->config->partition.count, &key))
        return HANDLED_FAILED;
    bool full = args_take_word(args, "FULL");
    if (full && args->left == 2 && args_take_word(args, "COUNT") &&
        !args_integer(args, NULL, &count))
        return HANDLED_FAILED;
    if (!full || args->left > 0) {
        buf_printf(args->error, "unknown subcommand or wrong number of arguments for 'STREAM'. Try "
                                "XINFO HELP.");
        return HANDLED_FAILED;
    }
    group_set_key(work, &key);
    work->report = calloc(1, sizeof *work->report);
    ASSERT(work->report != NULL);
    work->release = release;
    work->report->count = count < 0 ? COUNT_DEFAULT : count == 0 ? INT64_MAX : (uint64_t)count;
    /* The group's cancel ends the lookups, too. */
    void (*cancel)(struct request *) = request->cancel;
    lookup_last(lookups_new(request, 1), &key);
    request->cancel = cancel;
    lookups_send(request, NULL, on_ends);
    return HANDLED_LATER;
}

static void release(struct group_work *work)
{
    buf_release(&work->report->out);
    buf_release(&work->report->described);
    buf_release(&work->report->listed);
    buf_release(&work->report->held);
    free(work->report);
}

/* --- events --- */

static void on_ends(struct request *request)
{
    struct group_work *work = request->group;
    struct stream_report *report = work->report;
    if (!lookups_succeeded(request, TAG_number_reply)) {
        group_end(work);
        return;
    }
    report->next = lookup_next(&request->lookup);
    report->at = report->first = report->next - lookup_length(&request->lookup);
    read_events(work);
}

static void read_events(struct group_work *work)
{
    const struct stream_report *report = work->report;
    if (report->at >= report->next || work->entry_count >= report->count) {
        end_events(work);
        return;
    }
    lookup_events(&work->request->lookup, &work->key, report->at, report->next - 1, false,
                  report->count - work->entry_count);
    lookup_send(&work->request->lookup, on_events);
}

static void on_events(struct call *call, const struct msg *reply)
{
    struct request *request = lookup_of_call(call)->request;
    struct group_work *work = request->group;
    struct stream_report *report = work->report;
    if (reply->tag != TAG_events_reply) {
        request_error_reply(request, reply);
        group_end(work);
        return;
    }
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    struct rec_stored_event event;
    for (struct span list = chunk->events; rec_next_stored_event(&list, &event) == ERR_OK;) {
        group_write_event(work, &work->entries, &event);
        work->entry_count++;
    }
    report->at = chunk->more ? chunk->next : report->next;
    if (fits(work))
        read_events(work);
}

static void end_events(struct group_work *work)
{
    struct stream_report *report = work->report;
    resp_map(&report->out, work->request->proto, 9);
    stream_report_write_counts(&report->out, report->first, report->next);
    resp_bulk_str(&report->out, "entries");
    resp_array(&report->out, work->entry_count);
    buf_append_span(&report->out, buf_span(&work->entries));
    buf_release(&work->entries);
    lookups_end(work->request);
    work->request->lookup_count = 0;
    work->req.op = GROUP_INFO;
    work->req.flags = GROUP_ALL;
    group_ask(work, on_groups);
}

/* --- groups: all those of a stream or a partition are in one bucket --- */

static void on_groups(struct group_work *work)
{
    struct stream_report *report = work->report;
    uint64_t outcome, count = 0;
    if (!group_outcome(work, &outcome)) {
        group_end(work);
        return;
    }
    if (work->request->lookup_count > 0)
        buf_append_span(&report->described, group_answer(work, 0)->found);
    report->groups = buf_span(&report->described);
    for (struct span list = report->groups; rec_next_group_info(&list, &report->group) == ERR_OK;)
        count++;
    if (count == 0 && report->first == report->next) {
        request_error(work->request, "ERR", span_str("no such key"));
        group_end(work);
        return;
    }
    resp_bulk_str(&report->out, "groups");
    resp_array(&report->out, count);
    next_group(work);
}

static void next_group(struct group_work *work)
{
    struct stream_report *report = work->report;
    const struct rec_group_info *group = &report->group;
    struct buf *out = &report->out;
    if (rec_next_group_info(&report->groups, &report->group) != ERR_OK) {
        buf_append_span(request_out(work->request), buf_span(out));
        group_end(work);
        return;
    }
    resp_map(out, work->request->proto, 7);
    resp_bulk_str(out, "name");
    resp_bulk(out, group->group);
    write_last_id(out, "last-delivered-id", group->next);
    resp_named_number(out, "entries-read", group->next);
    resp_named_number(out, "lag", group->lag);
    resp_named_number(out, "pel-count", group->pending);
    resp_bulk_str(out, "pending");
    uint64_t holders = 0;
    for (struct span list = group->consumers;
         rec_next_group_consumer(&list, &report->consumer) == ERR_OK;)
        holders += report->consumer.pending > 0;
    report->has_listed_all = holders > ASKED_CONSUMERS_MAX;
    ask_pending(work, 0, on_group_pending);
}

static int compare_held(const void *a, const void *b)
{
    const struct rec_group_pending *x = a, *y = b;
    const int order = span_compare(x->consumer, y->consumer);
    return order != 0 ? order : (x->number > y->number) - (x->number < y->number);
}

static void on_group_pending(struct group_work *work)
{
    struct stream_report *report = work->report;
    struct rec_group_pending pending;
    uint64_t count = 0;
    if (!write_pending(work, true))
        return;
    report->listed.len = report->held.len = report->held_at = 0;
    buf_append_span(&report->listed, group_answer(work, 0)->found);
    for (struct span list = buf_span(&report->listed);
         report->has_listed_all && rec_next_group_pending(&list, &pending) == ERR_OK;)
        if (pending.held)
            BUF_PUSH(struct rec_group_pending, &report->held, pending);
    if (report->held.len > 0)
        qsort(report->held.ptr, report->held.len / sizeof pending, sizeof pending, compare_held);
    report->consumers = report->group.consumers;
    for (struct span list = report->consumers;
         rec_next_group_consumer(&list, &report->consumer) == ERR_OK;)
        count++;
    resp_bulk_str(&report->out, "consumers");
    resp_array(&report->out, count);
    next_consumer(work);
}

/* The group's own list lacks the parked events. */
static void next_consumer(struct group_work *work)
{
    struct stream_report *report = work->report;
    while (rec_next_group_consumer(&report->consumers, &report->consumer) == ERR_OK) {
        write_consumer(work);
        if (report->consumer.pending == 0) {
            resp_array(&report->out, 0);
        } else if (report->has_listed_all &&
                   !span_equal(report->consumer.name, span_str(GROUP_PARKED))) {
            write_held(work);
        } else {
            ask_pending(work, GROUP_OWN, on_consumer_pending);
            return;
        }
    }
    if (fits(work))
        next_group(work);
}

static void on_consumer_pending(struct group_work *work)
{
    if (write_pending(work, false))
        next_consumer(work);
}

static void ask_pending(struct group_work *work, uint64_t flags, group_step *answered)
{
    const struct stream_report *report = work->report;
    work->packed.len = 0;
    place_pack(&work->packed, (struct group_place){0});
    place_pack(&work->packed, (struct group_place){PARTITION_COUNT_MAX, UINT64_MAX});
    work->req.op = GROUP_LIST;
    work->req.flags = flags;
    work->req.group = report->group.group;
    work->req.consumer = (flags & GROUP_OWN) != 0 ? report->consumer.name : (struct span){0};
    work->req.count = flags == 0 && report->has_listed_all ? INT64_MAX : report->count;
    work->req.places = buf_span(&work->packed);
    group_ask(work, answered);
}

/* Writes the listed pending events, of which a group that was destroyed meanwhile has none. Returns
 * false if the request has ended with an error. */
static bool write_pending(struct group_work *work, bool with_consumer)
{
    struct buf *out = &work->report->out;
    struct rec_group_pending pending;
    uint64_t outcome, count = 0;
    if (!group_outcome(work, &outcome)) {
        group_end(work);
        return false;
    }
    struct span found = group_answer(work, 0)->found;
    for (struct span list = found;
         count < work->report->count && rec_next_group_pending(&list, &pending) == ERR_OK;)
        count++;
    resp_array(out, count);
    for (; count > 0 && rec_next_group_pending(&found, &pending) == ERR_OK; count--)
        write_delivery(work, &pending, with_consumer);
    return fits(work);
}

/* Writes the current consumer's events from the group's list. The consumers come by name, too. */
static void write_held(struct group_work *work)
{
    struct stream_report *report = work->report;
    const struct rec_group_pending *held = BUF_ITEMS(struct rec_group_pending, &report->held);
    const size_t end = BUF_COUNT(struct rec_group_pending, &report->held);
    size_t at = report->held_at, count = 0;
    while (at < end && span_compare(held[at].consumer, report->consumer.name) < 0)
        at++;
    while (at + count < end && count < report->count &&
           span_equal(held[at + count].consumer, report->consumer.name))
        count++;
    report->held_at = at;
    resp_array(&report->out, count);
    for (size_t i = 0; i < count; i++)
        write_delivery(work, &held[at + i], false);
}

static void write_delivery(struct group_work *work, const struct rec_group_pending *pending,
                           bool with_consumer)
{
    struct buf *out = &work->report->out;
    const uint64_t now_ms = services_wall_ms(work->request->services);
    resp_array(out, 3 + with_consumer);
    reply_entry_id(out, pending->number);
    if (with_consumer)
        resp_bulk(out, pending->consumer);
    resp_number(out, pending->held ? (int64_t)(now_ms - pending->idle_ms) : 0);
    resp_number(out, (int64_t)pending->deliveries);
}

/* Writes a consumer's fields, up to the list of its pending events. `inactive` is a duration plus
 * 1, or 0 if the consumer was never active. */
static void write_consumer(struct group_work *work)
{
    const struct rec_group_consumer *consumer = &work->report->consumer;
    struct buf *out = &work->report->out;
    uint64_t now_ms = services_wall_ms(work->request->services);
    resp_map(out, work->request->proto, 5);
    resp_bulk_str(out, "name");
    resp_bulk(out, consumer->name);
    resp_named_number(out, "seen-time", now_ms - consumer->idle_ms);
    resp_bulk_str(out, "active-time");
    resp_number(out, consumer->inactive == 0 ? -1 : (int64_t)(now_ms - (consumer->inactive - 1)));
    resp_named_number(out, "pel-count", consumer->pending);
    resp_bulk_str(out, "pending");
}

/* Checks the reply's size. Returns false if the request has ended with an error. */
static bool fits(struct group_work *work)
{
    uint64_t bytes_max = work->request->services->config->network.reply_bytes;
    struct buf *error = &work->request->services->error;
    if (work->entries.len + work->report->out.len <= bytes_max)
        return true;
    buf_clear(error, 4096);
    buf_printf(error,
               "the reply exceeds %lu bytes (network.reply_bytes): give a smaller COUNT, or page "
               "with XRANGE and XPENDING",
               bytes_max);
    request_error(work->request, "MAXSIZE", buf_span(error));
    group_end(work);
    return false;
}

/* Writes the id of the last one of a stream's first `count` events, or 0-0. */
static void write_last_id(struct buf *out, const char *name, uint64_t count)
{
    resp_bulk_str(out, name);
    if (count > 0)
        reply_entry_id(out, count - 1);
    else
        resp_bulk_str(out, "0-0");
}
