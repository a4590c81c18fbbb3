/* Subscriptions: positions, history by chunks, the seam to live, window and cursor. */
#include "netd/subscriptions/subscription.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/resp/events.h"
#include "netd/routing/scan_cursor.h"
#include "netd/subscriptions/caught_up.h"
#include "netd/subscriptions/ordered.h"
#include "proto/filter.h"

/* A chunk asks for no more events than this, however large the window. */
#define CHUNK_EVENTS_MAX 1000u

static void on_followed(struct follower *follower);
static void on_live(struct follower *follower, struct live_event *events, uint64_t count);
static uint32_t on_reminder(void *ctx);
static size_t sources_bytes(const struct subscribe_args *args);
static bool is_hopeless(const struct subscription *subscription, uint64_t now_ms);
static bool give_up_checks(struct subscription *subscription);
static void ask_end(struct source *source);
static void on_end(struct call *call, const struct msg *reply);
static uint64_t seen(const struct hub *hub);
static void init_source(struct subscription *subscription, const struct subscribe_args *args,
                        uint32_t i, uint32_t partition_count, uint8_t **names);
static void source_known(struct source *source);
static void set_state(struct source *source, enum source_state state);
static void ask_last(struct source *source);
static void on_last(struct call *call, const struct msg *reply);
static void pump(struct subscription *subscription);
static void read_chunk(struct source *source, uint64_t count);
static void on_chunk(struct call *call, const struct msg *reply);
static bool take_chunk(struct source *source, struct span list);
static void meet_seam(struct source *source, bool more, uint64_t watermark);
static bool take(struct source *source, struct live_event *event);
static bool wants(const struct source *source, const struct rec_stored_event *event);
static void fail_read(struct source *source, const struct msg *reply);
static void leave_creating(struct subscription *subscription);
static void submit(struct source *source);

static const struct follower_ops source_ops = {.on_followed = on_followed, .on_live = on_live};

uint64_t subscription_bytes(const struct subscribe_args *args)
{
    if (args->count == 0)
        return sizeof(struct subscription) + ordered_source_bytes(args);
    struct filter *filter;
    enum err err = filter_new(buf_span(&args->filter), &filter);
    ASSERT(err == ERR_OK);
    uint64_t bytes = sizeof(struct subscription) + sources_bytes(args) + filter_bytes(filter) +
                     clues_bytes(filter);
    filter_free(filter);
    return bytes;
}

struct subscription *subscription_new(struct hubs *hubs, void *owner, const struct uuid *id,
                                      int proto, const struct subscribe_args *args,
                                      uint64_t window_default, uint32_t partition_count,
                                      uint64_t deadline_ms)
{
    struct subscription *s = calloc(1, sizeof *s);
    ASSERT(s != NULL);
    s->hubs = hubs;
    s->owner = owner;
    s->id = *id;
    s->form = args->form;
    s->consistency = args->consistency;
    s->window = args->window != 0 ? args->window : window_default;
    s->deadline_ms = deadline_ms;
    s->owes_caught_up = args->tells_caught_up;
    subscription_set_proto(s, proto);
    hubs->subscriptions++;
    s->bytes = subscription_bytes(args);
    hubs->bytes += s->bytes;
    if (args->count == 0) {
        s->ordered = ordered_source_new(s, args);
        return s;
    }
    enum err err = filter_new(buf_span(&args->filter), &s->filter);
    ASSERT(err == ERR_OK);
    s->source_count = s->waiting = args->count;
    s->sources = calloc(1, sources_bytes(args));
    ASSERT(s->sources != NULL);
    s->interest = (struct interest){
        .first = &s->sources->follower, .stride = sizeof *s->sources, .count = args->count};
    s->reminder = (struct reminder){.ring = on_reminder, .ctx = s};
    uint8_t *names = (uint8_t *)(s->sources + args->count);
    for (uint32_t i = 0; i < args->count; i++)
        init_source(s, args, i, partition_count, &names);
    s->creating = s->waiting > 0;
    if (s->creating)
        LIST_INSERT_HEAD(&hubs->creating, s, of_creating);
    return s;
}

void subscription_free(struct subscription *s)
{
    leave_creating(s);
    for (uint32_t i = 0; i < s->source_count; i++) {
        if (s->sources[i].busy)
            s->hubs->ops.cancel(s->hubs->ops.ctx, &s->sources[i].call);
        hub_detach(&s->sources[i].follower);
    }
    s->hubs->subscriptions--;
    s->hubs->bytes -= s->bytes;
    hubs_remove_interest(s->hubs, &s->interest);
    reminder_cancel(&s->reminder);
    filter_free(s->filter);
    ordered_source_free(s->ordered);
    free(s->sources);
    free(s);
}

