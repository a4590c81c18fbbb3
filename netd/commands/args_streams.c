/* The grammar of Redis's commands for streams: keys, ids and XREAD. */
#include "common/limits.h"
#include "common/stream_name.h"
#include "netd/commands/args.h"
#include "proto/mismatch.h"

static bool xread_options(struct args *args, bool of_group, struct xread_args *xread);

static const char bad_id[] = "Invalid stream ID specified as stream command argument";

bool args_key(struct args *args, uint32_t partition_count, struct key *ret_key)
{
    if (!args_appended_key(args, partition_count, ret_key))
        return false;
    doubts_note_mismatch(args->doubts, ret_key->text, mismatch_of_key(ret_key));
    return true;
}

bool args_read_stream(struct args *args, struct uuid *ret_key, struct span *ret_name)
{
    if (!args_stream(args, ret_key, ret_name))
        return false;
    const struct key key = {.kind = KEY_STREAM, .partition_key = *ret_key, .name = *ret_name};
    doubts_note_mismatch(args->doubts, args->at[-1].value, mismatch_of_key(&key));
    return true;
}

bool args_appended_key(struct args *args, uint32_t partition_count, struct key *ret_key)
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
    if (!text_parse_digits(text, &value) || value > INT64_MAX)
        return args_fail(args, what != NULL ? what : "value is not an integer or out of range");
    *ret_value = negative ? -(int64_t)value : (int64_t)value;
    args->at++;
    args->left--;
    return true;
}

bool args_bounded(struct args *args, const char *what, uint64_t least, uint64_t most,
                  uint64_t *ret_value)
{
    if (args->left == 0 || !text_parse_digits(args->at->value, ret_value) || *ret_value < least ||
        *ret_value > most) {
        buf_printf(args->error, "%s must be a number from %lu to %lu, but got ", what, least, most);
        if (args->left > 0)
            text_quote(args->error, args->at->value);
        else
            buf_printf(args->error, "none");
        return false;
    }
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
    if (!args_id_of(args, args->at->value, 0, ret_id))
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
bool args_id_of(struct args *args, struct span text, uint64_t sub, struct entry_id *ret_id)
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
    return text_parse_digits(span_of(text.ptr, len), &ret_id->number) &&
           (dash == NULL || text_parse_digits(span_of(dash + 1, text.len - len - 1), &ret_id->sub));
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
            if (!args_integer(args, "timeout is not an integer or out of range", &xread->block_ms))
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
        } else if (of_group && args_take_word(args, "FIELDS")) {
            if (!args_fields(args, &xread->form))
                return false;
        } else if (of_group && args->left > 1 && args_take_word(args, "CLAIM")) {
            if (!args_integer(args, "min-idle-time is not an integer or out of range",
                              &xread->idle_ms))
                return false;
            if (xread->idle_ms < 0)
                return args_fail(args, "min-idle-time must be a positive integer");
            xread->claims = true;
        } else if (!of_group && (args_take_word(args, "GROUP") || args_take_word(args, "NOACK") ||
                                 args_take_word(args, "CLAIM"))) {
            buf_printf(args->error,
                       "The %.*s option is only supported by XREADGROUP. You called "
                       "XREAD instead.",
                       5, (const char *)args->at[-1].value.ptr);
            return false;
        } else if (args_take_word(args, "MAXCOUNT") || args_take_word(args, "MAXSIZE")) {
            return args_fail(args, "syntax error: MAXCOUNT and MAXSIZE aren't supported: use "
                                   "COUNT, which limits the entries of each stream");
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
