/* Tests how the router, which sends a node's requests to a bucket (a Raft group), *gathers* a frame
 * (batch) of appends, so that they share a sync. After a frame is answered, the next one waits for
 * up to 0.1 ms until the same clients have sent again, if they are at most eight. After a wait in
 * vain, the next 1, 3, 7 and up to 255 frames leave at once, and each wait that pays off halves
 * that number. One frame is in flight at a time. The test plays the bucket's replicas. world_turn
 * runs one event-loop iteration, so many microseconds after the last, and world_flush runs them
 * until no frame waits. */
#include "tests/unit/netd/router_world.h"
#include "tests/unit/run.h"

enum { CLIENTS_MAX = 9 };

static struct test_call calls[CLIENTS_MAX];

static void submit(unsigned from, unsigned count)
{
    for (unsigned i = from; i < from + count; i++) {
        world_submit(&calls[i], TAG_append_req, 0);
        calls[i].call.msg.u.append_req.count = i + 1; /* tells them apart */
    }
}

/* Asserts that these appends have left, in order, and no other message. */
static void ck_frame(unsigned from, unsigned count)
{
    for (unsigned i = from; i < from + count; i++)
        ck_assert_uint_eq(world_next_of(TAG_append_req)->msg.u.append_req.count, i + 1);
    ck_assert_ptr_null(world_next());
}

/* Answers all that was sent, and ends that iteration. */
static void answer_all(void)
{
    for (unsigned i = 0; i < world.sent_count; i++)
        world_stored(&world.sent[i], 0);
    world_forget();
    world_turn(50);
}

static void ck_waits(void)
{
    ck_assert(router_is_gathering(world.router));
    ck_assert_ptr_null(world_next());
}

/* Sends a frame for so many clients, and answers them together. */
static void begin(unsigned clients)
{
    world_forget();
    submit(0, clients);
    world_flush();
    ck_frame(0, clients);
    answer_all();
}

START_TEST(frame_leaves_when_all_are_there)
{
    begin(4);
    ck_assert(!router_is_gathering(world.router)); /* with nothing to send, the loop sleeps */
    submit(0, 1);
    world_turn(20);
    ck_waits();
    submit(1, 2);
    world_turn(20);
    ck_waits();
    submit(3, 1);
    world_turn(20);
    ck_assert(!router_is_gathering(world.router));
    ck_frame(0, 4);
    /* The wait has paid off, so the next frame waits too. */
    answer_all();
    submit(0, 3);
    world_turn(1);
    ck_waits();
}
END_TEST

START_TEST(frame_counts_those_who_waited_meanwhile)
{
    submit(0, 1);
    world_turn(10);
    ck_frame(0, 1);
    submit(1, 2);
    world_turn(10);
    ck_assert(!router_is_gathering(world.router)); /* the frame before is on its way */
    answer_all();
    ck_waits();
    submit(3, 1);
    world_turn(10);
    ck_frame(1, 3);
}
END_TEST

START_TEST(frame_waits_until_its_time_is_over)
{
    begin(3);
    submit(0, 1);
    world_turn(60);
    ck_waits();
    submit(1, 1);
    world_turn(39);
    ck_waits();
    world_turn(1); /* 100 µs after the answers, not after the first append */
    ck_assert(!router_is_gathering(world.router));
    ck_frame(0, 2);
}
END_TEST

START_TEST(late_append_leaves_at_once)
{
    begin(3);
    submit(0, 1);
    world_turn(100);
    ck_frame(0, 1);
    answer_all();
    /* Nobody has waited, so nobody has waited in vain. */
    begin(2);
    submit(0, 1);
    world_turn(10);
    ck_waits();
}
END_TEST

/* Returns whether the next frame waits for the second of two clients, who comes in time or
 * never. */
static bool waits_for_second(bool in_time)
{
    begin(2);
    submit(0, 1);
    world_turn(10);
    bool waits = router_is_gathering(world.router);
    if (waits && in_time)
        submit(1, 1);
    world_flush();
    ck_frame(0, waits && in_time ? 2 : 1);
    answer_all();
    return waits;
}

/* Asserts that `at_once` frames leave at once, and that the next one waits, in vain or not. */
static void ck_next_wait(unsigned at_once, bool in_time)
{
    for (unsigned i = 0; i < at_once; i++)
        ck_assert(!waits_for_second(in_time));
    ck_assert(waits_for_second(in_time));
}

START_TEST(frames_wait_less_often_if_nobody_comes)
{
    static const unsigned less[] = {0, 1, 3, 7, 15, 31, 63, 127, 255, 255};
    static const unsigned more[] = {255, 127, 63, 31, 15, 7, 3, 1, 0, 0};
    for (unsigned i = 0; i < sizeof less / sizeof *less; i++)
        ck_next_wait(less[i], false);
    for (unsigned i = 0; i < sizeof more / sizeof *more; i++)
        ck_next_wait(more[i], true);
}
END_TEST

START_TEST(wait_that_takes_too_long_is_in_vain)
{
    begin(2);
    submit(0, 1);
    world_turn(10);
    ck_waits();
    submit(1, 1);
    world_turn(3000); /* other processes had the CPU */
    ck_frame(0, 2);
    answer_all();
    ck_next_wait(1, true);
}
END_TEST

START_TEST(many_clients_are_not_waited_for)
{
    begin(8);
    submit(0, 7);
    world_turn(10);
    ck_waits();
    world_flush();
    answer_all();
    begin(9);
    submit(0, 8);
    world_turn(10);
    ck_frame(0, 8);
}
END_TEST

/* ERR_ORDER means that the leader got them out of order, so the router sends them again itself. */
START_TEST(refused_appends_do_not_wait)
{
    world_forget();
    submit(0, 3);
    world_flush();
    ck_frame(0, 3);
    world_stored(&world.sent[0], 0);
    world_refuse(&world.sent[1], ERR_ORDER, 0, 0);
    world_refuse(&world.sent[2], ERR_ORDER, 0, 0);
    world_turn(10);
    ck_frame(1, 2);
}
END_TEST

START_TEST(cancelled_append_ends_the_wait)
{
    begin(2);
    submit(0, 1);
    world_turn(10);
    ck_waits();
    router_cancel(world.router, &calls[0].call);
    world_turn(10);
    ck_assert(!router_is_gathering(world.router));
    ck_assert_ptr_null(world_next());
}
END_TEST

START_TEST(reads_leave_meanwhile)
{
    struct test_call read;
    begin(2);
    submit(0, 1);
    world_submit(&read, TAG_sequence_req, 1);
    world_turn(10);
    ck_assert(router_is_gathering(world.router));
    world_next_of(TAG_sequence_req);
    ck_assert_ptr_null(world_next());
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_gather");
    tcase_add_checked_fixture(tcase, world_setup, world_teardown);
    tcase_add_test(tcase, frame_leaves_when_all_are_there);
    tcase_add_test(tcase, frame_counts_those_who_waited_meanwhile);
    tcase_add_test(tcase, frame_waits_until_its_time_is_over);
    tcase_add_test(tcase, late_append_leaves_at_once);
    tcase_add_test(tcase, frames_wait_less_often_if_nobody_comes);
    tcase_add_test(tcase, wait_that_takes_too_long_is_in_vain);
    tcase_add_test(tcase, many_clients_are_not_waited_for);
    tcase_add_test(tcase, refused_appends_do_not_wait);
    tcase_add_test(tcase, cancelled_append_ends_the_wait);
    tcase_add_test(tcase, reads_leave_meanwhile);
    return run_case(tcase);
}
