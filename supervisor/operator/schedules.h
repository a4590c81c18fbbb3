/* Handles scheduled events in the lines of `sierradb tail` and `sierradb append`. An import stores
 * them without their timers, and doesn't apply XCFGSET's retention policies. So it counts the
 * streams that lose either, for a warning. The module is pure, except that it uses the time
 * zone. */
#pragma once

#include "common/buf.h"
#include "common/name_set.h"

/* Both append the fields `due` and `due_name`, or nothing if due_ms is 0 or UINT64_MAX. */
void schedules_print_json(uint64_t due_ms, struct span due_name, struct buf *out);
void schedules_print_text(uint64_t due_ms, struct span due_name, struct buf *out);

/* A zeroed struct is empty. */
struct schedules {
    struct name_set waiting;    /* the streams whose last line so far is a schedule */
    struct name_set configured; /* the streams with a retention policy, by the lines so far */
};

/* Takes each imported line in turn. `name` is its event type, and is_due says that it has `due` or
 * `due_name`. Returns false, with *error, if it has them although its type isn't $scheduled. */
bool schedules_take(struct schedules *schedules, struct span stream, struct span name, bool is_due,
                    struct buf *error);
/* Takes each line of a deletion log, where retention policies are recorded. */
void schedules_take_deletion(struct schedules *schedules, struct span name, struct span metadata);
/* Appends a warning for stderr about each of the two sets, unless it is empty. */
void schedules_warn(const struct schedules *schedules, struct buf *out);
void schedules_release(struct schedules *schedules);
