/* Tests that lists and sizes mean what an operator meant, however they are separated or spelled,
 * and that a comma inside a pattern never widens what clients may delete. parse() reads a text as
 * the file f.yaml. */
#include "common/retention.h"
#include "tests/unit/common/config_support.h"

#define COUNT(a) ((int)(sizeof(a) / sizeof *(a)))

static bool allows(const char *stream)
{
    return retention_allows(span_str(config.deletion.streams), span_str(stream));
}

static enum err set(const char *key, const char *value)
{
    return config_set(&config, key, value, "-x", &error);
}

static const char *const separated[] = {
    "deletion: {streams: 'a-*, b-*', rules: 'c-*=30d, d-*=5'}",
    "deletion: {streams: 'a-* , b-*', rules: 'c-*=30d , d-*=5 ,'}",
    "deletion: {streams: 'a-*; b-*', rules: 'c-*=30d; d-*=5;'}",
    "deletion:\n  streams: |\n    a-*,\n    b-*\n  rules: |\n    c-*=30d,\n    d-*=5,\n",
};

START_TEST(a_comma_and_a_space_separate_patterns)
{
    struct retention_rules rules;
    struct span word;
    ck_assert_int_eq(parse(separated[_i]), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
    ck_assert(allows("a-1") && allows("a-1,") && allows("b-1") && !allows("c-1"));
    ck_assert_ptr_null(retention_parse(span_str(config.deletion.rules), &rules, &word));
    ck_assert_uint_eq(rules.count, 2);
    ck_assert(retention_find(&rules, span_str("c-1"))->age_ms == 30 * RETENTION_DAY_MS);
    ck_assert_uint_eq(retention_find(&rules, span_str("d-1"))->count, 5);
    ck_assert_uint_eq(retention_find_joined(span_str(config.deletion.streams)).len, 0);
    ck_assert_uint_eq(retention_find_joined(span_str(config.deletion.rules)).len, 0);
}
END_TEST

/* Each row has a setting, a stream that it has always allowed, and one that it must not. */
static const char *const literal[][3] = {
    {"deletion: {streams: 'geo-*,*'}", "geo-1,2", "order-1"},
    {"deletion: {streams: 'a-*,b-*'}", "a-1,b-1", "b-1"},
    {"deletion: {streams: 'a-[x,y] b'}", "a-,", "y]"},
    {"deletion: {streams: '*,'}", "a,", "a"},
    {"deletion: {streams: 'a-*\\, b'}", "a-1,", "a-1"},
    {"deletion: {streams: ['*,', b]}", "a,", "a"},
    {"deletion: {streams: 'a, b'}", "a,", "ab"},
};

START_TEST(any_other_comma_stays_in_its_pattern)
{
    ck_assert_int_eq(parse(literal[_i][0]), ERR_OK);
    ck_assert(allows(literal[_i][1]) && !allows(literal[_i][2]));
}
END_TEST

START_TEST(peers_and_ids_take_any_separator)
{
    static const char *const peers[] = {"a:1, b:2", "a:1 b:2", " a:1 ,\n b:2,\n", "a:1;b:2"};
    static const char *const ids[] = {"0, 2-3", "0 2 3", " 0 ,\n2,3,", "0;2-3"};
    for (int i = 0; i < COUNT(peers); i++) {
        ck_assert_int_eq(set("network.peers", peers[i]), ERR_OK);
        ck_assert_uint_eq(config.network.peers.count, 2);
        ck_assert_str_eq(config.network.peers.list[1].host, "b");
        ck_assert_int_eq(set("bucket.ids", ids[i]), ERR_OK);
        ck_assert(config.bucket.ids_count == 3 && config.bucket.ids[1] == 2);
    }
    /* A missing entry would give the nodes after it other indexes. */
    ck_assert_int_eq(set("network.peers", "a:1, ,b:2"), ERR_CONFIG);
    ck_assert_int_eq(set("network.peers", ",a:1"), ERR_CONFIG);
    ck_assert_int_eq(set("network.peers", " "), ERR_CONFIG);
    ck_assert_int_eq(set("network.peers", ""), ERR_OK);
    static const char *const wrong[] = {"0,,1", "0 - 3", "3-1", "1-2-3", "0x", " ", "1024"};
    for (int i = 0; i < COUNT(wrong); i++)
        ck_assert_msg(set("bucket.ids", wrong[i]) == ERR_CONFIG, "taken: %s", wrong[i]);
    ck_assert_int_eq(parse("partition: {ids: [0-30, 31]}"), ERR_OK);
    ck_assert_uint_eq(config.partition.ids_count, 32);
}
END_TEST

START_TEST(sizes_take_the_units_of_kubernetes)
{
    static const struct {
        const char *text;
        uint64_t bytes;
    } cases[] = {{"512Mi", 512 << 20}, {"64Ki", 64 << 10},    {"2 Gi", 2ULL << 30},
                 {"1Ti", 1ULL << 40},  {"1.5Gi", 1536 << 20}, {"0.25 GB", 256 << 20}};
    for (int i = 0; i < COUNT(cases); i++) {
        ck_assert_int_eq(set("cache.capacity_bytes", cases[i].text), ERR_OK);
        ck_assert_uint_eq(config.cache.capacity_bytes, cases[i].bytes);
    }
    static const char *const wrong[] = {"512i", "1Mii", "1.5", "1.024M", "1,5G", "1.G", ".5G"};
    for (int i = 0; i < COUNT(wrong); i++)
        ck_assert_msg(set("cache.capacity_bytes", wrong[i]) == ERR_CONFIG, "taken: %s", wrong[i]);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("lists and sizes");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_loop_test(tcase, a_comma_and_a_space_separate_patterns, 0, COUNT(separated));
    tcase_add_loop_test(tcase, any_other_comma_stays_in_its_pattern, 0, COUNT(literal));
    tcase_add_test(tcase, peers_and_ids_take_any_separator);
    tcase_add_test(tcase, sizes_take_the_units_of_kubernetes);
    return run_case(tcase);
}
