/* Merges the deletion log into a filtered read, forwards. The log has a reader of its own, so that
 * buckets serve each of the two from their indexes. Pure.
 *
 * A record loses its payload, which says who deleted. For a category, it names only the streams of
 * that category. So it shows nothing that the key's own permission doesn't cover. */
#pragma once

#include "netd/order/reader.h"
#include "proto/key.h"

struct deletion_merge {
    struct order_reader *events, log;
    struct order_reader *lowest; /* of the two: the last step was its step */
    struct filter *filter;
    struct buf category; /* as in a JSON string; empty: all streams */
    uint64_t log_front;  /* the log has nothing to give below this position */
    uint64_t peeked, popped;
    struct rec_stored_event record;
    struct buf metadata; /* of that record */
};

/* events: it was given this range, doesn't omit streams and keys, and outlives the merge. */
struct deletion_merge *deletion_merge_new(struct order_reader *events, struct order_range range,
                                          const struct key *key);
/* NULL: nothing. */
void deletion_merge_free(struct deletion_merge *merge);
/* These are as in reader.h. */
enum order_step deletion_merge_peek(struct deletion_merge *merge, uint64_t wanted,
                                    const struct rec_stored_event **ret_event);
void deletion_merge_pop(struct deletion_merge *merge);
uint64_t deletion_merge_from(const struct deletion_merge *merge);
