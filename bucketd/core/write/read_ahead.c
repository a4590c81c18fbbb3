/* Makes the lookups of the queued appends: event ids, streams, and the streams of guards. The
 * requests aren't validated yet, so nothing here may rely on more than their packing. */
#include "bucketd/core/write/read_ahead.h"

#include "proto/request_ids.h"

/* One attempt looks at this many appends, and at this many events and guards of each. */
#define APPENDS_MAX 128U
#define ITEMS_MAX   16U

struct lookups {
    struct events *events;
    uint32_t items;
    struct span last_stream;
    bool has_missed;
};

static bool look_up(struct events *events, const struct msg_append_req *req);
static void look_up_key(struct lookups *lookups, const struct msg_append_req *req);
static void look_up_id(struct lookups *lookups, const struct uuid *id, uint64_t after);
static void look_up_earlier_request(struct lookups *lookups, const struct msg_append_req *req,
                                    const struct rec_new_event *event);
static bool may_go_on(struct lookups *lookups);
static bool look_up_stream(struct lookups *lookups, uint64_t partition, struct span stream);

void read_ahead(struct events *events, const struct msg_append_req *req,
                struct request_queue *waiting)
{
    struct pager *pager = events->scans.pager;
    uint32_t count = 0;
    (void)pager_begin_repeated(pager);
    (void)look_up(events, req);
    REQUEST_QUEUE_EACH (waiting_append, queued, waiting) {
        const struct msg *msg = &queued->request.msg;
        if (count++ == APPENDS_MAX || pager_is_full(pager))
            break;
        if (!queued->is_read && msg->tag == TAG_append_req && &msg->u.append_req != req)
            queued->is_read = look_up(events, &msg->u.append_req);
    }
    pager_end_repeated(pager);
}

/* Makes the lookups of an append's one key, or of all keys of a prepare. Returns false if a page
 * was missed. */
static bool look_up(struct events *events, const struct msg_append_req *req)
{
    struct lookups lookups = {.events = events};
    struct msg_append_req part = *req;
    struct span keys = req->keys;
    look_up_key(&lookups, req);
    while (lookups.items < ITEMS_MAX && checks_next_key(events, &keys, &part))
        look_up_key(&lookups, &part);
    return !lookups.has_missed;
}

/* Looks up ids and streams as the checks do. */
static void look_up_key(struct lookups *lookups, const struct msg_append_req *req)
{
    struct events *events = lookups->events;
    struct span list = req->events;
    struct rec_new_event event;
    struct rec_guard guard;
    while (rec_next_new_event(&list, &event) == ERR_OK && may_go_on(lookups)) {
        if (duplicates_are_possible(events, req))
            look_up_id(lookups, &event.event_id, append_ids_after(req));
        if (look_up_stream(lookups, req->partition, event.stream) && req->request_id.len > 0)
            look_up_earlier_request(lookups, req, &event);
    }
    for (list = req->guards; rec_next_guard(&list, &guard) == ERR_OK && may_go_on(lookups);)
        /* Only these kinds compare a stream's versions. */
        if (guard.kind <= GUARD_EMPTY)
            (void)look_up_stream(lookups, req->partition, guard.stream);
}

static void look_up_id(struct lookups *lookups, const struct uuid *id, uint64_t after)
{
    struct events *events = lookups->events;
    struct event_view stored;
    lookups->has_missed |=
        reader_find(&events->scans, &events->append.reader, id, after, 1, &stored) == ERR_AGAIN;
}

/* Event ids are derived from a request's idempotency key. The check for duplicates also looks for
 * those that an earlier request with the same key would have left in the stream. */
static void look_up_earlier_request(struct lookups *lookups, const struct msg_append_req *req,
                                    const struct rec_new_event *event)
{
    const struct request_stream of = {req->request_id, &req->partition_key, event->stream};
    struct command_record command;
    struct request_ids earlier;
    if (of.request_id.len > TOKEN_LEN_MAX || of.stream.len > STREAM_ID_LEN_MAX ||
        (extensions_are_valid(event->extensions) &&
         extensions_command(event->extensions, &command)))
        return;
    request_ids_of_earlier(&of, event->other_id.len > 0, &earlier);
    for (uint32_t i = 0; i < earlier.count; i++)
        look_up_id(lookups, &earlier.ids[i], 0);
}

/* Counts an event or a guard, and returns whether to look it up. If the pager takes no further
 * miss, that is left to a later attempt. */
static bool may_go_on(struct lookups *lookups)
{
    const bool is_full = pager_is_full(lookups->events->scans.pager);
    lookups->has_missed |= is_full;
    return lookups->items++ < ITEMS_MAX && !is_full;
}

/* Returns false if the stream has no events, or was looked up just before. */
static bool look_up_stream(struct lookups *lookups, uint64_t partition, struct span stream)
{
    struct index_stream found;
    uint32_t part;
    if (span_equal(stream, lookups->last_stream))
        return false;
    lookups->last_stream = stream;
    const enum err err = runs_find_stream(lookups->events->scans.runs, (uint32_t)partition, stream,
                                          &part, &found, NULL);
    lookups->has_missed |= err == ERR_AGAIN;
    return err != ERR_NOTFOUND;
}
