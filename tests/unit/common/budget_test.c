/* Tests the budget of background work in virtual time, with work that always has a next step. */
#include "common/budget.h"

#include "common/bytes.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define US     1000ULL
#define MS     (1000 * US)
#define SECOND (1000 * MS)

/* Works for 10 s in steps of random cost, with timers that are up to a millisecond late. Returns
 * the part of a CPU that it has taken, in thousandths. */
static uint64_t taken_permille(bool has_appends, uint64_t share_ppm, uint64_t behind)
{
    struct budget budget = {0};
    struct prng prng = {1};
    uint64_t now_ns = SECOND, used_ns = 0;
    while (now_ns < 11 * SECOND) {
        const uint64_t cpu_ns = prng_range(&prng, 100 * US, 300 * US);
        (void)budget_turn(&budget, now_ns);
        if (has_appends)
            budget_note_appends(&budget);
        const uint64_t due_ns = budget_charge(
            &budget, (struct budget_step){BACKGROUND_SPLIT, now_ns, cpu_ns, now_ns, behind});
        budget.share_ppm = share_ppm;
        used_ns += cpu_ns;
        now_ns += cpu_ns;
        now_ns = due_ns > now_ns ? due_ns + prng_below(&prng, MS) : now_ns;
    }
    return used_ns / (10 * MS);
}

static void check_near(uint64_t found, uint64_t wanted)
{
    ck_assert_msg(found * 100 >= wanted * 95 && found * 100 <= wanted * 105, "%lu", found);
}

START_TEST(work_takes_its_share_while_clients_append)
{
    check_near(taken_permille(false, 0, 0), 1000);
    check_near(taken_permille(true, 0, 0), 250);
    check_near(4 * taken_permille(false, budget_divide(2, 4), 0), 500);
    check_near(4 * taken_permille(true, budget_divide(8, 4), 0), 2000);
    check_near(taken_permille(true, budget_divide(64, 4), 0), 1000);
}
END_TEST

START_TEST(each_degree_behind_doubles_the_share)
{
    for (uint64_t behind = 0; behind < 5; behind++)
        check_near(taken_permille(true, 62500, behind), (625ULL << behind) / 10);
    check_near(taken_permille(true, 1, BUDGET_URGENT), 1000);
    check_near(taken_permille(true, 62500, UINT64_MAX), 1000);
}
END_TEST

START_TEST(a_rest_is_limited_but_never_shorter_than_the_work_wants)
{
    struct budget budget = {0};
    budget_note_appends(&budget);
    struct budget_step step = {.began_ns = SECOND, .cpu_ns = 60 * SECOND};
    ck_assert_uint_eq(budget_charge(&budget, step), SECOND + (250 * MS));
    step.own_due_ns = 5 * SECOND;
    ck_assert_uint_eq(budget_charge(&budget, step), 5 * SECOND);
    /* Another kind doesn't pay for that. */
    step = (struct budget_step){.kind = BACKGROUND_SEARCH, .began_ns = SECOND, .cpu_ns = MS};
    ck_assert_uint_eq(budget_charge(&budget, step), SECOND + (3 * MS));
}
END_TEST

START_TEST(only_recent_and_frequent_work_counts)
{
    struct budget budget = {0};
    ck_assert_uint_eq(budget_turn(&budget, 0), UINT64_MAX);
    (void)budget_charge(&budget, (struct budget_step){BACKGROUND_SCRUB, 0, MS, SECOND, 0});
    ck_assert(budget_workers(&budget) == 0 && !budget_is_tight(&budget));
    (void)budget_charge(&budget, (struct budget_step){BACKGROUND_MERGES, 0, MS, 10 * MS, 0});
    (void)budget_charge(&budget, (struct budget_step){BACKGROUND_TIMERS, 0, MS, 0, 0});
    budget_note_appends(&budget);
    uint64_t now_ns = 0;
    for (uint64_t next_ns; (next_ns = budget_turn(&budget, now_ns)) != UINT64_MAX; now_ns = next_ns)
        ck_assert(budget_workers(&budget) == 2 && budget_has_appends(&budget));
    ck_assert(now_ns == 400 * MS && budget_workers(&budget) == 0 && !budget_is_tight(&budget));
}
END_TEST

/* A step copies 1,000 entries in a millisecond, and its share would allow one in a second. The log
 * grows by 100 entries in each millisecond: evenly, or in one burst every 10 s. */
START_TEST(a_copy_ends_although_the_log_outgrows_its_share)
{
    const uint64_t every_ns = _i == 0 ? MS : 10 * SECOND;
    struct budget budget = {0};
    struct chase chase = {0};
    uint64_t now_ns = SECOND, copied = 0, end_idx = 0;
    do {
        end_idx = 1000000 + (now_ns / every_ns * (every_ns / MS) * 100);
        copied += 1000;
        chase_on_step(&chase, 1000, end_idx);
        const struct budget_step step = {BACKGROUND_COPY, now_ns, MS, now_ns + MS, chase.behind};
        now_ns = budget_charge(&budget, step);
        budget.share_ppm = 1000;
        ck_assert_uint_lt(now_ns, 20 * SECOND);
    } while (copied < end_idx);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("budget");
    tcase_add_test(tcase, work_takes_its_share_while_clients_append);
    tcase_add_test(tcase, each_degree_behind_doubles_the_share);
    tcase_add_test(tcase, a_rest_is_limited_but_never_shorter_than_the_work_wants);
    tcase_add_test(tcase, only_recent_and_frequent_work_counts);
    tcase_add_loop_test(tcase, a_copy_ends_although_the_log_outgrows_its_share, 0, 2);
    return run_case(tcase);
}
