/* The conditions of a search through all events, and the events, streams or event types that have
 * matched them. The caller's reader applies `wanted`. This module then tests the time, the user's
 * permissions (`readable`) and the text, and collects the matches up to the limits of one reply. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "proto/filter.h"

struct search_filter {
    enum find_what what;
    struct filter *wanted, *readable; /* NULL lets all events pass. */
    struct buf text;                  /* the text to find, in lower case */
    uint64_t since_ms, until_ms;
    uint64_t omit, count_max, bytes_max;
    uint64_t hash_seed;

    uint64_t count;      /* how many events were found */
    struct buf found;    /* stored_event */
    uint64_t reached_ms; /* the time of the last event that was looked at */
    /* The streams or the names that were met. */
    struct buf tallies, keys;
    uint32_t *cells; /* a hash table of the tallies: a tally's number + 1, or 0 */

    struct buf lowered, unescaped;
};

/* Returns ERR_INVALID for a request that no netd sends. The filter must be released even then. */
enum err search_filter_init(struct search_filter *filter, const struct msg_find_req *req,
                            uint64_t hash_seed);
void search_filter_release(struct search_filter *filter);
/* Whether the answer has no room for more. */
bool search_filter_is_full(const struct search_filter *filter);

/* Keeps or counts an event that has passed `wanted`, if it meets the other conditions too. `len` is
 * the length of its record. Returns the cost of the check, in the unit of filter_cost. */
uint64_t search_filter_add(struct search_filter *filter, const struct event_view *event,
                           uint64_t len);

/* --- with the names of a segment's events --- */
/* Whether some of the segment's events with this name may be wanted. */
bool search_filter_may_want(const struct search_filter *filter, const struct index_name *name);
/* Whether the search counts all events by name, so that it can take a segment's counts without
 * reading it. */
bool search_filter_takes_counts(const struct search_filter *filter);
void search_filter_add_count(struct search_filter *filter, const struct rec_name_count *count);

/* Returns the list for a find_reply. */
struct span search_filter_finish(struct search_filter *filter);
