/* The index of tags. It maps a *term*, a 64-bit hash, to the ascending *positions* (offsets in
 * data.evts) of one segment's events that have it.
 *
 * An event with tags has a term for its type (`name`), and two for each tag: with and without its
 * partition key, for queries within one key and across all. An event without tags has none. Terms
 * may collide, so a position is only a candidate, and the caller must check the event. The index
 * also lists uncommitted events.
 *
 * catalog.h has the lookups in a bucket's segments and summaries. */
#pragma once

#include "bucketd/core/index/index.h"

/* The parameters of a bucket's terms, which are the same in all its segments and on all
 * replicas. */
struct term_space {
    uint64_t seed, mask;
};
struct term_space term_space_of(const struct format_salt *salt);
/* Changes a cluster's id into one whose terms have 8 bits, so that tests meet collisions often. The
 * id carries this, because all that read or write the files must agree. */
void term_space_narrow(struct uuid *cluster_id);

/* Returns the term of the tag under this key, or under any key if partition_key is NULL. */
uint64_t term_of_tag(const struct term_space *space, const struct uuid *partition_key,
                     struct span tag);
uint64_t term_of_name(const struct term_space *space, struct span name);

/* An iterator over the terms of an event. A term may come more than once. */
struct event_terms {
    const struct term_space *space;
    struct uuid partition_key;
    struct span name, rest;
    struct span tag; /* unless empty, the tag whose term with the key comes next */
    bool named;      /* The type's term was returned already, or the event has no terms. */
};
struct event_terms event_terms_begin(const struct term_space *space,
                                     const struct index_event *event);
bool event_terms_next(struct event_terms *terms, uint64_t *ret_term);

/* Adds a term to the newest event of an index in memory. This is for events whose terms are known,
 * but not their tags. */
void index_add_term(struct index *index, uint64_t term, uint32_t position);

/* A cursor over a term's positions in one index. It holds no pointer, so it survives retries after
 * ERR_AGAIN, appends (which it doesn't see) and the closing of the files. It is invalid after a
 * truncation, and once the index moves into files or is replaced (segments->sealed and
 * segments->moves count those). */
struct term_list {
    uint32_t count; /* the number of positions, at least 1 */
    uint32_t list;  /* locates the positions in the index */
    uint32_t at;    /* where the last seek has ended; UINT32_MAX before the first */
    uint32_t steps; /* positions that seeks have compared; the owner may reset it */
};

/* Returns how many different terms the segment has. 0 means that none of its events has tags. */
uint32_t index_term_count(const struct index *index);
/* Opens a cursor over the term's positions. ERR_NOTFOUND: no event of the segment has the term.
 * ERR_CORRUPT: tag.tidx is missing or corrupt, and the index must be rebuilt. ERR_AGAIN: the pager
 * must read from the disk first. */
enum err index_find_term(struct index *index, uint64_t term, struct term_list *ret_list);
/* A hint for the CPU's caches: the term will be looked up soon. */
void index_expect_term(const struct index *index, uint64_t term);
/* Returns the term with this number, below index_term_count, of an index in files. Errors as
 * above. */
enum err index_term_at(struct index *index, uint32_t number, uint64_t *ret_term,
                       struct term_list *ret_list);
/* Finds the first position at or above `from`, or backwards the last one at or below it. The search
 * takes doubling steps from where the last seek has ended, or else from the end at which the
 * direction begins. Seeks may come in any order, but short distances are cheap. Returns
 * ERR_NOTFOUND if there is none. After the other errors above, the same seek may be repeated. */
enum err index_seek_term(struct index *index, struct term_list *list, uint32_t from, bool backward,
                         uint32_t *ret_position);
/* Whether the term has this position; false on errors, too. For `verify`. */
bool index_term_has(struct index *index, uint64_t term, uint32_t position);

/* Returns ERR_NOTFOUND if none of the summary's segments has the term, and ERR_OK if one may, or if
 * the filter is corrupt. ERR_AGAIN: the pager must read from the disk first. */
enum err index_summary_find_term(struct index_summary *summary, uint64_t term);
