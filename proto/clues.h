/* The filter index ("clues"): an index over the filters of many readers, so that a new event is
 * compared only with those that may want it. Pure.
 *
 * A clue is something without which no event passes: a tag, an event type, a literal part of a
 * pattern, a partition key or a partition. A filter may offer several kinds, and which of them is
 * rare depends on the events. So it is indexed by one kind, and moves on to the next whenever an
 * event has the clue and doesn't pass. It stays longest with the rarest. */
#pragma once

#include "common/hash_index.h"
#include "proto/filter.h"

/* Longer literal parts are cut to this. */
#define CLUE_LEN_MAX        48U
#define CLUES_ANY_PARTITION UINT32_MAX

/* An event is wanted if it passes both filters, and is in the partition. */
struct clue_wish {
    const struct filter *filters[2]; /* NULL: none. They must outlive the set */
    uint32_t partition;
};

/* One reader's entry in the index. It must not move while it is indexed. A zeroed set isn't. */
struct clue_set {
    struct clue_wish wish;
    struct clue *list;
    uint32_t count;
    uint32_t kinds, kind; /* a bit for each kind of clue that the wish offers; the kind in use */
    uint64_t look;        /* the value of clues.looks when an event last had one of its clues */
    uint64_t batch;       /* the last batch that had a wanted event */
    uint64_t found;       /* bit i % 64 is set if event i of that batch may be wanted */
};

enum clue_form {
    CLUE_TAG,
    CLUE_NAME,
    CLUE_KEY,
    CLUE_PARTITION,
    CLUE_NONE,   /* matches every event, for a wish without clues */
    CLUE_PREFIX, /* the start of a stream's name */
    CLUE_PART,   /* anywhere in a stream's name */
    CLUE_FORMS
};

/* A zeroed index is empty, and an empty one holds no memory. */
struct clues {
    struct hash_index index;
    uint32_t of_form[CLUE_FORMS];         /* counts the clues of each form */
    uint32_t of_len[2][CLUE_LEN_MAX + 1]; /* counts the prefixes [0] and parts [1] by length */
    /* The serial numbers of the current batch and event. */
    uint64_t batch, looks;
    uint64_t compared;       /* counts comparisons of an event with a wish */
    struct clue_set **found; /* the batch's matches, then the current event's candidates */
    size_t found_count, candidates_end;
    size_t sets, found_cap;
};

void clues_add(struct clues *clues, struct clue_set *set, const struct clue_wish *wish);
/* Nothing happens to a set that is in no index. */
void clues_remove(struct clues *clues, struct clue_set *set);
/* The memory that a filter's clues take at most; NULL: 0. */
size_t clues_bytes(const struct filter *filter);

/* Whether the set is in an index. */
static inline bool clues_have(const struct clue_set *set)
{
    return set->list != NULL;
}

/* Begins a batch of events. Then call clues_look for each, with its index `i` in the batch. */
void clues_begin(struct clues *clues);
void clues_look(struct clues *clues, uint64_t i, uint32_t partition,
                const struct filter_event *event);
/* Returns each set that wants an event of the batch once, and then NULL. Until then, only sets that
 * it has returned may be removed. */
struct clue_set *clues_take_found(struct clues *clues);

/* Whether the set may want event `i` of the batch. False is certain; after true, the caller must
 * still apply the filters. */
static inline bool clues_allow(const struct clues *clues, const struct clue_set *set, uint64_t i)
{
    return !clues_have(set) || (set->batch == clues->batch && (set->found >> i % 64 & 1) != 0);
}
