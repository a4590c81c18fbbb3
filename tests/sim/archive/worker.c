/* Simulates archived's worker threads (archived/ship) and the storage that they send requests to.
 *
 * A worker takes a task from the real dispatch, asks the real planner for a step, and reports the
 * step's result after a random delay. Nothing blocks: a step is split into begin_step and end_step,
 * and other workers and nodes run in between. An upload first reads the log, and is sent only if
 * the planner still wants it and the node still believes that it leads.
 *
 * An upload or a deletion waits in world->requests until storage_turn applies it and calls the
 * oracles. A request that succeeds takes effect by the time of its reply. One that fails may still
 * take effect, up to LATE_MS_MAX after it was sent.
 *
 * The *shipper* is the real state of one bucket's uploads, with the planner in it. The dispatch
 * brings it *news*, the leader's commit index, or releases it when the node no longer leads. A
 * node's `edition` says how far it has compacted. The *obstacle* is a lasting fault of one kind of
 * step. A step fails with ERR_AGAIN if a retry may work, ERR_IO if it is refused, and ERR_READ if
 * no request was made. PLANTED turns on a deliberate mistake that the oracles must find. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/archive/world.h"

/* The longest delay of a request. Together with the time for which a deposed leader goes on, it is
 * less than IN_FLIGHT_MS_MAX. */
#define LATE_MS_MAX 25000

static void begin_task(struct world *world, struct node *node, struct worker *worker);
static void tell_rewrites(const struct world *world, struct node *node);
static void begin_step(struct world *world, struct node *node, struct worker *worker);
static bool meets_obstacle(const struct world *world, const struct step *step);
static void upload(struct world *world, struct node *node, struct worker *worker);
static void send(struct world *world, const struct worker *worker, struct request *request);
static void end_step(struct world *world, struct node *node, struct worker *worker);
static void end_task(struct world *world, struct node *node, struct worker *worker);
static void list_page(struct world *world, struct worker *worker, bool is_last);

static bool draw_is_slow(struct world *world)
{
    return world->has_faults && draw(world, 30) == 0;
}

int64_t worker_turn(struct world *world, struct node *node)
{
    struct dispatch_task task;
    int64_t until_ms;
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        struct worker *worker = &node->workers[i];
        if (worker->is_busy && worker->read_ms != 0 && world->now_ms >= worker->read_ms)
            upload(world, node, worker);
        if (worker->is_busy && worker->read_ms == 0 && world->now_ms >= worker->wake_ms)
            end_task(world, node, worker);
    }
    while (dispatch_take(&node->dispatch, world->now_ms, &task, &until_ms)) {
        node->workers[task.slot].task = task;
        begin_task(world, node, &node->workers[task.slot]);
    }
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        const struct worker *worker = &node->workers[i];
        if (worker->is_busy)
            until_ms = earlier(until_ms, worker->read_ms != 0 ? worker->read_ms : worker->wake_ms);
    }
    return until_ms;
}

static void open_shipper(struct world *world, struct node *node)
{
    static const uint64_t key_ids[] = {OLD_KEY_ID, KEY_ID};
    const bool has_old_key = world->rotates_keys && world->has_faults && draw(world, 2) == 0;
    struct plan *plan = &node->shipper.plan;
    const struct listing cached = plan->listing;
    shipper_init(&node->shipper,
                 &(struct shipper_config){
                     .interval_ms = INTERVAL_MS,
                     .undo_ms = PLANTED(world, PLANT_NO_UNDO) ? 0 : (uint64_t)world->undo_ms,
                     .keeps_ms = world->keeps_ms,
                     .key_id = has_old_key ? OLD_KEY_ID : KEY_ID,
                     .old_key_ids = span_of(key_ids, world->rotates_keys ? sizeof key_ids : 0),
                     .scrub = {INTERVAL_MS, 0, 65536, 1}});
    plan->listing = cached;
    node->has_shipper = true;
    if (draw(world, 3) == 0) /* the cache is lost */
        listing_release(&plan->listing);
    plan->config.object_bytes = 800;
    plan->config.merge_count = 5;
    if (PLANTED(world, PLANT_NO_IN_FLIGHT))
        plan->config.in_flight_ms_max = 1;
}

static void begin_task(struct world *world, struct node *node, struct worker *worker)
{
    struct bucket_news news;
    const enum dispatch_mail mail = dispatch_read(&node->dispatch, &worker->task, &news);
    ASSERT(mail != MAIL_PASS);
    if (mail == MAIL_RELEASE) {
        node->has_shipper = false;
        (void)dispatch_finish(&node->dispatch, &worker->task, &(struct step){0},
                              &(struct shipper_report){0});
        return;
    }
    if (!node->has_shipper)
        open_shipper(world, node);
    if (mail == MAIL_NEWS && shipper_suspects_rewrites(&node->shipper, &news))
        tell_rewrites(world, node);
    if (mail == MAIL_NEWS)
        shipper_on_news(&node->shipper, &news, node->edition.erased_idx, world->now_ms);
    worker->is_busy = true;
    begin_step(world, node, worker);
    if (worker->step.kind == STEP_WAIT)
        end_task(world, node, worker);
}

