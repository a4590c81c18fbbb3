/* The commands' argument grammar with any arguments: a result or an error text, never both, and
 * what a result says lies within the arguments.
 *
 * The first byte chooses the grammar; the rest are the arguments, each behind a byte: below 200 its
 * length, else a keyword or a non-string by number. */
#include "common/assert.h"
#include "common/limits.h"
#include "netd/commands/args/query.h"
#include "netd/resp/entry.h"
#include "proto/filter.h"

#define ARGS_MAX        64u
#define PARTITION_COUNT 32u

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

static const char *const words[] = {
    "EVENT_ID",
    "PARTITION_KEY",
    "EXPECTED_VERSION",
    "TIMESTAMP",
    "PAYLOAD",
    "METADATA",
    "COUNT",
    "FROM",
    "LATEST",
    "MAP",
    "DEFAULT",
    "WINDOW",
    "any",
    "exists",
    "empty",
    "-",
    "+",
    "*",
    "0",
    "18446744073709551615",
    "stream",
    "stream=5",
    "event_name",
    "IDMP",
    "NOMKSTREAM",
    "(5-1",
    "$partition-3",
    "FIELDS",
    "3=7",
    "0-9",
    "1,2,3",
    "b5caaf75-d5ce-5289-a5cb-29de88f7c202",
    "550e8400-e29b-41d4-a716-446655440000",
    "MATCH",
    "EVENT",
    "TAGS",
    "OR",
    "AFTER",
    "BEFORE",
    "{school}",
    "course:1,student:7",
    "$tag-course:1",
};
#define WORDS (sizeof words / sizeof *words)

static uint32_t make_args(const uint8_t *bytes, size_t len, struct resp_arg args[static ARGS_MAX])
{
    uint32_t count = 0;
    size_t at = 0;
    while (at < len && count < ARGS_MAX) {
        uint8_t code = bytes[at++];
        struct resp_arg *arg = &args[count++];
        if (code < 200) {
            size_t size = code < len - at ? code : len - at;
            *arg = (struct resp_arg){span_of(bytes + at, size), RESP_STRING, "string"};
            at += size;
        } else if (code - 200u < WORDS) {
            *arg = (struct resp_arg){span_str(words[code - 200u]), RESP_STRING, "string"};
        } else if (code % 3 == 0) {
            *arg = (struct resp_arg){span_str("42"), RESP_NUMBER, "number"};
        } else if (code % 3 == 1) {
            *arg = (struct resp_arg){{0}, RESP_NULL, "null"};
        } else {
            *arg = (struct resp_arg){{0}, RESP_OTHER, "array"};
        }
    }
    return count;
}

static void check_event(const struct append_args *event)
{
    ASSERT(event->stream.len >= 1 && event->stream.len <= STREAM_ID_LEN_MAX);
    ASSERT(event->name.len <= EVENT_NAME_LEN_MAX && event->expect <= EXPECT_VERSION);
}

static bool parse_events(struct args *args, bool several)
{
    struct append_args event;
    struct uuid key;
    if (!several) {
        bool ok = args_append(args, &event);
        if (ok)
            check_event(&event);
        return ok;
    }
    if (!args_uuid(args, "partition key", &key))
        return false;
    do {
        uint32_t before = args->left;
        if (!args_multi_event(args, &event))
            return false;
        ASSERT(args->left < before);
        check_event(&event);
    } while (args->left > 0);
    return true;
}

/* What the parser takes, buckets do, too. */
static void check_filter(const struct buf *list)
{
    struct filter *filter;
    enum err err = filter_new(buf_span(list), &filter);
    ASSERT(err == ERR_OK && (filter != NULL) == (list->len > 0));
    if (filter != NULL)
        filter_passes(filter, &(struct filter_event){.stream = span_str("cart-1"),
                                                     .name = span_str("Paid")});
    filter_free(filter);
}

