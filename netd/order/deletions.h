/* Merges the deletion log, the streams `$deletions`, into a filtered forward read of the global
 * order. The log has a reader of its own, so that buckets can serve each of the two from their
 * indexes. The module is pure.
 *
 * A record of the log loses its payload, which says who deleted. For a category, it names only the
 * streams of that category. So it shows nothing that the key's own permission doesn't cover. */
#pragma once

#include "netd/order/reader.h"
#include "proto/key.h"

struct deletion_merge {
    struct order_reader *events, log;
    struct order_reader *lowest; /* the reader whose step was returned last */
    struct filter *filter;
    struct buf category;     /* empty: all streams */
    uint64_t log_next;       /* The log has no record to deliver below this position. */
    uint64_t peeked, popped; /* the position last peeked; 1 + the one last popped */
    struct rec_stored_event record;
    struct buf metadata; /* the filtered metadata of that record */
};

/* `events` is a reader for this range. It must not omit streams or keys, and must outlive the
 * merge. */
struct deletion_merge *deletion_merge_new(struct order_reader *events, struct order_range range,
                                          const struct key *key);
/* Accepts NULL. */
void deletion_merge_free(struct deletion_merge *merge);
/* The next three functions work as reader_peek, reader_pop and reader_from do. */
enum order_step deletion_merge_peek(struct deletion_merge *merge, uint64_t wanted,
                                    const struct rec_stored_event **ret_event);
void deletion_merge_pop(struct deletion_merge *merge);
uint64_t deletion_merge_from(const struct deletion_merge *merge);
