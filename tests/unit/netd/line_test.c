/* Tests the wait queue (*line*) of a node's consumers that block on one group: an event wakes one
 * of them, many events wake many, and none is forgotten. A group's events lie in several buckets
 * (shards). A bucket that had nothing promises (`will_wake`) to send *news* when it has events
 * again. That wakes the first waiter, who *asks* that bucket. News that no waiter is free for is
 * *passed* back to the bucket's leader. All news here comes from bucket 2.
 *
 * waiter_pick returns the next bucket that is worth asking, and waiter_note takes a reply, or NULL
 * for a failure. A reply with `more` wakes two further waiters. A bucket is asked again after 60 s
 * if it has promised news, and after about 50 ms if it hasn't. A line outlives its last waiter by
 * 10 s. lines_tick gets the time in ms. */
#include "netd/subscriptions/line.h"

#include "proto/groups.h"
#include "tests/unit/run.h"

#define WAITERS 100u
#define BUCKETS 4u
#define LEADER  7u
#define KEY     span_str("$all")
#define GROUP   span_str("workers")
#define NOTHING ((struct msg_group_reply){.will_wake = 1})
#define EVENT   ((struct msg_group_reply){.will_wake = 1, .found = span_str("an event")})

struct world {
    struct lines lines;
    struct waiter waiters[WAITERS];
    unsigned passes;
};

static const bool none_done[BUCKETS];

static void pass(void *ctx, uint32_t bucket, uint32_t node, const struct msg *msg)
{
    ck_assert(bucket == 2 && node == LEADER && span_equal(msg->u.group_pass.group, GROUP));
    ((struct world *)ctx)->passes++;
}

static void woken(struct waiter *waiter)
{
    const uint32_t bucket = waiter_pick(waiter, none_done, 0);
    ck_assert_uint_ne(bucket, LINE_NO_BUCKET);
    waiter_ask(waiter, bucket);
}

/* Delivers a bucket's reply. A waiter that has got an event leaves, and any other goes to sleep. */
static void answer(struct world *world, unsigned i, struct msg_group_reply reply)
{
    waiter_note(&world->waiters[i], &reply);
    waiter_has_asked(&world->waiters[i]);
    if (reply.found.len > 0)
        waiter_leave(&world->waiters[i]);
    else
        waiter_sleep(&world->waiters[i]);
}

/* Starts `count` waiters. The first has got this reply from all buckets, and all sleep. */
static void begin(struct world *world, unsigned count, struct msg_group_reply reply)
{
    *world = (struct world){.lines = {.hubs = hubs_new(8, &(struct tail_ops){0}),
                                      .bucket_count = BUCKETS,
                                      .ctx = world,
                                      .pass = pass}};
    for (unsigned i = 0; i < count; i++) {
        world->waiters[i].woken = woken;
        lines_join(&world->lines, KEY, GROUP, 0, &world->waiters[i]);
        for (uint32_t bucket = 0; i == 0 && bucket < BUCKETS; bucket++) {
            ck_assert_uint_eq(waiter_pick(&world->waiters[i], none_done, bucket), bucket);
            waiter_ask(&world->waiters[i], bucket);
            waiter_note(&world->waiters[i], &reply);
        }
        waiter_has_asked(&world->waiters[i]);
        waiter_sleep(&world->waiters[i]);
    }
}

static void end(struct world *world)
{
    for (unsigned i = 0; i < WAITERS; i++)
        waiter_get_up(&world->waiters[i]);
    for (unsigned i = 0; i < WAITERS; i++)
        waiter_leave(&world->waiters[i]);
    lines_tick(&world->lines, UINT32_MAX);
    ck_assert(LIST_EMPTY(&world->lines.all));
    hubs_free(world->lines.hubs);
}

static void tell_news(struct world *world)
{
    lines_on_news(&world->lines, 2, LEADER, &(struct msg_group_news){.key = KEY, .group = GROUP});
}

static unsigned asking(const struct world *world)
{
    unsigned count = 0;
    for (unsigned i = 0; i < WAITERS; i++)
        count += world->waiters[i].line != NULL && world->waiters[i].asks;
    return count;
}

static bool asks(const struct world *world, unsigned i, uint32_t bucket)
{
    return world->waiters[i].open == bucket + 1;
}

