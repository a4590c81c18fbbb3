/* Tests the rules of ordered consumer groups, without a log or a bucket. Events with the same `tag`
 * (the hash of their ordering key) must be delivered in order, which the rules ensure by an index
 * of *chains*. The main test makes random requests, and compares each read with a model that walks
 * all *pending* (taken, but unacknowledged) events. A consumer holds an event for a lease, and an
 * event that has used up its TRIES is *parked*.
 *
 * A rule only makes a decision, which carry_out then applies. A *place* is an event's partition and
 * number, and a *part* is a group's state in one partition. The last tests cover the prefix that
 * reads skip, the limit of pending events, and delays after a change of the leader.
 *
 * A read delivers an event only if each earlier one with its tag is acknowledged, or comes in the
 * same reply. The events of one reply share a `token` and a lease. `known` has the events that the
 * rules may look at, and its `ends` say how many are committed in each partition. */
#include "bucketd/core/groups/rules.h"
#include "common/limits.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define PARTITIONS 2U
#define EVENTS     400U /* per partition */
#define TAGS       12U
#define LEASE_NS   100U
#define TRIES      3U

struct world {
    struct prng prng;
    struct group_settings settings;
    struct groups groups;
    struct group *group;
    struct decision decision;
    struct known known;
    struct msg_group_req req;
    struct buf places;
    uint64_t now_ns;
    uint64_t since_ns[PARTITIONS][EVENTS]; /* when each event's lease began */
};

static void apply(struct world *world, struct change change)
{
    struct changes changes = {0};
    changes_add(&changes, &change);
    ck_assert(groups_apply(&world->groups, buf_span(&changes.bytes), world->now_ns));
    buf_release(&changes.bytes);
}

static struct group *create(struct world *world, const char *name)
{
    const uint32_t number = groups_free_number(&world->groups);
    apply(world, (struct change){.kind = CHANGE_CREATE,
                                 .group = number,
                                 .key = span_str("$all"),
                                 .name = span_str(name)});
    return groups_by_number(&world->groups, number);
}

/* Makes a group "g" and its events. An event's record is its place. Both partitions draw from the
 * same tags. */
static struct world *world_new(uint64_t seed)
{
    struct world *world = calloc(1, sizeof *world);
    ck_assert_ptr_nonnull(world);
    world->prng = (struct prng){seed};
    world->settings = (struct group_settings){
        .lease_ns = LEASE_NS, .deliveries_max = TRIES, .pending_max = GROUP_PENDING_MAX};
    world->groups = (struct groups){.bucket_count = 1, .partition_count = PARTITIONS};
    chains_begin(&world->groups, seed);
    world->group = create(world, "g");
    for (uint32_t i = 0; i < PARTITIONS * EVENTS; i++) {
        const struct known_event event = {.place = {i / EVENTS, i % EVENTS},
                                          .end = i % EVENTS + 1,
                                          .tag = (uint32_t)prng_range(&world->prng, 1, TAGS),
                                          .len = sizeof event.place,
                                          .at = world->known.records.len};
        BUF_PUSH(struct known_event, &world->known.events, event);
        BUF_PUSH(struct group_place, &world->known.records, event.place);
    }
    buf_append_zeros(&world->known.ends, PARTITIONS * sizeof(uint64_t));
    return world;
}

static void world_free(struct world *world)
{
    groups_clear(&world->groups);
    ck_assert(world->groups.chains_by_tag.count == 0 && world->groups.leases.count == 0);
    ck_assert(world->groups.pending == 0 && TAILQ_EMPTY(&world->groups.suspects));
    decision_release(&world->decision);
    known_release(&world->known);
    buf_release(&world->places);
    free(world);
}

static void decide(struct world *world, void (*rule)(struct decision *), const char *consumer)
{
    struct decision *decision = &world->decision;
    world->req.consumer = span_str(consumer);
    world->req.token++;
    world->req.bytes = UINT64_MAX;
    world->req.places = buf_span(&world->places);
    decision_begin(decision);
    decision->settings = &world->settings;
    decision->groups = &world->groups;
    decision->group = world->group;
    decision->consumer = group_find_consumer(world->group, world->req.consumer);
    decision->req = &world->req;
    decision->known = &world->known;
    decision->now_ns = world->now_ns;
    rule(decision);
}

