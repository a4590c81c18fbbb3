/* What every program of unit tests ends with. */
#pragma once

#include <check.h>
#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>

/* The short run of tests/run. */
static inline bool test_is_quick(void)
{
    return getenv("SIERRADB_TEST_QUICK") != NULL;
}

/* Of many similar rounds, a test tries each stride-th. */
static inline unsigned test_stride(void)
{
    return test_is_quick() ? 5 : 1;
}

/* Around the line that adds a test which takes over half a second with sanitizers. */
#define SLOW(add)                                                                                  \
    do {                                                                                           \
        if (!test_is_quick())                                                                      \
            (add);                                                                                 \
    } while (0)

/* Runs the test case; the result is main's. */
static inline int run_case(TCase *tcase)
{
    Suite *suite = suite_create(program_invocation_short_name);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
