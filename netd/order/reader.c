/* A reader's whole state is range.from, the next position. Each peek chooses where the next event
 * comes from:
 *
 * 1. From the live hub, if the reader follows new events and the hub still has that position.
 * 2. Otherwise from a scan of the buckets' logs. A follower's scan ends just below the hub's first
 *    position, and the choice is then made again.
 *
 * Both deliver every event from range.from on, in order, so a switch neither loses nor repeats one.
 * For the same reason a scan can be dropped at any time, as it is after a pause.
 *
 * Buckets apply the first filter to a scan. This file applies the second, and both to the hub's
 * events. A filtered reader that finds nothing records that range as a gap (proto/gaps.h). */
#include "netd/order/reader.h"

#include "common/assert.h"

/* A reader whose user takes nothing for this long frees its scan. */
#define PAUSE_MS_MAX 200U

static enum order_step peek_any(struct order_reader *reader, uint64_t wanted,
                                const struct rec_stored_event **ret_event);
static enum order_step peek_live(struct order_reader *reader,
                                 const struct rec_stored_event **ret_event);
static void begin_gap(struct order_reader *reader);
static void end_gap(struct order_reader *reader);
static void leave_hub(struct order_reader *reader);
static void open_scan(struct order_reader *reader);
static void close_scan(struct order_reader *reader);

void reader_init(struct order_reader *reader, struct order *order,
                 const struct reader_config *config)
{
    const struct order_waiter waiter = {.wake = config->wake, .ctx = config->ctx};
    *reader =
        (struct order_reader){.order = order, .config = *config, .waiter = waiter, .alarm = waiter};
    reader->idle = (struct idle_reader){.range = &reader->config.range, .waiter = &reader->waiter};
    begin_gap(reader);
}

void reader_release(struct order_reader *reader)
{
    if (reader->scan != NULL && !reader->follows) {
        order_pause_scan(reader->order, reader->scan);
        reader->scan = NULL;
    }
    close_scan(reader);
    leave_hub(reader);
    end_gap(reader);
    order_waiter_leave(&reader->waiter);
    order_waiter_leave(&reader->alarm);
    if (reader->follows)
        live_detach(reader->order->live);
    reader->follows = false;
}

void reader_follow(struct order_reader *reader)
{
    ASSERT(!reader->follows && !reader->config.range.reverse);
    close_scan(reader);
    live_attach(reader->order->live);
    reader->follows = true;
}

bool reader_could_follow(const struct order_reader *reader)
{
    const struct live *live = reader->order->live;
    return reader->config.range.from >= live_first(live, false) && live_is_current(live);
}

void reader_seek(struct order_reader *reader, struct order_range range)
{
    close_scan(reader);
    leave_hub(reader);
    end_gap(reader);
    reader->config.range = range;
    begin_gap(reader);
    reader->waiter.failure.err = ERR_OK;
}

static bool passes(const struct filter *filter, const struct rec_stored_event *event)
{
    return filter == NULL || filter_passes(filter, FILTER_EVENT(event));
}

enum order_step reader_peek(struct order_reader *reader, uint64_t wanted,
                            const struct rec_stored_event **ret_event)
{
    const struct filter *const *filters = reader->config.filters;
    enum order_step step;
    reader->paused_ms = 0;
    idle_reader_resume(&reader->idle, live_next(reader->order->live));
    while ((step = peek_any(reader, wanted, ret_event)) == ORDER_READY) {
        if ((reader->scan != NULL || passes(filters[0], *ret_event)) &&
            passes(filters[1], *ret_event))
            break;
        reader_pop(reader);
    }
    if (step == ORDER_READY)
        reader->gap_from = UINT64_MAX;
    return step;
}

void reader_pop(struct order_reader *reader)
{
    if (reader->scan != NULL)
        merged_scan_pop(reader->scan);
    reader->config.range.from =
        reader->scan != NULL ? merged_scan_next(reader->scan) : reader->event.position + 1;
}

