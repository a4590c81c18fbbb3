/* Tests the metadata of deletions. Its bytes are stored in logs, so they are compared exactly. */
#include "proto/deletion.h"
#include "tests/unit/run.h"

#define KEY_TEXT "0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11"
#define SETTING  ",\"max_len\":9,\"max_age\":0,\"acked\":true"
/* A name that looks like the JSON around it, and its quoted form. */
#define TRICKY "a-\"},{\"stream\":\"b-1\\"
#define TRICKY_OBJECT                                                                              \
    "{\"stream\":\"a-\\\"},{\\\"stream\\\":\\\"b-1\\\\\",\"first\":6,\"erased_below\":6}"
#define KEYED_OBJECT "{\"stream\":\"{" KEY_TEXT "}a:2\",\"erased\":[3,5]}"
#define OTHER_OBJECT "{\"stream\":\"ab-1\",\"first\":2,\"erased_below\":2,\"erased\":[3,5]}"
#define RECORD(list) "{\"entry\":812,\"streams\":[" list "]" SETTING "}"
#define ALL          RECORD(TRICKY_OBJECT "," KEYED_OBJECT "," OTHER_OBJECT)

static const struct uuid usual_key;

static void check_text(struct buf *text, const char *wanted)
{
    buf_append_zeros(text, 1);
    ck_assert_str_eq((const char *)text->ptr, wanted);
    buf_release(text);
}

static bool erases_start(const char *metadata, const char *stream, uint64_t first)
{
    return deletion_erases_start(span_str(metadata), &usual_key, span_str(stream), first);
}

START_TEST(the_bytes_are_those_of_earlier_versions)
{
    static const uint64_t versions[] = {3, 5};
    struct deleted_stream streams[] = {
        {.name = span_str(TRICKY), .first = 6, .erased_below = 6},
        {.name = span_str("a:2"), .first = 1, .versions = span_of(versions, sizeof versions)},
        {.name = span_str("ab-1"),
         .first = 2,
         .has_risen = true,
         .erased_below = 2,
         .versions = span_of(versions, sizeof versions)}};
    struct buf text = {0};
    ck_assert(uuid_parse(span_str(KEY_TEXT), &streams[1].partition_key));
    deletion_metadata_begin(&text, 812);
    for (size_t i = 0; i < sizeof streams / sizeof *streams; i++)
        deletion_metadata_add(&text, &streams[i]);
    deletion_metadata_end(&text, &(struct rec_stream_retention){.max_len = 9, .acked = true});
    ck_assert_uint_eq(deletion_entry(buf_span(&text)), 812);
    check_text(&text, ALL);
    deletion_metadata_begin(&text, 1);
    deletion_metadata_end(&text, NULL);
    check_text(&text, DELETION_PLACEHOLDER_METADATA);
}
END_TEST

START_TEST(a_start_is_erased_only_by_exactly_its_versions)
{
    ck_assert(erases_start(ALL, TRICKY, 6));
    ck_assert(!erases_start(ALL, TRICKY, 5) && !erases_start(ALL, "b-1\\", 6));
    ck_assert(!erases_start(ALL, "ab-1", 2));
    ck_assert(!erases_start(RECORD("{\"stream\":\"d\",\"first\":3,\"erased_below\":2}"), "d", 3));
    ck_assert(!erases_start(RECORD("{\"stream\":\"d\",\"first\":3,\"erased_below\":2}"), "d", 2));
    ck_assert(erases_start(RECORD(OTHER_OBJECT ",{\"stream\":{\"hex\":\"ff\"},\"first\":1,"
                                               "\"erased_below\":1}"),
                           "\xff", 1));
}
END_TEST

START_TEST(unknown_members_are_skipped)
{
    const char *later = "{\"by\":{\"streams\":[]},\"entry\":7,\"streams\":[{\"was\":{\"first\":1},"
                        "\"stream\":\"d\",\"first\":3,\"erased_below\":3,\"count\":3}]}";
    ck_assert_uint_eq(deletion_entry(span_str(later)), 7);
    ck_assert(erases_start(later, "d", 3));
}
END_TEST

START_TEST(a_category_gets_its_streams_and_the_rest_of_the_record)
{
    static const char *const cases[][2] = {
        {"", ALL}, {"a", RECORD(TRICKY_OBJECT "," KEYED_OBJECT)}, {"ab", RECORD(OTHER_OBJECT)}};
    struct buf text = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        ck_assert(deletion_select(span_str(ALL), span_str(cases[i][0]), &text));
        check_text(&text, cases[i][1]);
    }
    ck_assert(!deletion_select(span_str(ALL), span_str("b"), &text));
    ck_assert(!deletion_select(span_str(DELETION_PLACEHOLDER_METADATA), span_str(""), &text));
    buf_release(&text);
}
END_TEST

/* Each prefix has an allocation of its own, so that AddressSanitizer sees a read beyond it. */
START_TEST(reading_stays_within_truncated_metadata)
{
    ck_assert_uint_eq(deletion_entry((struct span){0}), 0);
    for (size_t len = 1; len < strlen(ALL); len++) {
        uint8_t *bytes = malloc(len);
        struct buf text = {0};
        ck_assert_ptr_nonnull(bytes);
        const struct span prefix = span_of(memcpy(bytes, ALL, len), len);
        ck_assert(!deletion_erases_start(prefix, &usual_key, span_str("d"), 6));
        (void)deletion_select(prefix, span_str("a"), &text);
        ck_assert_uint_le(text.len, len);
        buf_release(&text);
        free(bytes);
    }
}
END_TEST

START_TEST(renumbering_changes_only_the_entry)
{
    struct buf text = {0};
    ck_assert(!deletion_renumber(span_str(""), 7, &text));
    ck_assert(deletion_renumber(span_str(RECORD(TRICKY_OBJECT)), 10007, &text));
    check_text(&text, "{\"entry\":10007,\"streams\":[" TRICKY_OBJECT "]" SETTING "}");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("deletion_metadata");
    tcase_add_test(tcase, the_bytes_are_those_of_earlier_versions);
    tcase_add_test(tcase, a_start_is_erased_only_by_exactly_its_versions);
    tcase_add_test(tcase, unknown_members_are_skipped);
    tcase_add_test(tcase, a_category_gets_its_streams_and_the_rest_of_the_record);
    tcase_add_test(tcase, renumbering_changes_only_the_entry);
    tcase_add_test(tcase, reading_stays_within_truncated_metadata);
    return run_case(tcase);
}
