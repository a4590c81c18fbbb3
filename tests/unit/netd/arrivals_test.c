/* Tests the bound on the memory that all clients' incomplete commands hold together. An *arrival*
 * is one client's share. Once the bound is reached, clients with more than ARRIVAL_SMALL_BYTES wait
 * in order, except for one, so that there is always progress. The exception is the first that asks.
 * A client that holds memory and sends nothing for ARRIVAL_SILENT_MS while others wait must give it
 * back, and arrivals_silent returns such a one. arrivals_hold sets a client's bytes at a time,
 * arrivals_admit asks whether it may be read, and arrivals_next returns a waiter that may go on. */

#include "common/bytes.h"
#include "netd/clients/arrivals.h"
#include "tests/unit/run.h"

#define SHARE (ARRIVALS_BYTES_MAX / 8)

static struct arrivals arrivals;
static struct arrival list[10];

static void setup(void)
{
    arrivals_init(&arrivals);
    memset(list, 0, sizeof list);
}

/* Lets the first eight clients fill the bound. */
static void fill(void)
{
    for (unsigned i = 0; i < 8; i++) {
        ck_assert(arrivals_admit(&arrivals, &list[i]));
        arrivals_hold(&arrivals, &list[i], SHARE, i);
    }
}

START_TEST(small_ones_always_go_on)
{
    fill();
    arrivals_hold(&arrivals, &list[8], ARRIVAL_SMALL_BYTES, 0);
    ck_assert(arrivals_admit(&arrivals, &list[8]));
    ck_assert(arrivals_admit(&arrivals, &list[9]));
    ck_assert_ptr_null(arrivals_next(&arrivals, 0));
}
END_TEST

START_TEST(one_goes_on_and_the_others_wait_in_order)
{
    fill();
    ck_assert(arrivals_admit(&arrivals, &list[3]));
    ck_assert(!arrivals_admit(&arrivals, &list[5]));
    ck_assert(!arrivals_admit(&arrivals, &list[2]));
    ck_assert_ptr_null(arrivals_next(&arrivals, 0));
    arrivals_hold(&arrivals, &list[3], SHARE + 1000, 0);
    ck_assert(arrivals_admit(&arrivals, &list[3]));
    arrivals_hold(&arrivals, &list[3], 0, 0); /* client 3's command is complete */
    ck_assert_ptr_eq(arrivals_next(&arrivals, 0), &list[5]);
    ck_assert_ptr_eq(arrivals_next(&arrivals, 0), &list[2]);
    ck_assert_ptr_null(arrivals_next(&arrivals, 0));
    for (unsigned i = 0; i < 8; i++)
        arrivals_hold(&arrivals, &list[i], 0, 0);
    ck_assert_uint_eq(arrivals.bytes, 0);
}
END_TEST

START_TEST(there_is_progress_without_room)
{
    fill();
    arrivals_hold(&arrivals, &list[8], 2 * SHARE, 0);
    ck_assert(arrivals_admit(&arrivals, &list[0]));
    ck_assert(!arrivals_admit(&arrivals, &list[1]));
    ck_assert(!arrivals_admit(&arrivals, &list[2]));
    arrivals_hold(&arrivals, &list[0], 0, 0);
    ck_assert_ptr_eq(arrivals_next(&arrivals, 0), &list[1]);
    ck_assert_ptr_null(arrivals_next(&arrivals, 0));
    arrivals_hold(&arrivals, &list[1], SHARE + 5, 0);
    ck_assert(arrivals_admit(&arrivals, &list[1]));
    arrivals_hold(&arrivals, &list[1], 0, 0); /* client 1 has left */
    ck_assert_ptr_eq(arrivals_next(&arrivals, 0), &list[2]);
}
END_TEST

START_TEST(who_is_silent_gives_back_what_others_wait_for)
{
    fill();
    ck_assert_ptr_null(arrivals_silent(&arrivals, 2 * ARRIVAL_SILENT_MS)); /* nobody waits */
    ck_assert(arrivals_admit(&arrivals, &list[7]));
    ck_assert(!arrivals_admit(&arrivals, &list[0]));
    ck_assert_ptr_null(arrivals_silent(&arrivals, ARRIVAL_SILENT_MS));
    /* client 1 is still sending */
    arrivals_hold(&arrivals, &list[1], SHARE + 1, ARRIVAL_SILENT_MS);
    ck_assert_ptr_eq(arrivals_silent(&arrivals, 2 * ARRIVAL_SILENT_MS), &list[2]);
    arrivals_hold(&arrivals, &list[2], 0, 2 * ARRIVAL_SILENT_MS);
    ck_assert_ptr_null(arrivals_silent(&arrivals, 2 * ARRIVAL_SILENT_MS)); /* enough was freed */
    ck_assert_ptr_eq(arrivals_next(&arrivals, 2 * ARRIVAL_SILENT_MS), &list[0]);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("arrivals");
    tcase_add_checked_fixture(tcase, setup, NULL);
    tcase_add_test(tcase, small_ones_always_go_on);
    tcase_add_test(tcase, one_goes_on_and_the_others_wait_in_order);
    tcase_add_test(tcase, there_is_progress_without_room);
    tcase_add_test(tcase, who_is_silent_gives_back_what_others_wait_for);
    return run_case(tcase);
}
