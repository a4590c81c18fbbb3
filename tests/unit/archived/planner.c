/* The fixture of the tests of the archive's planner. The archive is a copy of a log in object
 * storage. The planner is pure: it proposes steps, such as listing the storage or uploading a range
 * of log entries, and is told their results.
 *
 * begin_step asks for the next step, describes it as a short text, and compares that with the
 * test's expectation. The other functions play the storage and the log, and finish a step with a
 * plausible result. The storage holds just what the plan's own listing has, and the log's hash
 * chain after entry i is 7000 + i. Each test starts with an empty archive and 100 committed
 * entries.
 *
 * An urgent step uploads entries that the archive lacks, and the others are maintenance. A step
 * runs in one of PLAN_SLOTS slots. To locate is to read the log's chain at an entry, which tells
 * whether an object is of this log. A marker is an object which records that erased content is
 * gone. PLAN_JOINED means that the planner has accepted the archive as its own. */
#include "tests/unit/archived/planner.h"

#include <inttypes.h>
#include <stdio.h>

struct plan plan;
int64_t now_ms;

static void set_up(void)
{
    now_ms = 1200000;
    plan = (struct plan){.config = {.object_bytes = OBJECT_BYTES,
                                    .merge_count = MERGE_COUNT,
                                    .list_ms = LIST_MS,
                                    .in_flight_ms_max = IN_FLIGHT_MS,
                                    .interval_ms = INTERVAL_MS,
                                    .undo_ms = UNDO_MS},
                         .log.commit_idx = 100,
                         .state = PLAN_JOINED,
                         .list_at_ms = INT64_MAX};
}

static void tear_down(void)
{
    plan_release(&plan);
}

TCase *planner_case(const char *name)
{
    TCase *tcase = tcase_create(name);
    tcase_add_checked_fixture(tcase, set_up, tear_down);
    return tcase;
}

static void describe(const struct step *step, char *text, size_t size)
{
    static const char *const verbs[] = {[STEP_WAIT] = "idle",
                                        [STEP_LIST] = "list",
                                        [STEP_LOCATE] = "locate",
                                        [STEP_WRITE] = "write",
                                        [STEP_COMPARE] = "compare",
                                        [STEP_DELETE] = "delete",
                                        [STEP_FETCH] = "fetch",
                                        [STEP_CHECK_RETENTION] = "check retention",
                                        [STEP_LIST_VERSIONS] = "list versions",
                                        [STEP_MARK] = "mark",
                                        [STEP_UNMARK] = "unmark"};
    const enum step_kind kind = step->kind;
    if (kind == STEP_WAIT && step->until_ms != INT64_MAX)
        (void)snprintf(text, size, "wait %" PRId64, step->until_ms - now_ms);
    else if (kind == STEP_LOCATE || kind == STEP_WRITE)
        (void)snprintf(text, size, "%s %" PRIu64 "-%" PRIu64, verbs[kind], step->after, step->last);
    else if (kind == STEP_COMPARE || kind == STEP_DELETE || kind == STEP_FETCH)
        (void)snprintf(text, size, "%s #%" PRIu64, verbs[kind], step->object.number);
    else if (kind == STEP_MARK || kind == STEP_UNMARK)
        (void)snprintf(text, size, "%s %" PRIu64, verbs[kind], step->marker.erased_idx);
    else
        (void)snprintf(text, size, "%s", verbs[kind]);
}

struct step begin_step(enum urgency urgency, const char *expected, int line)
{
    char text[64];
    unsigned slot = 0;
    while (slot < PLAN_SLOTS - 1 && plan.running[slot].kind != STEP_WAIT)
        slot++;
    const struct step step = plan_next(&plan, slot, urgency == URGENT, now_ms);
    describe(&step, text, sizeof text);
    ck_assert_msg(strcmp(text, expected) == 0, "line %d: \"%s\", not \"%s\"", line, text, expected);
    ck_assert_msg(step.kind != STEP_WAIT || plan.running[slot].begun_ms == 0,
                  "line %d: a wait has taken a slot", line);
    plan_check_invariants(&plan);
    return step;
}

