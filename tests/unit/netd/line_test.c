/* Consumers that wait: an event wakes one of them, many events wake many, and none is forgotten. */
#include "netd/subscriptions/line.h"

#include "proto/groups.h"
#include "tests/unit/run.h"

#define WAITERS   100u
#define PARTITION 3u
#define KEY       span_str("$partition-3")
#define GROUP     span_str("workers")

struct world {
    struct lines lines;
    struct call *follow; /* the hub's request */
    struct waiter waiters[WAITERS];
    uint64_t watermark;
};

static void submit(void *ctx, uint32_t partition, struct call *call)
{
    ck_assert_uint_eq(partition, PARTITION);
    ((struct world *)ctx)->follow = call;
}

static void unfollow(void *ctx, uint32_t partition)
{
    (void)ctx, (void)partition;
}

static void woken(struct waiter *waiter)
{
    ck_assert(waiter->asks);
}

/* The bucket answers; a waiter that has got nothing goes to sleep. */
static void answer(struct world *world, unsigned i, struct msg_group_reply reply, bool got)
{
    struct buf seen = {0};
    place_pack(&seen, (struct group_place){PARTITION, world->watermark});
    reply.seen = buf_span(&seen);
    waiter_note(&world->waiters[i], 0, &reply);
    waiter_has_asked(&world->waiters[i], got && reply.more);
    if (got)
        waiter_leave(&world->waiters[i]);
    else
        waiter_sleep(&world->waiters[i]);
    buf_release(&seen);
}

static void begin(struct world *world, bool pending)
{
    struct tail_ops ops = {.ctx = world, .submit = submit, .unfollow = unfollow};
    *world = (struct world){.lines = lines_of(hubs_new(8, &ops), 1)};
    for (unsigned i = 0; i < WAITERS; i++) {
        world->waiters[i].woken = woken;
        lines_join(&world->lines, KEY, GROUP, &world->waiters[i]);
        answer(world, i, (struct msg_group_reply){.pending = pending}, false);
    }
    world->follow->done(world->follow, &(struct msg){.tag = TAG_follow_reply});
}

static void end(struct world *world)
{
    for (unsigned i = 0; i < WAITERS; i++)
        waiter_leave(&world->waiters[i]);
    lines_tick(&world->lines, UINT32_MAX, false);
    ck_assert(LIST_EMPTY(&world->lines.all));
    hubs_free(world->lines.hubs);
}

static void commit(struct world *world)
{
    struct buf events = {0};
    struct msg_tail tail = {.partition = PARTITION, .first = world->watermark++, .count = 1};
    rec_pack_stored_event(
        &events, &(struct rec_stored_event){.partition = PARTITION, .sequence = tail.first});
    tail.events = buf_span(&events);
    hubs_on_tail(world->lines.hubs, &tail);
    buf_release(&events);
}

static unsigned asking(const struct world *world)
{
    unsigned count = 0;
    for (unsigned i = 0; i < WAITERS; i++)
        count += world->waiters[i].line != NULL && world->waiters[i].asks;
    return count;
}

START_TEST(an_event_wakes_the_first_waiter_only)
{
    struct world world;
    begin(&world, false);
    ck_assert_uint_eq(asking(&world), 0);
    commit(&world);
    ck_assert(asking(&world) == 1 && world.waiters[0].asks);
    answer(&world, 0, (struct msg_group_reply){0}, true);
    lines_tick(&world.lines, 60000, false);
    ck_assert_uint_eq(asking(&world), 0);
    end(&world);
}
END_TEST

START_TEST(each_full_answer_wakes_two_more)
{
    struct world world;
    begin(&world, false);
    commit(&world);
    for (unsigned i = 0; i < 10; i++) {
        ck_assert_uint_eq(asking(&world), i + 1);
        answer(&world, i, (struct msg_group_reply){.more = true}, true);
    }
    end(&world);
}
END_TEST

START_TEST(a_waiter_that_leaves_passes_the_news_on)
{
    struct world world;
    begin(&world, false);
    commit(&world);
    waiter_leave(&world.waiters[0]);
    ck_assert(asking(&world) == 1 && world.waiters[1].asks);
    end(&world);
}
END_TEST

START_TEST(one_asks_each_second_while_events_are_pending)
{
    struct world world;
    begin(&world, true);
    lines_tick(&world.lines, 500, false);
    ck_assert_uint_eq(asking(&world), 0);
    lines_tick(&world.lines, 1000, false);
    ck_assert(asking(&world) == 1 && world.waiters[0].asks);
    answer(&world, 0, (struct msg_group_reply){0}, false);
    lines_tick(&world.lines, 9000, true);
    ck_assert_uint_eq(asking(&world), 0);
    /* Another node may have moved the group. The waiter has kept its place. */
    lines_tick(&world.lines, 11000, true);
    ck_assert(asking(&world) == 1 && world.waiters[0].asks);
    end(&world);
}
END_TEST

START_TEST(without_room_for_a_wait_one_asks_each_second)
{
    struct world world = {0};
    world.lines = lines_of(hubs_new(8, &(struct tail_ops){.ctx = &world, .submit = submit}), 1);
    hubs_charge(world.lines.hubs, (int64_t)HUBS_MIB_MAX << 20);
    world.waiters[0].woken = woken;
    lines_join(&world.lines, KEY, GROUP, &world.waiters[0]);
    answer(&world, 0, (struct msg_group_reply){0}, false);
    ck_assert(world.follow == NULL && asking(&world) == 0);
    lines_tick(&world.lines, 1000, false);
    ck_assert_uint_eq(asking(&world), 1);
    end(&world);
}
END_TEST

static void follow_at_once(void *ctx, uint32_t partition, struct call *call)
{
    (void)ctx, (void)partition;
    call->done(call, &(struct msg){.tag = TAG_follow_reply});
}

START_TEST(groups_take_turns_to_ask_about_events_of_others)
{
    struct world world = {0};
    world.lines = lines_of(
        hubs_new(8, &(struct tail_ops){.submit = follow_at_once, .unfollow = unfollow}), 1);
    for (uint8_t i = 0; i < WAITERS; i++) {
        world.waiters[i].woken = woken;
        lines_join(&world.lines, span_str("$ce-quiet"), span_of(&i, 1), &world.waiters[i]);
        answer(&world, i, (struct msg_group_reply){0}, false);
    }
    commit(&world);
    ck_assert_uint_eq(asking(&world), 0);
    for (uint64_t looks = 1; looks <= 11; looks++) {
        lines_tick(&world.lines, 1000 + 200 * looks, false);
        ck_assert_uint_le(asking(&world), 10 * looks);
    }
    ck_assert_uint_eq(asking(&world), WAITERS);
    end(&world);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("line");
    tcase_add_test(tcase, an_event_wakes_the_first_waiter_only);
    tcase_add_test(tcase, each_full_answer_wakes_two_more);
    tcase_add_test(tcase, a_waiter_that_leaves_passes_the_news_on);
    tcase_add_test(tcase, one_asks_each_second_while_events_are_pending);
    tcase_add_test(tcase, without_room_for_a_wait_one_asks_each_second);
    tcase_add_test(tcase, groups_take_turns_to_ask_about_events_of_others);
    return run_case(tcase);
}
