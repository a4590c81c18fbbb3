/* The pushes that a subscription sends to its client. Pure. */
#pragma once

#include "netd/subscriptions/subscription.h"

struct live_event;

/* `count` is the number of the client's subscriptions. */
void push_subscribed(const struct subscription *subscription, struct buf *out, uint64_t count);
/* Tells where a source goes on: a stream, or the partition if `stream` is NULL. Returns false if
 * there is no room. */
bool push_position(const struct subscription *subscription, const struct span *stream,
                   uint32_t partition, uint64_t next);
/* Like push_position, for a key in the global order. */
bool push_ordered_position(const struct subscription *subscription, struct span key, uint64_t next);
/* Takes no cursor, and clears `owes_caught_up`. Returns false if the client's output has no
 * room. */
bool push_caught_up(struct subscription *subscription);
/* Takes the next cursor. Returns false if the window or the client's output has no room. */
bool push_event(struct subscription *subscription, struct live_event *event);
