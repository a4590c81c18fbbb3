/* Tests which waits for a CPU count as a shortage, and when /proc/self/schedstat is read. A
 * shortage begins when the mean wait is at least 80 us and the waits take at least 6% of the time.
 * It ends below half of either limit. A sample needs 64 event-loop iterations and 100 ms since the
 * last one. */
#include "bucketd/cpu_wait.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/unit/run.h"

#define US 1000ULL
#define MS 1000000ULL

/* Lets 100 ms pass, in which the thread runs `runs` times, each after a wait of wait_ns. Returns
 * whether the CPU is then short. */
static bool is_short_after(struct cpu_wait *wait, uint64_t runs, uint64_t wait_ns)
{
    const struct cpu_sample last = wait->last;
    cpu_wait_on_sample(wait, (struct cpu_sample){.at_ns = last.at_ns + (100 * MS),
                                                 .waited_ns = last.waited_ns + (runs * wait_ns),
                                                 .runs = last.runs + runs});
    return wait->is_short;
}

START_TEST(waking_an_idle_cpu_is_no_shortage)
{
    struct cpu_wait wait = {0};
    ck_assert(!is_short_after(&wait, 2000, 20 * US));
    ck_assert(!is_short_after(&wait, 10, 300 * US));
    ck_assert(!is_short_after(&wait, 0, 0));
}
END_TEST

START_TEST(a_shortage_ends_at_half_of_its_limits)
{
    struct cpu_wait wait = {0};
    ck_assert(!is_short_after(&wait, 100, 50 * US));
    ck_assert(is_short_after(&wait, 100, 80 * US));
    ck_assert(is_short_after(&wait, 100, 50 * US));
    ck_assert(!is_short_after(&wait, 100, 39 * US));
    ck_assert(is_short_after(&wait, 20, 300 * US));
    ck_assert(!is_short_after(&wait, 9, 300 * US));
}
END_TEST

/* schedstat has the nanoseconds run, the nanoseconds waited, and the number of runs: here a mean
 * wait of 200 us. The file stays the same, so the second sample finds no wait. cpu_wait_turn
 * returns whether `is_short` has changed. */
START_TEST(a_sample_needs_many_turns_and_some_time)
{
    struct cpu_wait wait = {.fd = memfd_create("schedstat", MFD_CLOEXEC)};
    ck_assert_int_gt(dprintf(wait.fd, "5000000 20000000 100\n"), 0);
    for (int turn = 1; turn < 64; turn++)
        ck_assert(!cpu_wait_turn(&wait, 100 * MS));
    ck_assert(cpu_wait_turn(&wait, 100 * MS) && wait.is_short);
    for (int turn = 0; turn < 100; turn++)
        ck_assert(!cpu_wait_turn(&wait, 199 * MS));
    ck_assert(cpu_wait_turn(&wait, 200 * MS) && !wait.is_short);
    close(wait.fd);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("cpu_wait");
    tcase_add_test(tcase, waking_an_idle_cpu_is_no_shortage);
    tcase_add_test(tcase, a_shortage_ends_at_half_of_its_limits);
    tcase_add_test(tcase, a_sample_needs_many_turns_and_some_time);
    return run_case(tcase);
}
