/* Reads the events of all buckets in the order of their positions: a range of them, or on and on as
 * a subscription. One number, the next position, is all that a reader needs to continue. The module
 * is pure.
 *
 * A reader that *follows* waits for new events. It takes them from the live hub (live.h) if that
 * still has them, and otherwise scans the logs (merged_scan.h) up to where the hub begins. Where a
 * filtered reader has found nothing, the next one with the same filters doesn't look again. */
#pragma once

#include "netd/order/merged_scan.h"
#include "netd/order/order.h"
#include "proto/filter.h"

struct reader_config {
    struct order_range range;
    /* Events must pass both filters, which may be NULL, and must outlive the reader. Buckets apply
     * the first. */
    const struct filter *filters[2];
    uint64_t omit;                /* bits of enum event_part that may be missing */
    enum consistency consistency; /* the erasures that a scan must already show */
    /* Says that reader_peek should be called again. It is also called for reader_alarm. */
    void (*wake)(void *ctx);
    void *ctx;
};

/* The struct must not move in memory. */
struct order_reader {
    struct order *order;
    struct reader_config config; /* config.range is what is left to read. */
    struct order_waiter waiter, alarm;
    struct idle_reader idle;  /* used only with filters */
    struct merged_scan *scan; /* NULL: it reads from the hub, or hasn't begun */
    bool follows;
    bool has_kept_up; /* The reader's last event came from the hub. */
    size_t place;     /* the hint for live_find */
    struct rec_stored_event event;
    uint64_t gap_from;  /* Nothing was found since this position; UINT64_MAX: no gap is kept. */
    uint64_t paused_ms; /* when its user ran out of space; 0: the user takes events */
};

/* The range ends at the end of the store at the latest, unless reader_follow is called. */
void reader_init(struct order_reader *reader, struct order *order,
                 const struct reader_config *config);
void reader_release(struct order_reader *reader);
/* Makes a forward reader wait for new events, up to its range's end. */
void reader_follow(struct order_reader *reader);
/* Returns true if following would miss nothing that a read up to the end of the store finds. It
 * then saves that read's round trips. */
bool reader_could_follow(const struct order_reader *reader);
/* Continues with another range, and forgets a failure. */
void reader_seek(struct order_reader *reader, struct order_range range);

/* Returns the next event, which is valid until any other call in this folder. The caller expects to
 * take about `wanted` more. After ORDER_FAILED, reader->waiter.failure says why. */
enum order_step reader_peek(struct order_reader *reader, uint64_t wanted,
                            const struct rec_stored_event **ret_event);
void reader_pop(struct order_reader *reader);
/* Returns the position at which the reader continues. Events that its filters skip move it, but may
 * not wake the user. */
static inline uint64_t reader_from(const struct order_reader *reader)
{
    return idle_reader_from(&reader->idle, live_next(reader->order->live));
}
/* Returns true if a reader that has returned ORDER_PENDING has all that there is, and waits for new
 * events. */
static inline bool reader_is_caught_up(const struct order_reader *reader)
{
    return reader->follows && reader->scan == NULL;
}

/* Reports that the user has no space for events. If that lasts, the reader gives its memory back.
 * For that, the user must call this again whenever it is woken. */
void reader_pause(struct order_reader *reader);
/* Wakes the user at the next tick. */
void reader_alarm(struct order_reader *reader);
