/* Tests the timers of subscriptions, in virtual time. A reminder's callback returns its cost: how
 * many sources (streams, partitions or keys) it has looked at. Within the budget of sources per
 * second, each reminder rings once a second. Beyond it, all ring equally less often. A punctual
 * reminder, which retries what has failed, ignores the budget. It rings REMINDER_MS (a second)
 * after it was first set, however often it is set again. */
#include "netd/subscriptions/reminders.h"

#include "tests/unit/run.h"

#define TICK_MS 50U
#define SECONDS 20U

struct reminded {
    struct reminder reminder;
    struct reminders *reminders;
    uint32_t sources, rings;
};

static uint32_t ring(void *ctx)
{
    struct reminded *reminded = ctx;
    reminded->rings++;
    reminder_set(reminded->reminders, &reminded->reminder,
                 reminded->reminders->now_ms + REMINDER_MS);
    return reminded->sources;
}

START_TEST(all_take_turns_within_the_budget)
{
    const uint32_t count = 100;
    const uint32_t times_budget = _i == 0 ? 1 : 5;
    struct reminders reminders;
    struct reminded *all = calloc(count, sizeof *all);
    reminders_init(&reminders);
    for (uint32_t i = 0; i < count; i++) {
        all[i] = (struct reminded){.reminder = {.ring = ring, .ctx = &all[i]},
                                   .reminders = &reminders,
                                   .sources = times_budget * REMINDED_SOURCES_PER_S / count};
        reminder_set(&reminders, &all[i].reminder, 0);
    }
    for (uint64_t now_ms = TICK_MS; now_ms <= SECONDS * UINT64_C(1000); now_ms += TICK_MS)
        reminders_tick(&reminders, now_ms);
    for (uint32_t i = 0; i < count; i++)
        ck_assert_uint_eq(all[i].rings, SECONDS / times_budget);
    free(all);
}
END_TEST

START_TEST(a_punctual_one_ignores_the_budget_and_is_not_put_off)
{
    struct reminders reminders;
    struct reminded large = {{.ring = ring, .ctx = &large}, &reminders, 1000000, 0};
    struct reminded failed = {{.ring = ring, .ctx = &failed}, &reminders, 1, 0};
    reminders_init(&reminders);
    reminder_set(&reminders, &large.reminder, 0);
    for (uint64_t now_ms = TICK_MS; now_ms <= REMINDER_MS; now_ms += TICK_MS) {
        ck_assert_uint_eq(failed.rings, 0);
        reminder_set_punctual(&reminders, &failed.reminder);
        reminders_tick(&reminders, now_ms);
    }
    ck_assert(large.rings == 1 && failed.rings == 1);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("reminders");
    tcase_add_loop_test(tcase, all_take_turns_within_the_budget, 0, 2);
    tcase_add_test(tcase, a_punctual_one_ignores_the_budget_and_is_not_put_off);
    return run_case(tcase);
}
