/* The grammar of Redis's commands for streams: keys, ids, XADD and what deletes. */
#include <stdlib.h>

#include "common/limits.h"
#include "common/stream_name.h"
#include "netd/commands/args.h"
#include "netd/resp/entry.h"

static bool take_id(struct args *args, struct span text, uint64_t sub, struct entry_id *ret_id);
static bool parse_number(struct span text, uint64_t *ret_value);
static bool xread_options(struct args *args, bool of_group, struct xread_args *xread);
static bool xadd_options(struct args *args, struct xadd_args *xadd);
static bool xadd_id(struct args *args, struct xadd_args *xadd);
static bool xadd_event(struct args *args, struct append_args *event);
static bool xadd_field(struct args *args, struct append_args *event);
static void build_entry(const struct args *args, struct buf *entry);
static bool is_trim_option(const struct args *args);
static bool trim_option(struct args *args, struct trim_args *trim);
static bool trim_is_whole(struct args *args, const struct trim_args *trim);
static bool trim_is_no_time(struct args *args, const struct trim_args *trim);
static int compare_versions(const void *a, const void *b);

static const char bad_id[] = "Invalid stream ID specified as stream command argument";

bool args_key(struct args *args, uint32_t partition_count, struct key *ret_key)
{
    struct span text = args->left > 0 ? args->at->value : (struct span){0};
    *ret_key = (struct key){.kind = KEY_STREAM, .text = text};
    if (text.len > 0 && text.ptr[0] == '$' && args->at->type == RESP_STRING) {
        *ret_key = key_parse(text, partition_count);
        args->at++;
        args->left--;
        return true;
    }
    if (!args_stream(args, &ret_key->partition_key, &ret_key->name))
        return false;
    ret_key->partition = uuid_hash(&ret_key->partition_key) % partition_count;
    return true;
}

bool args_readable_key(struct args *args, uint32_t partition_count, struct key *ret_key)
{
    if (!args_key(args, partition_count, ret_key))
        return false;
    if (ret_key->kind == KEY_OF_GROUPS)
        buf_printf(args->error,
                   "%.*s is read by groups, by XRANGE, XREVRANGE, ESCAN and ESUB, and as the only "
                   "key of XREAD",
                   (int)ret_key->text.len, (const char *)ret_key->text.ptr);
    else if (ret_key->kind == KEY_NONE)
        return args_no_virtual_key(args, partition_count);
    return ret_key->kind != KEY_OF_GROUPS;
}

bool args_lack_partition_key(const struct args *args, const char *command)
{
    for (uint32_t i = 1; i + 1 < args->left; i++) {
        struct uuid key;
        char text[UUID_TEXT_LEN];
        if (!text_is(args->at[i].value, "PARTITION_KEY") ||
            !uuid_parse(args->at[i + 1].value, &key))
            continue;
        uuid_format(&key, text);
        buf_printf(args->error,
                   "%s takes the partition key as part of the stream's name: {%.*s}name", command,
                   UUID_TEXT_LEN, text);
        return false;
    }
    return true;
}

bool args_no_virtual_key(struct args *args, uint32_t partition_count)
{
    buf_printf(args->error,
               "no such virtual stream: expected $all, $partition-N (up to %u), "
               "$ce-CATEGORY, $et-EVENT or $tag-TAG; $deletions-N has no groups",
               partition_count - 1);
    return false;
}

bool args_integer(struct args *args, const char *what, int64_t *ret_value)
{
    struct span text = args->left > 0 ? args->at->value : (struct span){0};
    bool negative = text.len > 1 && text.ptr[0] == '-';
    uint64_t value;
    if (negative)
        text = span_of(text.ptr + 1, text.len - 1);
    if (!parse_number(text, &value) || value > INT64_MAX)
        return args_fail(args, what != NULL ? what : "value is not an integer or out of range");
    *ret_value = negative ? -(int64_t)value : (int64_t)value;
    args->at++;
    args->left--;
    return true;
}

/* --- ids --- */

bool args_entry_range(struct args *args, bool reverse, struct entry_range *ret_range)
{
    struct entry_id from, to;
    if (!args_range_end(args, reverse, reverse ? &to : &from) ||
        !args_range_end(args, !reverse, reverse ? &from : &to))
        return false;
    /* An event's id ends in 1. */
    bool none = (from.sub > 1 && from.number == UINT64_MAX) || (to.sub < 1 && to.number == 0);
    ret_range->from = from.sub <= 1 ? from.number : from.number + 1;
    ret_range->to = to.sub >= 1 ? to.number : to.number - 1;
    ret_range->empty = none || ret_range->from > ret_range->to;
    return true;
}

bool args_range_end(struct args *args, bool last, struct entry_id *ret_id)
{
    return args_range_end_by(args, last, args_position_is_sound, ret_id);
}

