/* The live hub: follows all buckets while it has readers, and merges their new events once for all
 * of them. It asks the buckets that lag to close the newest event, in rounds: at once if a
 * reader waits for that, and otherwise now and then. Pure.
 *
 * It keeps the last few MiB of merged events: all those from live_first up to live_next. A reader
 * that is further back reads history up to live_first, so the seam has no gap. Where the hub misses
 * events, or would have to hold too many, live_first jumps ahead. */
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
/* For a reader that has kept up, or for one that joins: that one is shown nothing from before a
 * deletion, which may have erased it. */
uint64_t live_first(const struct live *live, bool has_kept_up);
uint64_t live_next(const struct live *live);
/* The first event at or after a position of at least live_first. False: there is none yet. *place
 * is the hub's own, and saves a search. The event is valid until the next order_run. */
bool live_find(const struct live *live, uint64_t position, size_t *place,
               struct rec_stored_event *ret_event);
/* Until live_next moves. */
void live_wait(struct live *live, struct order_waiter *waiter);
/* Until it has moved over an event that passes the filters, or over the end of the range. */
void live_sleep(struct live *live, struct idle_reader *idle,
                const struct filter *const filters[static 2]);
/* Before a reader that may have slept changes its range, ends, or stops taking events. */
void live_forget(struct live *live, struct idle_reader *idle);
/* It follows all buckets, and has no event that it can't merge yet. */
bool live_is_current(const struct live *live);
/* For how long readers have been kept from an event that has arrived. */
uint64_t live_lag_ms(const struct live *live, uint64_t now_ms);

/* --- from the router --- */
void live_on_tail(struct live *live, uint32_t bucket, const struct msg_order_tail *tail);
void live_on_bucket_lost(struct live *live, uint32_t bucket);
void live_on_bucket_up(struct live *live, uint32_t bucket);

/* --- from order.c --- */
/* Merges what has arrived, and begins a round if one is due. */
void live_run(struct live *live);
void live_tick(struct live *live);
/* When live_run has a round to begin; 0: it has none. */
uint64_t live_due_ms(const struct live *live);
