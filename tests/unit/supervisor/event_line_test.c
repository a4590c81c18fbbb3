/* Events as lines of JSON: whatever was printed reads back as the same bytes. */
#include "common/utf8.h"
#include "supervisor/operator/event_line.h"

#include <stdio.h>

#include "common/cli/time_text.h"
#include "supervisor/operator/json_text.h"
#include "tests/unit/run.h"

static void check_event(const char *name, struct span payload, struct span metadata)
{
    struct event_line event = {.stream = span_str("a \"stream\""),
                               .name = span_str(name),
                               .id = span_str("01a28406-5b3e-749d-8d8d-0212ec80026e"),
                               .payload = payload,
                               .metadata = metadata,
                               .version = 7,
                               .timestamp_ms = 1797511338814};
    struct event_line read;
    struct event_memory memory = {0};
    struct buf line = {0}, error = {0};
    event_line_print_json(&event, &line);
    const uint8_t *newline = memchr(line.ptr, '\n', line.len);
    ck_assert_ptr_eq(newline, line.ptr + line.len - 1);
    ck_assert_msg(event_line_parse(span_of(line.ptr, line.len - 1), &memory, &read, &error),
                  "%.*s: %.*s", (int)line.len, (char *)line.ptr, (int)error.len, (char *)error.ptr);
    ck_assert(span_equal(read.stream, event.stream) && span_equal(read.name, event.name));
    ck_assert(span_equal(read.id, event.id));
    ck_assert(read.version == event.version && read.timestamp_ms == event.timestamp_ms);
    ck_assert(span_equal(read.payload, payload) && span_equal(read.metadata, metadata));
    event_memory_release(&memory);
    buf_release(&line);
    buf_release(&error);
}

static void check_round_trip(struct span payload, struct span metadata)
{
    check_event("Name\n", payload, metadata);
}

START_TEST(texts_read_back_the_same)
{
    static const char *const texts[] = {"",
                                        "text",
                                        "{}",
                                        "[]",
                                        "{ }",
                                        " {}",
                                        "{\"a\":\"}\"}",
                                        "[1 , 2]",
                                        "{\"payload\":{\"payload\":1}}",
                                        "[\"\\\\\",\"\\\"]\"]",
                                        "{\"a\":1,}",
                                        "{\n}",
                                        "\"",
                                        "null",
                                        "1.50",
                                        "{\"a\":1.50e400}",
                                        "\xff",
                                        "\xc3\xbc",
                                        "{\"metadata\":2,\"\\u0070ayload\":[\"\\u0000\"]}",
                                        "{\"a\\u0000\":123456789012345678901234567890}",
                                        "{\"half\":\"\\ud83d\"}",
                                        "[\"\xc2\x9b\",\"\x7f\"]"};
    unsigned count = sizeof texts / sizeof *texts;
    for (unsigned i = 0; i < count; i++) {
        for (unsigned k = 0; k < count; k++)
            check_round_trip(span_str(texts[i]), span_str(texts[k]));
    }
}
END_TEST

/* Random texts of the characters that mean something in JSON. */
START_TEST(random_bytes_read_back_the_same)
{
    static const char characters[] = "{}[]\",:\\u01 \n\t\x80\xc3\xbcn";
    uint8_t bytes[12];
    uint64_t state = 1;
    for (unsigned run = 0; run < 10000; run++) {
        for (unsigned i = 0; i < sizeof bytes; i++) {
            state = state * 6364136223846793005u + 1442695040888963407u;
            bytes[i] = (uint8_t)characters[(state >> 33) % sizeof characters];
        }
        bytes[0] = run % 3 == 0 ? '{' : run % 3 == 1 ? '[' : bytes[0];
        bytes[(state >> 40) % sizeof bytes] = run % 3 == 0 ? '}' : ']';
        size_t len = (state >> 50) % (sizeof bytes + 1);
        check_round_trip(span_of(bytes, len), span_of(bytes + len, sizeof bytes - len));
    }
}
END_TEST

