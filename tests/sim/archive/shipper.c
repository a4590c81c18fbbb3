/* Runs a plan as archived does, against the simulated storage. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/archive/world.h"

#define LATE_MS_MAX 25000 /* of a request, and of a deposed leader: together less than DOUBT_MS */

static void tell_log(struct world *world, struct shipper *shipper);
static void tell_rewrites(const struct world *world, struct shipper *shipper);
static void begin_step(struct world *world, struct shipper *shipper);
static void send(struct world *world, struct shipper *shipper, struct request *request);
static void end_step(struct world *world, struct shipper *shipper);
static void list_page(struct world *world, struct shipper *shipper, bool is_last);

void shipper_lead(struct world *world, struct shipper *shipper)
{
    if (draw(world, 3) == 0) { /* a new process without its cache */
        plan_release(&shipper->plan);
        shipper->plan.number = 0;
    }
    shipper->plan.config = (struct plan_config){
        .object_bytes = 800,
        .merge_count = 5,
        .list_ms = 3600000,
        .doubt_ms = world->plant == PLANT_NO_DOUBT ? 1 : DOUBT_MS,
        .undo_ms = world->plant == PLANT_NO_UNDO ? 0 : (uint64_t)world->undo_ms,
        .keeps_ms = world->keeps_ms};
    plan_on_lead(&shipper->plan, world->now_ms);
    listing_release(&shipper->listing);
    shipper->ships = true;
    shipper->step.kind = STEP_WAIT;
    shipper->deposed_ms = 0;
    shipper->round_ms = shipper->wake_ms = world->now_ms;
}

void shipper_turn(struct world *world, struct shipper *shipper)
{
    if (shipper->deposed_ms != 0 && world->now_ms >= shipper->deposed_ms)
        shipper->ships = false;
    if (!shipper->ships || world->now_ms < shipper->wake_ms)
        return;
    end_step(world, shipper);
    if (shipper->deposed_ms == 0 && world->now_ms >= shipper->round_ms)
        tell_log(world, shipper);
    const struct plan_status status = plan_status(&shipper->plan, world->now_ms);
    if (shipper->history == 0 && shipper->deposed_ms == 0)
        oracle_on_status(world, &status);
    begin_step(world, shipper);
}

/* Appends go on between the points and the position. */
static void tell_log(struct world *world, struct shipper *shipper)
{
    struct history *history = &world->histories[shipper->history];
    const uint64_t appends = world->has_faults ? 3 : 1;
    struct cut cut = {.first_idx = history->last, .taken_ms = world->now_ms};
    for (uint64_t i = draw(world, appends); i > 0; i--)
        log_append(world, history);
    cut.position = world->has_faults && draw(world, 10) == 0 ? 0 : history->position;
    for (uint64_t i = draw(world, appends); i > 0; i--)
        log_append(world, history);
    cut.second_idx = history->last;
    struct log_facts facts = {.commit_idx = history->last,
                              .confirmed_ms = world->now_ms,
                              .erased_idx = shipper->edition.erased_idx,
                              .rewritten_idx = shipper->edition.erased_idx};
    for (unsigned i = 0; i < REPLICAS && shipper->history == 0 && world->plant != PLANT_OWN_ERASED;
         i++)
        facts.erased_idx = min_u64(facts.erased_idx, world->shippers[i].edition.erased_idx);
    tell_rewrites(world, shipper);
    plan_on_log(&shipper->plan, &facts);
    plan_on_cut(&shipper->plan, &cut);
    shipper->round_ms = world->now_ms + INTERVAL_MS;
    if (world->has_faults && world->has_deletions && draw(world, 30) == 0) {
        log_append(world, history);
        log_compact(world, shipper); /* before the cut is read */
        for (unsigned i = 0; i < REPLICAS && shipper->history == 0 && draw(world, 4) > 0; i++)
            log_compact(world, &world->shippers[i]);
    }
}

static void tell_rewrites(const struct world *world, struct shipper *shipper)
{
    const struct history *history = &world->histories[shipper->history];
    if (memcmp(&shipper->told, &shipper->edition, sizeof shipper->told) == 0)
        return;
    for (uint64_t idx = 1; idx <= history->last && world->plant != PLANT_NO_REWRITES; idx++) {
        const struct entry *entry = &history->entries[idx];
        if (log_has_content(entry, shipper->told) != log_has_content(entry, shipper->edition))
            plan_on_rewritten(&shipper->plan, idx - min_u64(idx, 20), idx + 20);
    }
    shipper->told = shipper->edition;
}

