/* The grammar of the commands' arguments: scalars, ranges and appends. What else scans and
 * subscriptions take: args/scan.c, args_subscribe.c. */
#include "netd/commands/args.h"

#include "common/limits.h"
#include "common/stream_name.h"
#include "common/time_unit.h"

/* Of a quoted text. */
#define QUOTED_LEN_MAX 100u
/* Of the year 5138. */
#define SECONDS_END 100000000000u

static bool is_deletion_log(struct span text, struct uuid *ret_key, struct span *ret_name);
static bool append_option(struct args *args, struct append_args *event, enum append_option option);
static bool expected_version(struct args *args, struct append_args *event);
static bool timestamp(struct args *args, struct append_args *event);
static bool command_hash(struct args *args, struct append_args *event);
static bool is_time(struct args *args, const struct append_args *event);
static bool bytes(struct args *args, const char *what, struct span *ret_bytes);
static bool event_head(struct args *args, struct append_args *event);
static unsigned option_at(const struct args *args);

bool text_parse_u64(struct span text, uint64_t *ret_value)
{
    size_t i = text.len > 0 && text.ptr[0] == '+' ? 1 : 0;
    if (i == text.len)
        return false;
    uint64_t value = 0;
    for (; i < text.len; i++) {
        unsigned digit = (unsigned)text.ptr[i] - '0';
        if (digit > 9 || value > (UINT64_MAX - digit) / 10)
            return false;
        value = value * 10 + digit;
    }
    *ret_value = value;
    return true;
}

/* Clocks give seconds, too. As milliseconds, those of 1973 to 5138 lie between the 2nd of January
 * 1970 and 1973. */
bool text_parse_digits(struct span text, uint64_t *ret_value)
{
    return text.len > 0 && text.ptr[0] != '+' && text_parse_u64(text, ret_value);
}

const char *text_wrong_unit(uint64_t timestamp_ms)
{
    if (timestamp_ms >= 100000000 && timestamp_ms < SECONDS_END)
        return "seconds";
    return timestamp_ms > UINT64_MAX / 1000000 ? "nanoseconds" : NULL;
}

bool text_is(struct span text, const char *keyword)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.ptr[i];
        if (c >= 'a' && c <= 'z')
            c = (uint8_t)(c - 'a' + 'A');
        if (keyword[i] == '\0' || c != (uint8_t)keyword[i])
            return false;
    }
    return keyword[text.len] == '\0';
}

void text_quote(struct buf *out, struct span text)
{
    size_t len = min_u64(text.len, QUOTED_LEN_MAX);
    while (len < text.len && len > 0 && (text.ptr[len] & 0xc0) == 0x80)
        len--; /* not within a character */
    bool readable = text_is_utf8(span_of(text.ptr, len));
    buf_append(out, "'", 1);
    for (size_t i = 0; i < len; i++)
        if (text.ptr[i] < ' ' || text.ptr[i] == 0x7f || (text.ptr[i] >= 0x80 && !readable))
            buf_printf(out, "\\x%02x", text.ptr[i]);
        else
            buf_append(out, &text.ptr[i], 1);
    buf_printf(out, "%s'", len < text.len ? "..." : "");
}

bool args_unexpected(struct args *args, const char *what)
{
    buf_printf(args->error, "unexpected %s", args->left == 0 ? "end of input" : args->at->kind);
    if (args->left > 0 && args->at->type == RESP_STRING) {
        buf_append(args->error, " ", 1);
        text_quote(args->error, args->at->value);
    }
    buf_printf(args->error, ": expected %s", what);
    return false;
}

bool args_take_word(struct args *args, const char *keyword)
{
    if (args->left == 0 || args->at->type != RESP_STRING || !text_is(args->at->value, keyword))
        return false;
    args->at++;
    args->left--;
    return true;
}

bool args_end(struct args *args)
{
    return args->left == 0 || args_unexpected(args, "end of input");
}

void args_doubt(struct args *args, enum doubt doubt)
{
    if (args->doubts != NULL)
        args->doubts->found = doubt;
}

bool args_once(struct args *args, bool given, const char *what)
{
    if (given)
        buf_printf(args->error, "%s already specified", what);
    return !given;
}

