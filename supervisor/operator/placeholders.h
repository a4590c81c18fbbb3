/* When `sierradb append` imports a copy of a store, each event of `$deletions` becomes a
 * placeholder that deletes nothing. It takes the event's sequence and version, so the later events
 * keep theirs, and checkpoints stay valid.
 *
 * A placeholder belongs directly after the line before it in its partition. Where the partition has
 * gone on without it, as in a copy that an older version has made, it is left out. Pure. */
#pragma once

#include "supervisor/operator/event_line.h"

struct placeholders {
    struct partition_ends *partitions;
    uint32_t partition_count;
    uint64_t kept, left_out;
};

void placeholders_init(struct placeholders *placeholders, uint32_t partition_count);
void placeholders_release(struct placeholders *placeholders);
/* Takes EAPPEND's reply to any line that is stored. */
void placeholders_on_stored(struct placeholders *placeholders, struct span reply);

/* False: the line is of no deletion log that this store has, and counts as left out. */
bool placeholders_find(struct placeholders *placeholders, const struct event_line *line,
                       uint32_t *ret_partition);
/* Whether the lines have come to the partition's end. Until then, all replies to earlier lines must
 * have been taken before placeholders_adapt, and one to EPSEQ. */
bool placeholders_at_end(const struct placeholders *placeholders, uint32_t partition);
bool placeholders_need_end(const struct placeholders *placeholders, uint32_t partition);
void placeholders_on_end(struct placeholders *placeholders, uint32_t partition, struct span reply);
/* The event to append for the line. */
struct event_line placeholders_adapt(const struct placeholders *placeholders, uint32_t partition,
                                     const struct event_line *line);
/* Takes the reply to that. False: an error that may not last, so later lines must wait. */
bool placeholders_on_reply(struct placeholders *placeholders, struct span reply);
/* What the user must know: lines for stderr. */
void placeholders_print(const struct placeholders *placeholders, struct buf *out);
