/* Rendered replies, byte for byte, in both protocols. */
#include "netd/resp/entry.h"
#include "netd/resp/events.h"
#include "netd/resp/resp.h"
#include "tests/unit/run.h"

#include <stdio.h>
#include <stdlib.h>

static struct uuid uuid(const char *text)
{
    struct uuid id;
    ck_assert(uuid_parse(span_str(text), &id));
    return id;
}

static void check_bytes(struct buf *out, const char *expected)
{
    ck_assert_uint_eq(out->len, strlen(expected));
    buf_append(out, "", 1);
    ck_assert_str_eq((char *)out->ptr, expected);
    buf_release(out);
}

static struct rec_stored_event sample(void)
{
    return (struct rec_stored_event){
        .event_id = uuid("01a207c7-3da1-7357-b6eb-0436e59aed7c"),
        .partition_key = uuid("7c529de9-ad5a-5e7e-b6eb-202b61a5f7c5"),
        .transaction_id = uuid("00000000-0000-4000-8000-0000000000ff"),
        .partition = 12,
        .sequence = 100,
        .version = 9,
        .timestamp_ms = 1795426827682,
        .stream = span_str("a\r\nb"),
        .name = span_str(""),
        .metadata = span_str(""),
        .payload = span_of("x\0y", 3),
    };
}

#define EVENT_BODY_HEAD                                                                            \
    "+event_id\r\n+01a207c7-3da1-7357-b6eb-0436e59aed7c\r\n"                                       \
    "+partition_key\r\n+7c529de9-ad5a-5e7e-b6eb-202b61a5f7c5\r\n+partition_id\r\n:12\r\n"          \
    "+transaction_id\r\n+00000000-0000-4000-8000-0000000000ff\r\n+partition_sequence\r\n:100\r\n"  \
    "+stream_version\r\n:9\r\n+timestamp\r\n:1795426827682\r\n+stream_id\r\n$4\r\na\r\nb\r\n"      \
    "+event_name\r\n$0\r\n\r\n+metadata\r\n$0\r\n\r\n+payload\r\n$3\r\n"

#define EVENT_BODY_HEAD_2                                                                          \
    "$8\r\nevent_id\r\n$36\r\n01a207c7-3da1-7357-b6eb-0436e59aed7c\r\n"                            \
    "$13\r\npartition_key\r\n$36\r\n7c529de9-ad5a-5e7e-b6eb-202b61a5f7c5\r\n"                      \
    "$12\r\npartition_id\r\n:12\r\n"                                                               \
    "$14\r\ntransaction_id\r\n$36\r\n00000000-0000-4000-8000-0000000000ff\r\n"                     \
    "$18\r\npartition_sequence\r\n:100\r\n$14\r\nstream_version\r\n:9\r\n"                         \
    "$9\r\ntimestamp\r\n:1795426827682\r\n$9\r\nstream_id\r\n$4\r\na\r\nb\r\n"                     \
    "$10\r\nevent_name\r\n$0\r\n\r\n$8\r\nmetadata\r\n$0\r\n\r\n$7\r\npayload\r\n$3\r\n"

static const struct event_form map3 = {.kind = FORM_MAP, .proto = 3};
static const struct event_form map2 = {.kind = FORM_MAP, .proto = 2};

/* RESP3, then RESP2. */
START_TEST(events)
{
    static const char expected[] =
        "%11\r\n" EVENT_BODY_HEAD "x\0y\r\n*22\r\n" EVENT_BODY_HEAD_2 "x\0y\r\n";
    struct rec_stored_event event = sample();
    struct buf out = {0}, list = {0};
    rec_pack_stored_event(&list, &event);
    rec_pack_stored_event(&list, &event);
    enum err err;
    ck_assert_uint_eq(reply_events(&out, &map3, buf_span(&list), 1, &err), 1);
    ck_assert_int_eq(err, ERR_OK);
    ck_assert_uint_eq(reply_events(&out, &map2, buf_span(&list), 1, &err), 1);
    ck_assert(span_equal(buf_span(&out), span_of(expected, sizeof expected - 1)));
    out.len = 0;
    ck_assert_uint_eq(reply_events(&out, &map3, buf_span(&list), 9, &err), 2);
    ck_assert_int_eq(err, ERR_OK);
    ck_assert_uint_eq(reply_events(&out, &map3, span_of(list.ptr, list.len - 1), 9, &err), 1);
    ck_assert_int_ne(err, ERR_OK);
    buf_release(&out);
    buf_release(&list);
}
END_TEST

