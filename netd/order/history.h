/* Stored events of all buckets in the order of their positions: a merge over one cursor for each
 * bucket. Pure.
 *
 * Any replica may answer a scan. A leader is needed only for a promise, when a bucket has no later
 * event, and for the end of the store, when the range reaches beyond all that is known. */
#pragma once

#include "netd/order/promises.h"

struct history;

/* `from` and `to` are included, and at most POSITION_MAX; with reverse `to` is the lower one. */
struct order_range {
    uint64_t from, to;
    bool reverse;
};

/* filter: as it travels. The waiter must outlive the history, or its pause. */
struct history *history_new(struct order_base *base, struct promises *promises,
                            struct order_range range, struct span filter, uint64_t omit,
                            enum consistency consistency, struct order_waiter *waiter);
/* NULL: nothing. */
void history_free(struct history *history);

/* A client that pages through the store would ask every bucket for each page, for a few events. So
 * a history may wait for the next page with what it holds, and then reads further ahead. */
/* False: no next page could use it, and it must be freed. */
bool history_pause(struct history *history);
/* What it holds isn't old, and this node has erased nothing since. */
bool history_is_fresh(const struct history *history);
/* False: it isn't what history_new would make of these, and stays paused. */
bool history_resume(struct history *history, struct order_range range, struct span filter,
                    uint64_t omit, enum consistency consistency, struct order_waiter *waiter);

/* The next event, valid until history_pop. wanted: about so many more will be taken. */
enum order_step history_peek(struct history *history, uint64_t wanted,
                             const struct rec_stored_event **ret_event);
void history_pop(struct history *history);
/* What is left of the range begins here. */
uint64_t history_next(const struct history *history);
/* The events that one history may hold: the more there are, the fewer bytes. */
uint64_t history_share_bytes(const struct order_base *base);
