/* What a search wants, and what it has found. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "proto/filter.h"

struct sieve {
    enum find_what what;
    struct filter *filter, *readable; /* NULL: all events */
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
enum err sieve_init(struct sieve *sieve, const struct msg_find_req *req,
                    uint64_t hash_seed) MUST_CHECK;
void sieve_release(struct sieve *sieve);
/* The answer has no room for more. */
bool sieve_is_full(const struct sieve *sieve);

/* Keeps or counts an event that has passed `filter`, if the rest fits too. len: of its record.
 * Returns what that has cost, in the unit of filter_cost. */
uint64_t sieve_add(struct sieve *sieve, const struct event_view *event, uint64_t len);

/* --- with the names of a segment's events --- */
/* Some of those with this name may be wanted. */
bool sieve_may_want(const struct sieve *sieve, const struct index_name *name);
/* It counts all events, so it can take the counts of a whole segment without reading it. */
bool sieve_takes_counts(const struct sieve *sieve);
void sieve_add_count(struct sieve *sieve, const struct rec_name_count *count);

/* The list of a find_reply. */
struct span sieve_finish(struct sieve *sieve);
