/* The facts that a rescue knows about the entries that one bucket's restored log lacks. A *gap* is
 * a place within the log at which entries are lost, and a *snapshot* is a segment's file `groups`,
 * which has the true consumer groups and timers at that segment's end. Each idx is one of the
 * restored log. */
#pragma once

#include "common/buf.h"

/* A zeroed struct describes an intact log. */
struct loss {
    uint64_t intact_position; /* No event up to here is lost, nor any of its transaction. */
    bool has_gap;
    uint64_t gap_idx; /* the last entry that stands in for a lost one, or precedes the last gap */
    /* Lost events of these partitions may have been deletions, or of any stream. The items are
     * bool, by slot, up to the last true one. */
    struct buf obscured;
    /* The last snapshot after a gap is that of this segment of the backup, and shows the state
     * after snapshot_idx. That is 0 if there is none. */
    uint64_t snapshot_segment, snapshot_idx;
    bool lacks_end;    /* Any partition's last entries may be lost without a trace. */
    bool is_truncated; /* The backup has entries beyond the restored log's end. */
};

static inline bool loss_obscures(const struct loss *loss, uint32_t slot)
{
    return slot < loss->obscured.len && loss->obscured.ptr[slot] != 0;
}

/* Returns true if a snapshot tells the state after all that is lost. */
static inline bool loss_is_bridged(const struct loss *loss)
{
    return !loss->lacks_end && loss->snapshot_idx != 0 && loss->snapshot_idx >= loss->gap_idx;
}