static void check_event(const struct event_form *form, const struct rec_stored_event *event,
                        const char *expected)
{
    struct buf out = {0};
    reply_event(&out, form, event);
    check_bytes(&out, expected);
}

START_TEST(chosen_fields)
{
    struct rec_stored_event event = sample();
    event.payload = span_str("xy");
    struct event_form form = {.kind = FORM_FIELDS, .proto = 3, .count = 3};
    enum event_field field;
    static const char *const names[] = {"payload", "stream_version", "event_id"};
    for (unsigned i = 0; i < 3; i++) {
        ck_assert(event_field_find(span_str(names[i]), &field));
        form.fields[i] = (uint8_t)field;
    }
    ck_assert(!event_field_find(span_str("Payload"), &field));
    check_event(&form, &event, "*3\r\n$2\r\nxy\r\n:9\r\n+01a207c7-3da1-7357-b6eb-0436e59aed7c\r\n");
}
END_TEST

/* What a form can do without doesn't change what is written. */
static void check_omits(const struct event_form *form, uint64_t expected)
{
    struct rec_stored_event event = sample(), less;
    struct buf whole = {0}, out = {0};
    event.metadata = span_str("meta");
    event.tags = span_str("a,b");
    less = event;
    uint64_t omits = reply_omits(form);
    ck_assert_uint_eq(omits, expected);
    if ((omits & PART_PARTITION_KEY) != 0)
        less.partition_key = (struct uuid){0};
    if ((omits & PART_TRANSACTION_ID) != 0)
        less.transaction_id = (struct uuid){0};
    if ((omits & PART_STREAM) != 0)
        less.stream = (struct span){0};
    if ((omits & PART_METADATA) != 0)
        less.metadata = (struct span){0};
    if ((omits & PART_PAYLOAD) != 0)
        less.payload = (struct span){0};
    if ((omits & PART_TAGS) != 0)
        less.tags = (struct span){0};
    reply_event(&whole, form, &event);
    reply_event(&out, form, &less);
    ck_assert(span_equal(buf_span(&whole), buf_span(&out)));
    buf_release(&whole);
    buf_release(&out);
}

START_TEST(what_a_form_omits)
{
    const uint64_t all = PART_PARTITION_KEY | PART_TRANSACTION_ID | PART_STREAM | PART_METADATA |
                         PART_PAYLOAD | PART_TAGS;
    check_omits(&map2, 0);
    check_omits(&(struct event_form){.kind = FORM_ENTRY},
                PART_PARTITION_KEY | PART_TRANSACTION_ID | PART_STREAM);
    check_omits(&(struct event_form){.kind = FORM_PARTITION_ENTRY}, PART_TRANSACTION_ID);
    for (uint8_t field = 0; field < EVENT_FIELD_COUNT; field++) {
        const uint64_t needed =
            field == EVENT_FIELD_partition_key || field == EVENT_FIELD_stream_name
                ? PART_PARTITION_KEY | PART_STREAM
            : field == EVENT_FIELD_transaction_id ? PART_TRANSACTION_ID
            : field == EVENT_FIELD_stream_id      ? PART_STREAM
            : field == EVENT_FIELD_metadata       ? PART_METADATA
            : field == EVENT_FIELD_payload        ? PART_PAYLOAD
            : field == EVENT_FIELD_tags           ? PART_TAGS
                                                  : 0;
        check_omits(&(struct event_form){.kind = FORM_FIELDS,
                                         .proto = 3,
                                         .count = 2,
                                         .fields = {field, EVENT_FIELD_event_id}},
                    all & ~needed);
    }
}
END_TEST

