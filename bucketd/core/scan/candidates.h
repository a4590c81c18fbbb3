/* Finds the places in the log where an event may match a query, by the indexes alone. A query is a
 * list of items, of which one must match. An item demands all of its tags, and one of its names
 * (event types) if it has any.
 *
 * An item with tags is an intersection of lists of offsets (index/terms.h): one for each tag, and
 * the union of its names' lists. An item without tags may match wherever the index of names has one
 * of its names.
 *
 * No matching event is ever skipped. But a candidate proves nothing: the event itself decides. */
#pragma once

#include "bucketd/core/scan/scan.h"
#include "common/merge.h"
#include "proto/filter.h"

/* A zeroed struct is valid. Its memory is reused from one search to the next. */
struct candidates {
    const struct filter *filter;
    bool reverse;
    uint64_t read_cost;      /* the cost of each read of a file, in the unit of filter_cost */
    struct buf items, terms; /* struct item, struct term */

    /* The next fields survive a wait for the disk. They are valid while segments->moves equals
     * `moves`. */
    uint64_t moves;
    bool has_gap, has_bound;
    /* No event matches from gap_from up to, but not at, gap_to. */
    struct log_place gap_from, gap_to;
    struct log_place bound; /* No event at or beyond this place is wanted. */

    bool has_lists;     /* The next two fields are for the part of gap_to, in this step. */
    uint32_t begun;     /* The search has looked at the items below this one. */
    struct merge heads; /* the items that may have further candidates, by their heads */
};

struct candidate_search {
    struct log_place place; /* the place to begin at; afterwards, the first that isn't ruled out */
    bool stays_in_part;     /* The search must not leave the part in which it begins. */
    uint64_t cost_max;      /* The search stops wherever it is once it has cost this much. */
    uint64_t cost;          /* The search adds its cost without reads, even after an error. */
    bool is_exhausted; /* out: everything is ruled out, up to the bound or the end of the log */
    bool is_event;     /* out: a table says that an event begins exactly at `place` */
};

/* The filter must have items, and is borrowed. */
void candidates_begin(struct scans *scans, struct candidates *candidates,
                      const struct filter *filter, bool reverse, uint64_t read_cost);
void candidates_release(struct candidates *candidates);
/* Forgets the open lists, because the indexes may have changed. */
static inline void candidates_restart(struct candidates *candidates)
{
    candidates->has_lists = false;
}
static inline void candidates_set_bound(struct candidates *candidates, struct log_place bound)
{
    candidates->has_bound = true;
    candidates->bound = bound;
}

/* Moves search->place to the next candidate. It never crosses a corrupt stretch of the log.
 * ERR_CHANGED: an index was rebuilt, so parts may have moved. The other errors are those of
 * source.h. */
enum err candidates_find(struct scans *scans, struct candidates *candidates,
                         struct candidate_search *search);