void subscription_activate(struct subscription *s, struct buf *out, uint64_t count)
{
    ASSERT(!s->active && s->waiting == 0);
    push_subscribed(s, out, count);
    s->active = true;
    if (s->filter != NULL)
        reminder_set_punctual(&s->hubs->reminders, &s->reminder);
    pump(s);
}

void subscription_acknowledge(struct subscription *s, uint64_t cursor)
{
    uint64_t below = cursor == UINT64_MAX ? cursor : cursor + 1;
    s->acknowledged = max_u64(s->acknowledged, min_u64(below, s->cursor));
    pump(s);
}

void subscription_resume(struct subscription *s)
{
    pump(s);
}

void subscriptions_tick(struct hubs *hubs, uint64_t now_ms)
{
    for (struct subscription *s = LIST_FIRST(&hubs->creating), *next; s != NULL; s = next) {
        next = LIST_NEXT(s, of_creating);
        if (!is_hopeless(s, now_ms))
            continue;
        leave_creating(s);
        hubs->ops.created(hubs->ops.ctx, s, give_up_checks(s) ? ERR_OK : ERR_DOWN);
    }
}

static size_t sources_bytes(const struct subscribe_args *args)
{
    size_t bytes = args->count * sizeof(struct source);
    for (uint32_t i = 0; args->streams != NULL && i < args->count; i++)
        bytes += args->streams[i].stream.len;
    return bytes;
}

/* A subscription is given up after the time that any request may take, or when a bucket that it
 * needs is down. */
static bool is_hopeless(const struct subscription *subscription, uint64_t now_ms)
{
    const struct tail_ops *ops = &subscription->hubs->ops;
    if (now_ms >= subscription->deadline_ms)
        return true;
    for (uint32_t i = 0; i < subscription->source_count; i++) {
        const struct source *source = &subscription->sources[i];
        if (source->waiting && ops->partition_is_down(ops->ctx, source->follower.hub->partition))
            return true;
    }
    return false;
}

/* Only a leader can tell that a checkpoint is beyond the end. Without one it is taken as it is.
 * False: the subscription waits for more than that. */
static bool give_up_checks(struct subscription *s)
{
    for (uint32_t i = 0; i < s->source_count; i++) {
        struct source *source = &s->sources[i];
        if (!source->is_unchecked || !source->busy || source->replay.state == REPLAY_UNKNOWN)
            continue;
        s->hubs->ops.cancel(s->hubs->ops.ctx, &source->call);
        source->busy = source->is_unchecked = source->waiting = false;
        s->waiting--;
    }
    return s->waiting == 0;
}

/* The replica that is followed may lag behind the one from which the subscriber has its checkpoint.
 */
static void ask_end(struct source *source)
{
    source->call = (struct call){.done = on_end, .msg.tag = TAG_sequence_req};
    source->call.msg.u.sequence_req = (struct msg_sequence_req){
        .partition = source->follower.hub->partition, .mode = READ_STRONG};
    submit(source);
}

static void on_end(struct call *call, const struct msg *reply)
{
    struct source *source = (struct source *)((char *)call - offsetof(struct source, call));
    struct subscription *s = source->subscription;
    source->busy = source->is_unchecked = false;
    if (reply->tag != TAG_number_reply || source->next <= reply->u.number_reply.watermark) {
        source_known(source);
        pump(s);
        return;
    }
    s->ahead.partition = source->follower.hub->partition;
    s->ahead.position = source->next;
    s->ahead.end = reply->u.number_reply.watermark;
    leave_creating(s);
    s->hubs->ops.created(s->hubs->ops.ctx, s, ERR_INVALID);
}

