/* CAUGHTUP for streams and partitions; ordered.c has its own. Pure.
 *
 * Before the command is answered, each source learns where its stored events end. It replays them
 * from history, and goes live only after that end. When the last source has reached its end, the
 * subscription sends the positions that it owes, and then `caughtup`. */
#pragma once

#include "netd/subscriptions/source.h"

/* Marks a source that starts at a given position, and still has to ask for its end. */
void caught_up_begin(struct source *source);
void caught_up_set_end(struct source *source, uint64_t end, uint64_t watermark);
/* Moves a replaying source to the position of its chunk's next event that passes the filter. */
void caught_up_skip_to(struct source *source, uint64_t position);
/* The source has taken all of this chunk. Returns false if the replica lacks events before the
 * end. */
bool caught_up_end_chunk(struct source *source, const struct msg_events_reply *chunk);
/* Whether some source can go on towards its end. While one can, the finished ones read no history,
 * or fast writers could keep the window full with their events. */
bool caught_up_has_priority(const struct subscription *subscription);
/* Sends the notice if it is due and has room. */
void caught_up_tell(struct subscription *subscription);