bool args_range_end_by(struct args *args, bool last, bool (*is_sound)(struct args *, uint64_t),
                       struct entry_id *ret_id)
{
    if (args->left == 0)
        return args_fail(args, bad_id);
    struct span text = args->at->value;
    bool left_out = text.len > 0 && text.ptr[0] == '(';
    if (left_out)
        text = span_of(text.ptr + 1, text.len - 1);
    if (!left_out && span_equal(text, span_str("-")))
        *ret_id = (struct entry_id){0};
    else if (!left_out && span_equal(text, span_str("+")))
        *ret_id = (struct entry_id){.number = UINT64_MAX, .sub = UINT64_MAX};
    else if (!text_parse_id(text, last ? UINT64_MAX : 0, ret_id))
        return args_fail(args, bad_id);
    else if (!is_sound(args, ret_id->number))
        return false;
    args->at++;
    args->left--;
    if (!left_out)
        return true;
    if (last && ret_id->number == 0 && ret_id->sub == 0)
        return args_fail(args, "invalid end ID for the interval");
    if (!last && ret_id->number == UINT64_MAX && ret_id->sub == UINT64_MAX)
        return args_fail(args, "invalid start ID for the interval");
    if (last)
        ret_id->number -= ret_id->sub-- == 0;
    else
        ret_id->number += ++ret_id->sub == 0;
    return true;
}

bool args_entry_id(struct args *args, struct entry_id *ret_id)
{
    if (args->left == 0)
        return args_fail(args, bad_id);
    if (!take_id(args, args->at->value, 0, ret_id))
        return false;
    args->at++;
    args->left--;
    return true;
}

bool args_is_entry_id(const struct args *args)
{
    struct entry_id id;
    return args->left > 0 && text_parse_id(args->at->value, 0, &id);
}

bool args_range_count(struct args *args, uint64_t *ret_count)
{
    int64_t count = INT64_MAX;
    while (args->left > 0) {
        if (args->left < 2 || !args_take_word(args, "COUNT"))
            return args_fail(args, "syntax error");
        if (!args_integer(args, NULL, &count))
            return false;
    }
    *ret_count = count < 0 ? 0 : (uint64_t)count;
    return true;
}

bool args_lack_group_id(struct args *args)
{
    return !span_equal(args->at->value, span_str(">")) ||
           args_fail(args, "The > ID can be specified only when calling XREADGROUP using the GROUP "
                           "<group> <consumer> option.");
}

bool args_entries_after(struct args *args, struct entry_range *ret_range)
{
    struct entry_id id;
    if (!args_entry_id(args, &id))
        return false;
    bool behind = id.sub >= 1;
    *ret_range = (struct entry_range){
        .empty = behind && id.number == UINT64_MAX, .from = id.number + behind, .to = UINT64_MAX};
    return true;
}

/* Clients that had a Redis bring ids that are times: they would find nothing. */
static bool take_id(struct args *args, struct span text, uint64_t sub, struct entry_id *ret_id)
{
    if (!text_parse_id(text, sub, ret_id))
        return args_fail(args, bad_id);
    return args_position_is_sound(args, ret_id->number);
}

bool text_parse_id(struct span text, uint64_t sub, struct entry_id *ret_id)
{
    const uint8_t *dash = text.len > 0 ? memchr(text.ptr, '-', text.len) : NULL;
    size_t len = dash != NULL ? (size_t)(dash - text.ptr) : text.len;
    ret_id->sub = sub;
    return parse_number(span_of(text.ptr, len), &ret_id->number) &&
           (dash == NULL || parse_number(span_of(dash + 1, text.len - len - 1), &ret_id->sub));
}

static bool parse_number(struct span text, uint64_t *ret_value)
{
    return text.len > 0 && text.ptr[0] != '+' && text_parse_u64(text, ret_value);
}

bool args_fail(struct args *args, const char *text)
{
    buf_printf(args->error, "%s", text);
    return false;
}

int args_subcommand(struct args *args, const char *command, const struct subcommand *list)
{
    char help[16];
    size_t len = strlen(command);
    for (size_t i = 0; i <= len; i++)
        help[i] = (char)(command[i] >= 'a' ? command[i] - ('a' - 'A') : command[i]);
    int found = 0;
    while (list[found].name != NULL && !text_is(args->at->value, list[found].name))
        found++;
    const struct subcommand *sub = &list[found];
    uint32_t count = args->left - 1;
    if (sub->name == NULL) {
        buf_printf(args->error, "unknown subcommand ");
        text_quote(args->error, args->at->value);
        buf_printf(args->error, ". Try %s HELP.", help);
    } else if (count < sub->least || (count > sub->most && sub->most == sub->least)) {
        char lower[16] = {0};
        for (size_t i = 0; sub->name[i] != '\0' && i < sizeof lower - 1; i++)
            lower[i] = (char)(sub->name[i] + ('a' - 'A'));
        buf_printf(args->error, "wrong number of arguments for '%s|%s' command", command, lower);
    } else if (count > sub->most) {
        buf_printf(args->error,
                   "unknown subcommand or wrong number of arguments for '%s'. Try %s "
                   "HELP.",
                   sub->name, help);
    } else {
        args->at++;
        args->left--;
        return found;
    }
    return -1;
}

