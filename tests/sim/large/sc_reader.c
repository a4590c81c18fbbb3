/* One client follows all events in the order of their positions, with the real netd/order. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/order/reader.h"
#include "tests/sim/large/sc.h"

struct sc_reader {
    struct sc_node *node;
    struct order order;
    struct order_reader reader;
    uint64_t due_ms; /* a turn is planned for then */
};

static void take_events(void *ctx);
static void on_due(void *ctx, uint64_t unused);

void live_reader_begin(struct sc_node *node)
{
    struct sc_reader *reader = calloc(1, sizeof *reader);
    ASSERT(reader != NULL && node->reader == NULL);
    node->reader = reader;
    reader->node = node;
    order_init(&reader->order, node->router, &node->config, netd_now_ms(node));
    reader_init(&reader->reader, &reader->order,
                &(struct reader_config){.range = {.from = netd_wall_ns(node), .to = POSITION_MAX},
                                        .wake = take_events,
                                        .ctx = reader});
    reader_follow(&reader->reader);
    take_events(reader);
    netd_plan_turn(node);
}

void live_reader_end(struct sc_node *node)
{
    for (uint32_t bucket = 0; bucket < node->config.bucket.count; bucket++)
        router_unfollow(node->router, bucket, FOLLOW_BUCKET);
    reader_release(&node->reader->reader);
    order_release(&node->reader->order);
    free(node->reader);
    node->reader = NULL;
}

/* An event's timestamp is the millisecond in which its append was sent. */
static void take_events(void *ctx)
{
    struct sc_reader *reader = ctx;
    struct scale *scale = reader->node->scale;
    const struct rec_stored_event *event;
    enum order_step step;
    while ((step = reader_peek(&reader->reader, UINT32_MAX, &event)) == ORDER_READY) {
        samples_add(&scale->delivery, netd_wall_ns(reader->node) - event->timestamp_ms * MS);
        reader_pop(&reader->reader);
    }
    if (step != ORDER_PENDING)
        trace_fail(&scale->trace, "the live reader fails: %s", reader->reader.waiter.failure.text);
}

void live_reader_turn(struct sc_reader *reader)
{
    const uint64_t now_ms = netd_now_ms(reader->node);
    order_run(&reader->order, now_ms);
    const uint64_t due_ms = order_due_ms(&reader->order);
    if (due_ms <= now_ms || due_ms == reader->due_ms)
        return;
    reader->due_ms = due_ms;
    sched_after(&reader->node->scale->sched, (due_ms - now_ms) * MS, on_due, reader->node, 0);
}

static void on_due(void *ctx, uint64_t unused)
{
    (void)unused;
    netd_plan_turn(ctx);
}

void live_reader_tick(struct sc_reader *reader)
{
    order_tick(&reader->order, netd_now_ms(reader->node));
}

void live_reader_on_tail(void *ctx, uint32_t bucket, const struct msg_order_tail *tail)
{
    const struct sc_node *node = ctx;
    if (node->reader != NULL)
        live_on_tail(node->reader->order.live, bucket, tail);
}

void live_reader_on_bucket_up(void *ctx, uint32_t bucket)
{
    const struct sc_node *node = ctx;
    if (node->reader != NULL)
        live_on_bucket_up(node->reader->order.live, bucket);
}

void live_reader_on_bucket_lost(void *ctx, uint32_t bucket)
{
    const struct sc_node *node = ctx;
    if (node->reader != NULL)
        live_on_bucket_lost(node->reader->order.live, bucket);
}
