/* Reads the stored events of all buckets in the order of their positions, by a merge over one
 * cursor for each bucket. The module is pure.
 *
 * Any replica may answer a bucket's scan. A leader is needed only for a promise (promises.h), when
 * a bucket has no later event, and for the end of the store, when the range reaches beyond all that
 * is known. */
#pragma once

#include "netd/order/promises.h"

struct merged_scan;

/* Both ends are inclusive, and at most POSITION_MAX. With `reverse`, `to` is the lower one. */
struct order_range {
    uint64_t from, to;
    bool reverse;
};

/* `filter` is in its packed form, and is copied. The waiter must outlive the scan, or its pause. */
struct merged_scan *merged_scan_new(struct order_base *base, struct promises *promises,
                                    struct order_range range, struct span filter, uint64_t omit,
                                    enum consistency consistency, struct order_waiter *waiter);
/* Accepts NULL. */
void merged_scan_free(struct merged_scan *scan);

/* A client that pages through the store would ask every bucket for a few events with each page. So
 * a scan may be paused until the next page, with the events that it holds, and then reads further
 * ahead. */
/* Returns false if no next page could use the scan. It must then be freed. */
bool merged_scan_pause(struct merged_scan *scan);
/* Returns true if its events were read a moment ago, and this node has erased nothing since. */
bool merged_scan_is_fresh(const struct merged_scan *scan);
/* Continues a paused scan for the next page. Returns false, and leaves it paused, unless it would
 * give the same events as a new scan with these arguments. */
bool merged_scan_resume(struct merged_scan *scan, struct order_range range, struct span filter,
                        uint64_t omit, enum consistency consistency, struct order_waiter *waiter);

/* Returns the next event, which is valid until merged_scan_pop. The caller expects to take about
 * `wanted` more. */
enum order_step merged_scan_peek(struct merged_scan *scan, uint64_t wanted,
                                 const struct rec_stored_event **ret_event);
void merged_scan_pop(struct merged_scan *scan);
/* Returns the position at which the rest of the range begins. */
uint64_t merged_scan_next(const struct merged_scan *scan);
/* Returns the bytes of events that one scan may hold. The more scans there are, the fewer. */
uint64_t merged_scan_share_bytes(const struct order_base *base);
