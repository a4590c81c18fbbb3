/* When `sierradb append` imports a copy of a store, each event of `$deletions` becomes a
 * placeholder that deletes nothing. It takes the event's sequence and version, so the later events
 * keep theirs, and checkpoints stay valid.
 *
 * A placeholder belongs directly after the line before it in its partition. Where the partition has
 * gone on without it, as in a copy by a user who may not write it, it is left out. Pure. */
#pragma once

#include "supervisor/operator/event_line.h"

/* No stream reaches this version. A retry is recognised before its version is checked, so an append
 * with this version only asks whether the event is stored. */
#define VERSION_NEVER (UINT64_MAX - 1)

struct placeholders {
    struct partition_ends *partitions;
    uint32_t partition_count;
    uint64_t kept, left_out; /* counts of the lines of `$deletions` */
};

void placeholders_init(struct placeholders *placeholders, uint32_t partition_count);
void placeholders_release(struct placeholders *placeholders);
/* Takes EAPPEND's reply to any line that is stored. */
void placeholders_on_stored(struct placeholders *placeholders, struct span reply);

/* Finds the partition for a line of `$deletions`. Returns false, and counts the line as left out,
 * if this store has no such deletion log, or the line has no id that belongs to it. */
bool placeholders_find(struct placeholders *placeholders, const struct event_line *line,
                       uint32_t *ret_partition);
/* Whether the import is known to have reached the partition's end in this store. Until then,
 * placeholders_adapt needs the replies to all earlier lines, and the one to EPSEQ. */
bool placeholders_at_end(const struct placeholders *placeholders, uint32_t partition);
/* Whether the caller must still send EPSEQ, and pass the reply to placeholders_on_end. */
bool placeholders_need_end(const struct placeholders *placeholders, uint32_t partition);
void placeholders_on_end(struct placeholders *placeholders, uint32_t partition, struct span reply);
/* Returns the placeholder to append for the line. If the partition has gone on further, it has an
 * impossible version, so the append succeeds only as the retry of an earlier import's. */
struct event_line placeholders_adapt(const struct placeholders *placeholders, uint32_t partition,
                                     const struct event_line *line);
/* Takes the reply to a placeholder's append. Returns false after an error that may be temporary, so
 * later lines must wait. */
bool placeholders_on_reply(struct placeholders *placeholders, struct span reply);
/* Appends lines for stderr on how many placeholders were kept or left out, and what to do. */
void placeholders_print(const struct placeholders *placeholders, struct buf *out);
