/* Orders the planner's work, and ships new entries. Each step is derived anew from the listing and
 * the facts of the log. The first of these that has something to do goes next:
 *
 * 1. List the objects, once in a term, and judge whose they are (ownership.c).
 * 2. Ship the entries after the archive's end, up to the current cut.
 * 3. Fill a gap, or replace a damaged object (repair.c), from the log.
 * 4. List again, or read an object back (scrub.c), if that is due. Reads take turns with the rest.
 * 5. Delete, compare, merge and replace objects (maintenance.c).
 * 6. Prove erasures (erasure.c).
 *
 * The first three are urgent. What fails or still runs is skipped (work.c).
 *
 * Invariants:
 * 1. Nothing is written or deleted unless the archive ends in this log, and each object is judged.
 * 2. A new object has a higher number than any that the plan knows of.
 * 3. An object has a position only if it ends exactly at that cut. */
#include "archived/core/internal.h"

static void choose_maintenance(struct plan *plan, struct step *step);
static bool ship_step(struct plan *plan, struct step *step);
static bool fill_step(struct plan *plan, struct step *step);
static bool list_step(struct plan *plan, struct step *step);
static void take_known(const struct plan *plan, struct object_name *name);
static void end_cut(struct plan *plan);

void plan_release(struct plan *plan)
{
    listing_release(&plan->listing);
}

void plan_on_lead(struct plan *plan, int64_t now_ms)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++)
        ASSERT(plan->running[i].kind == STEP_WAIT);
    *plan = (struct plan){.config = plan->config,
                          .listing = plan->listing,
                          .number = plan->number,
                          .in_flight_until_ms = now_ms + (int64_t)plan->config.in_flight_ms_max};
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        struct listed *object = listing_at(&plan->listing, i);
        object->owner = OWNER_UNKNOWN;
        object->delete_failed_ms = object->rewrite_failed_ms = 0;
    }
}

void plan_on_rewritten(struct plan *plan, uint64_t after, uint64_t last)
{
    const struct listing *listing = &plan->listing;
    const size_t end = listing_first_from(listing, last);
    for (size_t i = listing_first_reaching(listing, after); i < end; i++) {
        if (listing_at(listing, i)->name.last > after)
            listing_at(listing, i)->content = CONTENT_UNKNOWN;
    }
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        struct step *step = &plan->running[i];
        step->is_outdated |= step->kind != STEP_WAIT && step->after < last &&
                             after < max_u64(step->last, step->cut.second_idx);
    }
}

/* erased_idx never falls: an unreachable replica reports nothing, but what it has erased stays
 * erased. */
void plan_on_log(struct plan *plan, const struct log_facts *facts)
{
    const uint64_t erased_idx = plan->log.erased_idx;
    plan->log = *facts;
    plan->log.erased_idx = max_u64(erased_idx, facts->erased_idx);
    for (size_t i = 0; i < listing_count(&plan->listing) && facts->erased_idx > erased_idx; i++) {
        struct listed *object = listing_at(&plan->listing, i);
        if (object->content == CONTENT_SAME)
            object->clean_idx = max_u64(object->clean_idx, facts->erased_idx);
    }
}

/* A cut that is begun is finished. Otherwise a slow storage would never reach one. */
void plan_on_cut(struct plan *plan, const struct cut *cut)
{
    struct cut *to = plan->is_cut_begun && plan->cut.position != 0 ? &plan->next_cut : &plan->cut;
    *to = *cut;
    if (to == &plan->cut) {
        plan->is_cut_begun = false;
        plan->next_cut = (struct cut){0};
    }
}

struct step plan_next(struct plan *plan, unsigned slot, bool is_urgent, int64_t now_ms)
{
    struct step step = {.slot = slot,
                        .is_urgent = is_urgent,
                        .erased_idx = plan->log.erased_idx,
                        .key_id = plan->config.key_id,
                        .begun_ms = now_ms,
                        .until_ms = INT64_MAX};
    ASSERT(plan->running[slot].kind == STEP_WAIT);
    if (is_urgent ? work_step(plan, &step, WORK_SHIP, ship_step)
                  : work_step(plan, &step, WORK_LIST, list_step))
        return step;
    if (!ownership_allows_writes(plan))
        return step;
    step.settled_by_idx = ownership_end(plan);
    if (is_urgent)
        (void)work_step(plan, &step, WORK_FILL, fill_step);
    else
        choose_maintenance(plan, &step);
    return step;
}

/* Chooses the next maintenance by priority. The scrub goes last after it has had a turn: with many
 * buckets or a slow storage, a read would be due whenever a worker comes by. */