static void end_task(struct world *world, struct node *node, struct worker *worker)
{
    struct bucket_shipper *shipper = &node->shipper;
    if (worker->step.kind == STEP_WRITE && worker->err != ERR_READ &&
        PLANTED(world, PLANT_FALSE_STORED))
        worker->err = ERR_OK;
    if (worker->err == ERR_OK)
        end_step(world, node, worker);
    listing_release(&worker->listing);
    version_page_release(&worker->versions);
    shipper_on_step(shipper, &worker->step,
                    &(struct step_result){worker->err, "failed", (uint32_t)draw(world, 100000)},
                    world->now_ms);
    plan_check_invariants(&shipper->plan);
    const struct shipper_report report = shipper_report(shipper, world->now_ms);
    if (node->history == 0 && node->leads_until_ms == INT64_MAX) {
        oracle_on_report(world, &report.bucket);
        health_on_report(world, &report);
    }
    (void)dispatch_finish(&node->dispatch, &worker->task, &worker->step, &report);
    worker->is_busy = false;
}

/* Tells the planner which entries compaction has changed since the last call, with 20 more on each
 * side, so the ranges are not exact. */
static void tell_rewrites(const struct world *world, struct node *node)
{
    const struct history *history = &world->histories[node->history];
    if (memcmp(&node->told, &node->edition, sizeof node->told) == 0)
        return;
    for (uint64_t idx = 1; idx <= history->last && !PLANTED(world, PLANT_NO_REWRITES); idx++) {
        const struct entry *entry = &history->entries[idx];
        if (log_has_content(entry, node->told) != log_has_content(entry, node->edition))
            plan_on_rewritten(&node->shipper.plan, idx - min_u64(idx, 20), idx + 20);
    }
    node->told = node->edition;
}

static void begin_step(struct world *world, struct node *node, struct worker *worker)
{
    struct plan *plan = &node->shipper.plan;
    struct step *step = &worker->step;
    struct request request = {.stored = {.history = node->history, .edition = node->edition}};
    *step = plan_next(plan, worker->task.slot, worker->task.is_urgent, world->now_ms);
    worker->wake_ms =
        world->now_ms + 1 + (int64_t)draw(world, draw_is_slow(world) ? LATE_MS_MAX : 100);
    worker->err = world->has_faults && draw(world, 15) == 0 ? ERR_AGAIN : ERR_OK;
    worker->read_ms = 0;
    worker->has_sent = false;
    if (world->now_ms < world->outage_until_ms)
        worker->err = ERR_AGAIN;
    if (meets_obstacle(world, step)) {
        worker->err = ERR_IO;
        worker->wake_ms = world->now_ms + (world->obstacle_hangs ? LATE_MS_MAX : 10);
        world->obstacle_ms = world->now_ms;
    }
    if (world->traces && step->kind != STEP_WAIT)
        printf("%" PRId64 " node %td: step %d (%" PRIu64 ", %" PRIu64 "]%s\n", world->now_ms,
               node - world->nodes, step->kind, step->after, step->last,
               worker->err != ERR_OK ? " fails" : "");
    switch (step->kind) {
    case STEP_WAIT:
        worker->wake_ms = world->now_ms;
        worker->err = ERR_OK;
        break;
    case STEP_LIST:
        world->lists++;
        list_page(world, worker, false);
        break;
    case STEP_FETCH:
        world->fetches++;
        if (health_fetch(world, &step->object) == DAMAGE_UNREADABLE)
            worker->err = ERR_IO;
        break;
    case STEP_LOCATE:
    case STEP_CHECK_RETENTION:
        break;
    case STEP_LIST_VERSIONS:
        versions_list(world, plan->versions.scan.after, &worker->versions);
        break;
    case STEP_COMPARE:
        worker->reading = log_read(world, node, step);
        break;
    case STEP_WRITE:
        worker->reading = log_read(world, node, step);
        worker->edition = node->edition;
        worker->read_ms = world->now_ms + 1 + (int64_t)draw(world, draw_is_slow(world) ? 8000 : 5);
        break;
    case STEP_DELETE:
        request.deletes = true;
        object_name_print(&step->object, request.stored.name);
        send(world, worker, &request);
        break;
    case STEP_MARK:
    case STEP_UNMARK:
        request.deletes = step->kind == STEP_UNMARK;
        marker_name_print(&step->marker, request.stored.name);
        send(world, worker, &request);
        break;
    }
}

