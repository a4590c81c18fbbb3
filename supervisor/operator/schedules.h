/* Scheduled events in the lines of `tail` and `append`. An import stores them without their
 * timers, so it counts those that were still waiting, and the streams that lose their XCFGSET.
 * Pure, but for the time zone. */
#pragma once

#include "common/buf.h"
#include "common/hash_index.h"

/* Each appends nothing unless due_ms is a time: not 0, and not UINT64_MAX. */
void schedules_print_json(uint64_t due_ms, struct span due_name, struct buf *out);
void schedules_print_text(uint64_t due_ms, struct span due_name, struct buf *out);

/* A zeroed struct is empty. */
struct schedules {
    struct hash_index waiting;    /* the streams whose last line so far is a schedule */
    struct hash_index configured; /* those with a retention, by the deletion log so far */
};

/* Takes each line in turn. is_due: it has `due` or `due_name`. False: *error says why it mustn't.
 */
bool schedules_take(struct schedules *schedules, struct span stream, struct span name, bool is_due,
                    struct buf *error);
/* Also takes each line of a deletion log. */
void schedules_take_deletion(struct schedules *schedules, struct span name, struct span metadata);
/* A line for stderr about each of the two, if there are any. */
void schedules_warn(const struct schedules *schedules, struct buf *out);
void schedules_release(struct schedules *schedules);
