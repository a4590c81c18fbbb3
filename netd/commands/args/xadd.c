/* Parses XADD into an append of one event.
 *
 * With a field `event_name`, the fields are the event's own, and any unknown one is refused.
 * Otherwise the command is a *plain entry*, whose fields become the payload as a RESP array. An
 * explicit id N-1 asks for version N, so it becomes an expected version of the stream. */
#include "netd/commands/args/deletion.h"

#include "common/limits.h"
#include "netd/resp/entry.h"

static bool xadd_options(struct args *args, struct xadd_args *xadd);
static bool xadd_id(struct args *args, struct xadd_args *xadd);
static bool xadd_event(struct args *args, struct append_args *event);
static bool xadd_field(struct args *args, struct append_args *event);
static void build_entry(const struct args *args, struct buf *entry);

bool args_xadd(struct args *args, uint32_t partition_count, struct buf *entry,
               struct xadd_args *ret_xadd)
{
    struct key key;
    struct append_args *event = &ret_xadd->event;
    size_t text_len = args->left > 0 ? args->at->value.len : 0;
    *ret_xadd = (struct xadd_args){0};
    if (!args_appended_key(args, partition_count, &key))
        return false;
    if (key.kind != KEY_STREAM)
        return args_fail(args, "names that begin with $ are reserved: events are appended to "
                               "streams");
    event->stream = key.name;
    event->partition_key = key.partition_key;
    event->key_in_name = key.name.len != text_len;
    if (!xadd_options(args, ret_xadd))
        return false;
    if (args->left > 0 && !xadd_id(args, ret_xadd))
        return false;
    if (args->left < 2 || args->left % 2 != 0)
        return args_wrong_number(args, "xadd");
    for (uint32_t i = 0; i < args->left; i += 2)
        if (span_equal(args->at[i].value, span_str("event_name")))
            return xadd_event(args, event);
    build_entry(args, entry);
    event->name = span_str(ENTRY_NAME);
    event->payload = buf_span(entry);
    return true;
}

static bool xadd_options(struct args *args, struct xadd_args *xadd)
{
    for (;;) {
        if (args_take_word(args, "NOMKSTREAM")) {
            xadd->must_exist = true;
        } else if (args->left > 2 && args_take_word(args, "IDMP")) {
            if (!args_token(args, "IDMP's producer", 0, &xadd->event.producer) ||
                !args_token(args, "IDMP's token", 1, &xadd->event.token))
                return false;
            xadd->event.given |= OPTION_TOKEN;
        } else if (args_is_trim_option(args, &xadd->trim)) {
            if (!args_trim_option(args, &xadd->trim))
                return false;
        } else {
            break;
        }
    }
    if (args_take_word(args, "IDMPAUTO"))
        return args_fail(args, "IDMPAUTO isn't supported: use IDMP with a key of your own, such "
                               "as a hash of the content");
    return args_end_trim(args, &xadd->trim);
}

/* Parses "*", or the id that the event must get: 5-1, 5 or 5-*. */
static bool xadd_id(struct args *args, struct xadd_args *xadd)
{
    struct append_args *event = &xadd->event;
    struct span text = args->at->value;
    args->at++;
    args->left--;
    event->expect = xadd->must_exist ? EXPECT_EXISTS : EXPECT_ANY;
    if (span_equal(text, span_str("*")))
        return true;
    if (text.len > 2 && memcmp(text.ptr + text.len - 2, "-*", 2) == 0)
        text.len -= 2;
    struct entry_id id;
    if (!args_id_of(args, text, 1, &id))
        return false;
    if (id.number == 0 && id.sub == 0)
        return args_fail(args, "The ID specified in XADD must be greater than 0-0");
    if (id.sub != 1) {
        buf_printf(args->error, "IDs end in -1 here: the event of version %lu is %lu-1", id.number,
                   id.number);
        return false;
    }
    event->expect = id.number == 0 ? EXPECT_EMPTY : EXPECT_VERSION;
    event->expect_version = id.number - 1;
    event->must_exist = xadd->must_exist;
    if (id.number == 0 && xadd->must_exist) /* no stream both exists and has no event */
        event->expect = EXPECT_VERSION;
    else if (id.number == 0) /* a deleted stream is empty, too, but its versions go on */
        event->expect_version = 1;
    return true;
}

static bool xadd_event(struct args *args, struct append_args *event)
{
    while (args->left > 0)
        if (!xadd_field(args, event))
            return false;
    if (!text_is_utf8(event->name) || event->name.len > EVENT_NAME_LEN_MAX) {
        buf_printf(args->error, "event_name must be UTF-8 text of at most %u bytes",
                   EVENT_NAME_LEN_MAX);
        return false;
    }
    return true;
}

/* Any other field is refused: with a typing error the event would become a plain entry. */
static bool xadd_field(struct args *args, struct append_args *event)
{
    static const struct {
        const char *name;
        unsigned bit;
    } fields[] = {
        {"event_name", OPTION_NAME},   {"payload", OPTION_PAYLOAD},
        {"metadata", OPTION_METADATA}, {"timestamp", OPTION_TIMESTAMP},
        {"tags", OPTION_TAGS},         {"delay", OPTION_DELAY},
        {"due", OPTION_DUE},
    };
    struct span *const values[] = {
        &event->name, &event->payload, &event->metadata, NULL, &event->tags, NULL, NULL};
    const unsigned count = sizeof fields / sizeof fields[0];
    struct span name = args->at[0].value, value = args->at[1].value;
    unsigned i = 0;
    while (i < count && !span_equal(name, span_str(fields[i].name)))
        i++;
    if (i == count || (event->given & fields[i].bit) != 0) {
        buf_printf(args->error,
                   "an event's fields are event_name, payload, metadata, timestamp, tags and "
                   "delay or due, each once: got ");
        text_quote(args->error, name);
        return false;
    }
    event->given |= fields[i].bit;
    if (values[i] != NULL)
        *values[i] = value;
    else if (fields[i].bit != OPTION_TIMESTAMP)
        return args_schedule(args, event);
    else if (!text_parse_digits(value, &event->timestamp_ms) ||
             text_wrong_unit(event->timestamp_ms) != NULL) {
        buf_printf(args->error, "timestamp must be a number of milliseconds, but got ");
        text_quote(args->error, value);
        return false;
    }
    args->at += 2;
    args->left -= 2;
    return true;
}

static void build_entry(const struct args *args, struct buf *entry)
{
    entry->len = 0;
    resp_array(entry, args->left);
    for (uint32_t i = 0; i < args->left; i++)
        resp_bulk(entry, args->at[i].value);
}