static void choose_maintenance(struct plan *plan, struct step *step)
{
    const bool scrub_yields = plan->scrub.had_last_turn;
    (void)((!scrub_yields && work_step(plan, step, WORK_SCRUB, scrub_step)) ||
           work_step(plan, step, WORK_DELETE, maintenance_delete_step) ||
           work_step(plan, step, WORK_REWRITE, maintenance_rewrite_step) ||
           work_step(plan, step, WORK_PROVE, erasure_step) ||
           work_step(plan, step, WORK_UNMARK, erasure_unmark_step) ||
           (scrub_yields && work_step(plan, step, WORK_SCRUB, scrub_step)));
    plan->scrub.had_last_turn = step->kind == STEP_FETCH;
}

/* A cut whose position the archive lacks gets an object even if there are no new entries, since
 * only an object's name records a cut. */
static bool ship_step(struct plan *plan, struct step *step)
{
    if (plan->state == PLAN_UNLISTED)
        return step_propose(step, STEP_LIST, 0, 0);
    if (ownership_step(plan, step))
        return true;
    if (!ownership_allows_writes(plan))
        return false;
    const uint64_t end = ownership_end(plan);
    while (plan->cut.first_idx != 0) {
        struct cut *cut = &plan->cut;
        const struct listed *latest = listing_latest_cut(&plan->listing, end);
        /* Another leader has gone further, perhaps beyond the position. */
        if (!plan->is_cut_begun && end > cut->first_idx)
            cut->position = 0;
        plan->is_cut_begun = true;
        const bool has_position =
            cut->position == 0 ||
            (latest != NULL && latest->name.last == end && latest->name.position >= cut->position);
        if (end < cut->first_idx || !has_position) {
            step->ships = true;
            step->cut = *cut;
            step->settled_by_idx = max_u64(end, cut->first_idx);
            return step_propose(step, STEP_WRITE, ownership_continue_from(plan, end),
                                step->settled_by_idx);
        }
        end_cut(plan);
    }
    return false;
}

static bool fill_step(struct plan *plan, struct step *step)
{
    const struct listing *listing = &plan->listing;
    const uint64_t idx = repair_listed_idx(listing);
    for (size_t i = listing_first_from(listing, idx + 1);
         i < listing_count(listing) && !plan->rewrites_wait; i++) {
        if (listing_at(listing, i)->owner == OWNER_THIS_LOG)
            return step_propose(step, STEP_WRITE, idx, listing_at(listing, i)->name.after);
    }
    return repair_step(plan, step);
}

static bool list_step(struct plan *plan, struct step *step)
{
    return plan->state != PLAN_UNLISTED &&
           (step_is_due(step, plan->list_at_ms) || step_is_due(step, scrub_list_at_ms(plan))) &&
           step_propose(step, STEP_LIST, 0, 0);
}

/* The listing may lack the objects that this plan has stored while it was made. */
void plan_on_listed(struct plan *plan, const struct step *step, struct listing *listing,
                    int64_t now_ms)
{
    for (size_t i = 0; i < listing_count(listing); i++) {
        struct listed *object = listing_at(listing, i);
        const struct listed *known = listing_find(&plan->listing, &object->name);
        plan->number = max_u64(plan->number, object->name.number);
        if (known == NULL)
            continue;
        object->owner = known->owner;
        object->content = known->content;
        object->local_size = known->local_size;
        object->clean_idx = known->clean_idx;
        repair_carry_over(object, known);
        object->delete_failed_ms = known->delete_failed_ms;
        object->rewrite_failed_ms = known->rewrite_failed_ms;
    }
    for (size_t i = 0; i < listing_count(&plan->listing) && plan->state != PLAN_UNLISTED; i++) {
        const struct listed *known = listing_at(&plan->listing, i);
        if (known->stored_ms >= step->begun_ms && listing_find(listing, &known->name) == NULL)
            listing_insert(listing, known);
    }
    if (!repair_accepts_listing(plan, listing, now_ms))
        return;
    listing_release(&plan->listing);
    plan->listing = *listing;
    *listing = (struct listing){0};
    if (plan->state != PLAN_JOINED)
        plan->state = PLAN_JUDGING;
    plan->listed_from_ms = step->begun_ms;
    plan->listed_ms = now_ms;
    plan->list_at_ms = now_ms + (int64_t)plan->config.list_ms;
    repair_on_listed(plan, now_ms);
    scrub_on_listed(plan, step);
    erasure_on_listed(plan, step);
}

bool plan_on_read(struct plan *plan, const struct step *step, struct reading *reading)
{
    struct object_name *name = &reading->name;
    ASSERT(plan->state == PLAN_JOINED && name->after <= name->last);
    ASSERT(step->key_id == plan->config.key_id);
    /* Compaction may have changed the entries during the read. */
    if (plan->running[step->slot].is_outdated)
        return false;
    /* Compaction has emptied a transaction's prepare, and the entry that settles it lies beyond
     * what the archive will have. It was settled before it was emptied, so the next cut includes
     * that entry. */
    if (reading->lacks_parts) {
        plan->rewrites_wait = true;
        if (step->ships)
            plan->cut = plan->next_cut = (struct cut){0};
        return false;
    }
    if (object_is_empty(name) && ownership_continue_from(plan, name->last) != name->last)
        return false; /* The object that had its chain was deleted. */
    name->position = step->ships && reading->is_complete ? step->cut.position : 0;
    name->number = ++plan->number;
    name->level = step->level;
    name->erased_idx = plan->log.erased_idx;
    name->key_id = plan->config.key_id;
    take_known(plan, name);
    return true;
}

