/* Keeps one bucket's archived objects few and small. No other part of the planner deletes one.
 * Compaction removes content from the log's entries, so an older object may have more than the log.
 *
 * The first of these that has something to do goes next:
 *
 * 1. Delete an object whose entries are all in objects of higher rank: its cover. It goes at once
 *    if both have the log's content. Otherwise a restore can use it to undo a deletion of events,
 *    so it stays until its cover is undo_ms old. It also stays that long while it is itself in the
 *    cover of a lower object (shields_another), whose wait would otherwise begin anew.
 * 2. Compare overlapping objects with the log, which tells step 1 whether they have its content.
 * 3. Merge a run of small adjacent objects: upload their entries as one object of the next level.
 * 4. Compare the objects whose entries compaction may have changed.
 * 5. Replace an object that has erased content, or that has shrunk by a quarter.
 * 6. Replace an object that has an old key, so that this key can be retired.
 *
 * Merges and replacements read the log, never the archive. They only add an object of higher rank,
 * and leave the deleting to step 1. Each step skips the objects that are in use by a running step,
 * or in backoff (work.c). The archive has all that was committed by plan->current_ms, which is 0
 * while unknown.
 *
 * Invariants, which assert_deletable checks before each deletion:
 * 1. Only objects of this log are deleted, and only intact ones count as a cover.
 * 2. A restore would take no entry from a deleted object.
 * 3. The object with the latest cut stays. An empty object takes over that cut first.
 *
 * A cover may lack the content of a prepare of a two-phase commit, while the entry that settles it
 * is still to be shipped. That entry was committed before the cover was stored. So an object with
 * other content also stays until the archive has all that was committed by then. */
#include "archived/core/internal.h"

#define LEVEL_MAX 2U
/* A run of small objects that can't grow any more is merged once it has the usual count divided by
 * this. */
#define CLOSED_RUN_SHARE 10U

/* The conditions for an object to count towards a cover. */
struct cover {
    int64_t stored_by_ms;
    bool is_same;
};

/* Adjacent objects of one level. */
struct run {
    uint64_t after, last, level, count, size;
};

static bool is_obsolete(const struct plan *plan, const struct listed *object, struct step *step);
static bool shields_another(const struct listing *listing, const struct listed *object);
static void assert_deletable(const struct plan *plan, const struct listed *object);
static bool compare_step(const struct plan *plan, struct step *step, uint64_t below_idx);
static bool merge_step(const struct plan *plan, struct step *step);
static bool replace_step(const struct plan *plan, struct step *step);
static bool rekey_step(const struct plan *plan, struct step *step);
static uint64_t cover_end(const struct listing *listing, const struct listed *object,
                          struct cover cover);

static const struct cover any = {.stored_by_ms = INT64_MAX};

static bool has_own_entries(const struct listed *object)
{
    return object->owner == OWNER_THIS_LOG && !object_is_empty(&object->name);
}

static bool overlaps(const struct listing *listing, size_t i)
{
    const struct object_name *name = &listing_at(listing, i)->name;
    return (i > 0 && listing_at(listing, i - 1)->reach > name->after) ||
           (i + 1 < listing_count(listing) && listing_at(listing, i + 1)->name.after < name->last);
}

/* Comparisons come before replacements, so that both read the log from front to back. */
bool maintenance_rewrite_step(struct plan *plan, struct step *step)
{
    const uint64_t changed_idx = max_u64(plan->log.erased_idx, plan->log.rewritten_idx);
    return compare_step(plan, step, 0) || (!plan->rewrites_wait && merge_step(plan, step)) ||
           compare_step(plan, step, changed_idx) ||
           (!plan->rewrites_wait && (replace_step(plan, step) || rekey_step(plan, step)));
}

/* --- Deleting --- */

bool maintenance_delete_step(struct plan *plan, struct step *step)
{
    const struct listing *listing = &plan->listing;
    const struct listed *latest = listing_latest_cut(listing, UINT64_MAX);
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        if (object->owner != OWNER_THIS_LOG || !work_may_take(plan, WORK_DELETE, object) ||
            (object_is_empty(name) ? object == latest
                                   : !overlaps(listing, i) || !is_obsolete(plan, object, step)))
            continue;
        step->object = *name;
        if (object == latest) /* an empty object takes over its cut */
            return step_propose(step, STEP_WRITE, ownership_continue_from(plan, name->last),
                                name->last);
        assert_deletable(plan, object);
        return step_propose(step, STEP_DELETE, name->after, name->last);
    }
    return false;
}