bool args_wrong_number(struct args *args, const char *command)
{
    buf_printf(args->error, "wrong number of arguments for '%s' command", command);
    return false;
}

/* --- XREAD --- */

bool args_xread(struct args *args, struct xread_args *ret_xread)
{
    return xread_options(args, false, ret_xread);
}

bool args_xreadgroup(struct args *args, struct xread_args *ret_xread)
{
    return xread_options(args, true, ret_xread) &&
           (ret_xread->names.left > 0 || args_fail(args, "Missing GROUP option for XREADGROUP"));
}

static bool xread_options(struct args *args, bool of_group, struct xread_args *xread)
{
    *xread = (struct xread_args){0};
    while (!args_take_word(args, "STREAMS")) {
        if (args->left > 1 && args_take_word(args, "COUNT")) {
            if (!args_integer(args, NULL, &xread->count))
                return false;
        } else if (args->left > 1 && args_take_word(args, "BLOCK")) {
            if (!args_integer(args, "timeout is not an integer or out of range",
                              &xread->block_ms))
                return false;
            if (xread->block_ms < 0)
                return args_fail(args, "timeout is negative");
            xread->block = true;
        } else if (of_group && args->left > 2 && args_take_word(args, "GROUP")) {
            xread->names = (struct args){.at = args->at, .left = 2, .error = args->error};
            args->at += 2;
            args->left -= 2;
        } else if (of_group && args_take_word(args, "NOACK")) {
            xread->no_ack = true;
        } else if (of_group && args_take_word(args, "CLAIM")) {
            return args_fail(args, "syntax error: CLAIM isn't supported: send XAUTOCLAIM first");
        } else if (!of_group && (args_take_word(args, "GROUP") || args_take_word(args, "NOACK"))) {
            buf_printf(args->error,
                       "The %.*s option is only supported by XREADGROUP. You called "
                       "XREAD instead.",
                       5, (const char *)args->at[-1].value.ptr);
            return false;
        } else {
            return args_fail(args, "syntax error");
        }
    }
    if (args->left == 0)
        return args_fail(args, "syntax error");
    return args->left % 2 == 0 ||
           args_fail(args,
                     "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be "
                     "specified.");
}

/* --- XADD --- */

bool args_xadd(struct args *args, uint32_t partition_count, struct buf *entry,
               struct xadd_args *ret_xadd)
{
    struct key key;
    struct append_args *event = &ret_xadd->event;
    size_t text_len = args->left > 0 ? args->at->value.len : 0;
    *ret_xadd = (struct xadd_args){0};
    if (!args_key(args, partition_count, &key))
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
        } else if (is_trim_option(args)) {
            if (!trim_option(args, &xadd->trim))
                return false;
        } else {
            break;
        }
    }
    if (args_take_word(args, "IDMPAUTO"))
        return args_fail(args, "IDMPAUTO isn't supported: use IDMP with a key of your own, such "
                               "as a hash of the content");
    struct trim_args *trim = &xadd->trim;
    /* Frameworks send MINID ~ with a time. Taken as a version it would remove all events. */
    trim->is_time = trim->kind == DELETION_BELOW && trim->number >= DELETION_TIME_SURE;
    if (!trim_is_whole(args, trim) || (!trim->approximate && !trim_is_no_time(args, trim)))
        return false;
    trim->given &= !trim->is_time;
    return true;
}

