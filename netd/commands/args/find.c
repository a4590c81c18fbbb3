/* Parses the arguments of EFIND, ESTREAMS and ENAMES, and reads and writes their cursors. A
 * client's cursor is accepted only if each of its partitions lies in the bucket for which it
 * stands. */
#include "netd/commands/args/find.h"

#include "common/limits.h"
#include "common/partition_map.h"

enum find_option { FIND_TEXT, FIND_SINCE, FIND_UNTIL, FIND_COUNT, FIND_FIELDS, FIND_OPTIONS };

static bool is_cursor(struct span cursor, uint32_t bucket_count, uint32_t partition_count);
static bool take_option(struct args *args, enum find_what what, unsigned *given,
                        struct find_args *find);
static bool take_value(struct args *args, enum find_option option, struct find_args *find);
static bool take_time(struct args *args, const char *keyword, uint64_t *ret_ms);

bool args_find(struct args *args, enum find_what what, uint32_t bucket_count,
               uint32_t partition_count, struct find_args *find)
{
    find->count = 100;
    find->until_ms = UINT64_MAX;
    if (args->left > 0 && is_cursor(args->at->value, bucket_count, partition_count))
        find->cursor = args->at->value;
    else if (args->left == 0 || !span_equal(args->at->value, span_str("0")))
        return args_unexpected(args, "0, or the cursor of the last reply");
    args->at++;
    args->left--;
    for (unsigned given = 0; args->left > 0;) {
        if (!take_option(args, what, &given, find))
            return false;
    }
    return true;
}

bool find_cursor_next(struct span *cursor, struct find_place *ret_place)
{
    const uint8_t *dash = cursor->len > 0 ? memchr(cursor->ptr, '-', cursor->len) : NULL;
    const struct span text =
        span_of(cursor->ptr, dash ? (size_t)(dash - cursor->ptr) : cursor->len);
    const size_t taken = text.len + (dash != NULL);
    *cursor = span_of(cursor->ptr + taken, cursor->len - taken);
    *ret_place = (struct find_place){0};
    if (text.len == 0)
        return true;
    const uint8_t *dot = memchr(text.ptr, '.', text.len);
    const size_t len = dot != NULL ? (size_t)(dot - text.ptr) : 0;
    return dot != NULL && text_parse_u64(span_of(text.ptr, len), &ret_place->partition) &&
           text_parse_u64(span_of(dot + 1, text.len - len - 1), &ret_place->need) &&
           ret_place->need > 0;
}

void find_cursor_add(struct buf *cursor, uint32_t bucket, struct find_place place)
{
    if (bucket > 0)
        buf_printf(cursor, "-");
    if (place.need > 0)
        buf_printf(cursor, "%lu.%lu", place.partition, place.need);
}

/* Whether the text has a valid place for each bucket, and not all of them are done. */
static bool is_cursor(struct span cursor, uint32_t bucket_count, uint32_t partition_count)
{
    uint32_t dashes = 0;
    for (size_t i = 0; i < cursor.len; i++)
        dashes += cursor.ptr[i] == '-';
    if (dashes != bucket_count - 1 || cursor.len == dashes)
        return false;
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        struct find_place place;
        if (!find_cursor_next(&cursor, &place))
            return false;
        if (place.need > 0 && (place.partition >= partition_count ||
                               bucket_of((uint32_t)place.partition, bucket_count) != bucket))
            return false;
    }
    return true;
}

static bool take_option(struct args *args, enum find_what what, unsigned *given,
                        struct find_args *find)
{
    static const char *const keywords[FIND_OPTIONS] = {"TEXT", "SINCE", "UNTIL", "COUNT", "FIELDS"};
    /* Each kind of search accepts the options before its `end`. */
    static const struct {
        enum find_option end;
        const char *expected;
    } kinds[] = {
        [FIND_EVENTS] = {FIND_OPTIONS,
                         "TEXT, MATCH, EVENT, TAGS, SINCE, UNTIL, COUNT, FIELDS or end of input"},
        [FIND_STREAMS] = {FIND_FIELDS,
                          "TEXT, MATCH, EVENT, TAGS, SINCE, UNTIL, COUNT or end of input"},
        [FIND_NAMES] = {FIND_COUNT, "TEXT, MATCH, EVENT, TAGS, SINCE, UNTIL or end of input"},
    };
    if (args_take_word(args, "MATCH"))
        return args_match(args, &find->filter);
    if (args_take_word(args, "EVENT"))
        return args_event_names(args, &find->filter);
    if (args_take_word(args, "TAGS"))
        return args_tags_filter(args, &find->filter);
    for (enum find_option option = 0; option < kinds[what].end; option++) {
        if (!args_take_word(args, keywords[option]))
            continue;
        if ((*given & 1U << option) != 0) {
            buf_printf(args->error, "%s already specified", keywords[option]);
            return false;
        }
        *given |= 1U << option;
        return take_value(args, option, find);
    }
    return args_unexpected(args, kinds[what].expected);
}

static bool take_value(struct args *args, enum find_option option, struct find_args *find)
{
    if (option == FIND_SINCE)
        return take_time(args, "SINCE", &find->since_ms);
    if (option == FIND_UNTIL)
        return take_time(args, "UNTIL", &find->until_ms);
    if (option == FIND_FIELDS)
        return args_fields(args, &find->form);
    if (option == FIND_COUNT) {
        if (!args_u64(args, "number", &find->count))
            return false;
        if (find->count == 0)
            buf_printf(args->error, "COUNT 0: expected at least 1");
        find->count = min_u64(find->count, FIND_COUNT_MAX);
        return find->count > 0;
    }
    if (args->left == 0)
        return args_unexpected(args, "a string to search for");
    find->text = args->at->value;
    args->at++;
    args->left--;
    if (find->text.len > 0 && find->text.len <= FIND_TEXT_LEN_MAX)
        return true;
    buf_printf(args->error, "TEXT must be between 1 and %u bytes in length, but got %zu",
               FIND_TEXT_LEN_MAX, find->text.len);
    return false;
}

static bool take_time(struct args *args, const char *keyword, uint64_t *ret_ms)
{
    if (!args_u64(args, "milliseconds since 1970", ret_ms))
        return false;
    const char *unit = text_wrong_unit(*ret_ms);
    if (unit != NULL)
        buf_printf(args->error, "%s %lu looks like %s: expected milliseconds since 1970", keyword,
                   *ret_ms, unit);
    return unit == NULL;
}
