/* Tests the admission control for transactions over several keys. Only a limited number may compete
 * for a key, at first FIRST_LIMIT, and the others wait in their order in netd, the process that
 * coordinates them. A transaction takes a slot at each of its keys in turn. The limit grows by one
 * when a transaction ends in less than QUICK_MS while others wait, and shrinks by one when it takes
 * longer, but not below two: one transaction that holds the key, and one that waits at its leader.
 * `told` counts the waiters that were admitted. A *pass* is one transaction's admission. All enter
 * at time 0, so the time of admission_leave is also the duration of those that are admitted at
 * once. */
#include "netd/transactions/admission.h"
#include "tests/unit/run.h"

enum { PASSES = 20, FIRST_LIMIT = 4, QUICK_MS = 250 };

static const struct plan_key keys[] = {{.record.partition_key = {{1}}},
                                       {.record.partition_key = {{2}}}};
static struct admission admission;
static struct pass passes[PASSES];
static unsigned told;

static void on_admitted(struct pass *pass)
{
    ck_assert_int_eq(pass->state, PASS_ADMITTED);
    told++;
}

static bool enter(unsigned i, unsigned first_key, uint32_t key_count)
{
    passes[i] = (struct pass){.keys = &keys[first_key],
                              .key_count = key_count,
                              .quick_ms = QUICK_MS,
                              .on_admitted = on_admitted};
    return admission_enter(&admission, &passes[i], 0);
}

static void teardown(void)
{
    for (unsigned i = 0; i < PASSES; i++)
        admission_leave(&admission, &passes[i], 0);
    ck_assert_uint_eq(admission.waiting + admission.keys.count, 0);
    told = 0;
}

/* The quick end frees a slot and raises the limit to 5. Three slow ends lower it to 2, each along
 * with the slots in use. The fourth can't lower it, so its slot goes to a waiter. */
START_TEST(a_quick_end_lets_two_in_and_a_slow_one_none)
{
    for (unsigned i = 0; i < PASSES; i++)
        ck_assert_int_eq(enter(i, 0, 1), i < FIRST_LIMIT);
    admission_leave(&admission, &passes[0], QUICK_MS - 1);
    ck_assert_uint_eq(told, 2);
    ck_assert(passes[5].state == PASS_ADMITTED && passes[6].state == PASS_WAITS);
    for (unsigned i = 1; i <= 3; i++)
        admission_leave(&admission, &passes[i], QUICK_MS);
    ck_assert_uint_eq(told, 2);
    admission_leave(&admission, &passes[4], 10 * QUICK_MS);
    ck_assert_uint_eq(told, 3); /* the limit never falls below two */
}
END_TEST

START_TEST(one_that_gives_up_at_its_second_key_frees_its_first)
{
    for (unsigned i = 0; i < FIRST_LIMIT; i++)
        ck_assert(enter(i, 1, 1));
    for (unsigned i = FIRST_LIMIT; i < 2 * FIRST_LIMIT; i++)
        ck_assert(!enter(i, 0, 2));
    ck_assert(!enter(PASSES - 1, 0, 1));
    admission_leave(&admission, &passes[FIRST_LIMIT], 0);
    ck_assert_uint_eq(told, 1);
    ck_assert_int_eq(passes[PASSES - 1].state, PASS_ADMITTED);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("admission");
    tcase_add_checked_fixture(tcase, NULL, teardown);
    tcase_add_test(tcase, a_quick_end_lets_two_in_and_a_slow_one_none);
    tcase_add_test(tcase, one_that_gives_up_at_its_second_key_frees_its_first);
    return run_case(tcase);
}