static void renew(struct world *world, const struct pending *touched)
{
    for (uint32_t p = 0; p < PARTITIONS && touched->holding.holder >= HOLDER_FIRST; p++) {
        const struct part *part = &world->group->parts[p];
        for (uint32_t k = 0; k < part->count; k++) {
            if (part->events[k].holding.token == touched->holding.token)
                world->since_ns[p][part->events[k].number] = world->now_ns;
        }
    }
}

static void carry_out(struct world *world)
{
    struct decision *decision = &world->decision;
    const struct span changes = buf_span(&decision->changes.bytes);
    for (size_t i = 0; i < BUF_COUNT(struct group_place, &decision->touched); i++)
        renew(world, group_find_pending(world->group,
                                        BUF_ITEMS(struct group_place, &decision->touched)[i]));
    for (struct change_reader reader = changes_read(changes); changes_next(&reader);) {
        const struct group_place place = reader.change.place;
        if (reader.change.kind == CHANGE_ADD || reader.change.kind == CHANGE_HOLD)
            world->since_ns[place.partition][place.number] = world->now_ns;
    }
    decision_renew_leases(decision, world->group);
    decision_note_read(decision, world->group);
    ck_assert(groups_apply(&world->groups, changes, world->now_ns));
}

/* The model: lists the events that a read without a limit must get. A redelivery comes alone. */
static void expect(const struct world *world, struct buf *out)
{
    bool waits[PARTITIONS][TAGS + 1] = {0};
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        const struct part *part = &world->group->parts[p];
        for (uint32_t k = 0; k < part->count; k++) {
            const struct pending *event = &part->events[k];
            const struct holding *holding = &event->holding;
            const bool is_free = holding->holder == HOLDER_NOBODY ||
                                 (holding->holder != HOLDER_PARKED &&
                                  world->now_ns - world->since_ns[p][event->number] >= LEASE_NS);
            waits[p][event->tag] |= !is_free || holding->deliveries >= TRIES ||
                                    (holding->deliveries > 0 && out->len > 0);
            if (waits[p][event->tag])
                continue;
            BUF_PUSH(struct group_place, out, ((struct group_place){p, event->number}));
            if (holding->deliveries > 0)
                return;
        }
    }
    for (uint32_t p = 0; p < PARTITIONS; p++) {
        struct group_place place = {p, world->group->parts[p].next};
        for (; place.number < BUF_ITEMS(uint64_t, &world->known.ends)[p]; place.number++) {
            if (!waits[p][known_find(&world->known, place)->tag])
                BUF_PUSH(struct group_place, out, place);
        }
    }
}

static void read_and_compare(struct world *world, const char *consumer)
{
    struct buf expected = {0};
    expect(world, &expected);
    world->req.count = prng_chance(&world->prng, 500000) ? GROUP_EVENTS_MAX : 2;
    decide(world, rules_read, consumer);
    const size_t count = BUF_COUNT(struct group_place, &world->decision.found);
    bool same = count == min_u64(world->req.count, BUF_COUNT(struct group_place, &expected));
    for (size_t i = 0; same && i < count; i++)
        same = place_compare(BUF_ITEMS(struct group_place, &expected) + i,
                             BUF_ITEMS(struct group_place, &world->decision.found) + i) == 0;
    if (!same)
        ck_abort_msg("request %lu gets other events", world->req.token);
    buf_release(&expected);
}

/* Returns whether each event is linked to its predecessor with the same tag, and is marked as
 * stalled exactly if an earlier one is parked or was never delivered. */
