/* Feeds a subscription to an ordered key, such as $all.
 *
 * 1. With LATEST or CAUGHTUP, the source first asks for the end of the store.
 * 2. With CAUGHTUP, it reads up to that end, and then sends the notice.
 * 3. It follows the live events, as far as the window and the client's output have room.
 *
 * An event leaves the reader only after it was pushed, and a failed read is repeated from the same
 * position. The subscriber therefore gets each event once, in order. If a filter has skipped
 * events, a `position` push tells the subscriber how far it has come, about once a second. */
#include "netd/subscriptions/ordered.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/order/filters.h"
#include "netd/order/reader.h"
#include "netd/subscriptions/push.h"
#include "netd/subscriptions/tail.h"

#define RETRY_MS 250U

struct ordered_source {
    struct subscription *subscription;
    struct order_filters filters;
    struct order_reader reader;
    struct store_end end; /* the end that LATEST and CAUGHTUP need */
    bool is_blocked;      /* The next event has found no room. */
    bool owes_start;      /* The subscriber doesn't know yet where it begins. */
    uint64_t told;        /* the next position, as far as the subscriber knows */
    uint64_t tell_at_ms, retry_at_ms;
    size_t key_len;
    uint8_t key[];
};

static void on_wake(void *ctx);
static uint32_t on_reminder(void *ctx);
static void find_start(struct ordered_source *source);
static enum order_step push_events(struct ordered_source *source);
static bool finish_replay(struct ordered_source *source);
static bool owes_position(const struct ordered_source *source);
static void tell_position(struct ordered_source *source);

uint64_t ordered_source_bytes(const struct subscribe_args *args)
{
    struct order_filters filters = order_filters_new(&args->key, buf_span(&args->filter));
    const uint64_t bytes = order_filters_bytes(&filters);
    order_filters_release(&filters);
    return sizeof(struct ordered_source) + args->key.text.len + bytes;
}

struct ordered_source *ordered_source_new(struct subscription *subscription,
                                          const struct subscribe_args *args)
{
    struct order *order = subscription->hubs->ops.order;
    struct ordered_source *source = calloc(1, sizeof *source + args->key.text.len);
    ASSERT(source != NULL);
    source->subscription = subscription;
    source->filters = order_filters_new(&args->key, buf_span(&args->filter));
    source->told = args->start.position;
    source->owes_start = args->start.latest;
    source->key_len = args->key.text.len;
    memcpy(source->key, args->key.text.ptr, source->key_len);
    reader_init(&source->reader, order,
                &(struct reader_config){
                    .range = {.from = args->start.position, .to = POSITION_MAX},
                    .filters = {source->filters.list[0], source->filters.list[1]},
                    .omit = reply_omits(&args->form),
                    .consistency = subscription_history_consistency(subscription),
                    .wake = on_wake,
                    .ctx = source,
                });
    if (!subscription->owes_caught_up)
        reader_follow(&source->reader);
    subscription->reminder = (struct reminder){.ring = on_reminder, .ctx = source};
    if (source->filters.list[0] != NULL)
        reminder_set(&subscription->hubs->reminders, &subscription->reminder,
                     order->base.now_ms + REMINDER_MS);
    subscription->waiting = args->start.latest || subscription->owes_caught_up;
    order_wake(order, &source->reader.waiter);
    return source;
}

void ordered_source_free(struct ordered_source *source)
{
    if (source == NULL)
        return;
    reader_release(&source->reader);
    order_filters_release(&source->filters);
    free(source);
}

void ordered_source_pump(struct ordered_source *source)
{
    struct order_reader *reader = &source->reader;
    const uint64_t now_ms = reader->order->base.now_ms;
    if (!source->subscription->active)
        return;
    if (source->owes_start)
        tell_position(source);
    enum order_step step = ORDER_PENDING;
    if (!source->owes_start && now_ms >= source->retry_at_ms)
        step = push_events(source);
    if (step == ORDER_END && source->subscription->owes_caught_up && finish_replay(source))
        step = push_events(source);
    if (step == ORDER_FAILED) {
        reader_seek(reader, reader->config.range);
        source->retry_at_ms = now_ms + RETRY_MS;
    }
    if (now_ms < source->retry_at_ms)
        reader_alarm(reader);
    if (owes_position(source) && now_ms >= source->tell_at_ms)
        tell_position(source);
}

