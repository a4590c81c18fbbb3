/* Parses the options of ESCAN and EPSCAN, and the filter options that other commands share.
 *
 * A scan of one stream takes STATE and CONSISTENCY, which prepare an ECOMMIT. Other scans take the
 * filters MATCH, EVENT and TAGS, which are packed as filter_word records. A scan in the global
 * order also takes the options for projections: AFTER, READER, DELETIONS and WHOLE. A filter that
 * probably matches nothing is accepted, and noted as a doubt.
 *
 * The *token* that STATE returns has the form WATERMARK@PARTITION, and says how far the partition
 * had got at the read. */
#include "common/event_tags.h"
#include "common/limits.h"
#include "netd/commands/args.h"
#include "netd/commands/args/order.h"
#include "proto/filter.h"
#include "proto/pattern.h"
#include "proto/mismatch.h"

static bool is_projecting(const struct args *args);
static bool parse_projecting(struct args *args, struct projecting_args *projecting);
static bool parse_checkpoint(struct args *args, struct reader_checkpoint *checkpoint);
static bool parse_reader(struct args *args, struct span *name);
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
        } else if (by_stream && args_is_deciding(args)) {
            if (!args_deciding(args, &scan->deciding))
                return false;
        } else if (scan->is_ordered && is_projecting(args)) {
            if (!parse_projecting(args, &scan->projecting))
                return false;
        } else {
            return args_unexpected(
                args, by_stream ? "PARTITION_KEY, COUNT, BLOCK, FIELDS or end of input"
                                : "COUNT, BLOCK, FIELDS, MATCH, EVENT, TAGS or end of input");
        }
    }
    return true;
}

bool args_is_deciding(const struct args *args)
{
    return args->left > 0 &&
           (text_is(args->at->value, "STATE") || text_is(args->at->value, "CONSISTENCY"));
}

bool args_deciding(struct args *args, struct deciding_args *deciding)
{
    if (!args_take_word(args, "CONSISTENCY")) {
        deciding->wants_state = true;
        return args_take_word(args, "STATE");
    }
    if (!args_once(args, deciding->has_level, "consistency"))
        return false;
    deciding->has_level = true;
    if (args_take_word(args, "NODE"))
        deciding->level = CONSISTENCY_NODE;
    else if (args_take_word(args, "LINEARIZABLE"))
        deciding->level = CONSISTENCY_LINEARIZABLE;
    else if (args_take_word(args, "ANY"))
        deciding->level = CONSISTENCY_ANY;
    else
        return args_unexpected(args, "CONSISTENCY any, node or linearizable");
    return true;
}

bool args_state_token(struct args *args, uint32_t partition, uint64_t *ret_watermark)
{
    struct span watermark;
    uint64_t its_partition;
    if (args->left == 0 || !text_split_at(args->at->value, &watermark, &its_partition) ||
        its_partition != partition || !text_parse_digits(watermark, ret_watermark))
        return args_unexpected(
            args, "the token that a read of this stream or key has returned with STATE");
    args->at++;
    args->left--;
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

static bool is_projecting(const struct args *args)
{
    const struct span word = args->at->value;
    return text_is(word, "AFTER") || text_is(word, "READER") || text_is(word, "DELETIONS") ||
           text_is(word, "WHOLE");
}

static bool parse_projecting(struct args *args, struct projecting_args *projecting)
{
    if (args_take_word(args, "AFTER")) {
        const bool is_first = args_once(args, projecting->has_checkpoint, "checkpoint");
        projecting->has_checkpoint = true;
        return is_first && parse_checkpoint(args, &projecting->checkpoint);
    }
    if (args_take_word(args, "READER"))
        return args_once(args, projecting->reader.len > 0, "reader") &&
               parse_reader(args, &projecting->reader);
    projecting->wants_deletions |= args_take_word(args, "DELETIONS");
    projecting->wants_whole |= args_take_word(args, "WHOLE");
    return true;
}

static bool parse_checkpoint(struct args *args, struct reader_checkpoint *checkpoint)
{
    static const char what[] = "AFTER the checkpoint of an earlier page, a position, or 0";
    struct span position;
    if (args->left == 0 || !text_split_at(args->at->value, &position, &checkpoint->history))
        return args_event_position(args, what, &checkpoint->position);
    if (!text_parse_digits(position, &checkpoint->position) || checkpoint->position > POSITION_MAX)
        return args_unexpected(args, what);
    args->at++;
    args->left--;
    return true;
}

static bool parse_reader(struct args *args, struct span *name)
{
    if (!args_text(args, "the name of READER", name))
        return false;
    if (name->len > 0 && name->len <= READER_NAME_LEN_MAX)
        return true;
    buf_printf(args->error, "the name of READER must have 1 to %u bytes, but got %zu",
               READER_NAME_LEN_MAX, name->len);
    return false;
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