START_TEST(entries)
{
    static const struct event_form of_stream = {.kind = FORM_ENTRY},
                                   of_partition = {.kind = FORM_PARTITION_ENTRY};
    struct rec_stored_event event = sample();
    event.partition_key = uuid_partition_key(span_str("s"));
    event.stream = span_str("s");
    event.payload = span_str("xy");
#define FIELDS                                                                                     \
    "$10\r\nevent_name\r\n$0\r\n\r\n$7\r\npayload\r\n$2\r\nxy\r\n$8\r\nmetadata\r\n$0\r\n\r\n"     \
    "$8\r\nevent_id\r\n$36\r\n01a207c7-3da1-7357-b6eb-0436e59aed7c\r\n"                            \
    "$9\r\ntimestamp\r\n$13\r\n1795426827682\r\n"
#define PLACE "$9\r\nstream_id\r\n$1\r\ns\r\n$14\r\nstream_version\r\n$1\r\n9\r\n"
    check_event(&of_stream, &event, "*2\r\n$3\r\n9-1\r\n*10\r\n" FIELDS);
    check_event(&of_partition, &event, "*2\r\n$5\r\n100-1\r\n*14\r\n" FIELDS PLACE);
    event.name = span_str(ENTRY_NAME);
    event.payload = span_str("*2\r\n$1\r\na\r\n$0\r\n\r\n");
    check_event(&of_stream, &event, "*2\r\n$3\r\n9-1\r\n*2\r\n$1\r\na\r\n$0\r\n\r\n");
    check_event(&of_partition, &event, "*2\r\n$5\r\n100-1\r\n*6\r\n$1\r\na\r\n$0\r\n\r\n" PLACE);
#define TAGS "$4\r\ntags\r\n$3\r\na,b\r\n"
    event.tags = span_str("a,b");
    check_event(&of_stream, &event, "*2\r\n$3\r\n9-1\r\n*4\r\n$1\r\na\r\n$0\r\n\r\n" TAGS);
    event.name = span_str("");
    event.payload = span_str("xy");
    check_event(&of_stream, &event, "*2\r\n$3\r\n9-1\r\n*12\r\n" FIELDS TAGS);
    check_event(&of_partition, &event, "*2\r\n$5\r\n100-1\r\n*16\r\n" FIELDS PLACE TAGS);
}
END_TEST

START_TEST(what_a_plain_entry_may_be)
{
    static const char *const right[] = {"*2\r\n$1\r\na\r\n$0\r\n\r\n",
                                        "*4\r\n$1\r\na\r\n$2\r\n\r\n\r\n$1\r\na\r\n$1\r\nb\r\n"};
    static const char *const wrong[] = {
        "",
        "a",
        "*0\r\n",
        "*1\r\n$1\r\na\r\n",
        "*2\r\n$1\r\na\r\n",
        "*2\r\n$1\r\na\r\n$0\r\n\r\n ",
        "*2\r\n$1\r\na\r\n$9\r\n\r\n",
        "*02\r\n$1\r\na\r\n$0\r\n\r\n",
        "*2\r\n$1\r\na\r\n+b\r\n",
        "*2\r\n$1\r\na\r\n$99999999999999999999\r\nb\r\n",
    };
    for (size_t i = 0; i < sizeof right / sizeof right[0]; i++)
        ck_assert_msg(entry_is_valid(span_str(right[i])), "%s", right[i]);
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
        ck_assert_msg(!entry_is_valid(span_str(wrong[i])), "%s", wrong[i]);
}
END_TEST

/* Releases out. */
static void check_ends(struct buf *out, const char *begin, const char *end)
{
    ck_assert_uint_ge(out->len, strlen(begin) + strlen(end));
    ck_assert_mem_eq(out->ptr, begin, strlen(begin));
    ck_assert_mem_eq(out->ptr + out->len - strlen(end), end, strlen(end));
    buf_release(out);
}

START_TEST(appends)
{
    struct append_result result = {
        .event_id = uuid("01a207c7-3da1-2357-b6eb-0436e59aed7c"),
        .partition_key = uuid("7c529de9-ad5a-5e7e-b6eb-202b61a5f7c5"),
        .partition = 12,
        .timestamp_ms = 1795426827682,
    };
    struct buf out = {0};
    reply_append(&out, 3, &result);
    check_bytes(&out,
                "%6\r\n+event_id\r\n+01a207c7-3da1-2357-b6eb-0436e59aed7c\r\n+partition_key\r\n"
                "+7c529de9-ad5a-5e7e-b6eb-202b61a5f7c5\r\n+partition_id\r\n:12\r\n+partition_"
                "sequence\r\n:0\r\n"
                "+stream_version\r\n:0\r\n+timestamp\r\n:1795426827682\r\n");
    reply_append(&out, 2, &result);
    ck_assert(out.len > 5 && memcmp(out.ptr, "*12\r\n", 5) == 0);
    buf_release(&out);
    reply_multi_append_head(&out, 2, &result.partition_key, 12, 40, 2);
    reply_multi_append_event(&out, 2, &result.event_id, span_str("s\r\n"),
                             &(struct rec_appended_event){.version = 7, .timestamp_ms = 8});
    check_bytes(&out,
                "*10\r\n$13\r\npartition_key\r\n$36\r\n7c529de9-ad5a-5e7e-b6eb-202b61a5f7c5\r\n"
                "$12\r\npartition_id\r\n:12\r\n$24\r\nfirst_partition_sequence\r\n:40\r\n"
                "$23\r\nlast_partition_sequence\r\n:41\r\n$6\r\nevents\r\n*2\r\n"
                "*8\r\n$8\r\nevent_id\r\n$36\r\n01a207c7-3da1-2357-b6eb-0436e59aed7c\r\n"
                "$9\r\nstream_id\r\n$3\r\ns\r\n\r\n$14\r\nstream_version\r\n:7\r\n$"
                "9\r\ntimestamp\r\n:8\r\n");
}
END_TEST

