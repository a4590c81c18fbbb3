/* Tracks what this netd knows of the ends of all buckets' logs (docs/internals/replication.md
 * 5.10). The module is pure.
 *
 * A bucket shows by a later event that it can store no earlier one. Otherwise its leader is asked
 * to *close* the position. Its *promise* says that the bucket has no event in (last, closed], and
 * never will. Only positions that some bucket has reached are ever closed, so an idle store writes
 * nothing. All who wait for the same bucket share one request. */
#pragma once

#include "netd/order/base.h"

/* The bucket has no event above `last` and at or below `closed`, and never will. */
struct promise {
    uint64_t closed, last;
};

struct promises;

struct promises *promises_new(struct order_base *base);
/* No waiter may be left. */
void promises_free(struct promises *promises);

struct promise promises_get(const struct promises *promises, uint32_t bucket);
/* Returns the highest position that any bucket is known to have reached, at least
 * POSITION_OLD_END. */
uint64_t promises_highest(const struct promises *promises);
/* Reports that a replica has committed events up to `reached`. */
void promises_learn(struct promises *promises, uint32_t bucket, uint64_t reached);

/* Returns this position if the store may have reached it, or else the store's last one before it. A
 * lower result is final only after a new promises_heads.
 *
 * The store hasn't reached what is beyond its end. A single node also knows the gap between its
 * last event before its start and its first one since. The positions that a rollback of its
 * directory has dropped lie in that gap. Replicas begin their terms at any time, so a cluster has
 * no such gap. */
uint64_t promises_last_reached(const struct promises *promises, uint64_t position);
/* Returns true if that gap is unknown, or has ended since the last promises_heads. */
bool promises_need_heads(const struct promises *promises);

/* Asks the bucket to close a position of at most promises_highest. Returns true if it is closed
 * already. */
bool promises_ask(struct promises *promises, uint32_t bucket, uint64_t position);
/* Does the same, and makes the waiter wait for it. */
enum order_step promises_close(struct promises *promises, uint32_t bucket, uint64_t position,
                               struct order_waiter *waiter);
/* Does the same for all buckets. */
enum order_step promises_close_all(struct promises *promises, uint64_t position,
                                   struct order_waiter *waiter);

/* A search for the end of the store. It begins zeroed. */
struct store_end {
    uint64_t poll; /* the poll of questions that it waits for; 0: none yet */
    /* Once that poll is answered, this is at or above every event that was acknowledged anywhere
     * when the search began. It is at least POSITION_OLD_END. */
    uint64_t position;
};

/* Asks all leaders for their *heads*, the positions of their last events. That writes to no log. */
enum order_step promises_heads(struct promises *promises, struct store_end *end,
                               struct order_waiter *waiter);
/* Does the same, and closes the end in all buckets. Every append that begins afterwards comes after
 * it. */
enum order_step promises_end(struct promises *promises, struct store_end *end,
                             struct order_waiter *waiter);