/* What XADD stores for fields of a client's own, and their JSON. */
START_TEST(fields_are_shown_and_read_back)
{
    static const struct {
        const char *payload, *fields;
    } cases[] = {
        {"*2\r\n$4\r\ntype\r\n$6\r\nPlaced\r\n", "{\"type\":\"Placed\"}"},
        {"*4\r\n$1\r\na\r\n$0\r\n\r\n$0\r\n\r\n$2\r\n\r\n\r\n", "{\"a\":\"\",\"\":\"\\r\\n\"}"},
        {"*4\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\na\r\n$1\r\n2\r\n", "[\"a\",\"1\",\"a\",\"2\"]"},
        {"*2\r\n$1\r\na\r\n$2\r\n\xff\xc3\r\n", "{\"a\":{\"hex\":\"ffc3\"}}"},
        {"*2\r\n$1\r\n\xff\r\n$1\r\n1\r\n", "[{\"hex\":\"ff\"},\"1\"]"},
        /* These are no fields. */
        {"*1\r\n$1\r\na\r\n", NULL},
        {"*2\r\n$1\r\na\r\n:1\r\n", NULL},
        {"*2\r\n$1\r\na\r\n$1\r\nb\r\nc", NULL},
        {"{\"a\":1}", NULL},
        {"", NULL},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct span payload = span_str(cases[i].payload);
        struct buf line = {0}, expected = {0};
        check_event(EVENT_OF_FIELDS, payload, span_str("m"));
        event_line_print_json(
            &(struct event_line){.name = span_str(EVENT_OF_FIELDS), .payload = payload}, &line);
        buf_printf(&expected, "\"fields\":%s}", cases[i].fields != NULL ? cases[i].fields : "");
        bool found = memmem(line.ptr, line.len, expected.ptr, expected.len) != NULL;
        ck_assert_msg(found == (cases[i].fields != NULL), "%.*s", (int)line.len, (char *)line.ptr);
        buf_release(&line);
        buf_release(&expected);
    }
}
END_TEST

START_TEST(json_is_what_the_grammar_says)
{
    static const char *const good[] = {"0",
                                       "-0",
                                       "1e400",
                                       "1.5E+3",
                                       "\"\\u0000\\ud800\\/\"",
                                       " [ ] ",
                                       "{}",
                                       "[[],{\"a\":null}]",
                                       "\r\n\ttrue ",
                                       "\"\x7f\"",
                                       "18446744073709551616",
                                       "{\"a\":1,\"a\":2}"};
    static const char *const bad[] = {"",          " ",
                                      "01",        "1.",
                                      ".5",        "+1",
                                      "-",         "1e",
                                      "0x1",       "NaN",
                                      "Infinity",  "tru",
                                      "True",      "'a'",
                                      "\"a",       "\"\\x\"",
                                      "\"\\u12\"", "\"\\u12g4\"",
                                      "\"\n\"",    "\"\\",
                                      "[",         "]",
                                      "[1,]",      "[,1]",
                                      "[1 2]",     "{",
                                      "{a:1}",     "{\"a\"}",
                                      "{\"a\":}",  "{\"a\":1,}",
                                      "{\"a\" 1}", "{\"a\":1]",
                                      "{1:1}",     "1 2",
                                      "{}{}",      "[1]]",
                                      "// a\n1",   "\xef\xbb\xbf{}"};
    const char *wanted;
    size_t column;
    for (unsigned i = 0; i < sizeof good / sizeof *good; i++)
        ck_assert_msg(json_text_check(span_str(good[i]), &wanted, &column), "%s", good[i]);
    for (unsigned i = 0; i < sizeof bad / sizeof *bad; i++)
        ck_assert_msg(!json_text_check(span_str(bad[i]), &wanted, &column), "%s", bad[i]);
    ck_assert(!json_text_check(span_str("[\"\xc3\xbc\",]"), &wanted, &column) && column == 6);
    char deep[8192];
    memset(deep, '[', sizeof deep);
    ck_assert(!json_text_check(span_of(deep, sizeof deep), &wanted, &column) && column == 2049);
    memset(deep + 2048, ']', 2048);
    ck_assert(json_text_check(span_of(deep, 4096), &wanted, &column));
}
END_TEST

static bool parse(const char *text, struct event_line *ret_event)
{
    struct event_memory memory = {0};
    struct buf error = {0};
    bool ok = event_line_parse(span_str(text), &memory, ret_event, &error);
    ck_assert(ok == (error.len == 0));
    buf_release(&error);
    event_memory_release(&memory);
    return ok;
}

