/* Reads all that is intact of a log whose segments may be corrupt or missing: its *remnants*. These
 * include each *stray*, a single intact record within a corrupt batch. */
#pragma once

#include "bucketd/core/log/event.h"

struct remnants {
    struct disk *disk; /* the bucket's directory, which is only read */
    const struct wal_config *config;
    uint64_t segments;
};

/* Each callback may be NULL. An error of one ends the walk. */
struct remnants_visitor {
    void *ctx;
    /* Begins a segment whose checkpoint is intact. Its begun_ms is 0 if its header is corrupt. */
    enum err (*on_segment)(void *ctx, const struct segment_header *header,
                           const struct checkpoint *checkpoint, const uint64_t *next_seq,
                           bool follows_gap);
    /* Gets the entries that weren't truncated, in their order. Among them are the entries without
     * events that are intact within a corrupt batch. Those have no idx or chain, and each counts as
     * following a gap. */
    enum err (*on_entry)(void *ctx, const struct wal_entry *entry, bool follows_gap);
    /* Gets an event that is intact within a corrupt batch. It may have been truncated, and a later
     * event may then have its sequence. */
    void (*on_stray_event)(void *ctx, uint64_t segment, struct span record);
};

/* The errors are those of the callbacks, and ERR_IO. */
enum err remnants_walk(const struct remnants *remnants, const struct remnants_visitor *visitor);

/* Takes the next event off the records of a transaction. Returns false at their end. */
static inline bool remnants_next_event(struct span *records, struct event_read *ret_event)
{
    if (!event_read(*records, ret_event))
        return false;
    *records = span_of(records->ptr + ret_event->len, records->len - ret_event->len);
    return true;
}
