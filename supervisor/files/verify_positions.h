/* Checks the positions in a bucket's log, for `sierradb verify`. The module is pure.
 *
 * verify_positions.c lists the rules. */
#pragma once

#include "common/position.h"

/* The state of the check. At the start of a log, all but `lane` is zero. */
struct verify_positions {
    struct lane lane;
    uint64_t last;  /* the position of the last event that has one */
    uint64_t high;  /* the highest position or bound */
    uint64_t term;  /* the term of the last entry */
    uint64_t floor; /* `high` when that term began; 0 if a bound marks its events as inherited */
    /* The term's events may come from a divided bucket (bucketd/core/division.h). Its lane was
     * wider, so the lane isn't checked. */
    bool inherited;
};

/* Takes each entry that wasn't truncated, before its events. `bound` is the position of an
 * ENTRY_BOUND, and otherwise 0. */
void verify_positions_on_entry(struct verify_positions *positions, uint64_t term, uint64_t bound);
/* Takes an event's position, or 0 if it stores none. Returns what is wrong with it, or NULL. */
const char *verify_positions_on_event(struct verify_positions *positions, uint64_t position);