static bool parse_scan(struct args *args, bool by_stream)
{
    struct span stream;
    uint32_t partition = 0;
    struct scan_args scan = {0};
    bool ok = by_stream ? args_stream(args, &scan.key, &stream)
                        : args_partition(args, PARTITION_COUNT, &partition);
    ASSERT(!ok || partition < PARTITION_COUNT);
    ok = ok && args_range(args, by_stream ? "version" : "sequence", &scan.range) &&
         args_scan_options(args, by_stream, &scan);
    if (ok)
        check_filter(&scan.filter);
    buf_release(&scan.filter);
    return ok;
}

static bool parse_query(struct args *args, bool is_condition)
{
    struct equery_args equery = {0};
    struct eunless_args eunless = {0};
    struct query_args *query = is_condition ? &eunless.query : &equery.query;
    bool ok = is_condition ? args_eunless(args, PARTITION_COUNT, &(struct query_size){0}, &eunless)
                           : args_equery(args, PARTITION_COUNT, &equery);
    ASSERT(query->partition < PARTITION_COUNT);
    ASSERT(equery.position <= POSITION_MAX && eunless.after <= POSITION_MAX);
    if (ok)
        check_filter(&query->filter);
    buf_release(&query->filter);
    return ok;
}

static bool parse_subscription(struct args *args, bool by_stream)
{
    struct subscribe_args subscribe;
    bool ok =
        by_stream ? args_esub(args, &subscribe) : args_epsub(args, PARTITION_COUNT, &subscribe);
    ASSERT(!ok || subscribe.count > 0 || subscribe.key.kind == KEY_OF_GROUPS);
    for (uint32_t i = 0; ok && !by_stream && i < subscribe.count; i++) {
        ASSERT(subscribe.partitions[i].partition < PARTITION_COUNT);
        ASSERT(i == 0 || subscribe.partitions[i - 1].partition < subscribe.partitions[i].partition);
    }
    if (ok)
        check_filter(&subscribe.filter);
    subscribe_args_release(&subscribe);
    return ok;
}

static bool parse_xadd(struct args *args)
{
    struct buf entry = {0};
    struct xadd_args xadd;
    bool ok = args_xadd(args, PARTITION_COUNT, &entry, &xadd);
    if (ok) {
        check_event(&xadd.event);
        ASSERT(!span_equal(xadd.event.name, span_str(ENTRY_NAME)) || entry.len == 0 ||
               entry_is_valid(xadd.event.payload));
    }
    buf_release(&entry);
    args->left = ok ? 0 : args->left;
    return ok;
}

static bool parse_xrange(struct args *args, bool reverse)
{
    struct key key;
    struct entry_range range;
    bool ok =
        args_readable_key(args, PARTITION_COUNT, &key) && args_entry_range(args, reverse, &range);
    ASSERT(!ok || (key.partition < PARTITION_COUNT && (range.empty || range.from <= range.to)));
    args->left = ok ? 0 : args->left;
    return ok;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    if (len == 0)
        return 0;
    struct resp_arg list[ARGS_MAX];
    struct buf error = {0};
    struct args args = {.at = list, .left = make_args(bytes + 1, len - 1, list), .error = &error};
    const unsigned grammar = bytes[0] < 240 ? bytes[0] % 9U : 9 + bytes[0] % 2U;
    bool ok = false;
    switch (grammar) {
    case 0:
    case 1:
        ok = parse_events(&args, grammar == 1);
        break;
    case 2:
    case 3:
        ok = parse_scan(&args, grammar == 2);
        break;
    case 6:
        ok = parse_xadd(&args);
        break;
    case 7:
    case 8:
        ok = parse_xrange(&args, grammar == 8);
        break;
    case 9:
    case 10:
        ok = parse_query(&args, grammar == 10);
        break;
    default:
        ok = parse_subscription(&args, grammar == 4);
    }
    ASSERT(ok ? args.left == 0 && error.len == 0 : error.len > 0);
    buf_release(&error);
    return 0;
}
