/* Stored events of all buckets in the order of their positions: a merge over one cursor for each
 * bucket. Pure.
 *
 * Any replica may answer a scan. A leader is needed only for a promise, when a bucket has no later
 * event, and for the end of the store, when the range reaches beyond all that is known. */
#pragma once

#include "netd/order/promises.h"

struct merged_scan;

/* `from` and `to` are included, and at most POSITION_MAX; with reverse `to` is the lower one. */
struct order_range {
    uint64_t from, to;
    bool reverse;
};

/* filter: as it travels. The waiter must outlive the history, or its pause. */
struct merged_scan *merged_scan_new(struct order_base *base, struct promises *promises,
                                    struct order_range range, struct span filter, uint64_t omit,
                                    enum consistency consistency, struct order_waiter *waiter);
/* NULL: nothing. */
void merged_scan_free(struct merged_scan *scan);

/* A client that pages through the store would ask every bucket for each page, for a few events. So
 * a history may wait for the next page with what it holds, and then reads further ahead. */
/* False: no next page could use it, and it must be freed. */
bool merged_scan_pause(struct merged_scan *scan);
/* What it holds isn't old, and this node has erased nothing since. */
bool merged_scan_is_fresh(const struct merged_scan *scan);
/* False: it isn't what merged_scan_new would make of these, and stays paused. */
bool merged_scan_resume(struct merged_scan *scan, struct order_range range, struct span filter,
                        uint64_t omit, enum consistency consistency, struct order_waiter *waiter);

/* The next event, valid until merged_scan_pop. wanted: about so many more will be taken. */
enum order_step merged_scan_peek(struct merged_scan *scan, uint64_t wanted,
                                 const struct rec_stored_event **ret_event);
void merged_scan_pop(struct merged_scan *scan);
/* What is left of the range begins here. */
uint64_t merged_scan_next(const struct merged_scan *scan);
/* The events that one history may hold: the more there are, the fewer bytes. */
uint64_t merged_scan_share_bytes(const struct order_base *base);
