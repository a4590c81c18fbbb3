/* Tests the parsing of keys in Redis's commands. A key names a stream, a partition ($partition-N),
 * or events of all partitions: $all, a category of streams ($ce-) or an event type ($et-). Each key
 * prints as one canonical text, and the last three kinds translate into filters.
 *
 * A stream's category is the start of its name before a `-` or `:`, and is taken literally, not as
 * a glob. The last three kinds are KEY_OF_GROUPS, and any invalid name with `$` is KEY_NONE. A UUID
 * in braces before a stream's name is its partition key, and prints in lower case. */
#include "proto/key.h"

#include "proto/filter.h"
#include "tests/unit/run.h"

#define PARTITIONS 32u

static struct key parse(const char *text)
{
    return key_parse(span_str(text), PARTITIONS);
}

static bool prints_as(const char *text, const char *expected)
{
    struct key key = parse(text);
    struct buf out = {0};
    key_print(&key, &out);
    bool same = span_equal(buf_span(&out), span_str(expected));
    buf_release(&out);
    return same;
}

/* Returns whether the key `text` includes an event of this stream and event type. */
static bool shows(const char *text, const char *stream, const char *name)
{
    struct key key = parse(text);
    struct buf packed = {0};
    struct filter *filter;
    key_pack_filter(&key, &packed);
    ck_assert_int_eq(filter_new(buf_span(&packed), &filter), ERR_OK);
    bool passes =
        filter == NULL || filter_passes(filter, &(struct filter_event){.stream = span_str(stream),
                                                                       .name = span_str(name)});
    filter_free(filter);
    buf_release(&packed);
    return passes;
}

START_TEST(kinds)
{
    static const char *const none[] = {"$",
                                       "$ALL",
                                       "$ce-",
                                       "$et-",
                                       "$partition-",
                                       "$partition-32",
                                       "$partition-x",
                                       "$partition--1",
                                       "$partition-4294967297"};
    ck_assert_int_eq(parse("order-1").kind, KEY_STREAM);
    ck_assert(parse("$partition-31").kind == KEY_PARTITION &&
              parse("$partition-31").partition == 31);
    ck_assert(parse("$all").kind == KEY_OF_GROUPS && parse("$et-Paid").kind == KEY_OF_GROUPS);
    for (size_t i = 0; i < sizeof none / sizeof none[0]; i++)
        ck_assert_msg(parse(none[i]).kind == KEY_NONE, "%s", none[i]);
}
END_TEST

START_TEST(one_text)
{
    ck_assert(prints_as("$partition-007", "$partition-7"));
    ck_assert(prints_as("$ce-order", "$ce-order") && prints_as("{a}order-1", "{a}order-1"));
    ck_assert(prints_as("{0A0B0C0D-0000-4000-8000-000000000001}order-1",
                        "{0a0b0c0d-0000-4000-8000-000000000001}order-1"));
}
END_TEST

START_TEST(categories_and_types)
{
    ck_assert(shows("$all", "any", "Any"));
    ck_assert(shows("$ce-order", "order-1", "") && shows("$ce-order", "order:1", ""));
    ck_assert(!shows("$ce-order", "order", "") && !shows("$ce-order", "orders-1", ""));
    ck_assert(shows("$ce-a*[b]?\\", "a*[b]?\\-1", "") && !shows("$ce-a*", "ab-1", ""));
    ck_assert(shows("$et-Paid", "order-1", "Paid") && !shows("$et-Paid", "Paid", "Paid2"));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("key");
    tcase_add_test(tcase, kinds);
    tcase_add_test(tcase, one_text);
    tcase_add_test(tcase, categories_and_types);
    return run_case(tcase);
}