/* Whether the object's cover allows its deletion now. If the cover only has to age, makes a waiting
 * step end by then. */
static bool is_obsolete(const struct plan *plan, const struct listed *object, struct step *step)
{
    const struct listing *listing = &plan->listing;
    const uint64_t last = object->name.last;
    const int64_t undo_ms = (int64_t)plan->config.undo_ms;
    if (cover_end(listing, object, any) < last)
        return false;
    if (object->content == CONTENT_SAME && !shields_another(listing, object) &&
        cover_end(listing, object, (struct cover){INT64_MAX, .is_same = true}) >= last)
        return true;
    struct cover aged = {.stored_by_ms = step->begun_ms - undo_ms};
    if (plan->current_ms < aged.stored_by_ms)
        aged.stored_by_ms = plan->current_ms;
    if (plan->current_ms != 0 && cover_end(listing, object, aged) >= last)
        return true;
    const size_t end = listing_first_from(listing, last);
    for (size_t i = listing_first_reaching(listing, object->name.after); i < end; i++)
        (void)step_is_due(step, listing_at(listing, i)->stored_ms + undo_ms);
    return false;
}

/* Whether a lower object waits for this one to age. Replacing this one by a merge would restart
 * that time. */
static bool shields_another(const struct listing *listing, const struct listed *object)
{
    const size_t end = listing_first_from(listing, object->name.last);
    for (size_t i = listing_first_reaching(listing, object->name.after); i < end; i++) {
        const struct listed *lower = listing_at(listing, i);
        if (has_own_entries(lower) && lower->name.last > object->name.after &&
            object_outranks(&object->name, &lower->name) &&
            cover_end(listing, lower, any) >= lower->name.last)
            return true;
    }
    return false;
}

/* Repeats the decision by other means: with the functions by which a restore chooses.
 * listing_choose skips the objects that are known to be damaged, so the cover counts as intact. */
static void assert_deletable(const struct plan *plan, const struct listed *object)
{
    const struct listing *listing = &plan->listing;
    ASSERT(plan->state == PLAN_JOINED && object->owner == OWNER_THIS_LOG);
    ASSERT(object != listing_latest_cut(listing, UINT64_MAX));
    for (uint64_t idx = object->name.after, last = 0; idx < object->name.last; idx = last) {
        const struct listed *chosen = listing_choose(listing, idx, &last);
        ASSERT(chosen != NULL && chosen->owner == OWNER_THIS_LOG &&
               object_outranks(&chosen->name, &object->name));
    }
}

/* Returns the entry up to which higher intact objects of this log have the object's entries. */
static uint64_t cover_end(const struct listing *listing, const struct listed *object,
                          struct cover cover)
{
    uint64_t idx = object->name.after;
    for (size_t i = listing_first_reaching(listing, idx);
         i < listing_count(listing) && idx < object->name.last; i++) {
        const struct listed *other = listing_at(listing, i);
        if (other->name.after > idx)
            break;
        if (other->owner == OWNER_THIS_LOG && other->damage == DAMAGE_NONE &&
            object_outranks(&other->name, &object->name) &&
            other->stored_ms <= cover.stored_by_ms &&
            (!cover.is_same || other->content == CONTENT_SAME))
            idx = max_u64(idx, other->name.last);
    }
    return idx;
}

/* Returns the entry after which no higher object has this one's entries. */
static uint64_t uncovered_from(const struct listing *listing, size_t i)
{
    const struct listed *object = listing_at(listing, i);
    return overlaps(listing, i) ? cover_end(listing, object, any) : object->name.after;
}

uint64_t maintenance_uncovered_from(const struct listing *listing, const struct listed *object)
{
    return uncovered_from(listing, (size_t)(object - listing_at(listing, 0)));
}

void plan_on_deleted(struct plan *plan, const struct step *step)
{
    const struct listed *object = listing_find(&plan->listing, &step->object);
    /* Only a listing proves that erased content has gone. */
    if (object != NULL && listed_clean_idx(object) < plan->listed_erased_idx)
        plan->listed_erased_idx = 0;
    if (object != NULL)
        erasure_on_object(plan, object);
    listing_remove(&plan->listing, &step->object);
}

/* --- Comparing and replacing --- */

