/* Which events a read of $all, $ce-, $et- or $tag- wants: those of its key that also pass the
 * client's MATCH, EVENT and TAGS. Pure. */
#pragma once

#include "proto/filter.h"
#include "proto/key.h"

/* As reader_config has them. A zeroed struct wants all events. */
struct order_filters {
    struct filter *list[2];
};

/* The key and the words are within the limits of filters. */
struct order_filters order_filters_new(const struct key *key, struct span words);
void order_filters_release(struct order_filters *filters);
/* With their clues. */
size_t order_filters_bytes(const struct order_filters *filters);
