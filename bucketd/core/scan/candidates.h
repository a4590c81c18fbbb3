/* Where in the log an event may match one of a filter's items, by the indexes alone.
 *
 * An item with tags is an intersection of lists of offsets (index/terms.h): one for each tag, and
 * the union of its names' lists. An item without tags may match wherever name.nidx has its names.
 * Tables of terms (tables/tables.h) lead to the segments with an item's tags, and summaries rule
 * out groups of the other segments. A candidate proves nothing: the event decides. */
#pragma once

#include "bucketd/core/scan/scan.h"
#include "proto/filter.h"

/* Zeroed is valid. Its memory is reused from one search to the next. */
struct candidates {
    const struct filter *filter;
    bool reverse;
    uint64_t read_cost; /* of each read of a file, in the unit of filter_cost */
    struct buf items, terms;

    /* These outlast a wait for the disk, and are void when the segments have moved again. */
    uint64_t moves;
    bool has_gap, has_bound;
    struct log_place gap_from, gap_to; /* nothing matches from the one up to before the other */
    struct log_place bound;            /* nothing at or beyond it is wanted */

    bool has_lists; /* the items have learnt something of the part of gap_to, in this step */
};

struct candidate_search {
    struct log_place place; /* where it begins; afterwards the first that isn't ruled out */
    bool stays_in_part;
    uint64_t cost_max; /* beyond it, the search ends wherever it is */
    uint64_t cost;     /* grows by what it has taken, beside reads; also after an error */
    bool is_exhausted; /* set: all is ruled out, up to the bound or the end of the log */
    bool is_event;     /* set: a table says that an event begins exactly at the place */
};

/* The filter has items, and is borrowed. */
void candidates_begin(struct scans *scans, struct candidates *candidates,
                      const struct filter *filter, bool reverse, uint64_t read_cost);
void candidates_release(struct candidates *candidates);
/* Forgets what it knows of the indexes, which may have changed. */
static inline void candidates_restart(struct candidates *candidates)
{
    candidates->has_lists = false;
}
static inline void candidates_set_bound(struct candidates *candidates, struct log_place bound)
{
    candidates->has_bound = true;
    candidates->bound = bound;
}

/* It never crosses a damaged stretch of the log. ERR_AGAIN. ERR_CHANGED: an index was rebuilt, so
 * parts may have moved. Otherwise the errors of source.h. */
enum err candidates_find(struct scans *scans, struct candidates *candidates,
                         struct candidate_search *search) MUST_CHECK;
