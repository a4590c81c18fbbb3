/* Reads all events in the order of their positions: a range of them, or on and on. One number, the
 * next position, is all that it needs to go on. Pure.
 *
 * A reader that follows takes its events from the live hub if that still has them, and otherwise
 * from history up to where the hub begins. Where a reader with filters has found nothing, the next
 * one with the same filters doesn't look again. */
#pragma once

#include "netd/order/merged_scan.h"
#include "netd/order/order.h"
#include "proto/filter.h"

struct reader_config {
    struct order_range range;
    /* Events must pass both; NULL: none. They must outlive the reader. Buckets apply the first. */
    const struct filter *filters[2];
    uint64_t omit;                /* bits of enum event_part that may be missing */
    enum consistency consistency; /* which erasures its history must show */
    /* reader_peek should be called again. Also called for reader_alarm. */
    void (*wake)(void *ctx);
    void *ctx;
};

/* It must not move. */
struct order_reader {
    struct order *order;
    struct reader_config config; /* its range: what is left */
    struct order_waiter waiter, alarm;
    struct idle_reader idle; /* with filters */
    struct merged_scan *scan;
    bool follows;
    bool has_kept_up; /* with the hub */
    size_t place;     /* in the hub */
    struct rec_stored_event event;
    uint64_t gap_from;  /* it began there, and has found nothing; UINT64_MAX: it keeps no gap */
    uint64_t paused_ms; /* since then its user has no room; 0: it has */
};

/* Its range ends at the end of the store at the latest. */
void reader_init(struct order_reader *reader, struct order *order,
                 const struct reader_config *config);
void reader_release(struct order_reader *reader);
/* From now on it waits for new events up to the range's end. Not in reverse. */
void reader_follow(struct order_reader *reader);
/* Following loses nothing against a read up to the end of the store, and saves its round trips. */
bool reader_could_follow(const struct order_reader *reader);
/* Goes on with another range. Also forgets a failure. */
void reader_seek(struct order_reader *reader, struct order_range range);

/* The next event, valid until anything else is done with the order. wanted: about so many more will
 * be taken. After ORDER_FAILED, reader->waiter.failure says why. */
enum order_step reader_peek(struct order_reader *reader, uint64_t wanted,
                            const struct rec_stored_event **ret_event);
void reader_pop(struct order_reader *reader);
/* Where it goes on. Events that its filters skip move this, but may not wake its user. */
static inline uint64_t reader_from(const struct order_reader *reader)
{
    return idle_reader_from(&reader->idle, live_next(reader->order->live));
}
/* After ORDER_PENDING: it has all that there is, and waits for new events. */
static inline bool reader_is_caught_up(const struct order_reader *reader)
{
    return reader->follows && reader->scan == NULL;
}

/* Its user has no room for events. If that lasts, the reader gives back its memory; for that the
 * user calls this again whenever it is woken. */
void reader_pause(struct order_reader *reader);
/* Wakes its user at the next tick. */
void reader_alarm(struct order_reader *reader);
