/* An index over the filters of all subscriptions, so that a live event is compared only with those
 * that may want it. Pure.
 *
 * A clue is a text without which no event passes: a tag of each item if they all have one; else the
 * longest literal part of each pattern if they all have one; else each event type. */
#pragma once

#include "common/hash_index.h"
#include "proto/filter.h"

/* Longer literal parts are cut to this. */
#define CLUE_LEN_MAX 48U

/* The clues of one filter. It stays where it is until it is removed. */
struct clue_set {
    struct clue *list; /* NULL: it has none, and any event may pass */
    uint32_t count;
    uint64_t batch; /* in which one of them was last found ... */
    uint64_t found; /* ... and in which events: a bit for their index modulo 64 */
};

/* Zeroed is empty, and an empty one holds no memory. */
struct clues {
    struct hash_index index;
    uint32_t of_len[CLUE_LEN_MAX + 1]; /* how many clues of patterns have each length */
    uint64_t sets;
    uint64_t batch;
    bool is_used; /* for this batch: few filters are tried faster than they are looked up */
};

/* filter: NULL, too. */
void clues_add(struct clues *clues, struct clue_set *set, const struct filter *filter);
void clues_remove(struct clues *clues, struct clue_set *set);
/* The memory that a filter's clues take at most. */
size_t clues_bytes(const struct filter *filter);

/* A batch of events begins. Each of them is then looked at, with its index. */
void clues_begin(struct clues *clues);
void clues_look(struct clues *clues, uint64_t i, const struct filter_event *event);

/* False: the i-th event of the batch doesn't pass this filter. */
static inline bool clues_allow(const struct clues *clues, const struct clue_set *set, uint64_t i)
{
    return !clues->is_used || set->list == NULL ||
           (set->batch == clues->batch && (set->found >> i % 64 & 1) != 0);
}
