/* Tests the limit on the frames (batches) of appends that netd, the process that serves clients,
 * has in flight to all buckets (shards). The limit is low (2), unless one frame for each CPU (the
 * high limit) proves to give appends a latency that is at least 10% lower. The limit that isn't in
 * use gets a trial each second, which takes 50 ms, or 5% of the time. A counter from 0 to 3 follows
 * the high limit's wins and losses, and the choice changes only at its ends. */
#include "netd/routing/frame_limit.h"
#include "tests/unit/run.h"

enum { PROCESSORS = 16, TURN_US = 100 };

struct machine {
    struct frame_limit limit;
    uint64_t now_us, sent;
};

/* Runs the event loop for some seconds. Appends come at a steady rate, so the number of open ones
 * is proportional to their latency. Returns the percentage of the turns that had the high limit. */
static uint64_t run(struct machine *machine, uint64_t seconds, uint64_t open_if_low,
                    uint64_t open_if_high, uint64_t turns_per_append)
{
    const uint64_t turns = seconds * 1000000 / TURN_US;
    uint64_t high = 0;
    for (uint64_t turn = 0; turn < turns; turn++) {
        const bool is_high = machine->limit.frames == PROCESSORS;
        high += is_high;
        machine->now_us += TURN_US;
        machine->sent += turn % turns_per_append == 0;
        frame_limit_turn(&machine->limit, is_high ? open_if_high : open_if_low, machine->sent,
                         machine->now_us * 1000);
    }
    return 100 * high / turns;
}

static struct machine machine_of(uint32_t processors)
{
    struct machine machine = {.now_us = 1};
    frame_limit_init(&machine.limit, processors);
    return machine;
}

START_TEST(a_small_machine_has_one_frame_for_each_processor)
{
    for (uint32_t processors = 1; processors <= FRAME_LIMIT_LOW; processors++) {
        struct machine machine = machine_of(processors);
        ck_assert_uint_eq(run(&machine, 5, 100, 10, 1), 0);
        ck_assert_uint_eq(machine.limit.frames, processors);
    }
}
END_TEST

START_TEST(the_high_limit_is_only_tried_unless_it_is_clearly_better)
{
    const uint64_t open_if_high[] = {200, 100, 95};
    struct machine machine = machine_of(PROCESSORS);
    const uint64_t percent = run(&machine, 10, 100, open_if_high[_i], 1);
    ck_assert(percent >= 4 && percent <= 5);
}
END_TEST

START_TEST(the_limit_follows_a_change_within_seconds)
{
    struct machine machine = machine_of(PROCESSORS);
    run(&machine, 3, 100, 70, 1);
    ck_assert_uint_ge(run(&machine, 10, 100, 70, 1), 94);
    run(&machine, 3, 100, 130, 1);
    ck_assert_uint_le(run(&machine, 10, 100, 130, 1), 5);
}
END_TEST

START_TEST(one_odd_trial_changes_nothing)
{
    struct machine machine = machine_of(PROCESSORS);
    run(&machine, 1, 100, 10, 1);
    ck_assert_uint_le(run(&machine, 1, 100, 100, 1), 5);
    run(&machine, 5, 100, 10, 1);
    run(&machine, 1, 100, 200, 1);
    ck_assert_uint_ge(run(&machine, 1, 100, 10, 1), 94);
}
END_TEST

/* A trial needs 50 appends, and has 25 here. */
START_TEST(few_appends_prove_nothing)
{
    struct machine machine = machine_of(PROCESSORS);
    ck_assert_uint_le(run(&machine, 10, 100, 10, 20), 5);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("frame_limit");
    tcase_add_test(tcase, a_small_machine_has_one_frame_for_each_processor);
    tcase_add_loop_test(tcase, the_high_limit_is_only_tried_unless_it_is_clearly_better, 0, 3);
    tcase_add_test(tcase, the_limit_follows_a_change_within_seconds);
    tcase_add_test(tcase, one_odd_trial_changes_nothing);
    tcase_add_test(tcase, few_appends_prove_nothing);
    return run_case(tcase);
}
