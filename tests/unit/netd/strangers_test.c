/* Which clients that haven't logged in have to go, and whose wrong password is answered late. */

#include "netd/clients/strangers.h"
#include "tests/unit/run.h"

#define CLIENTS_MAX 1000u

static struct strangers strangers;
static struct stranger list[2000];
static uint64_t now_ms;

static void setup(void)
{
    now_ms = 5000;
    strangers_init(&strangers, CLIENTS_MAX, 7, now_ms);
}

/* Strangers first to last come, each from an address of its own or all from one. */
static void add(unsigned first, unsigned last, bool same_address)
{
    for (unsigned i = first; i <= last; i++) {
        uint32_t address = same_address ? 0 : i;
        stranger_init(&strangers, &list[i], span_of(&address, sizeof address));
        strangers_add(&strangers, &list[i]);
    }
}

static void pass(uint64_t ms)
{
    for (; ms > 0; ms -= min_u64(ms, 50)) {
        now_ms += min_u64(ms, 50);
        strangers_tick(&strangers, now_ms);
    }
}

/* Sends away who has to go: these, in this order. */
static void expect_gone_why(unsigned first, unsigned count, enum surplus why)
{
    for (unsigned i = 0; i < count; i++) {
        struct stranger *gone = strangers_surplus(&strangers);
        ck_assert_ptr_eq(gone, &list[first + i]);
        ck_assert_int_eq(stranger_surplus(&strangers, gone), why);
        strangers_remove(&strangers, gone);
    }
    ck_assert_ptr_null(strangers_surplus(&strangers));
}

static void expect_gone(unsigned first, unsigned count)
{
    expect_gone_why(first, count, SURPLUS_OF_ALL);
}

START_TEST(half_of_all_places_for_a_second_a_tenth_for_ten)
{
    add(0, 499, false);
    expect_gone(0, 0);
    add(500, 509, false);
    expect_gone(0, 10);
    pass(950);
    expect_gone(0, 0);
    pass(50);
    expect_gone(10, 400);
    ck_assert_uint_eq(strangers.count, 100);
    pass(8950);
    expect_gone(0, 0);
    pass(50);
    expect_gone_why(410, 100, SURPLUS_LATE);
    ck_assert_uint_eq(strangers.count + strangers.lingerer_count, 0);
}
END_TEST

START_TEST(one_address_keeps_no_other_out)
{
    add(100, 100, false);
    add(1, 90, true);
    strangers_admit(&strangers, &list[5]); /* has logged in */
    pass(1000);
    for (unsigned i = 1; i <= 26; i++)
        if (i != 5) {
            ck_assert_ptr_eq(strangers_surplus(&strangers), &list[i]);
            ck_assert_int_eq(stranger_surplus(&strangers, &list[i]), SURPLUS_OF_ADDRESS);
            strangers_remove(&strangers, &list[i]);
        }
    expect_gone(0, 0);
    ck_assert_uint_eq(strangers.count, 1 + LINGERERS_OF_ADDRESS_MAX);
}
END_TEST

/* Their logins may lie in the sockets. */
START_TEST(a_turn_that_took_long_is_not_their_fault)
{
    add(0, 499, true);
    now_ms += 60000;
    strangers_tick(&strangers, now_ms);
    expect_gone(0, 0);
}
END_TEST

START_TEST(wrong_passwords)
{
    add(0, 1, true);
    add(2, 2, false); /* another address */
    for (unsigned i = 0; i < WRONG_PASSWORDS_MAX; i++)
        ck_assert(!strangers_wrong_password(&strangers, &list[i % 2]));
    ck_assert(strangers_wrong_password(&strangers, &list[0]));
    pass(500);
    ck_assert(strangers_wrong_password(&strangers, &list[1]));
    ck_assert(!strangers_wrong_password(&strangers, &list[2]));
    ck_assert_ptr_null(strangers_refusal_due(&strangers));
    pass(500);
    ck_assert_ptr_eq(strangers_refusal_due(&strangers), &list[0]);
    ck_assert_ptr_null(strangers_refusal_due(&strangers));
    strangers_remove(&strangers, &list[1]); /* it left */
    pass(1000);
    ck_assert_ptr_null(strangers_refusal_due(&strangers));
    pass(58000);
    ck_assert(!strangers_wrong_password(&strangers, &list[0])); /* the next minute */
}
END_TEST

START_TEST(who_waits_for_us_begins_anew)
{
    add(0, 1, true);
    pass(STRANGER_MS - 50);
    strangers_renew(&strangers, &list[0]);
    pass(50);
    expect_gone_why(1, 1, SURPLUS_LATE);
    pass(STRANGER_MS - 100);
    expect_gone(0, 0);
    pass(50);
    expect_gone_why(0, 1, SURPLUS_LATE);
    strangers_renew(&strangers, &list[0]); /* it has logged in, or gone: nothing */
    ck_assert_uint_eq(strangers.count, 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("strangers");
    tcase_add_checked_fixture(tcase, setup, NULL);
    tcase_add_test(tcase, half_of_all_places_for_a_second_a_tenth_for_ten);
    tcase_add_test(tcase, one_address_keeps_no_other_out);
    tcase_add_test(tcase, a_turn_that_took_long_is_not_their_fault);
    tcase_add_test(tcase, wrong_passwords);
    tcase_add_test(tcase, who_waits_for_us_begins_anew);
    return run_case(tcase);
}