START_TEST(news_wake_the_first_waiter_only_and_it_asks_that_bucket_only)
{
    struct world world;
    begin(&world, WAITERS, NOTHING);
    ck_assert_uint_eq(asking(&world), 0);
    tell_news(&world);
    ck_assert(asking(&world) == 1 && asks(&world, 0, 2));
    ck_assert_uint_eq(waiter_pick(&world.waiters[0], none_done, 0), LINE_NO_BUCKET);
    answer(&world, 0, EVENT);
    lines_tick(&world.lines, 50000);
    ck_assert(asking(&world) == 0 && world.passes == 0);
    end(&world);
}
END_TEST

START_TEST(each_full_answer_wakes_two_more)
{
    struct world world;
    struct msg_group_reply full = EVENT;
    full.more = true;
    begin(&world, WAITERS, NOTHING);
    tell_news(&world);
    for (unsigned i = 0; i < 10; i++) {
        ck_assert_uint_eq(asking(&world), i + 1);
        answer(&world, i, full);
    }
    end(&world);
}
END_TEST

START_TEST(a_waiter_that_leaves_passes_the_news_on)
{
    struct world world;
    begin(&world, WAITERS, NOTHING);
    tell_news(&world);
    waiter_leave(&world.waiters[0]);
    ck_assert(asking(&world) == 1 && asks(&world, 1, 2));
    end(&world);
}
END_TEST

START_TEST(news_that_overtake_an_answer_count)
{
    struct world world;
    begin(&world, 1, NOTHING);
    tell_news(&world);
    tell_news(&world);
    answer(&world, 0, NOTHING);
    ck_assert(asks(&world, 0, 2));
    end(&world);
}
END_TEST

START_TEST(news_that_nobody_is_free_for_go_back_and_are_remembered)
{
    struct world world;
    begin(&world, 1, NOTHING);
    tell_news(&world);
    tell_news(&world);
    ck_assert_uint_eq(world.passes, 0);
    answer(&world, 0, EVENT);
    ck_assert_uint_eq(world.passes, 1);
    lines_join(&world.lines, KEY, GROUP, 0, &world.waiters[0]);
    ck_assert_uint_eq(waiter_pick(&world.waiters[0], none_done, 0), 2);
    waiter_leave(&world.waiters[0]);
    lines_tick(&world.lines, 60000); /* the line is gone */
    tell_news(&world);
    ck_assert_uint_eq(world.passes, 2);
    end(&world);
}
END_TEST

START_TEST(a_new_leader_is_asked)
{
    struct world world;
    begin(&world, WAITERS, NOTHING);
    lines_on_leader_lost(&world.lines, 3);
    ck_assert_uint_eq(asking(&world), 0);
    lines_tick(&world.lines, 50);
    ck_assert(asking(&world) == 1 && asks(&world, 0, 3));
    end(&world);
}
END_TEST

START_TEST(a_bucket_that_has_failed_is_asked_after_a_second_and_by_new_commands)
{
    struct world world;
    begin(&world, 1, NOTHING);
    tell_news(&world);
    waiter_note(&world.waiters[0], NULL);
    waiter_has_asked(&world.waiters[0]);
    waiter_sleep(&world.waiters[0]);
    lines_join(&world.lines, KEY, GROUP, 0, &world.waiters[1]);
    ck_assert_uint_eq(waiter_pick(&world.waiters[1], none_done, 0), 2);
    lines_tick(&world.lines, 950);
    ck_assert_uint_eq(asking(&world), 0);
    lines_tick(&world.lines, 1000);
    ck_assert(asks(&world, 0, 2));
    end(&world);
}
END_TEST

START_TEST(all_who_wait_hear_that_the_group_is_gone)
{
    struct world world;
    begin(&world, WAITERS, NOTHING);
    tell_news(&world);
    for (unsigned i = 0; i < WAITERS; i++) {
        ck_assert(asks(&world, i, 2));
        waiter_note(&world.waiters[i], &(struct msg_group_reply){.outcome = GROUP_NO_GROUP});
        waiter_leave(&world.waiters[i]);
    }
    end(&world);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("line");
    tcase_add_test(tcase, news_wake_the_first_waiter_only_and_it_asks_that_bucket_only);
    tcase_add_test(tcase, each_full_answer_wakes_two_more);
    tcase_add_test(tcase, a_waiter_that_leaves_passes_the_news_on);
    tcase_add_test(tcase, news_that_overtake_an_answer_count);
    tcase_add_test(tcase, news_that_nobody_is_free_for_go_back_and_are_remembered);
    tcase_add_test(tcase, a_new_leader_is_asked);
    tcase_add_test(tcase, a_bucket_that_has_failed_is_asked_after_a_second_and_by_new_commands);
    tcase_add_test(tcase, all_who_wait_hear_that_the_group_is_gone);
    return run_case(tcase);
}
