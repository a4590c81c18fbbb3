/* Builds one filter from the key, and one from `words`, the client's packed options. One filter
 * can't say "this category and that pattern", so an event must pass both.
 *
 * Buckets apply the first filter, and netd the second, so their order affects only speed. The first
 * is the one that the buckets' index of tags can serve, or else the key's. If only one is needed,
 * it is the first, and the second is NULL. */
#include "netd/order/filters.h"

#include "common/assert.h"
#include "proto/clues.h"

struct order_filters order_filters_new(const struct key *key, struct span words)
{
    struct order_filters filters = {0};
    struct buf of_key = {0};
    key_pack_filter(key, &of_key);
    const bool words_first = of_key.len == 0 || (filter_list_is_query(words) && !key_is_tag(key));
    enum err err = filter_new(buf_span(&of_key), &filters.list[words_first]);
    ASSERT(err == ERR_OK);
    err = filter_new(words, &filters.list[!words_first]);
    ASSERT(err == ERR_OK);
    buf_release(&of_key);
    return filters;
}

void order_filters_release(struct order_filters *filters)
{
    filter_free(filters->list[0]);
    filter_free(filters->list[1]);
    *filters = (struct order_filters){0};
}

size_t order_filters_bytes(const struct order_filters *filters)
{
    return filter_bytes(filters->list[0]) + filter_bytes(filters->list[1]) +
           max_u64(clues_bytes(filters->list[0]), clues_bytes(filters->list[1]));
}