bool args_u64(struct args *args, const char *what, uint64_t *ret_value)
{
    if (args->left == 0 || (args->at->type != RESP_STRING && args->at->type != RESP_NUMBER) ||
        !text_parse_u64(args->at->value, ret_value))
        return args_unexpected(args, what);
    args->at++;
    args->left--;
    return true;
}

bool args_text(struct args *args, const char *what, struct span *ret_text)
{
    if (args->left == 0 || args->at->type != RESP_STRING || !text_is_utf8(args->at->value))
        return args_unexpected(args, what);
    *ret_text = args->at->value;
    args->at++;
    args->left--;
    return true;
}

bool args_event_name(struct args *args, struct span *ret_name)
{
    if (!args_text(args, "event name", ret_name))
        return false;
    if (ret_name->len <= EVENT_NAME_LEN_MAX)
        return true;
    buf_printf(args->error, "event name must be at most %u bytes in length, but got %zu",
               EVENT_NAME_LEN_MAX, ret_name->len);
    return false;
}

bool args_stream(struct args *args, struct uuid *ret_key, struct span *ret_name)
{
    struct span text;
    if (!args_text(args, "stream id", &text))
        return false;
    if (text.len > 0 && text.ptr[0] == '$' && is_deletion_log(text, ret_key, ret_name))
        return true;
    stream_name_parse(text, ret_key, &text);
    if (text.len == 0 || text.len > STREAM_ID_LEN_MAX) {
        buf_printf(args->error,
                   "stream id must be between 1 and %u characters in length, but got %zu for ",
                   STREAM_ID_LEN_MAX, text.len);
        text_quote(args->error, text);
        return false;
    }
    if (memchr(text.ptr, 0, text.len) != NULL) {
        buf_printf(args->error, "stream id cannot contain null bytes");
        return false;
    }
    *ret_name = text;
    return true;
}

static bool is_deletion_log(struct span text, struct uuid *ret_key, struct span *ret_name)
{
    const struct key key = key_parse(text, PARTITION_COUNT_MAX);
    if (key.kind != KEY_STREAM)
        return false;
    *ret_key = key.partition_key;
    *ret_name = key.name;
    return true;
}

bool args_uuid(struct args *args, const char *what, struct uuid *ret_uuid)
{
    if (args->left == 0 || args->at->type != RESP_STRING)
        return args_unexpected(args, what);
    if (!uuid_parse(args->at->value, ret_uuid)) {
        buf_printf(args->error, "%s ", what);
        text_quote(args->error, args->at->value);
        buf_printf(args->error,
                   " is not a UUID: expected 32 hexadecimal digits, with or without dashes");
        return false;
    }
    args->at++;
    args->left--;
    return true;
}

bool args_take_tag(struct args *args, struct uuid *ret_key)
{
    if (args->left == 0 || args->at->type != RESP_STRING ||
        !stream_name_parse_tag(args->at->value, ret_key))
        return false;
    args->at++;
    args->left--;
    return true;
}

bool args_partition(struct args *args, uint32_t partition_count, uint32_t *ret_partition)
{
    struct uuid key;
    uint64_t id;
    if (args_take_tag(args, &key)) {
        *ret_partition = uuid_hash(&key) % partition_count;
        return true;
    }
    if (args->left > 0 && args->at->type == RESP_STRING && uuid_parse(args->at->value, &key)) {
        *ret_partition = uuid_hash(&key) % partition_count;
        args->at++;
        args->left--;
        return true;
    }
    if (!args_u64(args, "partition id or key", &id))
        return false;
    if (id >= partition_count) {
        buf_printf(args->error, "partition id %lu is out of range: expected 0 to %u", id,
                   partition_count - 1);
        return false;
    }
    *ret_partition = (uint32_t)id;
    return true;
}

/* Milliseconds of 2001 to 2096, and finer units: no stream or partition has so many events. As
 * many as there are seconds it may have. */
