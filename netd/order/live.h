/* The *live hub* subscribes to all buckets while it has readers, and merges their new events once
 * for all of them. It asks the buckets that lag to promise that they store nothing below the newest
 * event: at once if a reader waits for that, and otherwise now and then. The module is pure.
 *
 * The hub keeps the last few MiB of merged events: all those from live_first up to live_next. A
 * reader that is further back scans the logs up to live_first, so it misses nothing between the
 * two. If the hub misses events, or would have to hold too many, live_first jumps ahead. */
#pragma once

#include "netd/order/promises.h"
#include "netd/order/idle_readers.h"

struct live;

struct live *live_new(struct order_base *base, struct promises *promises);
/* All readers must have left. */
void live_free(struct live *live);

/* --- for readers --- */
void live_attach(struct live *live);
void live_detach(struct live *live);
/* Returns the lowest position that a reader may take from the hub. A reader that hasn't kept up
 * gets nothing from before the last deletion, which may have erased it. */
uint64_t live_first(const struct live *live, bool has_kept_up);
/* Returns the position below which all events are merged. */
uint64_t live_next(const struct live *live);
/* Finds the first event at or after a position, which must be at least live_first. Returns false if
 * there is none yet. *place is a hint that the hub keeps, to save a search. The event is valid
 * until the next order_run. */
bool live_find(const struct live *live, uint64_t position, size_t *place,
               struct rec_stored_event *ret_event);
/* Makes the waiter wait until live_next moves. */
void live_wait(struct live *live, struct order_waiter *waiter);
/* Makes a reader wait until live_next has moved over an event that may pass its filters, or over
 * the end of its range. */
void live_sleep(struct live *live, struct idle_reader *idle,
                const struct filter *const filters[static 2]);
/* Call it before a reader that may have slept changes its range, ends, or stops taking events. */
void live_forget(struct live *live, struct idle_reader *idle);
/* Returns true if the hub is subscribed to all buckets, and has merged all that has arrived. */
bool live_is_current(const struct live *live);
/* Returns how long readers have been kept from an event that has arrived. */
uint64_t live_lag_ms(const struct live *live, uint64_t now_ms);

/* --- from the router --- */
void live_on_tail(struct live *live, uint32_t bucket, const struct msg_order_tail *tail);
void live_on_bucket_lost(struct live *live, uint32_t bucket);
void live_on_bucket_up(struct live *live, uint32_t bucket);

/* --- from order.c --- */
/* Merges what has arrived, and begins a poll of promises if one is due. */
void live_run(struct live *live);
void live_tick(struct live *live);
/* Returns when live_run must begin a poll, or 0. */
uint64_t live_due_ms(const struct live *live);