static void on_wake(void *ctx)
{
    struct ordered_source *source = ctx;
    if (source->subscription->waiting > 0)
        find_start(source);
    else
        ordered_source_pump(source);
}

/* Events that the filters skip don't wake the source, so this looks whether it has moved. */
static uint32_t on_reminder(void *ctx)
{
    struct ordered_source *source = ctx;
    struct order_reader *reader = &source->reader;
    struct subscription *subscription = source->subscription;
    struct reminders *reminders = &subscription->hubs->reminders;
    reminder_set(reminders, &subscription->reminder, reminders->now_ms + REMINDER_MS);
    if (subscription->active && reader_from(reader) != source->told)
        order_wake(reader->order, &reader->alarm);
    return 1;
}

static void find_start(struct ordered_source *source)
{
    struct subscription *subscription = source->subscription;
    struct order_reader *reader = &source->reader;
    const struct tail_ops *ops = &subscription->hubs->ops;
    const enum order_step step =
        promises_end(reader->order->promises, &source->end, &reader->waiter);
    if (step == ORDER_PENDING)
        return;
    subscription->waiting = 0;
    subscription->refusal = reader->waiter.failure.text;
    const enum err err = reader->waiter.failure.err;
    const uint64_t end = source->end.position;
    reader_seek(reader, (struct order_range){
                            .from = source->owes_start ? end + 1 : source->told,
                            .to = subscription->owes_caught_up ? end : POSITION_MAX,
                        });
    ops->created(ops->ctx, subscription, err);
}

/* Pushes events while there is room. Returns ORDER_READY if the room has run out. */
static enum order_step push_events(struct ordered_source *source)
{
    struct subscription *subscription = source->subscription;
    struct hubs *hubs = subscription->hubs;
    for (;;) {
        const uint64_t credit =
            subscription->window - (subscription->cursor - subscription->acknowledged);
        const struct rec_stored_event *event;
        /* `caughtup` needs no room in the window, and no event may be left before it. */
        const bool looks_ahead = subscription->owes_caught_up && !source->is_blocked;
        if ((credit == 0 && !looks_ahead) ||
            (source->reader.paused_ms != 0 &&
             hubs->ops.push_room(hubs->ops.ctx, subscription->owner) == NULL))
            break;
        const enum order_step step = reader_peek(&source->reader, max_u64(credit, 1), &event);
        source->is_blocked = step == ORDER_READY &&
                             !push_event(subscription, &(struct live_event){.record = *event});
        if (step != ORDER_READY)
            return step;
        if (source->is_blocked)
            break;
        reader_pop(&source->reader);
        source->told = source->reader.config.range.from;
    }
    reader_pause(&source->reader);
    return ORDER_READY;
}

/* Sends `caughtup`, and goes on with live events. Returns false if there is no room for the
 * notice. */
static bool finish_replay(struct ordered_source *source)
{
    struct order_reader *reader = &source->reader;
    if (owes_position(source))
        tell_position(source);
    if (owes_position(source) || !push_caught_up(source->subscription))
        return false;
    reader_seek(reader,
                (struct order_range){.from = reader->config.range.from, .to = POSITION_MAX});
    reader_follow(reader);
    return true;
}

static bool owes_position(const struct ordered_source *source)
{
    return source->filters.list[0] != NULL && source->reader.config.range.from != source->told;
}

static void tell_position(struct ordered_source *source)
{
    struct subscription *subscription = source->subscription;
    const uint64_t next = source->reader.config.range.from;
    if (!push_ordered_position(subscription, span_of(source->key, source->key_len), next))
        return;
    source->told = next;
    source->owes_start = false;
    source->tell_at_ms = source->reader.order->base.now_ms + REMINDER_MS;
    if (source->filters.list[0] != NULL)
        reminder_set(&subscription->hubs->reminders, &subscription->reminder, source->tell_at_ms);
}
