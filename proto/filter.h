/* A filter selects events for a reader. Pure. An event passes if it meets all of these conditions
 * that the filter has:
 *
 *   - Its stream's name matches one of the patterns (common/glob.h).
 *   - Its type is one of the *names*.
 *   - It has the partition key.
 *   - It matches one of the *items*: it has all the item's tags, and one of its names, if any.
 *
 * A filter with a key or items is a *query*. The records of `$deletions` pass only by a pattern
 * that begins with `$`, or by `*` without names, because they reveal all streams, and applications
 * use the same event types.
 *
 * Messages carry a filter as a list of filter_word records. An empty list selects all events, and
 * yields a NULL filter, which must not be given to filter_passes or filter_cost. */
#pragma once

#include "proto/messages.h"

/* The kinds of filter_word records. */
enum filter_kind {
    FILTER_PLAIN,     /* a pattern or a name, as `is_name` says */
    FILTER_KEY,       /* the 16 bytes of a partition key; at most once */
    FILTER_ITEM,      /* begins an item; no text */
    FILTER_ITEM_NAME, /* an event type of the last item */
    FILTER_ITEM_TAG,  /* one tag of the last item */
};

/* A pattern, split after the literal prefix that all its matches begin with. */
struct filter_prefix {
    struct span text;
    struct span rest; /* the pattern from its first wildcard or escape on */
    int32_t shorter;  /* the nearest earlier prefix that this one begins with; -1: none */
};

/* One alternative of a query. It has at least one name or tag. */
struct filter_item {
    const struct span *names, *tags;
    uint32_t name_count, tag_count;
};

struct filter {
    struct span packed; /* the list of filter_word records */
    uint32_t pattern_count, name_count;
    uint32_t pattern_bytes;         /* total length of the patterns other than PREFIX* */
    struct filter_prefix *prefixes; /* one for each pattern, sorted */

    bool has_key;
    struct uuid key;
    uint32_t item_count, item_name_count, item_tag_count; /* the words of all items together */
    struct filter_item *items;
    struct span *item_names, *item_tags; /* all items' words, in the order of the items */
    const struct span **sorted_words;    /* pointers to both, sorted by text */
    struct filter_link *links;           /* one for each of both, private to filter.c */

    struct span names[];
};

/* The fields of an event that a filter tests. */
struct filter_event {
    struct uuid partition_key; /* see stream_name_key */
    struct span stream, name, tags;
};
/* Makes a filter_event from any struct with these fields, such as a stored_event. */
#define FILTER_EVENT(event)                                                                        \
    (&(const struct filter_event){(event)->partition_key, (event)->stream, (event)->name,          \
                                  (event)->tags})

/* Builds a filter from a copy of the list. Returns ERR_INVALID for more or longer words than
 * limits.h allows, an empty item, or a misplaced word, and ERR_CORRUPT if the list can't be
 * unpacked. */
enum err filter_new(struct span list, struct filter **ret_filter);
/* Builds a filter for the events of `$deletions` with these types. A NULL ends the list. */
struct filter *filter_new_of_deletions(const char *const *types);
/* Accepts NULL. */
void filter_free(struct filter *filter);
/* Returns the filter's size in memory, or 0 for NULL. */
size_t filter_bytes(const struct filter *filter);

bool filter_passes(const struct filter *filter, const struct filter_event *event);
/* Estimates the time of filter_passes for this event, in nanoseconds. Adversarial patterns may take
 * eight times as long, and ordinary ones take less. */
uint64_t filter_cost(const struct filter *filter, const struct filter_event *event);

static inline const struct span *filter_names(const struct filter *filter)
{
    return filter->names;
}

/* Whether the filter has a key or items. False for NULL. */
static inline bool filter_is_query(const struct filter *filter)
{
    return filter != NULL && (filter->has_key || filter->item_count > 0);
}
/* Like filter_is_query, for a packed list. */
bool filter_list_is_query(struct span list);
/* Finds the partition key in a packed list. Returns false if there is none. */
bool filter_list_key(struct span list, struct uuid *ret_key);
/* Returns the parts of an event (enum event_part) that filter_passes needs, so that a read must not
 * omit them. Returns 0 for NULL. */
uint64_t filter_parts(const struct filter *filter);

/* The filter_pack_ functions append words to a list. Names and tags belong to the last item. */
void filter_pack_key(struct buf *list, const struct uuid *key);
void filter_pack_item(struct buf *list);
void filter_pack_item_name(struct buf *list, struct span name);
/* Appends one word for each of the comma-separated tags (common/event_tags.h). */
void filter_pack_item_tags(struct buf *list, struct span tags);
