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

/* filter: as it travels; it must outlive the history, as must the waiter. */
struct history *history_new(struct order_base *base, struct promises *promises,
                            struct order_range range, struct span filter, uint64_t omit,
                            enum consistency consistency, struct order_waiter *waiter);
/* NULL: nothing. */
void history_free(struct history *history);

/* The next event, valid until history_pop. wanted: about so many more will be taken. */
enum order_step history_peek(struct history *history, uint64_t wanted,
                             const struct rec_stored_event **ret_event);
void history_pop(struct history *history);
/* What is left of the range begins here. */
uint64_t history_next(const struct history *history);
/* The events that one history may hold: the more there are, the fewer bytes. */
uint64_t history_share_bytes(const struct order_base *base);