/* Compares the objects that overlap, or that begin below this entry. */
static bool compare_step(const struct plan *plan, struct step *step, uint64_t below_idx)
{
    const struct listing *listing = &plan->listing;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        if (has_own_entries(object) && object->content == CONTENT_UNKNOWN &&
            (object->name.after < below_idx || overlaps(listing, i)) &&
            work_may_take(plan, WORK_REWRITE, object)) {
            step->object = object->name;
            step->key_id = object->name.key_id;
            return step_propose(step, STEP_COMPARE, object->name.after, object->name.last);
        }
    }
    return false;
}

void plan_on_compared(struct plan *plan, const struct step *step, const struct reading *reading)
{
    struct listed *object = listing_find(&plan->listing, &step->object);
    const struct object_name *local = &reading->name;
    if (object == NULL || plan->running[step->slot].is_outdated)
        return;
    const bool is_same = local->size == object->name.size &&
                         memcmp(local->hash, object->name.hash, sizeof local->hash) == 0;
    object->content = is_same ? CONTENT_SAME : CONTENT_DIFFERS;
    object->local_size = local->size;
    if (is_same)
        object->clean_idx = max_u64(object->clean_idx, plan->log.erased_idx);
}

static bool replace_step(const struct plan *plan, struct step *step)
{
    const struct listing *listing = &plan->listing;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        if (!has_own_entries(object) || object->content != CONTENT_DIFFERS ||
            !work_may_take(plan, WORK_REWRITE, object))
            continue;
        const bool has_shrunk = object->local_size <= name->size - (name->size / 4);
        const uint64_t after = uncovered_from(listing, i);
        if (after < name->last && (has_shrunk || listed_clean_idx(object) < plan->log.erased_idx)) {
            step->level = name->level;
            return step_propose(step, STEP_WRITE, after, name->last);
        }
    }
    return false;
}

/* An empty object stays only for its cut, which any new one with the same end takes over. */
static bool rekey_step(const struct plan *plan, struct step *step)
{
    const struct listing *listing = &plan->listing;
    for (size_t i = 0; i < listing_count(listing) && plan->config.old_key_ids.len > 0; i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        if (object->owner != OWNER_THIS_LOG || name->key_id == plan->config.key_id ||
            !work_may_take(plan, WORK_REWRITE, object))
            continue;
        const uint64_t after = object_is_empty(name) ? name->last - 1 : uncovered_from(listing, i);
        if (object_is_empty(name) ? object == listing_latest_cut(listing, UINT64_MAX)
                                  : after < name->last) {
            step->level = name->level;
            return step_propose(step, STEP_WRITE, after, name->last);
        }
    }
    return false;
}

/* --- Merging --- */

static bool propose_merge(const struct run *run, struct step *step)
{
    step->level = run->level + 1;
    return step_propose(step, STEP_WRITE, run->after, run->last);
}

/* Step 3. A run is merged when it has merge_count objects, when one more would exceed object_bytes,
 * or when it is *closed*: a final object or one of a higher level follows, so it can't grow. An
 * object is *final*, and never merged, at LEVEL_MAX or half of object_bytes. */
static bool merge_step(const struct plan *plan, struct step *step)
{
    const struct plan_config *config = &plan->config;
    const struct listing *listing = &plan->listing;
    struct run run = {0};
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct object_name *name = &listing_at(listing, i)->name;
        const uint64_t after = uncovered_from(listing, i);
        if (!has_own_entries(listing_at(listing, i)) || after >= name->last)
            continue;
        if (!work_may_take(plan, WORK_REWRITE, listing_at(listing, i))) {
            run = (struct run){0};
            continue;
        }
        const bool is_final = name->level >= LEVEL_MAX || name->size >= config->object_bytes / 2;
        const bool goes_on =
            run.count > 0 && !is_final && name->level == run.level && name->after <= run.last;
        const bool is_closed = (is_final || name->level > run.level) &&
                               run.count >= max_u64(config->merge_count / CLOSED_RUN_SHARE, 2);
        if (goes_on ? run.size + name->size > config->object_bytes : is_closed)
            return propose_merge(&run, step);
        if (!goes_on)
            run = (struct run){.after = after, .level = name->level};
        if (is_final)
            continue;
        run.last = max_u64(run.last, name->last);
        run.size += name->size;
        if (++run.count >= config->merge_count)
            return propose_merge(&run, step);
    }
    return false;
}
