/* The grammar of what scans can be asked for: how many events, which of them, which fields. */
#include "common/event_tags.h"
#include "common/limits.h"
#include "netd/commands/args.h"
#include "proto/filter.h"
#include "proto/pattern.h"
#include "proto/mismatch.h"

static uint32_t count_words(const struct buf *filter, bool names);

bool args_scan_options(struct args *args, bool by_stream, struct scan_args *scan)
{
    bool count_given = false;
    scan->count = 100;
    while (args->left > 0) {
        if (args_take_word(args, "COUNT")) {
            if (!args_once(args, count_given, "count") || !args_u64(args, "number", &scan->count))
                return false;
            count_given = true;
        } else if (by_stream && args_take_word(args, "PARTITION_KEY")) {
            if (!args_once(args, scan->key_given, "partition key") ||
                !args_uuid(args, "partition key", &scan->key))
                return false;
            scan->key_given = true;
        } else if (args_take_word(args, "BLOCK")) {
            if (!args_once(args, scan->block, "block") ||
                !args_u64(args, "BLOCK in milliseconds", &scan->block_ms))
                return false;
            scan->block = true;
        } else if (args_take_word(args, "FIELDS")) {
            if (!args_once(args, scan->form.count > 0, "fields") || !args_fields(args, &scan->form))
                return false;
        } else if (!by_stream && args_take_word(args, "MATCH")) {
            if (!args_match(args, &scan->filter))
                return false;
        } else if (!by_stream && args_take_word(args, "EVENT")) {
            if (!args_event_names(args, &scan->filter))
                return false;
        } else if (!by_stream && args_take_word(args, "TAGS")) {
            if (!args_tags_filter(args, &scan->filter))
                return false;
        } else {
            return args_unexpected(
                args, by_stream ? "PARTITION_KEY, COUNT, BLOCK, FIELDS or end of input"
                                : "COUNT, BLOCK, FIELDS, MATCH, EVENT, TAGS or end of input");
        }
    }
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

bool args_match(struct args *args, struct buf *filter)
{
    struct span pattern;
    if (!args_text(args, "a pattern for names of streams, such as cart-*", &pattern))
        return false;
    if (pattern.len == 0 || pattern.len > STREAM_PATTERN_LEN_MAX) {
        buf_printf(args->error,
                   "MATCH pattern must be between 1 and %u bytes in length, but got %zu",
                   STREAM_PATTERN_LEN_MAX, pattern.len);
        return false;
    }
    if (!pattern_check(pattern, args->error))
        return false;
    if (count_words(filter, false) >= FILTER_WORDS_MAX) {
        buf_printf(args->error, "MATCH is given too often: expected at most %u patterns",
                   FILTER_WORDS_MAX);
        return false;
    }
    doubts_note_mismatch(args->doubts, pattern, mismatch_of_pattern(pattern));
    rec_pack_filter_word(filter, &(struct rec_filter_word){.text = pattern});
    return true;
}

bool args_event_names(struct args *args, struct buf *filter)
{
    uint64_t count;
    if (!args_once(args, count_words(filter, true) > 0, "event names") ||
        !args_u64(args, "number of event names", &count))
        return false;
    if (count < 1 || count > FILTER_WORDS_MAX) {
        buf_printf(args->error, "EVENT %lu: expected 1 to %u names", count, FILTER_WORDS_MAX);
        return false;
    }
    for (uint64_t i = 0; i < count; i++) {
        struct span name;
        if (!args_event_name(args, &name))
            return false;
        doubts_note_mismatch(args->doubts, name, mismatch_of_type(name));
        rec_pack_filter_word(filter, &(struct rec_filter_word){.is_name = true, .text = name});
    }
    return true;
}

bool args_tags_filter(struct args *args, struct buf *filter)
{
    uint32_t count;
    if (!args_once(args, filter_list_is_query(buf_span(filter)), "tags"))
        return false;
    filter_pack_item(filter);
    return args_item_tags(args, filter, &count);
}

bool args_item_tags(struct args *args, struct buf *filter, uint32_t *ret_count)
{
    if (args->left == 0 || args->at->type != RESP_STRING || args->at->value.len == 0)
        return args_unexpected(args, "one or more tags, such as course:1,student:7");
    if (!event_tags_check(args->at->value, ret_count, args->error))
        return false;
    doubts_note_mismatch(args->doubts, args->at->value, mismatch_of_tags(args->at->value));
    filter_pack_item_tags(filter, args->at->value);
    args->at++;
    args->left--;
    return true;
}

static uint32_t count_words(const struct buf *filter, bool names)
{
    struct span list = buf_span(filter);
    struct rec_filter_word word;
    uint32_t count = 0;
    while (rec_next_filter_word(&list, &word) == ERR_OK)
        count += word.kind == FILTER_PLAIN && word.is_name == names;
    return count;
}