/* Frees the step's slot without a result, as if the step had never begun. */
struct step drop_step(struct step step)
{
    plan.running[step.slot] = (struct step){0};
    return step;
}

uint64_t chain_at(uint64_t idx)
{
    return 7000 + idx;
}

/* Adds an intact object with the entries in (after, last], under the next number. */
struct listed *add(uint64_t after, uint64_t last)
{
    struct listed listed = {.name = reading_of((struct step){.after = after, .last = last}).name,
                            .bytes = 100,
                            .owner = OWNER_THIS_LOG,
                            .content = CONTENT_SAME,
                            .usable_idx = last};
    listed.name.number = ++plan.number;
    listing_insert(&plan.listing, &listed);
    return object(plan.number);
}

struct listed *object(uint64_t number)
{
    size_t i = 0;
    while (i < listing_count(&plan.listing) && listing_at(&plan.listing, i)->name.number != number)
        i++;
    ck_assert_msg(i < listing_count(&plan.listing), "no object #%" PRIu64, number);
    return listing_at(&plan.listing, i);
}

void damage(struct listed *listed, enum damage kind)
{
    listed->damage = kind;
    listed->usable_idx = 0;
}

/* Configures two old encryption keys that the planner may still read. */
void allow_old_key(void)
{
    static const uint64_t ids[] = {3, OLD_KEY};
    plan.config.old_key_ids = span_of(ids, sizeof ids);
}

/* Tells the planner that no replica has content any more that the entries up to idx erase. */
void tell_erased(uint64_t idx)
{
    struct log_facts facts = plan.log;
    facts.erased_idx = idx;
    plan_on_log(&plan, &facts);
}

struct plan_status status(void)
{
    return plan_status(&plan, now_ms);
}

void end(struct step step, enum err err)
{
    plan_on_ended(&plan, &step, &(struct step_result){.err = err}, now_ms);
}

struct object_name store(struct step step)
{
    struct reading reading = reading_of(step);
    ck_assert(plan_on_read(&plan, &step, &reading));
    plan_on_stored(&plan, &step, &reading, 100, now_ms);
    end(step, ERR_OK);
    return reading.name;
}

void locate(struct step step)
{
    plan_on_located(&plan, &step, chain_at(step.last));
    end(step, ERR_OK);
}

void delete_object(struct step step)
{
    plan_on_deleted(&plan, &step);
    end(step, ERR_OK);
}

/* Answers a listing with the plan's objects and markers, except the object of this number. */
void list_without(struct step step, uint64_t number)
{
    struct listing listing = {0};
    char name[OBJECT_NAME_SIZE];
    for (size_t i = listing_count(&plan.listing); i-- > 0;) {
        const struct listed *known = listing_at(&plan.listing, i);
        object_name_print(&known->name, name);
        if (known->name.number != number)
            listing_collect(&listing, name, known->bytes, known->stored_ms)->is_cold =
                known->is_cold;
    }
    for (size_t i = 0; i < BUF_COUNT(struct listed_marker, &plan.listing.markers); i++) {
        const struct listed_marker *marker =
            &BUF_ITEMS(struct listed_marker, &plan.listing.markers)[i];
        marker_name_print(&marker->name, name);
        ck_assert_ptr_null(listing_collect(&listing, name, 0, marker->stored_ms));
    }
    listing_sort(&listing);
    plan_on_listed(&plan, &step, &listing, now_ms);
    listing_release(&listing);
    end(step, ERR_OK);
}

void list(struct step step)
{
    list_without(step, 0);
}

/* Begins a listing before its time. */
struct step early_listing(void)
{
    plan.list_at_ms = now_ms;
    return BEGIN(MAINTENANCE, "list");
}

struct reading reading_of(struct step step)
{
    struct reading reading = {.name = {.after = step.after, .last = step.last},
                              .is_complete = true};
    if (step.after < step.last) {
        reading.name.after_chain = chain_at(step.after);
        reading.name.last_chain = chain_at(step.last);
        reading.name.size = 100;
    }
    return reading;
}
