/* CAUGHTUP for streams and partitions; ordered.c has its own. Pure.
 *
 * Before the command is answered, each source learns where its stored events end. It replays them
 * from history, and goes live only after that end. When the last source has reached its end, the
 * subscription sends the positions that it owes, and then `caughtup`. */
#pragma once

#include "netd/subscriptions/source.h"

/* The source starts at a given position, and has to ask for its end. */
void caught_up_begin(struct source *source);
void caught_up_set_end(struct source *source, uint64_t end, uint64_t watermark);
/* The next event of a chunk that passes the filter is at this position. */
void caught_up_skip_to(struct source *source, uint64_t position);
/* The source has taken all of this chunk. False: the replica lacks events before the end. */
bool caught_up_end_chunk(struct source *source, const struct msg_events_reply *chunk);
/* Some source can go on towards its end. Until then the others read no history, or fast writers
 * could keep the window full with their events. */
bool caught_up_has_priority(const struct subscription *subscription);
/* Sends the notice if it is due and has room. */
void caught_up_tell(struct subscription *subscription);
