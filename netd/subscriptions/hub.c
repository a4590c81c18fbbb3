/* Hubs: following partitions, fan-out of live events. */
#include "netd/subscriptions/hub.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"
#include "common/partition_map.h"
#include "netd/resp/events.h"
#include "netd/subscriptions/tail.h"

#define RETRY_INTERVAL_MS 1000u

static void follow(struct hub *hub);
static void on_followed(struct call *call, const struct msg *reply);
static void go_on_at(struct hub *hub, uint64_t sequence);
static uint64_t decode(struct hubs *hubs, const struct msg_tail *tail, uint64_t from);
static void find_concerned(struct hub *hub, uint64_t count);
static void add_listeners(struct hub *hub, struct span stream);
static void add_concerned(struct hubs *hubs, struct follower *follower);
static struct follower *find_follower(const struct interest *interest, uint32_t partition);
static uint64_t listener_key(const struct hub *hub, struct span stream);
static struct hub *hub_of_call(struct call *call);

struct hubs *hubs_new(uint32_t partition_count, const struct tail_ops *ops)
{
    struct hubs *hubs = calloc(1, sizeof *hubs + partition_count * sizeof hubs->hubs[0]);
    ASSERT(hubs != NULL);
    hubs->ops = *ops;
    hubs->partition_count = partition_count;
    reminders_init(&hubs->reminders);
    for (uint32_t p = 0; p < partition_count; p++)
        hubs->hubs[p] = (struct hub){.hubs = hubs, .partition = p};
    return hubs;
}

void hubs_free(struct hubs *hubs)
{
    ASSERT(hubs->subscriptions == 0);
    buf_release(&hubs->rendered);
    buf_release(&hubs->concerned);
    free(hubs->events);
    free(hubs);
}

void hubs_on_tail(struct hubs *hubs, const struct msg_tail *tail)
{
    if (tail->partition >= hubs->partition_count)
        return;
    struct hub *hub = &hubs->hubs[tail->partition];
    if (hub->state != HUB_LIVE)
        return;
    uint64_t from = hub->next;
    if (tail->first + tail->count <= from)
        return;
    if (tail->first > from) /* the sources read the missing events from history */
        go_on_at(hub, tail->first);
    uint64_t count = decode(hubs, tail, from);
    if (count == 0)
        return;
    /* hub.next must be set first: a source that can't take an event compares its position with it.
     */
    hub->next = hubs->events[count - 1].record.sequence + 1;
    find_concerned(hub, count);
    for (size_t i = 0; i < BUF_COUNT(struct follower *, &hubs->concerned); i++) {
        struct follower *follower = BUF_ITEMS(struct follower *, &hubs->concerned)[i];
        follower->ops->on_live(follower, hubs->events, count);
    }
    hub->passed = hub->next;
    buf_clear(&hubs->rendered, HUB_RENDERED_KEEP_BYTES);
}

void hubs_on_bucket_lost(struct hubs *hubs, uint32_t bucket, uint32_t bucket_count)
{
    for (uint32_t p = bucket; p < hubs->partition_count; p = partition_after(p, bucket_count))
        if (hubs->hubs[p].state == HUB_LIVE)
            hubs->hubs[p].state = HUB_LOST;
}

void hubs_on_bucket_up(struct hubs *hubs, uint32_t bucket, uint32_t bucket_count)
{
    for (uint32_t p = bucket; p < hubs->partition_count; p = partition_after(p, bucket_count))
        if (hubs->hubs[p].state == HUB_LOST)
            follow(&hubs->hubs[p]);
}

void hubs_tick(struct hubs *hubs, uint64_t now_ms)
{
    reminders_tick(&hubs->reminders, now_ms);
    if (now_ms < hubs->retry_at_ms)
        return;
    hubs->retry_at_ms = now_ms + RETRY_INTERVAL_MS;
    for (uint32_t p = 0; p < hubs->partition_count; p++) {
        struct hub *hub = &hubs->hubs[p];
        if (hub->state == HUB_FAILED)
            follow(hub);
    }
}

uint64_t hubs_pushed(const struct hubs *hubs)
{
    return hubs->pushed;
}

uint64_t hubs_subscriptions(const struct hubs *hubs)
{
    return hubs->subscriptions;
}

bool hubs_have_room(const struct hubs *hubs, uint64_t bytes)
{
    return hubs->bytes + bytes <= (uint64_t)HUBS_MIB_MAX << 20;
}

void hubs_charge(struct hubs *hubs, int64_t bytes)
{
    hubs->bytes += (uint64_t)bytes;
}

void hub_attach(struct hub *hub, struct follower *follower)
{
    follower->hub = hub;
    LIST_INSERT_HEAD(&hub->followers, follower, of_hub);
    if (hub->state == HUB_IDLE)
        follow(hub);
}

void hub_detach(struct follower *follower)
{
    struct hub *hub = follower->hub;
    hub_stop_listening(follower);
    LIST_REMOVE(follower, of_hub);
    if (!LIST_EMPTY(&hub->followers))
        return;
    if (hub->state == HUB_ASKED)
        hub->hubs->ops.cancel(hub->hubs->ops.ctx, &hub->call);
    if (hub->state == HUB_ASKED || hub->state == HUB_LIVE)
        hub->hubs->ops.unfollow(hub->hubs->ops.ctx, hub->partition);
    hub->state = HUB_IDLE;
}

void hub_listen(struct follower *follower, struct span stream)
{
    struct hub *hub = follower->hub;
    hash_index_add(&hub->hubs->listeners, &follower->listener, listener_key(hub, stream));
}

