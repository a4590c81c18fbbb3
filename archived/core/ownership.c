/* Tells this log's objects from those of another history: of another store on the same prefix, or
 * of a copy of this one that has gone its own way. Foreign objects are never deleted. The plan is
 * then JOINED, and may write, or BLOCKED if its uploads would begin a further history.
 *
 * An object is of this log if its last chain is the one that the log has at that entry, or the one
 * with which a later object of this log begins. An object beyond the commit index is foreign once
 * the leader has confirmed, after the listing, that nothing further was committed.
 *
 * The chains in a name are hidden by its key, so they are compared only under that key. An object
 * whose key this node lacks is foreign. */
#include "archived/core/internal.h"

static bool has_key(const struct plan *plan, const struct listed *object);
static bool is_settled(const struct plan *plan);
static void judge_by_successors(const struct listing *listing, struct listed *object);
static void judge(struct listed *object, uint64_t chain);
static bool ends_elsewhere(const struct plan *plan);

/* Objects are judged from the end, because one object of this log vouches for the one before it. */
bool ownership_step(struct plan *plan, struct step *step)
{
    const struct listing *listing = &plan->listing;
    for (size_t i = listing_count(listing); i-- > 0;) {
        struct listed *object = listing_at(listing, i);
        if (object->owner != OWNER_UNKNOWN)
            continue;
        if (!has_key(plan, object) || object->name.last == 0)
            object->owner = OWNER_FOREIGN;
        else
            judge_by_successors(listing, object);
        if (!has_key(plan, object))
            plan->finding = (struct finding){
                .damage = DAMAGE_OTHER_KEY, .object = object->name, .found_ms = step->begun_ms};
        if (object->owner != OWNER_UNKNOWN)
            continue;
        if (object->name.last <= plan->log.commit_idx) {
            step->key_id = object->name.key_id;
            return step_propose(step, STEP_LOCATE, object->name.last - 1, object->name.last);
        }
        /* Only a confirmation after the listing rules out that a later leader wrote it. */
        if (plan->log.confirmed_ms >= plan->listed_ms)
            object->owner = OWNER_FOREIGN;
    }
    if (plan->state == PLAN_JUDGING && is_settled(plan))
        plan->state = ends_elsewhere(plan) ? PLAN_BLOCKED : PLAN_JOINED;
    return false;
}

void plan_on_located(struct plan *plan, const struct step *step, uint64_t chain)
{
    const struct listing *listing = &plan->listing;
    const size_t end = listing_first_from(listing, step->last + 1);
    for (size_t i = listing_first_reaching(listing, step->after); i < end; i++) {
        struct listed *object = listing_at(listing, i);
        if (object->name.last == step->last && object->name.key_id == step->key_id)
            judge(object, chain);
    }
}

bool ownership_allows_writes(const struct plan *plan)
{
    return plan->state == PLAN_JOINED && is_settled(plan);
}

static bool has_key(const struct plan *plan, const struct listed *object)
{
    const struct span ids = plan->config.old_key_ids;
    for (size_t at = 0; at < ids.len; at += sizeof(uint64_t)) {
        if (load_u64(ids.ptr + at) == object->name.key_id)
            return true;
    }
    return object->name.key_id == plan->config.key_id;
}

static bool is_settled(const struct plan *plan)
{
    for (size_t i = listing_count(&plan->listing); i-- > 0;) {
        if (listing_at(&plan->listing, i)->owner == OWNER_UNKNOWN)
            return false;
    }
    return true;
}

uint64_t ownership_end(const struct plan *plan)
{
    uint64_t end = 0;
    for (size_t i = listing_count(&plan->listing); i-- > 0;) {
        const struct listed *object = listing_at(&plan->listing, i);
        if (object->reach <= end)
            break;
        if (object->owner == OWNER_THIS_LOG)
            end = max_u64(end, object->name.last);
    }
    return end;
}

uint64_t ownership_continue_from(const struct plan *plan, uint64_t idx)
{
    const struct listing *listing = &plan->listing;
    if (idx == 0)
        return 0;
    const size_t end = listing_first_from(listing, idx + 1);
    for (size_t i = listing_first_reaching(listing, idx - 1); i < end; i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->owner == OWNER_THIS_LOG && object->name.last == idx &&
            object->name.key_id == plan->config.key_id)
            return idx;
    }
    return idx - 1;
}

enum archive_state ownership_state(const struct plan *plan)
{
    enum archive_state state = ARCHIVE_SHIPS;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        const struct listed *object = listing_at(&plan->listing, i);
        if (object->owner != OWNER_FOREIGN)
            continue;
        if (plan->state == PLAN_BLOCKED && !has_key(plan, object))
            return ARCHIVE_OTHER_KEY;
        state = plan->state == PLAN_BLOCKED ? ARCHIVE_BLOCKED : ARCHIVE_FORKED;
    }
    return state;
}

static void judge_by_successors(const struct listing *listing, struct listed *object)
{
    for (size_t i = listing_first_from(listing, object->name.last);
         i < listing_count(listing) && listing_at(listing, i)->name.after == object->name.last;
         i++) {
        const struct listed *next = listing_at(listing, i);
        if (next->owner == OWNER_THIS_LOG && next->name.key_id == object->name.key_id) {
            judge(object, next->name.after_chain);
            return;
        }
    }
}

static void judge(struct listed *object, uint64_t chain)
{
    object->owner = object->name.last_chain == chain ? OWNER_THIS_LOG : OWNER_FOREIGN;
}

/* Whether this log's uploads would begin a further history in the archive. A foreign object that
 * ends before this log's own ones proves that the archive has both histories already. */
static bool ends_elsewhere(const struct plan *plan)
{
    const uint64_t end = ownership_end(plan);
    bool has_foreign = false;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        const struct listed *object = listing_at(&plan->listing, i);
        if (object->owner == OWNER_FOREIGN && object->name.last <= end)
            return false;
        has_foreign |= object->owner == OWNER_FOREIGN;
    }
    return has_foreign;
}
