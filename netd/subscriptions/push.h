/* What a subscription sends to its client, as RESP. Pure. */
#pragma once

#include "netd/subscriptions/subscription.h"

struct live_event;

/* count: of the client's subscriptions. */
void push_subscribed(const struct subscription *subscription, struct buf *out, uint64_t count);
/* Where a source goes on: a stream, or the partition if that is NULL. False: there is no room. */
bool push_position(const struct subscription *subscription, const struct span *stream,
                   uint32_t partition, uint64_t next);
/* The same in the order of all events. */
bool push_ordered_position(const struct subscription *subscription, struct span key, uint64_t next);
/* Takes no cursor, and clears `owes_caught_up`. False: the client's buffer has no room. */
bool push_caught_up(struct subscription *subscription);
/* Takes the next cursor. False: the window or the client's buffer has no room. */
bool push_event(struct subscription *subscription, struct live_event *event);
