/* Evaluates filters, queries and append conditions (docs/guides/tags.md) by brute force, as the
 * reference for the cluster simulator's oracles. Nothing here uses the evaluation of
 * proto/filter.c, which is under test. */
#pragma once

#include "tests/sim/cluster/model.h"

/* What a filter looks at. */
struct event_facts {
    struct uuid key;
    struct span stream, name, tags;
};

struct event_facts facts_of_stored(const struct rec_stored_event *event);
struct event_facts facts_of_sent(const struct model *model, const struct tx *tx, uint32_t i);
/* The same event without its content. */
struct event_facts facts_emptied(struct event_facts facts);
/* A NULL filter passes all. */
bool facts_pass(struct event_facts facts, const struct filter *filter);
bool facts_have_tag(struct event_facts facts, struct span tag);

/* The event's position must have been seen. */
uint64_t model_position_at(const struct model *model, uint32_t partition, uint64_t sequence);

/* The first event that refuses a transaction by one of its conditions, where its partition holds k
 * events; NEVER: none does. The log and its positions must be known that far. */
struct conflict {
    uint64_t possible; /* perhaps one whose content a lost history has deleted */
    uint64_t certain;
};
struct conflict model_find_conflict(const struct model *model, const struct tx *tx, uint64_t k);

/* A tag that only this event has, to be found on disks. See model_write_mark. */
void model_print_tag_mark(const struct tx *tx, uint32_t i, struct buf *out);
struct tx *model_next_tag_mark(const struct model *model, struct span *bytes, uint32_t *ret_event);
