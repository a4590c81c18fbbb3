/* The conditions of a search, and the events, streams or event types that have matched them. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "proto/filter.h"

struct search_filter {
    enum find_what what;
    struct filter *wanted, *readable; /* NULL: all events */
    struct buf text;                  /* in lower case */
    uint64_t since_ms, until_ms;
    uint64_t omit, count_max, bytes_max;
    uint64_t hash_seed;

    uint64_t count;      /* of events that were found */
    struct buf found;    /* stored_event */
    uint64_t reached_ms; /* as in find_reply */
    /* The streams or the names that were met. */
    struct buf tallies, keys;
    uint32_t *cells; /* by the key's hash: its tally's number + 1; 0: empty */

    struct buf lowered, unescaped;
};

/* ERR_INVALID: the request asks what no netd asks. It is to be released after that, too. */
enum err search_filter_init(struct search_filter *filter, const struct msg_find_req *req,
                            uint64_t hash_seed) MUST_CHECK;
void search_filter_release(struct search_filter *filter);
/* The answer has no room for more. */
bool search_filter_is_full(const struct search_filter *filter);

/* Keeps or counts an event that has passed `wanted`, if the rest fits too. len: of its record.
 * Returns what that has cost, in the unit of filter_cost. */
uint64_t search_filter_add(struct search_filter *filter, const struct event_view *event,
                           uint64_t len);

/* --- with the names of a segment's events --- */
/* Some of those with this name may be wanted. */
bool search_filter_may_want(const struct search_filter *filter, const struct index_name *name);
/* It counts all events, so it can take the counts of a whole segment without reading it. */
bool search_filter_takes_counts(const struct search_filter *filter);
void search_filter_add_count(struct search_filter *filter, const struct rec_name_count *count);

/* The list of a find_reply. */
struct span search_filter_finish(struct search_filter *filter);
