/* What `sierradb tail` is to print: streams that are named, or that a pattern matches, and events
 * of certain names or with certain tags. A name with * ? or [ in it is a pattern (common/glob.h),
 * unless each of these has a backslash before it. $all, $ce-, $et- and $tag- are filters. */
#pragma once

#include "common/buf.h"
#include "supervisor/operator/options.h"

struct selection {
    /* No pattern is given: the streams, as commands name them. Else the filter names them. */
    char **streams;
    uint32_t streams_count;
    const char *key;  /* such a key, if it stands alone: a user may have permission only for it */
    bool of_all;      /* all events are looked at */
    bool needs_order; /* it begins at a position: --after, --since */
    struct buf tags;  /* an event must have all of them */
    /* MATCH, EVENT and TAGS as they stand at the end of a command; filter_words: how many
     * arguments. Commands for named streams take no TAGS. */
    struct buf filter;
    unsigned filter_words;
    const struct options *options;
};

/* False: a message went to stderr. Release *ret_selection in any case. */
bool selection_make(const struct options *options, struct selection *ret_selection);
/* To stderr. advice: as proto/mismatch.h returns it. */
void selection_warn(const char *text, const char *advice);
/* Warns of --event and --tag values that probably match nothing. */
void selection_warn_of_filters(const struct options *options);
void selection_release(struct selection *selection);
/* Whether events of this type and with these tags are wanted. */
bool selection_has_event(const struct selection *selection, struct span name, struct span tags);
/* A stream of exactly this name wouldn't be followed, because the name is a pattern that doesn't
 * match itself: sensor[3]. */
bool selection_misses(const char *name);
/* Appends the name, escaped so that it means exactly that stream: sensor\[3]. */
void selection_escape(const char *name, struct buf *out);
/* For people: "cart-*, order-17". */
void selection_print(const struct selection *selection, struct buf *out);