bool args_position_is_sound(struct args *args, uint64_t position)
{
    const enum time_unit unit = time_unit_of(position);
    if (unit == TIME_S)
        args_doubt(args, DOUBT_SECONDS);
    if (unit <= TIME_S && (position < 1000000000000 || position >= 4000000000000))
        return true;
    if (unit == TIME_NS) {
        buf_printf(args->error,
                   "%lu is a position, which only $all, $ce-, $et-, $tag- and EQUERY take: events "
                   "are numbered here (0-1 is the first one, 1-1 the next)",
                   position);
        return false;
    }
    buf_printf(args->error,
               "%lu is a time: events are numbered here (0-1 is the first one, 1-1 the next), and "
               "have their time in the field timestamp",
               position);
    return false;
}

bool args_range(struct args *args, const char *noun, struct range_args *ret_range)
{
    static const char what[] = "range value (-, +, or number)";
    struct range_args range = {.from = 0, .to = UINT64_MAX};
    bool start_is_last = args_take_word(args, "+");
    bool start_is_first = !start_is_last && args_take_word(args, "-");
    if (!start_is_last && !start_is_first && !args_u64(args, what, &range.from))
        return false;
    bool end_is_last = args_take_word(args, "+");
    bool end_is_first = !end_is_last && args_take_word(args, "-");
    if (!end_is_last && !end_is_first && !args_u64(args, what, &range.to))
        return false;
    if (start_is_last && end_is_last) {
        buf_printf(args->error, "start %s cannot be '+' when the end is '+'", noun);
        return false;
    }
    if (!args_position_is_sound(args, range.from) || !args_position_is_sound(args, range.to))
        return false;
    range.reverse = start_is_last || end_is_first;
    if (start_is_last)
        range.from = UINT64_MAX;
    if (end_is_first)
        range.to = 0;
    *ret_range = range;
    return true;
}

bool args_append(struct args *args, struct append_args *ret_event)
{
    *ret_event = (struct append_args){0};
    if (!event_head(args, ret_event))
        return false;
    for (unsigned option = 0; args->left > 0;) {
        const bool follows_tags = option == OPTION_TAGS;
        option = option_at(args);
        /* Only here: in EMAPPEND this word is the name of the next event's stream. */
        if (option == 0 && args->at->type == RESP_STRING && text_is(args->at->value, "TAGS"))
            option = OPTION_TAGS;
        if (option == 0 && text_is(args->at->value, "CHAIN"))
            option = OPTION_CHAIN;
        if (option == 0 && text_is(args->at->value, "COMMAND_HASH"))
            option = OPTION_COMMAND_HASH;
        if (option == 0 && follows_tags)
            return args_unexpected(
                args, "an option or end of input; write tags as one argument, TAGS a,b");
        if (option == 0)
            return args_unexpected(args,
                                   "EVENT_ID, PARTITION_KEY, EXPECTED_VERSION, TIMESTAMP, "
                                   "PAYLOAD, METADATA, TAGS, IDEMPOTENCY_KEY or end of input");
        if (!append_option(args, ret_event, option))
            return false;
    }
    return is_time(args, ret_event);
}

bool args_multi_event(struct args *args, struct append_args *ret_event)
{
    *ret_event = (struct append_args){0};
    if (!event_head(args, ret_event))
        return false;
    unsigned option;
    while (args->left > 0 && (option = option_at(args)) != 0) {
        if (option == OPTION_PARTITION_KEY)
            return args_unexpected(
                args, "EVENT_ID, EXPECTED_VERSION, TIMESTAMP, PAYLOAD, METADATA, IDEMPOTENCY_KEY, "
                      "stream id or end of input (the partition key is given once, first)");
        if (!append_option(args, ret_event, option))
            return false;
    }
    return is_time(args, ret_event);
}

bool args_fail(struct args *args, const char *text)
{
    buf_printf(args->error, "%s", text);
    return false;
}

