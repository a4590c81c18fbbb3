/* The interfaces between the files of the planner (plan.h). Each *_step function proposes its
 * file's next step in *step, or returns false if it has none. */
#pragma once

#include "archived/core/plan.h"

/* --- work.c: backoff, and steps that run side by side --- */
typedef bool work_propose_fn(struct plan *plan, struct step *step);
/* Begins the step that `propose` finds. Returns false if there is none, or if this kind of work is
 * in backoff or must wait for a running step. */
bool work_step(struct plan *plan, struct step *step, enum work work, work_propose_fn *propose);
/* Whether a deletion or a rewrite may take this object: no step of this work has it, and none has
 * failed on it. */
bool work_may_take(const struct plan *plan, enum work work, const struct listed *object);
void work_on_ended(struct plan *plan, const struct step *step, const struct step_result *result,
                   int64_t now_ms);
void work_check_invariants(const struct plan *plan);

/* --- ownership.c: which objects are of this log --- */
bool ownership_step(struct plan *plan, struct step *step);
/* Whether the archive ends in this log, and each object's owner is known. */
bool ownership_allows_writes(const struct plan *plan);
/* Returns the last entry that an object of this log has. */
uint64_t ownership_end(const struct plan *plan);
/* Returns the `after` of a new object that ends at this entry, or continues from it. An empty
 * object copies its hash chain from one that ends at idx under the current key. Without such an
 * object the result is idx - 1, so that the entry is uploaded again. */
uint64_t ownership_continue_from(const struct plan *plan, uint64_t idx);
enum archive_state ownership_state(const struct plan *plan);

/* --- maintenance.c: fewer and smaller objects --- */
bool maintenance_delete_step(struct plan *plan, struct step *step);
bool maintenance_rewrite_step(struct plan *plan, struct step *step);
/* Returns the entry after which no intact object of higher rank has this object's entries. */
uint64_t maintenance_uncovered_from(const struct listing *listing, const struct listed *object);

/* --- scrub.c: reading objects back --- */
/* Returns the pause after a read of `bytes`, for a reader with `eighths` of a bucket's budget. */
int64_t scrub_pause_ms(const struct scrub_config *config, unsigned eighths, uint64_t bytes,
                       uint64_t intervals_min);
/* Returns when the next pass needs a listing, or INT64_MAX during a pass or if the scrub is off. */
int64_t scrub_list_at_ms(const struct plan *plan);
void scrub_on_listed(struct plan *plan, const struct step *step);
bool scrub_step(struct plan *plan, struct step *step);
void scrub_on_refused(struct plan *plan, const struct step *step, int64_t now_ms);
/* Returns this log's object of highest rank that isn't known to be damaged, or NULL. */
const struct listed *scrub_newest(const struct plan *plan);

/* --- repair.c: objects that are lost or damaged --- */
/* Like listing_gapless_idx, but damaged objects count. */
uint64_t repair_listed_idx(const struct listing *listing);
/* Checks a new listing for losses before it replaces the plan's. Returns false if it must be made
 * again. */
bool repair_accepts_listing(struct plan *plan, const struct listing *listing, int64_t now_ms);
/* Copies the scrub's findings from `known` to the same object in a new listing. */
void repair_carry_over(struct listed *object, const struct listed *known);
void repair_on_listed(struct plan *plan, int64_t now_ms);
/* Records whether the object is usable, and notes new damage in plan->finding. */
void repair_on_verdict(struct plan *plan, struct listed *object, enum damage damage,
                       int64_t now_ms);
bool repair_step(struct plan *plan, struct step *step);

/* --- erasure.c: the proof that erased content has left the archive --- */
/* Notes that the archive has or has had this object, whose content may outlast it as an old
 * version. */
void erasure_on_object(struct plan *plan, const struct listed *object);
void erasure_on_listed(struct plan *plan, const struct step *step);
bool erasure_step(struct plan *plan, struct step *step);
bool erasure_unmark_step(struct plan *plan, struct step *step);
void erasure_status(const struct plan *plan, int64_t now_ms, struct plan_status *status);

/* Whether `at_ms` has come. If not, makes a waiting step end by then. */
static inline bool step_is_due(struct step *step, int64_t at_ms)
{
    if (at_ms > step->begun_ms && at_ms < step->until_ms)
        step->until_ms = at_ms;
    return at_ms <= step->begun_ms;
}

static inline bool step_propose(struct step *step, enum step_kind kind, uint64_t after,
                                uint64_t last)
{
    step->kind = kind;
    step->after = after;
    step->last = last;
    return true;
}