START_TEST(numbers_and_times_are_read_as_programs_write_them)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } times[] = {
        {"1700000000000", 1700000000000},
        {"\"1700000000000\"", 1700000000000},
        {"1700000000000.0", 1700000000000},
        {"\"2023-11-14T22:13:20Z\"", 1700000000000},
        {"\"2023-11-14T23:13:20.5+01:00\"", 1700000000500},
        {"\"2023-11-14 16:43:20.123999-0530\"", 1700000000123},
        {"\"2023-11-14 22:13:20.000001+00\"", 1700000000000},
        {"\"2024-02-29T00:00:00Z\"", 1709164800000},
    };
    static const char *const wrong[] = {
        "-1",
        "1.5",
        "1.7e12",
        "\"\"",
        "\".0\"",
        "true",
        "18446744073709551615",
        "18446744073709551616",
        "\"2023-11-14T22:13:20\"",
        "\"2023-02-29T00:00:00Z\"",
        "\"2023-11-14T24:00:00Z\"",
        "\"2023-11-14\"",
        "\"14.11.2023 22:13:20Z\"",
        "\"1969-12-31T23:59:59Z\"",
        "\"2023-11-14T22:13:20+1\"",
        "\"2023-11-14T22:13:20+01:0\"",
        "\"2023-11-14T22:13:20+0:00\"",
        "\"2023-11-14T22:13:20 Z\"",
        "\"2023-11-14T22:13:20.\"",
        "\"2023-11-14T22:13:20+01:\"",
        "\"2023-11-14T22:13:20+24:00\"",
        "\"2023-11-14T22:13:20+01:60\"",
        "\"2023-11-14T22:13:60Z\"",
        "\"2023-11-14T22:13:2Z\"",
        "\"2023-11-14T22:13.5Z\"",
        "\"2023-11-14-05\"",
        "\"23-11-14T22:13:20Z\"",
    };
    char line[96];
    struct event_line event;
    for (unsigned i = 0; i < sizeof times / sizeof *times; i++) {
        snprintf(line, sizeof line, "{\"name\":\"A\",\"timestamp\":%s}", times[i].text);
        ck_assert_msg(parse(line, &event) && event.timestamp_ms == times[i].ms, "%s", line);
    }
    for (unsigned i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        snprintf(line, sizeof line, "{\"name\":\"A\",\"timestamp\":%s}", wrong[i]);
        ck_assert_msg(!parse(line, &event), "%s", line);
    }
    ck_assert(!parse("{\"name\":\"A\",\"timestamp\":1700000000}", &event));
    ck_assert(parse("{\"name\":\"A\",\"timestamp\":1700000000,\"id\":\"copied\"}", &event));
    ck_assert(parse("{\"version\":\"17\"}", &event) && event.version == 17);
    ck_assert(parse("{\"version\":null,\"timestamp\":null}", &event));
    ck_assert(event.version == EVENT_NOT_GIVEN && event.timestamp_ms == EVENT_NOT_GIVEN);
    ck_assert(!parse("{\"version\":\"2024-02-29T00:00:00Z\"}", &event));
    ck_assert(!parse("{\"version\":1,\"version\":1}", &event));
}
END_TEST

START_TEST(tags_are_an_array)
{
    const struct event_line event = {.name = span_str("A"),
                                     .id = span_str("1"),
                                     .stream = span_str("s"),
                                     .tags = span_str("a:1,\"q\" \\,\xc3\xbc")};
    static const char *const wrong[] = {
        "\"a\"",        "{}",       "[1]",        "[null]",    "[\"\"]",        "[\"a,b\"]",
        "[\"a\",\"\"]", "[\" a\"]", "[\"a\\n\"]", "[[\"a\"]]", "[\"\\ud83d\"]", "[],\"tags\":[]"};
    struct event_line read;
    struct event_memory memory = {0};
    struct buf line = {0};
    struct buf error = {0};
    char text[64];
    event_line_print_json(&event, &line);
    ck_assert(event_line_parse(buf_span(&line), &memory, &read, &error));
    ck_assert(span_equal(read.tags, event.tags));
    event_memory_release(&memory);
    buf_release(&line);
    ck_assert(parse("{\"tags\":[]}", &read) && read.tags.len == 0);
    ck_assert(parse("{\"tags\":null}", &read) && read.tags.len == 0);
    for (unsigned i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        snprintf(text, sizeof text, "{\"tags\":%s}", wrong[i]);
        ck_assert_msg(!parse(text, &read), "%s", text);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("event_line");
    tcase_add_test(tcase, numbers_and_times_are_read_as_programs_write_them);
    tcase_add_test(tcase, fields_are_shown_and_read_back);
    tcase_add_test(tcase, tags_are_an_array);
    tcase_add_test(tcase, json_is_what_the_grammar_says);
    tcase_add_test(tcase, texts_read_back_the_same);
    tcase_add_test(tcase, random_bytes_read_back_the_same);
    return run_case(tcase);
}