static bool is_consistent(const struct world *world, const struct part *part)
{
    const struct pending *last[TAGS + 1] = {0};
    bool stalled[TAGS + 1] = {0}, right = true;
    for (uint32_t k = 0; k < part->count; k++) {
        const struct pending *event = &part->events[k];
        const struct chain *chain =
            chains_find(&world->groups, world->group, part->partition, event->tag);
        right &= chain_next_event(chain, last[event->tag]) == event &&
                 part_find(part, event->earlier) == last[event->tag] &&
                 event->is_stalled == stalled[event->tag];
        last[event->tag] = event;
        stalled[event->tag] |=
            event->holding.holder == HOLDER_PARKED || event->holding.deliveries == 0;
    }
    return right;
}

/* Makes one random request: it moves the group back to the start, drops a consumer, gives events
 * back (XNACK), claims, acknowledges or reads. Chances are in millionths. */
static void act(struct world *world)
{
    static const char *const consumers[] = {"ann", "bob", GROUP_PARKED};
    struct prng *prng = &world->prng;
    const uint64_t choice = prng_below(prng, 200), partition = prng_below(prng, PARTITIONS);
    const struct part *part = &world->group->parts[partition];
    uint64_t *end = BUF_ITEMS(uint64_t, &world->known.ends) + partition;
    *end = min_u64(EVENTS, *end + prng_chance(prng, 200000));
    world->now_ns += prng_below(prng, 4);
    world->places.len = 0;
    for (uint32_t k = 0; k < part->count; k++) {
        if (prng_below(prng, part->count) < 2)
            place_pack(&world->places,
                       (struct group_place){part->partition, part->events[k].number});
    }
    world->req.number = choice == 0 ? 0 : prng_below(prng, NACK_FATAL + 1);
    world->req.flags = 0;
    if (choice == 0)
        decide(world, rules_move, "");
    else if (choice < 5)
        decide(world, rules_drop_consumer, consumers[prng_below(prng, 3)]);
    else if (choice < 25)
        decide(world, rules_give_back, "");
    else if (choice < 40)
        decide(world, rules_claim, consumers[choice % 2]);
    else if (choice < 130)
        decide(world, rules_acknowledge, "");
    else
        read_and_compare(world, consumers[choice % 2]);
    carry_out(world);
}

START_TEST(reads_get_what_a_walk_would_find)
{
    struct world *world = world_new((uint64_t)_i);
    world->req.count = 1;
    for (unsigned step = 0; step < 2000; step++) {
        act(world);
        if (!is_consistent(world, &world->group->parts[step % PARTITIONS]))
            ck_abort_msg("the chains are wrong at step %u", step);
    }
    ck_assert_uint_gt(world->group->acknowledged, 100);
    world_free(world);
}
END_TEST

/* Adds `count` parked events to the group, in partition 1 and after the events that can be read. */
static void fill(struct world *world, const struct group *group, uint64_t count)
{
    struct changes changes = {0};
    for (uint64_t i = 0; i < count; i++)
        changes_add(&changes, &(struct change){.kind = CHANGE_ADD,
                                               .group = group->number,
                                               .place = {1, EVENTS + group->pending + i},
                                               .tag = (uint32_t)(TAGS + 1 + i),
                                               .holding = {HOLDER_PARKED, 1, 1, 0}});
    ck_assert(groups_apply(&world->groups, buf_span(&changes.bytes), world->now_ns));
    buf_release(&changes.bytes);
}

/* `quiet.below` ends the prefix of pending events that a read may skip. The change frees one of the
 * parked events, so the prefix must end there. */
START_TEST(a_read_begins_behind_what_the_last_one_has_passed)
{
    struct world *world = world_new(1);
    fill(world, world->group, 1000);
    world->req.count = 1;
    decide(world, rules_read, "ann");
    carry_out(world);
    ck_assert_uint_eq(world->group->parts[1].quiet.below, EVENTS + 1000);
    apply(world, (struct change){.kind = CHANGE_HOLD, .place = {1, EVENTS + 700}});
    ck_assert_uint_eq(world->group->parts[1].quiet.below, EVENTS + 700);
    world_free(world);
}
END_TEST

/* Once a bucket has GROUP_PENDING_MAX pending events, each group may still have GROUP_RESERVE_EACH,
 * up to GROUP_RESERVE_MAX in all. So a hung group can't stop the others at once. */