/* `follower` is a source's first member. */
static void on_followed(struct follower *follower)
{
    struct source *source = (struct source *)follower;
    struct hub *hub = source->follower.hub;
    if (source->replay.state == REPLAY_UNKNOWN) {
        if (!source->busy)
            ask_last(source);
        return;
    }
    switch (source->state) {
    case SOURCE_UNKNOWN:
        if (source->busy)
            return; /* the answer decides */
        if (source->is_stream || source->subscription->consistency != CONSISTENCY_ANY) {
            ask_last(source);
            return;
        }
        source->next = hub->next;
        source->moved = source->subscription->filter != NULL; /* tells where it begins */
        set_state(source, SOURCE_LIVE);
        break;
    case SOURCE_HISTORY:
        if (!source->is_stream && source->next >= hub->next && !source_is_replaying(source))
            set_state(source, SOURCE_LIVE);
        break;
    case SOURCE_LIVE:
        if ((source->is_stream ? source->complete_below : source->next) < hub->next)
            set_state(source, SOURCE_HISTORY);
        break;
    }
    if (source->is_unchecked && source->busy)
        return;
    if (source->is_unchecked && source->next > hub->next) {
        ask_end(source);
        return;
    }
    source->is_unchecked = false;
    source_known(source);
    pump(source->subscription);
}

static void on_live(struct follower *follower, struct live_event *events, uint64_t count)
{
    struct source *source = (struct source *)follower;
    const struct subscription *s = source->subscription;
    if (source->state != SOURCE_LIVE)
        return;
    source_catch_up(source);
    for (uint64_t i = 0; i < count; i++) {
        const struct rec_stored_event *event = &events[i].record;
        if (!wants(source, event))
            continue;
        uint64_t position = source->is_stream ? event->version : event->sequence;
        if (position == source->next && !clues_allow(&s->hubs->clues, &s->interest.clues, i)) {
            source->moved = true;
        } else if (position != source->next || !take(source, &events[i])) {
            set_state(source, SOURCE_HISTORY);
            pump(source->subscription);
            return;
        }
        source->next = position + 1;
    }
    source->complete_below = max_u64(source->complete_below, source->follower.hub->next);
}

static uint32_t on_reminder(void *ctx)
{
    struct subscription *s = ctx;
    struct reminders *reminders = &s->hubs->reminders;
    if (s->filter != NULL)
        reminder_set(reminders, &s->reminder, reminders->now_ms + REMINDER_MS);
    for (struct source *source = s->sources; source < s->sources + s->source_count; source++) {
        const bool has_failed = source->failed;
        source->failed = false;
        if (source->state == SOURCE_LIVE)
            source_catch_up(source);
        (void)source_tell_position(source);
        if (has_failed && source->waiting)
            on_followed(&source->follower);
        else if (has_failed)
            pump(s);
    }
    if (s->replaying > 0)
        pump(s);
    return s->source_count;
}

static void init_source(struct subscription *s, const struct subscribe_args *args, uint32_t i,
                        uint32_t partition_count, uint8_t **names)
{
    struct source *source = &s->sources[i];
    source->subscription = s;
    source->waiting = true;
    uint32_t partition;
    struct start_args start;
    if (args->streams != NULL) {
        const struct stream_source_args *from = &args->streams[i];
        ASSERT(from->stream.len <= STREAM_ID_LEN_MAX);
        source->is_stream = true;
        source->key = from->key;
        source->stream_len = (uint8_t)from->stream.len;
        source->stream = memcpy(*names, from->stream.ptr, from->stream.len);
        *names += from->stream.len;
        partition = uuid_hash(&from->key) % partition_count;
        start = from->start;
    } else {
        partition = args->partitions[i].partition;
        start = args->partitions[i].start;
    }
    struct hub *hub = &s->hubs->hubs[partition];
    source->follower.ops = &source_ops;
    hub_attach(hub, &source->follower);
    if (!start.latest) {
        source->next = start.position;
        source->is_unchecked = start.is_checkpoint;
        if (s->owes_caught_up)
            caught_up_begin(source);
        set_state(source, SOURCE_HISTORY);
    }
    if (hub->state == HUB_LIVE)
        on_followed(&source->follower);
}

static void source_known(struct source *source)
{
    struct subscription *s = source->subscription;
    if (!source->waiting)
        return;
    source->waiting = false;
    if (--s->waiting == 0) {
        bool created_later = s->creating;
        leave_creating(s);
        if (created_later)
            s->hubs->ops.created(s->hubs->ops.ctx, s, ERR_OK);
    }
}

