/* The source of a subscription to an ordered key: a reader in the order of all events. Pure. */
#pragma once

#include "netd/subscriptions/subscription.h"

/* Returns the memory that a source with these arguments takes, without the events that it holds. */
uint64_t ordered_source_bytes(const struct subscribe_args *args);
/* Sets subscription->waiting while the start, or the end for CAUGHTUP, isn't known.
 * tail_ops.created is called when it is. */
struct ordered_source *ordered_source_new(struct subscription *subscription,
                                          const struct subscribe_args *args);
/* Accepts NULL. */
void ordered_source_free(struct ordered_source *source);
/* Pushes as many events as window and output take. */
void ordered_source_pump(struct ordered_source *source);
