/* Evaluates filters, queries and append conditions (docs/guides/tags.md) by brute force, as the
 * reference for the cluster simulator's oracles. Nothing here uses the evaluation of
 * proto/filter.c, which is under test. */
#pragma once

#include "tests/sim/cluster/model.h"

/* The fields of an event that a filter tests. `name` is the event type. */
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

/* Returns the event's position in the global order, which the model must know already. */
uint64_t model_position_at(const struct model *model, uint32_t partition, uint64_t sequence);

/* The sequence of the first event that violates one of a transaction's conditions, or NEVER. */
struct conflict {
    uint64_t possible; /* counts events that a lost history may have deleted */
    uint64_t certain;  /* doesn't count them */
};
/* Searches the first k events of the transaction's partition. The model must know the log and its
 * positions that far. */
struct conflict model_find_conflict(const struct model *model, const struct tx *tx, uint64_t k);

/* Prints a tag that only event i of the transaction has, so that an oracle can search the disks for
 * erased tags. */
void model_print_tag_mark(const struct tx *tx, uint32_t i, struct buf *out);
/* Finds the next such tag in *bytes, and advances *bytes. Returns its transaction, or NULL. */
struct tx *model_next_tag_mark(const struct model *model, struct span *bytes, uint32_t *ret_event);
