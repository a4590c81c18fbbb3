/* What this netd knows of the ends of all logs (docs/internals/replication.md). Pure.
 *
 * A reader may deliver an event only when no bucket can store an earlier one any more. A bucket
 * says so by a later event, or else its leader promises it when asked. Only positions that some
 * bucket has reached are ever closed, so an idle store writes nothing. All who wait for the same
 * bucket share one request. */
#pragma once

#include "netd/order/base.h"

/* No event of the bucket lies above `last` and at or below `closed`, ever. */
struct promise {
    uint64_t closed, last;
};

struct promises;

struct promises *promises_new(struct order_base *base);
/* Nobody may wait any more. */
void promises_free(struct promises *promises);

struct promise promises_get(const struct promises *promises, uint32_t bucket);
/* The highest position that any bucket is known to have reached; at least POSITION_OLD_END. */
uint64_t promises_highest(const struct promises *promises);
/* A replica has told its `reached`. */
void promises_learn(struct promises *promises, uint32_t bucket, uint64_t reached);

/* Returns this position if the store may have reached it, or else the store's last one before it.
 * A lower result is final only after a new round of heads.
 *
 * The store hasn't reached what is beyond its end. A single node also knows the gap between its
 * last event before its start and its first one since. The positions that a rollback of its
 * directory has dropped lie in that gap. Replicas begin their terms at any time, so a cluster has
 * no such gap. */
uint64_t promises_last_reached(const struct promises *promises, uint64_t position);
/* The gap is unknown, or has ended since the last round of heads. */
bool promises_need_heads(const struct promises *promises);

/* Asks the bucket to close a position of at most promises_highest. True: it has done so already. */
bool promises_ask(struct promises *promises, uint32_t bucket, uint64_t position);
/* The same, and waits for that. */
enum order_step promises_close(struct promises *promises, uint32_t bucket, uint64_t position,
                               struct order_waiter *waiter);
/* The same for all buckets. */
enum order_step promises_close_all(struct promises *promises, uint64_t position,
                                   struct order_waiter *waiter);

/* A search for the end of the store. It begins zeroed. */
struct store_end {
    uint64_t round; /* of heads, that it waits for; 0: none yet */
    /* Once that is answered: the newest event that was acknowledged anywhere when the search began,
     * or a later one; at least POSITION_OLD_END. */
    uint64_t position;
    bool is_empty; /* no bucket has ever had an event */
};

/* Asks all leaders for their heads. It writes nothing to any log. */
enum order_step promises_heads(struct promises *promises, struct store_end *end,
                               struct order_waiter *waiter);
/* Also closes the end in all buckets: each append that begins afterwards comes behind it. */
enum order_step promises_end(struct promises *promises, struct store_end *end,
                             struct order_waiter *waiter);
