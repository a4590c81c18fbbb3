/* Ranges of events: read in chunks, written as the command wants them. */
#pragma once

#include "netd/commands/lookup.h"

/* Writes what stands before the reply's ranges: `found` of them have events. */
typedef void range_begin(struct request *request, struct buf *out, uint32_t found);
/* Writes what stands before `count` events of one range. lookup->more: it has further ones, which
 * aren't answered. */
typedef void range_head(struct request *request, struct buf *out, const struct lookup *lookup,
                        uint64_t count);

/* Sets request->filter from a list that the parser has made. */
void range_set_filter(struct request *request, struct span list);

/* Reads the request's lookups, which are ranges, each `remaining` events at most, and answers them.
 * With `begin`, ranges without events are left out; without it there is one range.
 *
 * Where request->range.whole is set, all events are answered: the reply leaves in parts if it is
 * long. Else it ends at network.reply_bytes.
 *
 * With request->filter the range is one of a partition. Then the answer may end after a second
 * without all that it could have; its lookup's range begins where the next one is to go on. In a
 * range by positions, lookup->position follows what the answer covers. */
void range_read(struct request *request, range_begin *begin, range_head *head);