void hub_stop_listening(struct follower *follower)
{
    if (follower->listener.prev != NULL)
        hash_index_remove(&follower->hub->hubs->listeners, &follower->listener);
    follower->listener = (struct hash_entry){0};
}

void hubs_add_interest(struct hubs *hubs, struct interest *interest, const struct filter *filter)
{
    const uint32_t partition =
        interest->count == 1 ? interest->first->hub->partition : CLUES_ANY_PARTITION;
    clues_add(&hubs->clues, &interest->clues,
              &(struct clue_wish){.filters = {filter}, .partition = partition});
}

void hubs_remove_interest(struct hubs *hubs, struct interest *interest)
{
    clues_remove(&hubs->clues, &interest->clues);
}

struct span hub_event_map(struct hubs *hubs, struct live_event *event, int proto)
{
    unsigned i = proto == 3;
    if (event->body[i].len == 0) {
        event->body[i].at = hubs->rendered.len;
        struct event_form form = {.kind = FORM_MAP, .proto = (uint8_t)proto};
        reply_event(&hubs->rendered, &form, &event->record);
        event->body[i].len = hubs->rendered.len - event->body[i].at;
    }
    return span_of(hubs->rendered.ptr + event->body[i].at, event->body[i].len);
}

static void follow(struct hub *hub)
{
    hub->state = HUB_ASKED;
    hub->call = (struct call){.done = on_followed, .msg.tag = TAG_follow_req};
    hub->call.msg.u.follow_req.partition = hub->partition;
    hub->hubs->ops.submit(hub->hubs->ops.ctx, hub->partition, &hub->call);
}

static void on_followed(struct call *call, const struct msg *reply)
{
    struct hub *hub = hub_of_call(call);
    ASSERT(hub->state == HUB_ASKED);
    if (reply->tag != TAG_follow_reply) {
        hub->state = HUB_FAILED;
        if (reply->tag == TAG_fail_reply)
            hub->hubs->ops.damaged(hub->hubs->ops.ctx, hub->partition, reply->u.fail_reply.text);
        return;
    }
    hub->state = HUB_LIVE;
    go_on_at(hub, reply->u.follow_reply.watermark);
}

static void go_on_at(struct hub *hub, uint64_t sequence)
{
    struct follower *follower;
    LIST_FOREACH(follower, &hub->followers, of_hub)
    follower->ops->on_live(follower, NULL, 0);
    hub->next = hub->passed = sequence;
    LIST_FOREACH(follower, &hub->followers, of_hub)
    follower->ops->on_followed(follower);
}

/* The tail's events from sequence `from` on, into hubs->events. */
static uint64_t decode(struct hubs *hubs, const struct msg_tail *tail, uint64_t from)
{
    uint64_t count = 0;
    struct span list = tail->events;
    struct rec_stored_event record;
    while (rec_next_stored_event(&list, &record) == ERR_OK) {
        if (record.sequence < from)
            continue;
        if (count == hubs->events_cap) {
            hubs->events_cap = hubs->events_cap == 0 ? 64 : hubs->events_cap * 2;
            hubs->events = realloc(hubs->events, hubs->events_cap * sizeof *hubs->events);
            ASSERT(hubs->events != NULL);
        }
        hubs->events[count++] = (struct live_event){.record = record};
    }
    return count;
}

/* By the batch in hubs->events. */
static void find_concerned(struct hub *hub, uint64_t count)
{
    struct hubs *hubs = hub->hubs;
    struct span stream = {0};
    hubs->concerned.len = 0;
    clues_begin(&hubs->clues);
    add_listeners(hub, stream);
    for (uint64_t i = 0; i < count; i++) {
        const struct rec_stored_event *event = &hubs->events[i].record;
        if (!span_equal(event->stream, stream))
            add_listeners(hub, event->stream);
        stream = event->stream;
        clues_look(&hubs->clues, i, hub->partition, FILTER_EVENT(event));
    }
    for (const struct clue_set *set; (set = clues_take_found(&hubs->clues)) != NULL;)
        add_concerned(hubs, find_follower((const struct interest *)set, hub->partition));
}

static void add_listeners(struct hub *hub, struct span stream)
{
    struct hubs *hubs = hub->hubs;
    for (struct hash_entry *entry = hash_index_first(&hubs->listeners, listener_key(hub, stream));
         entry != NULL; entry = hash_index_next(entry)) {
        struct follower *follower = (struct follower *)entry;
        if (follower->hub == hub)
            add_concerned(hubs, follower);
    }
}

/* follower: NULL, too. */
static void add_concerned(struct hubs *hubs, struct follower *follower)
{
    if (follower == NULL || follower->batch == hubs->clues.batch)
        return;
    follower->batch = hubs->clues.batch;
    BUF_PUSH(struct follower *, &hubs->concerned, follower);
}

/* NULL: none of them follows this partition. */
static struct follower *find_follower(const struct interest *interest, uint32_t partition)
{
    for (size_t low = 0, high = interest->count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        struct follower *follower = (void *)((char *)interest->first + middle * interest->stride);
        if (follower->hub->partition == partition)
            return follower;
        if (follower->hub->partition < partition)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

static uint64_t listener_key(const struct hub *hub, struct span stream)
{
    return name_hash(hub->partition, stream);
}

static struct hub *hub_of_call(struct call *call)
{
    return (struct hub *)((char *)call - offsetof(struct hub, call));
}
