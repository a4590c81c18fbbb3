/* Tests the progress line of long commands such as `backup`: its percentage, units, rate and time
 * left, for given byte counts and elapsed seconds. */
#include "common/cli/progress.h"
#include "tests/unit/run.h"

#define NS_PER_S 1000000000ull

static void check_line(uint64_t done, uint64_t total, uint64_t passed_s, const char *expected)
{
    const struct progress progress = {.name = "backup", .done = done, .total = total};
    char line[PROGRESS_LINE_LEN];
    progress_print(&progress, passed_s * NS_PER_S, line);
    ck_assert_str_eq(line, expected);
}

START_TEST(share_rate_and_time_left)
{
    check_line(1200000000, 2800000000, 15, "backup: 42 %, 1.2 of 2.8 GB, 80.0 MB/s, 20 s left");
    check_line(500, 2000, 1, "backup: 25 %, 0.5 of 2.0 kB, 0.5 kB/s, 3 s left");
    check_line(10000000000, 100000000000, 300,
               "backup: 10 %, 10.0 of 100.0 GB, 33.3 MB/s, 45 min left");
    check_line(33000000000, 1000000000000, 1000,
               "backup: 3 %, 33.0 of 1000.0 GB, 33.0 MB/s, 8 h 08 min left");
}
END_TEST

/* The times left are 59.6 s and 3599.6 s, which must not round to "60 s" or "60 min". */
START_TEST(time_left_has_no_sixty)
{
    check_line(1000, 60600, 1, "backup: 1 %, 1.0 of 60.6 kB, 1.0 kB/s, 1 min left");
    check_line(1000, 3600600, 1, "backup: 0 %, 0.0 of 3.6 MB, 1.0 kB/s, 1 h 00 min left");
}
END_TEST

START_TEST(nothing_done_yet)
{
    check_line(0, 5000000, 0, "backup: 0 %, 0.0 of 5.0 MB, 0.0 kB/s");
}
END_TEST

START_TEST(without_a_total)
{
    check_line(3500000, 0, 7, "backup: 3.5 MB, 500.0 kB/s");
}
END_TEST

/* The node stores more while it is copied. */
START_TEST(more_than_expected)
{
    check_line(5100000, 5000000, 1, "backup: 100 %, 5.1 of 5.0 MB, 5.1 MB/s");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("progress");
    tcase_add_test(tcase, share_rate_and_time_left);
    tcase_add_test(tcase, time_left_has_no_sixty);
    tcase_add_test(tcase, nothing_done_yet);
    tcase_add_test(tcase, without_a_total);
    tcase_add_test(tcase, more_than_expected);
    return run_case(tcase);
}
