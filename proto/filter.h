/* Which events somebody wants: those of streams whose name matches one of the patterns
 * (common/glob.h), and that have one of the names. Without patterns it is any stream, without names
 * any event. The events of `$deletions` pass only by a pattern that begins with `$`, or by `*`
 * without names: they tell of all streams, and clients use their names, too. Pure.
 *
 * A query is a filter with items, and perhaps a partition key (enum filter_kind).
 *
 * It travels as a list of filter_word records; an empty list wants all events, and is no filter. */
#pragma once

#include "common/data_format.h"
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

/* It has a name or a tag. */
struct filter_item {
    const struct span *names, *tags;
    uint32_t name_count, tag_count;
};

struct filter {
    struct span packed; /* as it travels */
    uint32_t pattern_count, name_count;
    uint32_t pattern_bytes;         /* of all patterns that are more than a prefix and `*` */
    struct filter_prefix *prefixes; /* one for each pattern, sorted */

    bool has_key;
    struct uuid key;
    uint32_t item_count, item_name_count, item_tag_count; /* the words of all items together */
    struct filter_item *items;
    struct span *item_names, *item_tags; /* in the order of the items */
    const struct span **sorted_tags;     /* the entries of item_tags, by their texts */

    struct span names[];
};

/* What a filter looks at. */
struct filter_event {
    struct uuid partition_key; /* see stream_name_key */
    struct span stream, name, tags;
};
/* Of any kind of record with these fields, such as a stored_event. */
#define FILTER_EVENT(event)                                                                        \
    (&(const struct filter_event){(event)->partition_key, (event)->stream, (event)->name,          \
                                  (event)->tags})

/* ERR_INVALID: more or longer words than limits.h allows, an empty item, a word out of its place;
 * ERR_CORRUPT: no such list. An empty list gives NULL. The list is copied. */
enum err filter_new(struct span list, struct filter **ret_filter) MUST_CHECK;
/* NULL: nothing. */
void filter_free(struct filter *filter);
/* The memory that it takes; NULL: 0. */
size_t filter_bytes(const struct filter *filter);

bool filter_passes(const struct filter *filter, const struct filter_event *event);
/* The same without the rule about `$deletions`, as replicas of older versions judge. */
bool filter_fits(const struct filter *filter, const struct filter_event *event);
/* What filter_passes takes for this event, in about nanoseconds. Patterns that are made to take
 * long may take eight times as much, others take less. */
uint64_t filter_cost(const struct filter *filter, const struct filter_event *event);

static inline const struct span *filter_names(const struct filter *filter)
{
    return filter->names;
}

/* It has a key or items, which only nodes of DATA_FORMAT_TAGS understand. NULL: false. */
static inline bool filter_is_query(const struct filter *filter)
{
    return filter != NULL && (filter->has_key || filter->item_count > 0);
}
/* The same for a list as it travels. */
bool filter_list_is_query(struct span list);
/* False: it has no partition key. */
bool filter_list_key(struct span list, struct uuid *ret_key);
/* The data format that a node must know to apply it. */
static inline enum data_format filter_list_format(struct span list)
{
    return filter_list_is_query(list) ? DATA_FORMAT_TAGS : DATA_FORMAT_FILTERS;
}
/* The parts of an event that filter_passes looks at (enum event_part): who calls it must not omit
 * them. NULL: 0. */
uint64_t filter_parts(const struct filter *filter);

/* These append words to a list. Names and tags belong to the last item. */
void filter_pack_key(struct buf *list, const struct uuid *key);
void filter_pack_item(struct buf *list);
void filter_pack_item_name(struct buf *list, struct span name);
/* One word for each tag of this text (common/event_tags.h). */
void filter_pack_item_tags(struct buf *list, struct span tags);