bool args_schedule(struct args *args, struct append_args *event)
{
    const struct span value = args->at[1].value;
    const bool is_delay = (event->given & OPTION_DELAY) != 0;
    if (is_delay && (event->given & OPTION_DUE) != 0)
        return args_fail(args, "delay and due both say when the event comes: expected one of them");
    if (!text_parse_digits(value, &event->due_ms) ||
        (is_delay ? event->due_ms > SCHEDULE_AHEAD_MS_MAX : event->due_ms < DELETION_TIME_SURE)) {
        if (is_delay)
            buf_printf(args->error, "delay must be 0 to %llu milliseconds (10 years), but got ",
                       SCHEDULE_AHEAD_MS_MAX);
        else
            buf_printf(args->error,
                       "due must be a Unix time in milliseconds, at least %llu, but got ",
                       DELETION_TIME_SURE);
        text_quote(args->error, value);
        return false;
    }
    args->at += 2;
    args->left -= 2;
    return true;
}

bool args_fields(struct args *args, struct event_form *form)
{
    uint64_t count;
    if (!args_u64(args, "number of fields", &count))
        return false;
    if (count < 1 || count > EVENT_FIELD_COUNT) {
        buf_printf(args->error, "FIELDS %lu: expected 1 to %u fields", count, EVENT_FIELD_COUNT);
        return false;
    }
    form->kind = FORM_FIELDS;
    form->count = (uint8_t)count;
    for (uint64_t i = 0; i < count; i++) {
        enum event_field field;
        if (args->left == 0 || !event_field_find(args->at->value, &field))
            return args_unexpected(args, "a field of events, such as event_name or payload");
        form->fields[i] = (uint8_t)field;
        args->at++;
        args->left--;
    }
    return true;
}

bool text_split_at(struct span text, struct span *ret_before, uint64_t *ret_number)
{
    const uint8_t *at = text.len > 0 ? memchr(text.ptr, '@', text.len) : NULL;
    if (at == NULL ||
        !text_parse_hex(span_of(at + 1, text.len - (size_t)(at + 1 - text.ptr)), ret_number))
        return false;
    *ret_before = span_of(text.ptr, (size_t)(at - text.ptr));
    return true;
}

bool args_commit_event(struct args *args, struct append_args *event)
{
    bool parsed = args_event_name(args, &event->name) && bytes(args, "payload", &event->payload);
    while (parsed && args->left > 0) {
        const struct span word = args->at->value;
        const unsigned option = text_is(word, "TAGS")    ? OPTION_TAGS
                                : text_is(word, "DUE")   ? OPTION_DUE
                                : text_is(word, "DELAY") ? OPTION_DELAY
                                                         : option_at(args);
        if ((option & (OPTION_TAGS | OPTION_METADATA | OPTION_TIMESTAMP)) != 0) {
            parsed = append_option(args, event, option);
        } else if (option == OPTION_DUE || option == OPTION_DELAY) {
            parsed = args_once(args, (event->given & option) != 0, "DUE or DELAY") &&
                     (args->left > 1 || args_fail(args, "DUE and DELAY need milliseconds"));
            event->given |= option;
            parsed = parsed && args_schedule(args, event);
        } else {
            break;
        }
    }
    return parsed && is_time(args, event);
}

static bool event_head(struct args *args, struct append_args *event)
{
    size_t text_len = args->left > 0 ? args->at->value.len : 0;
    if (!args_stream(args, &event->partition_key, &event->stream))
        return false;
    event->key_in_name = event->stream.len != text_len;
    return args_event_name(args, &event->name);
}

/* The option whose keyword stands next, 0 where there is none. */
static unsigned option_at(const struct args *args)
{
    if (args->at->type != RESP_STRING)
        return 0;
    struct span word = args->at->value;
    switch (word.len) {
    case 7:
        return text_is(word, "PAYLOAD") ? OPTION_PAYLOAD : 0;
    case 8:
        return text_is(word, "EVENT_ID")   ? OPTION_EVENT_ID
               : text_is(word, "METADATA") ? OPTION_METADATA
                                           : 0;
    case 9:
        return text_is(word, "TIMESTAMP") ? OPTION_TIMESTAMP : 0;
    case 13:
        return text_is(word, "PARTITION_KEY") ? OPTION_PARTITION_KEY : 0;
    case 15:
        return text_is(word, "IDEMPOTENCY_KEY") ? OPTION_TOKEN : 0;
    case 16:
        return text_is(word, "EXPECTED_VERSION") ? OPTION_EXPECTED_VERSION : 0;
    default:
        return 0;
    }
}