/* "*", or the id that the event must get: 5-1, 5 or 5-*. */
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
    if (!take_id(args, text, 1, &id))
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
    if (id.number == 0 && xadd->must_exist) /* no stream is there and has no event */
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
        {"event_name", OPTION_NAME},
        {"payload", OPTION_PAYLOAD},
        {"metadata", OPTION_METADATA},
        {"timestamp", OPTION_TIMESTAMP},
        {"tags", OPTION_TAGS},
    };
    struct span *const values[] = {&event->name, &event->payload, &event->metadata, NULL,
                                   &event->tags};
    const unsigned count = sizeof fields / sizeof fields[0];
    struct span name = args->at[0].value, value = args->at[1].value;
    unsigned i = 0;
    while (i < count && !span_equal(name, span_str(fields[i].name)))
        i++;
    if (i == count || (event->given & fields[i].bit) != 0) {
        buf_printf(args->error,
                   "an event's fields are event_name, payload, metadata, timestamp and tags, "
                   "each once: got ");
        text_quote(args->error, name);
        return false;
    }
    event->given |= fields[i].bit;
    if (values[i] != NULL)
        *values[i] = value;
    else if (!parse_number(value, &event->timestamp_ms) ||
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

/* --- XTRIM, XDEL --- */

bool args_xtrim(struct args *args, struct trim_args *ret_trim)
{
    *ret_trim = (struct trim_args){0};
    while (is_trim_option(args))
        if (!trim_option(args, ret_trim))
            return false;
    if (args->left > 0)
        return args_fail(args, "syntax error");
    return trim_is_whole(args, ret_trim) &&
           (ret_trim->given ||
            args_fail(args, "syntax error, XTRIM must be called with a trimming strategy")) &&
           trim_is_no_time(args, ret_trim);
}

static bool is_trim_option(const struct args *args)
{
    struct span word = args->left > 0 ? args->at->value : span_str("");
    if (text_is(word, "KEEPREF") || text_is(word, "DELREF") || text_is(word, "ACKED"))
        return true;
    return args->left > 1 &&
           (text_is(word, "MAXLEN") || text_is(word, "MINID") || text_is(word, "LIMIT"));
}

/* LIMIT bounds Redis's work. Here a trim is one write, however much goes. */
static bool trim_option(struct args *args, struct trim_args *trim)
{
    int64_t number = 0;
    /* With either of them, as without, a trimmed event counts as acknowledged. */
    if (args_take_word(args, "KEEPREF") || args_take_word(args, "DELREF"))
        return true;
    if (args_take_word(args, "ACKED"))
        return args_fail(args, "ACKED isn't supported: trim with MINID, up to the lowest id that "
                               "XPENDING or last-delivered-id of XINFO GROUPS shows for any group");
    if (args_take_word(args, "LIMIT")) {
        trim->limited = true;
        return args_integer(args, NULL, &number) &&
               (number >= 0 || args_fail(args, "The LIMIT argument must be >= 0."));
    }
    if (trim->given)
        return args_fail(args, "syntax error, MAXLEN and MINID options at the same time are not "
                               "compatible");
    trim->given = true;
    trim->kind = text_is(args->at->value, "MINID") ? DELETION_BELOW : DELETION_KEEP;
    args->at++;
    args->left--;
    if (args->left > 1 && !args_take_word(args, "="))
        trim->approximate = args_take_word(args, "~");
    if (trim->kind == DELETION_KEEP) {
        if (!args_integer(args, NULL, &number))
            return false;
        trim->number = (uint64_t)number;
        return number >= 0 || args_fail(args, "The MAXLEN argument must be >= 0.");
    }
    struct entry_id id;
    if (!text_parse_id(args->at->value, 0, &id))
        return args_fail(args, bad_id);
    args->at++;
    args->left--;
    trim->number = id.number + (id.sub > 1 && id.number < UINT64_MAX); /* ids end in 1 */
    return true;
}

static bool trim_is_whole(struct args *args, const struct trim_args *trim)
{
    if (!trim->limited || trim->approximate)
        return true;
    buf_printf(args->error, "syntax error, LIMIT cannot be used without %s",
               trim->given ? "the special ~ option" : "specifying a trimming strategy");
    return false;
}

/* Only the bucket can tell a time in seconds from a version. */
static bool trim_is_no_time(struct args *args, const struct trim_args *trim)
{
    if (trim->kind != DELETION_BELOW || trim->number < DELETION_TIME_SURE)
        return true;
    buf_printf(args->error, "%lu" DELETION_TIME_TEXT, trim->number);
    return false;
}

bool args_versions(struct args *args, struct buf *versions)
{
    while (args->left > 0) {
        struct entry_id id;
        if (!args_entry_id(args, &id))
            return false;
        if (id.sub == 1)
            store_u64(buf_extend(versions, sizeof(uint64_t)), id.number);
        else
            args_doubt(args, DOUBT_NO_EVENT);
    }
    uint64_t *list = BUF_ITEMS(uint64_t, versions);
    size_t count = BUF_COUNT(uint64_t, versions), kept = 0;
    if (count > 1)
        qsort(list, count, sizeof *list, compare_versions);
    for (size_t i = 0; i < count; i++)
        if (kept == 0 || list[i] != list[kept - 1])
            list[kept++] = list[i];
    versions->len = kept * sizeof *list;
    return true;
}

static int compare_versions(const void *a, const void *b)
{
    uint64_t x = load_u64(a), y = load_u64(b);
    return (x > y) - (x < y);
}
