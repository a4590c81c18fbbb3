/* What `sierradb verify` demands of the positions in a bucket's log. Pure. */
#pragma once

#include "common/position.h"

/* Zeroed but for the lane, it stands at the beginning of a log. */
struct verify_positions {
    struct lane lane;
    uint64_t last;  /* the position of the last event that has one */
    uint64_t high;  /* the highest position or bound */
    uint64_t term;  /* the term of the last entry */
    uint64_t floor; /* `high` when that term began */
    /* That term's events may be those of a divided bucket, whose lane was wider
     * (bucketd/core/division.h). */
    bool inherited;
};

/* For each live entry, before its events. bound: 0 unless it is a BOUND. */
void verify_positions_on_entry(struct verify_positions *positions, uint64_t term, uint64_t bound);
/* position: 0 if the event stores none. Returns what is wrong with it; NULL: nothing. */
const char *verify_positions_on_event(struct verify_positions *positions, uint64_t position);