static bool meets_obstacle(const struct world *world, const struct step *step)
{
    const bool is_early = step->after < OBSTACLE_IDX;
    switch (world->obstacle) {
    case OBSTACLE_DELETE:
        return step->kind == STEP_DELETE && is_early;
    case OBSTACLE_MERGE:
        return step->kind == STEP_WRITE && step->level > 0 && is_early;
    case OBSTACLE_LIST:
        return step->kind == STEP_LIST && !step->is_urgent;
    case OBSTACLE_PROVE:
        return step->kind == STEP_CHECK_RETENTION || step->kind == STEP_MARK;
    case OBSTACLE_NONE:
    case OBSTACLES:
        break;
    }
    return false;
}

static void upload(struct world *world, struct node *node, struct worker *worker)
{
    struct request request = {.stored = {.history = node->history, .edition = worker->edition}};
    worker->wake_ms += world->now_ms - worker->step.begun_ms;
    worker->read_ms = 0;
    tell_rewrites(world, node);
    if (!plan_on_read(&node->shipper.plan, &worker->step, &worker->reading)) {
        worker->err = ERR_OK;
    } else if (!dispatch_leads(&node->dispatch, 0, node->shipper.news.point.term, world->now_ms)) {
        worker->err = ERR_READ;
    } else {
        request.stored.object = worker->reading.name;
        object_name_print(&worker->reading.name, request.stored.name);
        send(world, worker, &request);
        worker->has_sent = true;
    }
}

/* A request that fails is refused or lost, or takes effect before or after its failure. */
static void send(struct world *world, const struct worker *worker, struct request *request)
{
    const uint64_t ms_max =
        worker->err != ERR_OK ? LATE_MS_MAX : (uint64_t)(worker->wake_ms - world->now_ms);
    request->at_ms = world->now_ms + 1 + (int64_t)draw(world, ms_max);
    if (worker->err == ERR_OK || (worker->err != ERR_IO && draw(world, 2) == 0))
        BUF_PUSH(struct request, &world->requests, *request);
}

static void end_step(struct world *world, struct node *node, struct worker *worker)
{
    struct plan *plan = &node->shipper.plan;
    const struct step *step = &worker->step;
    const int64_t now_ms = world->now_ms;
    switch (step->kind) {
    case STEP_WAIT:
        break;
    case STEP_LIST:
        list_page(world, worker, true);
        listing_sort(&worker->listing);
        plan_on_listed(plan, step, &worker->listing, now_ms);
        if (node->leads_until_ms == INT64_MAX && !world->has_fork)
            oracle_on_listed(world, plan->listed_erased_idx);
        break;
    case STEP_LOCATE:
        plan_on_located(plan, step, log_chain(world, node->history, step->last, step->key_id));
        for (size_t i = 0; i < listing_count(&plan->listing) && PLANTED(world, PLANT_ALL_OWN);
             i++) {
            if (listing_at(&plan->listing, i)->name.last == step->last)
                listing_at(&plan->listing, i)->owner = OWNER_THIS_LOG;
        }
        break;
    case STEP_WRITE:
        if (worker->has_sent)
            plan_on_stored(plan, step, &worker->reading, worker->reading.name.size, now_ms);
        break;
    case STEP_COMPARE:
        tell_rewrites(world, node);
        plan_on_compared(plan, step, &worker->reading);
        break;
    case STEP_FETCH:
        plan_on_fetched(plan, step, health_fetch(world, &step->object), step->object.size, now_ms);
        break;
    case STEP_DELETE:
        plan_on_deleted(plan, step);
        break;
    case STEP_CHECK_RETENTION:
        plan_on_retention_checked(plan,
                                  world->versioning != VERSIONING_OFF && world->keeps_ms == 0
                                      ? ARCHIVE_WAIT_VERSIONING
                                      : ARCHIVE_WAIT_NONE,
                                  now_ms);
        break;
    case STEP_LIST_VERSIONS:
        plan_on_versions(plan, &worker->versions, OWN_FOLDER, now_ms);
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
static void list_page(struct world *world, struct worker *worker, bool is_last)
{
    if (!is_last)
        (void)snprintf(worker->listed_to, sizeof worker->listed_to, "%012" PRIx64,
                       draw(world, world->histories[0].last + 1));
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        if ((strcmp(stored->name, worker->listed_to) > 0) != is_last)
            continue;
        struct listed *object =
            listing_collect(&worker->listing, stored->name, 1, stored->stored_ms);
        if (object != NULL) /* some storages don't tell */
            object->is_cold = stored->damage == DAMAGE_COLD && world->keeps_ms == 0;
    }
}

static void carry_out(struct world *world, struct request *request)
{
    for (size_t i = stored_count(world); i-- > 0;) {
        if (strcmp(stored_at(world, i)->name, request->stored.name) != 0)
            continue;
        versions_on_removed(world, stored_at(world, i));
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