/* Only live sources are shown new events. */
static void set_state(struct source *source, enum source_state state)
{
    struct subscription *s = source->subscription;
    s->history += (uint32_t)(state == SOURCE_HISTORY) - (source->state == SOURCE_HISTORY);
    s->live += (uint32_t)(state == SOURCE_LIVE) - (source->state == SOURCE_LIVE);
    source->state = state;
    hub_stop_listening(&source->follower);
    if (s->live == 0)
        hubs_remove_interest(s->hubs, &s->interest);
    else if (state == SOURCE_LIVE && (source->is_stream || s->filter == NULL))
        hub_listen(&source->follower, span_of(source->stream, source->stream_len));
    else if (state == SOURCE_LIVE && !clues_have(&s->interest.clues))
        hubs_add_interest(s->hubs, &s->interest, s->filter);
}

/* Any replica may answer a read of history, if it has all that the followed one had. */
static uint64_t seen(const struct hub *hub)
{
    return hub->state == HUB_LIVE ? hub->next : 0;
}

/* LATEST and CAUGHTUP: the last version or sequence now, complete up to the answer's watermark. In
 * a cluster the hub may not have heard yet of an event that is acknowledged. */
static void ask_last(struct source *source)
{
    struct msg *msg = &source->call.msg;
    source->call = (struct call){.done = on_last, .consistency = source->subscription->consistency};
    if (source->is_stream) {
        msg->tag = TAG_version_req;
        msg->u.version_req = (struct msg_version_req){
            .partition = source->follower.hub->partition,
            .partition_key = source->key,
            .stream = span_of(source->stream, source->stream_len),
            .need = seen(source->follower.hub),
        };
    } else {
        msg->tag = TAG_sequence_req;
        msg->u.sequence_req = (struct msg_sequence_req){
            .partition = source->follower.hub->partition, .need = seen(source->follower.hub)};
    }
    submit(source);
}

static void on_last(struct call *call, const struct msg *reply)
{
    struct source *source = (struct source *)((char *)call - offsetof(struct source, call));
    struct subscription *s = source->subscription;
    source->busy = false;
    if (reply->tag == TAG_fail_reply && reply->u.fail_reply.error == ERR_NO_QUORUM && s->creating) {
        leave_creating(s);
        s->hubs->ops.created(s->hubs->ops.ctx, s, ERR_NO_QUORUM);
        return;
    }
    if (reply->tag != TAG_number_reply) {
        fail_read(source, reply);
        return;
    }
    const struct msg_number_reply *number = &reply->u.number_reply;
    const uint64_t end = number->present ? number->value + 1 : number->first;
    if (source_is_replaying(source)) {
        caught_up_set_end(source, end, number->watermark);
        on_followed(&source->follower);
        return;
    }
    source->next = end;
    source->moved = source->subscription->filter != NULL;
    set_state(source, SOURCE_HISTORY);
    meet_seam(source, false, number->watermark);
    source_known(source);
    pump(source->subscription);
}

/* Asks for history while window and buffer have room: from a few sources at once, in turn. A
 * replay looks ahead even with a full window: the rest before its end may all be skipped. */
static void pump(struct subscription *s)
{
    if (s->ordered != NULL)
        ordered_source_pump(s->ordered);
    else
        caught_up_tell(s);
    if (!s->active || s->reading >= SUBSCRIPTION_READS_MAX || s->history <= s->reading)
        return;
    uint64_t credit = s->window - (s->cursor - s->acknowledged);
    if ((credit == 0 && s->replaying == 0) ||
        s->hubs->ops.push_room(s->hubs->ops.ctx, s->owner) == NULL)
        return;
    const bool only_replays = credit == 0 || caught_up_has_priority(s);
    if (only_replays && credit > 0) /* the others go on if the replays lose their buckets */
        reminder_set_punctual(&s->hubs->reminders, &s->reminder);
    for (uint32_t i = 0; i < s->source_count && s->reading < SUBSCRIPTION_READS_MAX; i++) {
        struct source *source = &s->sources[s->turn];
        s->turn = s->turn + 1 == s->source_count ? 0 : s->turn + 1;
        if (credit == 0 && source_is_replaying(source) && source->replay.is_blocked)
            return; /* the notice has to wait for an EACK anyway */
        if (source->state == SOURCE_HISTORY && !source->busy && !source->failed &&
            source->follower.hub->state == HUB_LIVE &&
            (!only_replays || source_is_replaying(source)))
            read_chunk(source, min_u64(max_u64(credit, 1), CHUNK_EVENTS_MAX));
    }
}