static bool append_option(struct args *args, struct append_args *event, enum append_option option)
{
    args->at++;
    args->left--;
    const bool repeats = (event->given & option) != 0;
    event->given |= option;
    switch (option) {
    case OPTION_EVENT_ID:
        return args_once(args, repeats, "event id") &&
               args_uuid(args, "event id", &event->event_id);
    case OPTION_PARTITION_KEY:
        return args_once(args, repeats, "partition key") &&
               args_uuid(args, "partition key", &event->partition_key);
    case OPTION_EXPECTED_VERSION:
        return args_once(args, repeats, "expected version") && expected_version(args, event);
    case OPTION_TIMESTAMP:
        return args_once(args, repeats, "timestamp") && timestamp(args, event);
    case OPTION_PAYLOAD:
        return args_once(args, repeats, "payload") && bytes(args, "payload", &event->payload);
    case OPTION_METADATA:
        return args_once(args, repeats, "metadata") && bytes(args, "metadata", &event->metadata);
    case OPTION_TAGS:
        return args_once(args, repeats, "tags") && bytes(args, "tags", &event->tags);
    case OPTION_TOKEN:
        return args_once(args, repeats, "idempotency key") &&
               args_token(args, "idempotency key", 1, &event->token);
    case OPTION_COMMAND_HASH:
        return args_once(args, repeats, "command hash") && command_hash(args, event);
    case OPTION_CHAIN:
        return args_once(args, repeats, "chain") &&
               args_u64(args, "CHAIN's id, a number", &event->link.chain) &&
               args_u64(args, "the append's number in its CHAIN", &event->link.number);
    case OPTION_NAME:
    case OPTION_DELAY:
    case OPTION_DUE:
        break;
    }
    return false;
}

static bool expected_version(struct args *args, struct append_args *event)
{
    if (args_take_word(args, "ANY")) {
        event->expect = EXPECT_ANY;
    } else if (args_take_word(args, "EXISTS")) {
        event->expect = EXPECT_EXISTS;
    } else if (args_take_word(args, "EMPTY")) {
        event->expect = EXPECT_EMPTY;
    } else if (args_take_word(args, "NEW")) {
        event->expect = EXPECT_EMPTY;
        event->expect_version = 1; /* The stream must never have had an event. */
    } else {
        event->expect = EXPECT_VERSION;
        return args_u64(args, "EXPECTED_VERSION any, exists, empty or number",
                        &event->expect_version);
    }
    return true;
}

static bool timestamp(struct args *args, struct append_args *event)
{
    return args_u64(args, "TIMESTAMP in milliseconds", &event->timestamp_ms);
}

static bool command_hash(struct args *args, struct append_args *event)
{
    struct span text;
    event->command.is_copy = true;
    if (args->left == 0 || !text_parse_hex(args->at->value, &event->command.request_hash) ||
        event->command.request_hash == 0)
        return args_unexpected(args, "COMMAND_HASH as the field command_hash has it");
    return bytes(args, "command hash", &text);
}

/* 0.1.0 stored seconds as they came. Copies of such events, which have their ids, are no mistake.
 */
static bool is_time(struct args *args, const struct append_args *event)
{
    const char *unit = text_wrong_unit(event->timestamp_ms);
    bool copied = (event->given & OPTION_EVENT_ID) != 0 && event->timestamp_ms < SECONDS_END;
    if (unit == NULL || copied)
        return true;
    buf_printf(args->error, "invalid timestamp format: expected milliseconds, got %s", unit);
    return false;
}

bool args_token(struct args *args, const char *what, size_t len_min, struct span *ret_token)
{
    if (!bytes(args, what, ret_token))
        return false;
    if (ret_token->len >= len_min && ret_token->len <= TOKEN_LEN_MAX)
        return true;
    buf_printf(args->error, "%s must have %zu to %u bytes, but got %zu", what, len_min,
               TOKEN_LEN_MAX, ret_token->len);
    return false;
}

static bool bytes(struct args *args, const char *what, struct span *ret_bytes)
{
    if (args->left == 0 || args->at->type != RESP_STRING)
        return args_unexpected(args, what);
    *ret_bytes = args->at->value;
    args->at++;
    args->left--;
    return true;
}