START_TEST(appends_end_with_their_positions)
{
    struct append_result result = {.position = 1797501025919000123};
    struct buf out = {0};
    reply_append(&out, 3, &result);
    check_ends(&out, "%7\r\n", "+timestamp\r\n:0\r\n+position\r\n$19\r\n1797501025919000123\r\n");
    result.position = POSITION_FLOOR;
    reply_append(&out, 2, &result);
    check_ends(&out, "*14\r\n", ":0\r\n$8\r\nposition\r\n$18\r\n144115188075855872\r\n");
    reply_multi_append_event(&out, 2, &result.event_id, span_str("s"),
                             &(struct rec_appended_event){.position = POSITION_MAX});
    check_ends(&out, "*10\r\n", ":0\r\n$8\r\nposition\r\n$19\r\n9223372036854775807\r\n");
}
END_TEST

START_TEST(events_show_positions_on_request)
{
    const struct event_form map = {.kind = FORM_ORDER_MAP, .proto = 3},
                            entry = {.kind = FORM_ORDER_ENTRY},
                            fields = {.kind = FORM_FIELDS,
                                      .proto = 2,
                                      .count = 2,
                                      .fields = {EVENT_FIELD_stream_version, EVENT_FIELD_position}};
    struct rec_stored_event event = sample();
    struct buf out = {0};
    event.position = 1797501025919000123;
    reply_event(&out, &map, &event);
    check_ends(&out, "%12\r\n", "\r\n+position\r\n$19\r\n1797501025919000123\r\n");
    reply_event(&out, &entry, &event);
    check_ends(&out, "*2\r\n$17\r\n1797501025919-123\r\n*14\r\n", "version\r\n$1\r\n9\r\n");
    check_event(&fields, &event, "*2\r\n:9\r\n$19\r\n1797501025919000123\r\n");
    event.position = 0;
    event.partition = 3;
    event.sequence = 2;
    check_event(&fields, &event, "*2\r\n:9\r\n$13\r\n1099511758851\r\n");
}
END_TEST

START_TEST(scan_heads)
{
    struct buf out = {0};
    reply_scan_head(&out, 3, true, 5);
    check_bytes(&out, "%2\r\n+has_more\r\n#t\r\n+events\r\n*5\r\n");
    reply_scan_head(&out, 2, false, 0);
    check_bytes(&out, "*4\r\n$8\r\nhas_more\r\n:0\r\n$6\r\nevents\r\n*0\r\n");
}
END_TEST

START_TEST(numbers)
{
    uint64_t value = 1;
    for (unsigned digits = 1; digits <= 20; digits++, value *= 10)
        for (int near = -1; near <= 1; near++) {
            uint8_t text[REPLY_NUMBER_LEN_MAX + 1] = {0};
            char expected[32];
            uint64_t number = value + (uint64_t)(int64_t)near;
            text[reply_number(text, number)] = 0;
            snprintf(expected, sizeof expected, "%lu", number);
            ck_assert_str_eq((char *)text, expected);
        }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("reply");
    tcase_add_test(tcase, events);
    tcase_add_test(tcase, chosen_fields);
    tcase_add_test(tcase, what_a_form_omits);
    tcase_add_test(tcase, entries);
    tcase_add_test(tcase, what_a_plain_entry_may_be);
    tcase_add_test(tcase, appends);
    tcase_add_test(tcase, appends_end_with_their_positions);
    tcase_add_test(tcase, events_show_positions_on_request);
    tcase_add_test(tcase, scan_heads);
    tcase_add_test(tcase, numbers);
    return run_case(tcase);
}
