/* Which events somebody wants: those of streams whose name matches one of the patterns
 * (common/glob.h), and that have one of the names. Without patterns it is any stream, without names
 * any event. The events of `$deletions` pass only by a pattern that begins with `$`, or by `*`
 * without names: they tell of all streams, and clients use their names, too. Pure.
 *
 * It travels as a list of filter_word records; an empty list wants all events, and is no filter. */
#pragma once

#include "proto/messages.h"

/* What a filter_word is. An event must pass the plain words, have the key if there is one, and
 * match one of the items if there are any: have one of the item's names, if any, and all of its
 * tags. */
enum filter_kind {
    FILTER_PLAIN,     /* a pattern or a name, as `is_name` says */
    FILTER_KEY,       /* the 16 bytes of a partition key; at most once */
    FILTER_ITEM,      /* begins an item; no text */
    FILTER_ITEM_NAME, /* of the last item */
    FILTER_ITEM_TAG,  /* of the last item; one tag */
};

/* A pattern, by the text that all its matches begin with. */
struct filter_prefix {
    struct span text;
    struct span rest; /* of the pattern */
    int32_t shorter;  /* the nearest earlier prefix that this one begins with; -1: none */
};

struct filter {
    struct span packed; /* as it travels */
    uint32_t pattern_count, name_count;
    uint32_t pattern_bytes;         /* of all patterns that are more than a prefix and `*` */
    struct filter_prefix *prefixes; /* one for each pattern, sorted */
    struct span names[];
};

/* ERR_INVALID: more or longer words than limits.h allows; ERR_CORRUPT: no such list. An empty list
 * gives NULL. The list is copied. */
enum err filter_new(struct span list, struct filter **ret_filter) MUST_CHECK;
/* NULL: nothing. */
void filter_free(struct filter *filter);
/* The memory that it takes; NULL: 0. */
size_t filter_bytes(const struct filter *filter);

bool filter_passes(const struct filter *filter, struct span stream, struct span name);
/* The same without the rule about `$deletions`, as replicas of older versions judge. */
bool filter_fits(const struct filter *filter, struct span stream, struct span name);
/* What filter_passes takes for this stream, in about nanoseconds. Patterns that are made to take
 * long may take eight times as much, others take less. */
uint64_t filter_cost(const struct filter *filter, struct span stream);

static inline const struct span *filter_names(const struct filter *filter)
{
    return filter->names;
}