void reader_pause(struct order_reader *reader)
{
    const uint64_t now_ms = reader->order->base.now_ms;
    if (reader->paused_ms == 0)
        reader->paused_ms = now_ms;
    if (now_ms - reader->paused_ms < PAUSE_MS_MAX) {
        reader_alarm(reader);
        return;
    }
    close_scan(reader);
    leave_hub(reader);
    order_waiter_leave(&reader->waiter);
}

void reader_alarm(struct order_reader *reader)
{
    order_waiter_join(&reader->alarm, &reader->order->ticking);
}

static enum order_step peek_any(struct order_reader *reader, uint64_t wanted,
                                const struct rec_stored_event **ret_event)
{
    struct order_range *range = &reader->config.range;
    for (;;) {
        if (reader->scan == NULL) {
            if (!range->reverse && range->from > range->to)
                return ORDER_END;
            if (reader->follows &&
                range->from >= live_first(reader->order->live, reader->has_kept_up))
                return peek_live(reader, ret_event);
            open_scan(reader);
        }
        const enum order_step step = merged_scan_peek(reader->scan, wanted, ret_event);
        range->from = merged_scan_next(reader->scan);
        if (step != ORDER_END || !reader->follows)
            return step;
        close_scan(reader);
    }
}

static enum order_step peek_live(struct order_reader *reader,
                                 const struct rec_stored_event **ret_event)
{
    struct live *live = reader->order->live;
    struct order_range *range = &reader->config.range;
    const bool found = live_find(live, range->from, &reader->place, &reader->event);
    const uint64_t next = found ? reader->event.position : live_next(live);
    reader->has_kept_up = true;
    range->from = max_u64(range->from, min_u64(next, range->to + 1));
    if (range->from > range->to)
        return ORDER_END;
    *ret_event = &reader->event;
    if (!found && reader->config.filters[0] != NULL)
        live_sleep(live, &reader->idle, reader->config.filters);
    else if (!found)
        live_wait(live, &reader->waiter);
    return found ? ORDER_READY : ORDER_PENDING;
}

static struct gap_reader gap_reader_of(const struct order_reader *reader)
{
    return (struct gap_reader){.filters = {reader->config.filters[0], reader->config.filters[1]}};
}

/* Skips a known gap at the start of the range. In reverse, only the buckets remember gaps. */
static void begin_gap(struct order_reader *reader)
{
    struct order_range *range = &reader->config.range;
    const struct gap_reader whose = gap_reader_of(reader);
    const bool has_gaps = whose.filters[0] != NULL && !range->reverse && range->from <= range->to;
    struct gap gap;
    reader->gap_from = has_gaps ? range->from : UINT64_MAX;
    if (has_gaps && gaps_find(&reader->order->gaps, &whose, GAP_OF_ORDER, range->from, &gap))
        range->from = min_u64(gap.to, range->to + 1);
}

static void end_gap(struct order_reader *reader)
{
    const struct gap_reader whose = gap_reader_of(reader);
    gaps_add(&reader->order->gaps, &whose,
             (struct gap){GAP_OF_ORDER, reader->gap_from, reader->config.range.from}, true);
}

static void leave_hub(struct order_reader *reader)
{
    live_forget(reader->order->live, &reader->idle);
    reader->has_kept_up = false;
}

static void open_scan(struct order_reader *reader)
{
    const struct reader_config *config = &reader->config;
    struct order *order = reader->order;
    struct order_range range = config->range;
    if (reader->follows)
        range.to = min_u64(range.to, live_first(order->live, false) - 1);
    leave_hub(reader);
    reader->scan = order_open_scan(
        order, range, config->filters[0] != NULL ? config->filters[0]->packed : (struct span){0},
        config->omit & ~filter_parts(config->filters[1]), config->consistency, &reader->waiter);
}

static void close_scan(struct order_reader *reader)
{
    merged_scan_free(reader->scan);
    reader->scan = NULL;
}