static void read_chunk(struct source *source, uint64_t count)
{
    const struct subscription *s = source->subscription;
    struct scan_cursor scan = {
        .kind = source->is_stream ? SCAN_OF_STREAM : SCAN_OF_PARTITION,
        .partition = source->follower.hub->partition,
        .partition_key = source->key,
        .stream = span_of(source->stream, source->stream_len),
        .from = source->next,
        .to = UINT64_MAX,
        .count = count,
        .bytes = SCAN_CHUNK_BYTES,
        .omit = reply_omits(&s->form),
        .watermark = UINT64_MAX,
        .need = seen(source->follower.hub),
    };
    if (source_is_replaying(source))
        scan.need = max_u64(scan.need, source->replay.watermark);
    if (s->filter != NULL)
        scan.filter = s->filter->packed;
    source->call =
        (struct call){.done = on_chunk, .consistency = subscription_history_consistency(s)};
    scan_cursor_request(&scan, &source->call.msg);
    if (source->is_stream)
        source->call.msg.u.scan_stream_req.mode = READ_FEED;
    source->subscription->reading++;
    submit(source);
}

static void on_chunk(struct call *call, const struct msg *reply)
{
    struct source *source = (struct source *)((char *)call - offsetof(struct source, call));
    source->busy = false;
    source->subscription->reading--;
    if (reply->tag != TAG_events_reply) {
        fail_read(source, reply);
        return;
    }
    const struct msg_events_reply *chunk = &reply->u.events_reply;
    source->replay.is_blocked = !take_chunk(source, chunk->events);
    if (!source->replay.is_blocked) {
        if (source->subscription->filter != NULL && chunk->next > source->next) {
            source->next = chunk->next;
            source->moved = true;
        }
        source->next = max_u64(source->next, chunk->first);
        if (caught_up_end_chunk(source, chunk))
            meet_seam(source, chunk->more, chunk->watermark);
        else
            fail_read(source, reply);
    }
    pump(source->subscription);
}

/* False where window or buffer ended before the chunk did. */
static bool take_chunk(struct source *source, struct span list)
{
    struct hubs *hubs = source->subscription->hubs;
    struct rec_stored_event record;
    bool taken = true;
    while (taken && rec_next_stored_event(&list, &record) == ERR_OK) {
        uint64_t position = source->is_stream ? record.version : record.sequence;
        if (position < source->next)
            continue;
        caught_up_skip_to(source, position);
        struct live_event event = {.record = record};
        hubs->rendered.len = 0;
        taken = push_event(source->subscription, &event);
        if (taken) {
            source->next = position + 1;
            source->moved = false;
        }
    }
    buf_clear(&hubs->rendered, HUB_RENDERED_KEEP_BYTES);
    return taken;
}

/* Called after a complete chunk: goes live if the source has reached the hub's next event. */
static void meet_seam(struct source *source, bool more, uint64_t watermark)
{
    struct hub *hub = source->follower.hub;
    if (source->is_stream && !more)
        source->complete_below = max_u64(source->complete_below, watermark);
    if (hub->state != HUB_LIVE || more)
        return;
    if ((source->is_stream ? source->complete_below : source->next) >= hub->next)
        set_state(source, SOURCE_LIVE);
}

static bool wants(const struct source *source, const struct rec_stored_event *event)
{
    if (!source->is_stream)
        return event->sequence >= source->next;
    struct span stream = span_of(source->stream, source->stream_len);
    return event->version >= source->next && is_of_stream(event, stream, &source->key);
}

/* Delivers a live event, if the filter lets it through. False: there is no room. */
static bool take(struct source *source, struct live_event *event)
{
    const struct filter *filter = source->subscription->filter;
    bool passes = filter == NULL || filter_passes(filter, FILTER_EVENT(&event->record));
    if (passes && !push_event(source->subscription, event))
        return false;
    source->moved = !passes;
    return true;
}

static void fail_read(struct source *source, const struct msg *reply)
{
    struct hubs *hubs = source->subscription->hubs;
    source->failed = true;
    reminder_set_punctual(&hubs->reminders, &source->subscription->reminder);
    if (reply->tag == TAG_fail_reply)
        hubs->ops.damaged(hubs->ops.ctx, source->follower.hub->partition, reply->u.fail_reply.text);
}

static void leave_creating(struct subscription *s)
{
    if (s->creating)
        LIST_REMOVE(s, of_creating);
    s->creating = false;
}

static void submit(struct source *source)
{
    struct tail_ops *ops = &source->subscription->hubs->ops;
    source->busy = true;
    ops->submit(ops->ctx, source->follower.hub->partition, &source->call);
}