/* A new object takes over the cut of those that end at the same entry. */
static void take_known(const struct plan *plan, struct object_name *name)
{
    const struct listing *listing = &plan->listing;
    const size_t end = listing_first_from(listing, name->last + 1);
    for (size_t i = listing_first_reaching(listing, name->last - 1); i < end; i++) {
        const struct listed *other = listing_at(listing, i);
        if (other->owner != OWNER_THIS_LOG || other->name.last != name->last)
            continue;
        name->position = max_u64(name->position, other->name.position);
        if (object_is_empty(name) && other->name.key_id == name->key_id)
            name->after_chain = name->last_chain = other->name.last_chain;
    }
}

void plan_on_stored(struct plan *plan, const struct step *step, const struct reading *reading,
                    uint64_t bytes, int64_t now_ms)
{
    const bool is_outdated = plan->running[step->slot].is_outdated;
    listing_remove(&plan->listing, &reading->name); /* a listing may have shown it already */
    listing_insert(&plan->listing,
                   &(struct listed){.name = reading->name,
                                    .stored_ms = now_ms,
                                    .bytes = bytes,
                                    .owner = OWNER_THIS_LOG,
                                    .content = is_outdated ? CONTENT_UNKNOWN : CONTENT_SAME,
                                    .clean_idx = is_outdated ? 0 : plan->log.erased_idx,
                                    .usable_idx = reading->name.last});
    if (!step->ships || !reading->is_complete)
        return;
    plan->current_ms = step->cut.taken_ms;
    if (plan->is_cut_begun) /* Otherwise a later cut has taken its place. */
        end_cut(plan);
}

static void end_cut(struct plan *plan)
{
    plan->current_ms = plan->cut.taken_ms;
    plan->cut = plan->next_cut;
    plan->next_cut = (struct cut){0};
    plan->is_cut_begun = plan->rewrites_wait = false;
}

void plan_on_ended(struct plan *plan, const struct step *step, const struct step_result *result,
                   int64_t now_ms)
{
    work_on_ended(plan, step, result, now_ms);
    if (step->kind == STEP_FETCH && result->err == ERR_IO)
        scrub_on_refused(plan, step, now_ms);
    /* A failed upload may still arrive, so a proof of erasure needs a listing after that time. */
    if (step->kind != STEP_WRITE || result->err == ERR_OK || result->err == ERR_READ)
        return;
    plan->in_flight_until_ms = now_ms + (int64_t)plan->config.in_flight_ms_max;
    plan->listed_erased_idx = 0;
    if (plan->in_flight_until_ms < plan->list_at_ms)
        plan->list_at_ms = plan->in_flight_until_ms;
}

struct plan_status plan_status(const struct plan *plan, int64_t now_ms)
{
    const struct listing *listing = &plan->listing;
    struct plan_status status = {.state = ARCHIVE_STARTING, .waits = ARCHIVE_WAIT_CHECK};
    if (plan->state == PLAN_UNLISTED || plan->state == PLAN_JUDGING)
        return status;
    status.state = ownership_state(plan);
    status.idx = listing_gapless_idx(listing);
    const struct listed *latest = listing_latest_cut(listing, status.idx);
    status.position = latest != NULL ? latest->name.position : 0;
    status.is_damaged = status.idx < ownership_end(plan);
    status.current_ms = status.is_damaged ? 0 : plan->current_ms;
    status.newest = scrub_newest(plan);
    status.stored_bytes = listing_bytes(listing);
    erasure_status(plan, now_ms, &status);
    return status;
}

void plan_check_invariants(const struct plan *plan)
{
    const struct listing *listing = &plan->listing;
    bool has_foreign = false;
    listing_check_invariants(listing);
    work_check_invariants(plan);
    for (size_t i = 0; i < listing_count(listing) && plan->state != PLAN_UNLISTED; i++) {
        const struct listed *object = listing_at(listing, i);
        ASSERT(object->name.number <= plan->number);
        ASSERT(object->owner != OWNER_THIS_LOG || object->name.last <= plan->log.commit_idx);
        ASSERT(object->usable_idx == (object->damage == DAMAGE_NONE ? object->name.last : 0));
        has_foreign |= object->owner == OWNER_FOREIGN;
    }
    ASSERT(plan->state != PLAN_BLOCKED || has_foreign);
    ASSERT(plan->listed_erased_idx <= plan->log.erased_idx);
    ASSERT(plan->cut.first_idx <= plan->log.commit_idx);
    ASSERT(plan->next_cut.first_idx == 0 || (plan->is_cut_begun && plan->cut.position != 0));
}
