/* Turns the arguments of `sierradb tail` into a list of streams, or a filter over all events.
 * Either may be narrowed by event types and tags. A name with * ? or [ in it is a pattern
 * (common/glob.h), unless each of these has a backslash before it. The *ordered keys* $all, $ce-,
 * $et- and $tag- become filters. */
#pragma once

#include "common/buf.h"
#include "supervisor/operator/options.h"

struct selection {
    /* The streams, as commands name them. With of_all there are none, and `filter` selects. */
    char **streams;
    uint32_t streams_count;
    const char *key;  /* the ordered key, if given alone: a user may have permission only for it */
    bool of_all;      /* the selection is a filter over all events */
    bool needs_order; /* --after or --since needs the global order */
    struct buf tags;  /* comma-separated tags, all of which an event must have */
    /* The clauses MATCH, EVENT and TAGS in RESP, for the end of a command. filter_words is their
     * number of arguments. Commands for named streams take no TAGS. */
    struct buf filter;
    unsigned filter_words;
    const struct options *options;
};

/* Returns false after a message to stderr. Release *ret_selection in any case. */
bool selection_make(const struct options *options, struct selection *ret_selection);
/* Warns on stderr that `text` probably matches no event, unless `advice` (proto/mismatch.h) is
 * NULL. */
void selection_warn(const char *text, const char *advice);
/* Warns of --event and --tag values that probably match nothing. */
void selection_warn_of_filters(const struct options *options);
void selection_release(struct selection *selection);
/* Whether events of this type and with these tags are wanted. */
bool selection_has_event(const struct selection *selection, struct span name, struct span tags);
/* Whether the name is a pattern that doesn't match itself, such as sensor[3], and so would miss the
 * stream of exactly that name. */
bool selection_misses(const char *name);
/* Appends the name, escaped so that it means exactly that stream: sensor\[3]. */
void selection_escape(const char *name, struct buf *out);
/* Appends a description for messages, such as "cart-*, order-17". */
void selection_print(const struct selection *selection, struct buf *out);
