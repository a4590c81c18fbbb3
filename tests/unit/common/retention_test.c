/* Tests the parsing and matching of two settings. deletion.rules lists retention policies as
 * PATTERN=DAYSd or PATTERN=EVENTS, of which the first that matches a stream counts.
 * deletion.streams lists the patterns of the streams that clients may delete from.
 *
 * retention_parse returns NULL on success, and otherwise says what it expected, with the wrong rule
 * in `word`. parse() reads a text as the file f.yaml, and check_error compares the whole error. */
#include <stdio.h>

#include "common/retention.h"
#include "tests/unit/common/config_support.h"

static struct retention_rules rules;
static struct span word;

static const char *parse_rules(const char *text)
{
    return retention_parse(span_str(text), &rules, &word);
}

START_TEST(the_first_rule_that_matches_counts)
{
    ck_assert_ptr_null(parse_rules(" session-*=30d\ts*=1000\n a=b=1 "));
    ck_assert_uint_eq(rules.count, 3);
    const struct retention_rule *rule = retention_find(&rules, span_str("session-7"));
    ck_assert(rule->age_ms == 30 * RETENTION_DAY_MS && rule->count == 0);
    rule = retention_find(&rules, span_str("sensor-3"));
    ck_assert(rule->age_ms == 0 && rule->count == 1000);
    ck_assert_uint_eq(retention_find(&rules, span_str("a=b"))->count, 1);
    ck_assert_ptr_null(retention_find(&rules, span_str("order-1")));
    ck_assert_ptr_null(parse_rules("  "));
    ck_assert_ptr_null(retention_find(&rules, span_str("session-7")));
}
END_TEST

static const char *const wrong[] = {
    "a",    "d",     "5",      "a=",    "a=d",           "=5", "a=0", "a=0d",
    "a=-1", "a=12h", "a=1.5d", "a=5dd", "a=123456789012"};

START_TEST(a_wrong_rule_is_named)
{
    char text[64];
    snprintf(text, sizeof text, "right=1 %s right=2", wrong[_i]);
    ck_assert_ptr_nonnull(parse_rules(text));
    ck_assert(span_equal(word, span_str(wrong[_i])));
}
END_TEST

START_TEST(rules_have_a_bound)
{
    struct buf text = {0};
    for (unsigned i = 0; i < RETENTION_RULES_MAX; i++)
        buf_printf(&text, "s%u=1 ", i);
    ck_assert_ptr_null(retention_parse(buf_span(&text), &rules, &word));
    buf_printf(&text, "more=1");
    ck_assert_str_eq(retention_parse(buf_span(&text), &rules, &word), "64 rules at most");
    buf_release(&text);
}
END_TEST

START_TEST(only_named_streams_are_open)
{
    const struct span patterns = span_str(" person-*  cart ");
    ck_assert(retention_allows(patterns, span_str("person-7")));
    ck_assert(retention_allows(patterns, span_str("cart")));
    ck_assert(!retention_allows(patterns, span_str("cart-1")));
    ck_assert(!retention_allows(span_str(""), span_str("cart")));
}
END_TEST

START_TEST(the_configuration_names_a_wrong_rule)
{
    ck_assert_int_eq(parse("deletion:\n  rules: a-*=5 b-*=12h\n"), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_CONFIG);
    check_error("f.yaml:2: deletion.rules: expected PATTERN=DAYSd or PATTERN=EVENTS with a number "
                "from 1 on, such as session-*=30d or sensor-*=1000, got 'b-*=12h'\n");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("retention");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, the_first_rule_that_matches_counts);
    tcase_add_loop_test(tcase, a_wrong_rule_is_named, 0, sizeof wrong / sizeof *wrong);
    tcase_add_test(tcase, rules_have_a_bound);
    tcase_add_test(tcase, only_named_streams_are_open);
    tcase_add_test(tcase, the_configuration_names_a_wrong_rule);
    return run_case(tcase);
}
