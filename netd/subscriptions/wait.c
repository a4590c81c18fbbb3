/* Each source follows its partition's hub. */
#include "netd/subscriptions/wait.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/subscriptions/tail.h"

struct source {
    struct follower follower;
    struct wait *wait;
    uint64_t seen;   /* the reader has looked at events of lower sequences */
    uint64_t unseen; /* the newest one that it wants, or may want, has the sequence before this */
    const struct filter *filter;
    struct uuid key;
    bool is_followed; /* `unseen` covers all events that haven't come from the hub */
    uint8_t stream_len;
    uint8_t stream[STREAM_ID_LEN_MAX];
};

struct wait {
    void (*woken)(void *ctx);
    void *ctx;
    struct hubs *hubs;
    uint64_t bytes;
    bool asleep; /* `woken` is called for something new */
    struct interest interest;
    uint32_t count;
    struct source sources[];
};

static void on_followed(struct follower *follower);
static void on_live(struct follower *follower, struct live_event *events, uint64_t count);
static uint64_t seen_by(const struct source *source);
static bool wants(const struct source *source, const struct rec_stored_event *event);
static void notice(struct source *source, uint64_t unseen);

static const struct follower_ops source_ops = {.on_followed = on_followed, .on_live = on_live};

struct wait *wait_new(struct hubs *hubs, const struct wait_source *sources, uint32_t count,
                      void (*woken)(void *ctx), void *ctx)
{
    struct wait *wait = calloc(1, wait_bytes(count));
    ASSERT(wait != NULL);
    *wait = (struct wait){.woken = woken, .ctx = ctx, .hubs = hubs, .count = count};
    const struct filter *filter = sources[0].filter;
    wait_charge(wait, wait_bytes(count) + clues_bytes(filter));
    for (uint32_t i = 0; i < count; i++) {
        struct source *source = &wait->sources[i];
        const struct wait_source *from = &sources[i];
        ASSERT(from->stream.len <= STREAM_ID_LEN_MAX && from->partition < hubs->partition_count);
        *source = (struct source){
            .follower = {.ops = &source_ops},
            .wait = wait,
            .seen = from->seen,
            .filter = from->filter,
            .key = from->key,
            .stream_len = (uint8_t)from->stream.len,
        };
        if (from->stream.len > 0)
            memcpy(source->stream, from->stream.ptr, from->stream.len);
        hub_attach(&hubs->hubs[from->partition], &source->follower);
        if (filter == NULL || from->stream.len > 0)
            hub_listen(&source->follower, from->stream);
        if (source->follower.hub->state == HUB_LIVE)
            on_followed(&source->follower);
    }
    wait->interest = (struct interest){
        .first = &wait->sources[0].follower, .stride = sizeof(struct source), .count = count};
    if (filter != NULL)
        hubs_add_interest(hubs, &wait->interest, filter);
    return wait;
}

uint64_t wait_bytes(uint32_t count)
{
    return sizeof(struct wait) + count * sizeof(struct source);
}

void wait_charge(struct wait *wait, uint64_t bytes)
{
    wait->bytes += bytes;
    wait->hubs->bytes += bytes;
}

bool wait_begin(struct wait *wait)
{
    wait->asleep = true;
    for (uint32_t i = 0; i < wait->count; i++)
        wait->asleep &= wait->sources[i].unseen <= wait->sources[i].seen;
    return wait->asleep;
}

void wait_saw(struct wait *wait, uint32_t source, uint64_t seen)
{
    wait->sources[source].seen = max_u64(wait->sources[source].seen, seen);
}

uint64_t wait_seen(const struct wait *wait, uint32_t source)
{
    return seen_by(&wait->sources[source]);
}

uint64_t wait_need(const struct wait *wait, uint32_t source)
{
    return wait->sources[source].unseen;
}

void wait_free(struct wait *wait)
{
    for (uint32_t i = 0; i < wait->count; i++)
        hub_detach(&wait->sources[i].follower);
    hubs_remove_interest(wait->hubs, &wait->interest);
    wait->hubs->bytes -= wait->bytes;
    free(wait);
}

/* Events between what the reader has seen and the hub's next one didn't come this way. */
static void on_followed(struct follower *follower)
{
    struct source *source = (struct source *)follower;
    source->is_followed = true;
    notice(source, follower->hub->next);
}

static void on_live(struct follower *follower, struct live_event *events, uint64_t count)
{
    struct source *source = (struct source *)follower;
    source->seen = seen_by(source);
    for (uint64_t i = count; i-- > 0;) {
        const struct rec_stored_event *event = &events[i].record;
        if (wants(source, event)) {
            notice(source, event->sequence + 1);
            return;
        }
    }
}

/* One that was up to date has stayed so, over the events that didn't concern it. */
static uint64_t seen_by(const struct source *source)
{
    const bool is_up_to_date = source->is_followed && source->unseen <= source->seen;
    return max_u64(source->seen, is_up_to_date ? source->follower.hub->passed : 0);
}

static bool wants(const struct source *source, const struct rec_stored_event *event)
{
    struct span stream = span_of(source->stream, source->stream_len);
    return (stream.len == 0 || is_of_stream(event, stream, &source->key)) &&
           (source->filter == NULL || filter_passes(source->filter, FILTER_EVENT(event)));
}

static void notice(struct source *source, uint64_t unseen)
{
    source->unseen = max_u64(source->unseen, unseen);
    if (source->unseen <= source->seen || !source->wait->asleep)
        return;
    source->wait->asleep = false;
    source->wait->woken(source->wait->ctx);
}
