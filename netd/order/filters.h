/* Builds the filters for a read of $all, $ce-, $et- or $tag-. It wants the events of its key that
 * also pass the client's MATCH, EVENT and TAGS. The module is pure. */
#pragma once

#include "proto/filter.h"
#include "proto/key.h"

/* The two filters of a reader_config. A zeroed struct wants all events. */
struct order_filters {
    struct filter *list[2];
};

/* `words` is the client's packed filter. The caller has checked it and the key against the
 * limits. */
struct order_filters order_filters_new(const struct key *key, struct span words);
void order_filters_release(struct order_filters *filters);
/* Returns the memory that the filters take, with their entries in the index of idle readers. */
size_t order_filters_bytes(const struct order_filters *filters);
