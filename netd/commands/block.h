/* Reads that wait for an event where there was none (BLOCK). Meanwhile they cost nothing: the hubs
 * of their partitions wake them. Commands behind them on their connection wait, too. */
#pragma once

#include "netd/commands/command.h"

/* The request's lookups have found nothing: waits until one of them may find something, then calls
 * `again`, which looks again. expired: the time is over; it answers and ends the request. Both may
 * be called from within. */
void block_wait(struct request *request, void (*again)(struct request *request),
                void (*expired)(struct request *request));
/* The same for a request that is woken by something else, which calls block_end first. */
void block_enter(struct request *request, void (*expired)(struct request *request));
/* A read that takes so much memory may block. If not, block_refuse cancels and answers it. */
bool block_has_room(const struct request *request, uint64_t bytes);
void block_refuse(struct request *request);
/* request->expires_ms for BLOCK ms. The loop's time is that of the turn's begin, so a part of the
 * first millisecond has passed. */
static inline uint64_t block_until(const struct services *services, uint64_t ms)
{
    return ms == 0 ? 0 : services_now_ms(services) + min_u64(ms, INT64_MAX) + 1;
}
/* The time is over for one that waits. */
void block_expire(struct request *request);
/* It doesn't wait any more, if it did. */
void block_end(struct request *request);
/* Every 100 ms or more often. */
void block_tick(struct services *services, uint64_t now_ms);
