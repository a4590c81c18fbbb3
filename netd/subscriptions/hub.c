/* Hubs: following partitions, fan-out of live events. */
#include "netd/subscriptions/hub.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "netd/resp/events.h"
#include "netd/subscriptions/tail.h"

#define RETRY_INTERVAL_MS 1000u

static void follow(struct hub *hub);
static void on_followed(struct call *call, const struct msg *reply);
static uint64_t decode(struct hubs *hubs, const struct msg_tail *tail, uint64_t from);
static struct hub *hub_of_call(struct call *call);

struct hubs *hubs_new(uint32_t partition_count, const struct tail_ops *ops)
{
    struct hubs *hubs = calloc(1, sizeof *hubs + partition_count * sizeof hubs->hubs[0]);
    ASSERT(hubs != NULL);
    hubs->ops = *ops;
    hubs->partition_count = partition_count;
    for (uint32_t p = 0; p < partition_count; p++)
        hubs->hubs[p] = (struct hub){.hubs = hubs, .partition = p};
    return hubs;
}

void hubs_free(struct hubs *hubs)
{
    ASSERT(hubs->subscriptions == 0);
    buf_release(&hubs->rendered);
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
    uint64_t count = decode(hubs, tail, from);
    if (count == 0)
        return;
    /* hub.next must be set first: a source that can't take an event compares its position with it.
     * After a gap the sources read the missing events from history. */
    hub->next = hubs->events[count - 1].record.sequence + 1;
    clues_begin(&hubs->clues);
    for (uint64_t i = 0; i < count; i++)
        clues_look(&hubs->clues, i, FILTER_EVENT(&hubs->events[i].record));
    for (struct follower *follower = hub->first, *next; follower != NULL; follower = next) {
        next = follower->next;
        follower->on_live(follower, hubs->events, count);
    }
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
    if (now_ms < hubs->retry_at_ms)
        return;
    hubs->retry_at_ms = now_ms + RETRY_INTERVAL_MS;
    for (uint32_t p = 0; p < hubs->partition_count; p++) {
        struct hub *hub = &hubs->hubs[p];
        if (hub->state == HUB_FAILED)
            follow(hub);
        for (struct follower *at = hub->first; at != NULL; at = at->next)
            at->on_retry(at);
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
    follower->prev = NULL;
    follower->next = hub->first;
    if (hub->first != NULL)
        hub->first->prev = follower;
    hub->first = follower;
    if (hub->state == HUB_IDLE)
        follow(hub);
}

void hub_detach(struct hub *hub, struct follower *follower)
{
    if (follower->prev != NULL)
        follower->prev->next = follower->next;
    else
        hub->first = follower->next;
    if (follower->next != NULL)
        follower->next->prev = follower->prev;
    if (hub->first != NULL)
        return;
    if (hub->state == HUB_ASKED)
        hub->hubs->ops.cancel(hub->hubs->ops.ctx, &hub->call);
    if (hub->state == HUB_ASKED || hub->state == HUB_LIVE)
        hub->hubs->ops.unfollow(hub->hubs->ops.ctx, hub->partition);
    hub->state = HUB_IDLE;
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
    hub->next = reply->u.follow_reply.watermark;
    for (struct follower *follower = hub->first, *next; follower != NULL; follower = next) {
        next = follower->next;
        follower->on_followed(follower);
    }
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

static struct hub *hub_of_call(struct call *call)
{
    return (struct hub *)((char *)call - offsetof(struct hub, call));
}
