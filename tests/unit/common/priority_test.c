/* Each test runs in a process of its own, so it may change its priority. */
#include "common/priority.h"
#include "tests/unit/run.h"

#include <linux/sched.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

/* The kernel's struct sched_attr, whose header the C library's doesn't go with. */
struct attr {
    uint32_t size, policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t runtime, deadline, period;
};

static void *read_own(void *to)
{
    struct attr *attr = to;
    ck_assert_int_eq(syscall(SYS_sched_getattr, 0, attr, sizeof *attr, 0), 0);
    return NULL;
}

static bool kernel_knows_slices(void)
{
    struct utsname name;
    unsigned major, minor;
    ck_assert_int_eq(uname(&name), 0);
    ck_assert_int_eq(sscanf(name.release, "%u.%u", &major, &minor), 2);
    return major > 6 || (major == 6 && minor >= 12);
}

START_TEST(prompt_for_all_threads)
{
    struct attr attr = {0};
    int niceness = nice(5); /* more than 5 if the test itself runs under nice(1) */
    ck_assert_int_ne(niceness, 0);
    priority_prompt();
    pthread_t thread;
    ck_assert_int_eq(pthread_create(&thread, NULL, read_own, &attr), 0);
    ck_assert_int_eq(pthread_join(thread, NULL), 0);
    ck_assert_uint_eq(attr.policy, SCHED_NORMAL);
    ck_assert_int_eq(attr.nice, niceness); /* what its user has set stays */
    if (kernel_knows_slices())
        ck_assert_uint_eq(attr.runtime, 100000);
}
END_TEST

START_TEST(low_thread)
{
    struct attr attr = {0};
    priority_low_thread();
    read_own(&attr);
    ck_assert_uint_eq(attr.policy, SCHED_BATCH);
    ck_assert_int_ge(attr.nice, 10);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("priority");
    tcase_add_test(tcase, prompt_for_all_threads);
    tcase_add_test(tcase, low_thread);
    return run_case(tcase);
}