START_TEST(a_full_bucket_has_a_reserve_and_then_says_that_it_has_none)
{
    struct world *world = world_new(1);
    struct group *hung = create(world, "hung");
    fill(world, hung, GROUP_PENDING_MAX);
    ck_assert(rules_is_full(&world->settings, &world->groups, hung));
    *BUF_ITEMS(uint64_t, &world->known.ends) = EVENTS;
    world->req.count = GROUP_EVENTS_MAX;
    decide(world, rules_read, "ann");
    ck_assert_uint_eq(BUF_COUNT(struct group_place, &world->decision.found), GROUP_RESERVE_EACH);

    fill(world, hung, GROUP_RESERVE_MAX);
    decide(world, rules_read, "ann");
    ck_assert(world->decision.found.len == 0 && world->decision.is_limited);
    ck_assert(world->decision.reply.outcome == GROUP_BUCKET_FULL &&
              world->decision.reply.count == 0);
    world_free(world);
}
END_TEST

#define CLOCK_MS 1800000000000ULL
#define DELAY_MS 5000U

/* Returns how long a new leader with this clock lets the first event wait. */
static uint64_t wait_ms_after(const struct world *world, uint64_t clock_ms)
{
    struct groups next = {.bucket_count = 1, .partition_count = PARTITIONS};
    struct changes saved = {0};
    groups_save(&world->groups, &saved);
    ck_assert(groups_apply(&next, buf_span(&saved.bytes), 0));
    groups_resume_delays(&next, 0, clock_ms);
    const struct pending *event = groups_at(&next, 0)->parts[0].events;
    const uint64_t wait_ms = event->due_ns / NS_IN_MS;
    ck_assert_uint_eq(event->holding.due_ms, world->group->parts[0].events->holding.due_ms);
    groups_clear(&next);
    buf_release(&saved.bytes);
    return wait_ms;
}

/* A delay is logged with its end by the wall clock, rounded up by a millisecond, and with its
 * length. A new leader waits until that end, but at most for the length, or for GROUP_WAIT_MS_MAX
 * if none is known. */
START_TEST(a_new_leader_lets_no_delay_outlast_its_length)
{
    struct world *world = world_new(1);
    *BUF_ITEMS(uint64_t, &world->known.ends) = world->req.count = 1;
    decide(world, rules_read, "ann");
    carry_out(world);
    place_pack(&world->places, (struct group_place){0});
    world->req.number = NACK_FAIL;
    world->req.flags = GROUP_DELAY;
    world->req.idle_ms = DELAY_MS;
    world->decision.clock_ms = CLOCK_MS;
    decide(world, rules_give_back, "");
    carry_out(world);
    ck_assert_uint_eq(world->group->parts[0].events->holding.due_ms, CLOCK_MS + 1 + DELAY_MS);
    ck_assert_uint_eq(wait_ms_after(world, CLOCK_MS + 1001), DELAY_MS - 1000);
    ck_assert_uint_eq(wait_ms_after(world, CLOCK_MS + 9000), 0);
    ck_assert_uint_eq(wait_ms_after(world, CLOCK_MS / 2), DELAY_MS);

    /* Older leaders write no length. */
    apply(world, (struct change){.kind = CHANGE_HOLD,
                                 .holding = {.token = 99, .due_ms = CLOCK_MS + 9000}});
    ck_assert_uint_eq(wait_ms_after(world, CLOCK_MS), 9000);
    ck_assert_uint_eq(wait_ms_after(world, CLOCK_MS / 2), GROUP_WAIT_MS_MAX);
    world_free(world);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("group rules");
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, reads_get_what_a_walk_would_find, 0, 20 / (int)test_stride());
    tcase_add_test(tcase, a_read_begins_behind_what_the_last_one_has_passed);
    tcase_add_test(tcase, a_full_bucket_has_a_reserve_and_then_says_that_it_has_none);
    tcase_add_test(tcase, a_new_leader_lets_no_delay_outlast_its_length);
    return run_case(tcase);
}