static void begin_step(struct world *world, struct shipper *shipper)
{
    struct plan *plan = &shipper->plan;
    struct step *step = &shipper->step;
    struct request request = {.stored = {.history = shipper->history, .edition = shipper->edition}};
    tell_rewrites(world, shipper);
    *step = plan_next(plan, world->now_ms);
    const bool is_slow = world->has_faults && draw(world, 30) == 0;
    shipper->wake_ms = world->now_ms + 1 + (int64_t)draw(world, is_slow ? LATE_MS_MAX : 100);
    shipper->fails = world->has_faults && draw(world, 15) == 0;
    if (world->traces && step->kind != STEP_WAIT)
        printf("%" PRId64 " shipper %td: step %d (%" PRIu64 ", %" PRIu64 "]%s\n", world->now_ms,
               shipper - world->shippers, step->kind, step->after, step->last,
               shipper->fails ? " fails" : "");
    switch (step->kind) {
    case STEP_WAIT:
        shipper->wake_ms = step->until_ms < shipper->round_ms ? step->until_ms : shipper->round_ms;
        if (shipper->deposed_ms != 0)
            shipper->wake_ms = world->now_ms + INTERVAL_MS;
        break;
    case STEP_LIST:
        world->lists++;
        list_page(world, shipper, false);
        break;
    case STEP_LOCATE:
    case STEP_SURVEY:
        break;
    case STEP_COMPARE:
        shipper->reading = log_read(world, shipper, step);
        break;
    case STEP_WRITE:
        shipper->reading = log_read(world, shipper, step);
        if (!plan_on_read(plan, step, &shipper->reading)) {
            step->kind = STEP_WAIT;
            break;
        }
        request.stored.object = shipper->reading.name;
        object_name_print(&shipper->reading.name, request.stored.name);
        send(world, shipper, &request);
        break;
    case STEP_DELETE:
        request.deletes = true;
        object_name_print(&step->object, request.stored.name);
        send(world, shipper, &request);
        break;
    case STEP_MARK:
    case STEP_UNMARK:
        request.deletes = step->kind == STEP_UNMARK;
        marker_name_print(&step->marker, request.stored.name);
        send(world, shipper, &request);
        break;
    }
}

/* One that fails is lost, or takes effect before or after its failure. */
static void send(struct world *world, struct shipper *shipper, struct request *request)
{
    const uint64_t ms_max =
        shipper->fails ? LATE_MS_MAX : (uint64_t)(shipper->wake_ms - world->now_ms);
    request->at_ms = world->now_ms + 1 + (int64_t)draw(world, ms_max);
    if (!shipper->fails || draw(world, 2) == 0)
        BUF_PUSH(struct request, &world->requests, *request);
}

static void end_step(struct world *world, struct shipper *shipper)
{
    struct plan *plan = &shipper->plan;
    const struct step *step = &shipper->step;
    const int64_t now_ms = world->now_ms;
    if (step->kind != STEP_WAIT && shipper->fails &&
        (step->kind != STEP_WRITE || world->plant != PLANT_FALSE_STORED)) {
        listing_release(&shipper->listing);
        plan_on_failed(plan, step, now_ms, 1000);
        return;
    }
    switch (step->kind) {
    case STEP_WAIT:
        break;
    case STEP_LIST:
        list_page(world, shipper, true);
        listing_sort(&shipper->listing);
        plan_on_listed(plan, step, &shipper->listing, now_ms);
        break;
    case STEP_LOCATE:
        plan_on_located(plan, step, log_chain(world, shipper->history, step->last));
        for (size_t i = 0; i < listing_count(&plan->listing) && world->plant == PLANT_ALL_OWN;
             i++) {
            if (listing_at(&plan->listing, i)->name.last == step->last)
                listing_at(&plan->listing, i)->lineage = LINEAGE_OWN;
        }
        break;
    case STEP_WRITE:
        plan_on_stored(plan, step, &shipper->reading, shipper->reading.name.size, now_ms);
        break;
    case STEP_COMPARE:
        plan_on_compared(plan, step, &shipper->reading);
        break;
    case STEP_DELETE:
        plan_on_deleted(plan, step);
        break;
    case STEP_SURVEY:
        plan_on_surveyed(plan, ARCHIVE_WAIT_NONE, now_ms);
        break;
    case STEP_MARK:
        plan_on_marked(plan, step, now_ms);
        break;
    case STEP_UNMARK:
        plan_on_unmarked(plan, step);
        break;
    }
}

/* A listing has two pages, and the storage changes between them. */
static void list_page(struct world *world, struct shipper *shipper, bool is_last)
{
    if (!is_last)
        (void)snprintf(shipper->listed_to, sizeof shipper->listed_to, "%012" PRIx64,
                       draw(world, world->histories[0].last + 1));
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        if ((strcmp(stored->name, shipper->listed_to) > 0) == is_last)
            listing_collect(&shipper->listing, stored->name, 1, stored->stored_ms);
    }
}

static void carry_out(struct world *world, struct request *request)
{
    for (size_t i = stored_count(world); i-- > 0;) {
        if (strcmp(stored_at(world, i)->name, request->stored.name) != 0)
            continue;
        *stored_at(world, i) = *stored_at(world, stored_count(world) - 1);
        world->objects.len -= sizeof(struct stored);
    }
    if (world->traces)
        printf("%" PRId64 " %s %.110s\n", world->now_ms, request->deletes ? "DELETE" : "PUT",
               request->stored.name);
    if (request->deletes) {
        oracle_on_change(world);
        return;
    }
    world->puts++;
    request->stored.stored_ms = world->now_ms;
    BUF_PUSH(struct stored, &world->objects, request->stored);
    oracle_on_put(world, &request->stored);
}

void storage_turn(struct world *world)
{
    struct request *requests = BUF_ITEMS(struct request, &world->requests);
    for (size_t i = BUF_COUNT(struct request, &world->requests); i-- > 0;) {
        if (requests[i].at_ms > world->now_ms)
            continue;
        carry_out(world, &requests[i]);
        world->requests.len -= sizeof *requests;
        requests[i] = requests[BUF_COUNT(struct request, &world->requests)];
    }
}
