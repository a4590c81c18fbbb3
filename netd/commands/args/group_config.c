/* A consumer group starts at the end ($), after an id of its key, or after a position or a time,
 * which the size of the number tells from an id. All settings but ORDER can be changed later.
 *
 * The start goes into req->number: GROUP_AT_END, the number of the first event, or a position if
 * GROUP_AFTER_POSITION is set. */
#include "netd/commands/args/group_config.h"

#include <stdio.h>

#include "common/limits.h"
#include "netd/commands/args/order.h"
#include "netd/commands/args/query.h"
#include "proto/filter.h"

/* Ids in this range are times, as in Redis. */
#define TIME_MS_MIN 1000000000000ULL
#define TIME_MS_END 4000000000000ULL

struct options {
    struct rec_group_config config;
    uint64_t given; /* enum group_setting */
    bool has_order;
    struct buf filter;
};

static bool take_position(struct args *id, struct entry_id parsed, struct msg_group_req *req);
static bool take_options(struct args *args, const struct key *key, struct msg_group_req *req,
                         struct options *options);
static bool take_change(struct args *args, const struct key *key, struct options *options);
static bool take_entries_read(struct args *args);
static bool take_setting(struct args *args, struct options *options);
static bool take_order(struct args *args, const struct key *key, struct options *options);
static bool take_filter(struct args *args, const struct key *key, struct buf *filter);
static size_t take_run(struct span *list, uint64_t kind, struct buf *joined);

static bool next_is(struct args args, const char *keyword)
{
    return args_take_word(&args, keyword);
}

static bool next_is_setting(const struct args *args)
{
    return next_is(*args, "LEASE") || next_is(*args, "MAXDELIVERIES") || next_is(*args, "BACKOFF");
}

static bool next_is_filter(const struct args *args)
{
    return next_is(*args, "MATCH") || next_is(*args, "EVENT") || next_is(*args, "TAGS");
}

/* A group without settings of its own stores no configuration. */
bool args_group_options(struct args *args, const struct key *key, struct msg_group_req *req,
                        struct buf *packed)
{
    struct options options = {0};
    struct rec_group_config *config = &options.config;
    const bool is_taken = take_options(args, key, req, &options);
    config->filter = buf_span(&options.filter);
    if (config->lease_ms + config->deliveries_max + config->backoff_max_ms + config->filter.len >
            0 ||
        config->by_stream)
        rec_pack_group_config(packed, config);
    req->config = buf_span(packed);
    buf_release(&options.filter);
    return is_taken;
}

bool args_group_settings(struct args *args, const struct key *key, struct msg_group_req *req,
                         struct buf *packed)
{
    struct options options = {0};
    bool is_taken = true;
    while (is_taken && args->left > 0)
        is_taken = take_change(args, key, &options);
    options.config.filter = buf_span(&options.filter);
    rec_pack_group_config(packed, &options.config);
    req->config = buf_span(packed);
    req->number = options.given;
    buf_release(&options.filter);
    return is_taken;
}

/* --- the start --- */

/* A key of all partitions has ids of the form PARTITION-N, so any first part that is as large as
 * the lowest position's milliseconds means the global order. For other keys it must look like a
 * Redis time. */
bool args_group_start(struct args *id, const struct key *key, struct msg_group_req *req)
{
    const bool moves = req->op == GROUP_MOVE;
    struct group_place first = {0};
    struct entry_id parsed;
    req->number = GROUP_AT_END;
    if (args_take_word(id, "$") || (moves && args_take_word(id, "+")))
        return true;
    if (text_parse_id(id->at->value, 0, &parsed) &&
        (key->kind == KEY_OF_GROUPS ? parsed.number >= POSITION_OLD_FIRST / POSITIONS_PER_MS
                                    : parsed.number >= TIME_MS_MIN && parsed.number < TIME_MS_END))
        return take_position(id, parsed, req);
    if (!(moves && args_take_word(id, "-")) && !args_place_after(id, key, &first))
        return false;
    req->number = first.number;
    return key->kind != KEY_OF_GROUPS || (first.partition == 0 && first.number == 0) ||
           args_fail(id, "a group of all partitions begins at 0 or at $, or after a position, a "
                         "time or an ID of XRANGE: its own IDs each belong to one partition");
}

/* Takes a start in the global order: a bare number that is large enough to be a position, or else
 * the id MS-N. */
static bool take_position(struct args *id, struct entry_id parsed, struct msg_group_req *req)
{
    struct order_range range;
    req->flags |= GROUP_AFTER_POSITION;
    req->number = parsed.number;
    if (parsed.number >= POSITION_OLD_END && parsed.sub == 0)
        return true;
    if (!args_ids_after(id, &range))
        return false;
    req->number = range.from - 1;
    return true;
}

/* --- options --- */

static bool take_options(struct args *args, const struct key *key, struct msg_group_req *req,
                         struct options *options)
{
    const bool creates = req->op == GROUP_CREATE;
    bool is_taken = true;
    while (is_taken && args->left > 0) {
        if (creates && args_take_word(args, "MKSTREAM")) {
            req->flags |= GROUP_MAKE_STREAM;
        } else if (args->left > 1 && args_take_word(args, "ENTRIESREAD")) {
            is_taken = take_entries_read(args);
        } else if (creates && next_is_setting(args)) {
            is_taken = take_setting(args, options);
        } else if (creates && !options->has_order && args_take_word(args, "ORDER")) {
            is_taken = take_order(args, key, options);
        } else if (creates && options->filter.len == 0 && next_is_filter(args)) {
            is_taken = take_filter(args, key, &options->filter);
        } else {
            buf_printf(args->error,
                       "unknown subcommand or wrong number of arguments for '%s'. Try XGROUP HELP.",
                       creates ? "CREATE" : "SETID");
            return false;
        }
    }
    return is_taken;
}

static bool take_change(struct args *args, const struct key *key, struct options *options)
{
    if (next_is_setting(args))
        return take_setting(args, options);
    if (next_is(*args, "ORDER"))
        return args_fail(args, "a group's ORDER is fixed: another one needs another group");
    if (!next_is_filter(args) && !next_is(*args, "NOFILTER"))
        return args_unexpected(args, "LEASE ms, MAXDELIVERIES n, BACKOFF first-ms max-ms, a filter "
                                     "or NOFILTER");
    if ((options->given & SETTING_FILTER) != 0)
        return args_fail(args, "the filter is given twice: expected its words in one piece");
    options->given |= SETTING_FILTER;
    return args_take_word(args, "NOFILTER") || take_filter(args, key, &options->filter);
}

/* ENTRIESREAD is checked and ignored, because numbers have no gaps here. */
static bool take_entries_read(struct args *args)
{
    int64_t read = 0;
    return args_integer(args, NULL, &read) &&
           (read >= -1 || args_fail(args, "value for ENTRIESREAD must be positive or -1"));
}

static bool take_setting(struct args *args, struct options *options)
{
    struct rec_group_config *config = &options->config;
    const struct span word = args->at->value;
    const uint64_t setting = text_is(word, "LEASE")     ? SETTING_LEASE
                             : text_is(word, "BACKOFF") ? SETTING_BACKOFF
                                                        : SETTING_DELIVERIES;
    args->at++;
    args->left--;
    if ((options->given & setting) != 0) {
        text_quote(args->error, word);
        return args_fail(args, " is given twice: expected each setting once");
    }
    options->given |= setting;
    if (setting == SETTING_DELIVERIES)
        return args_bounded(args, "MAXDELIVERIES", 0, GROUP_DELIVERIES_MAX,
                            &config->deliveries_max);
    if (setting == SETTING_LEASE)
        return args_take_word(args, "0") ||
               args_bounded(args, "LEASE in milliseconds (7 days at most, 0 for the default)",
                            GROUP_LEASE_MS_MIN, GROUP_WAIT_MS_MAX, &config->lease_ms);
    if (!args_bounded(args, "BACKOFF's first wait in milliseconds (7 days at most)", 0,
                      GROUP_WAIT_MS_MAX, &config->backoff_first_ms) ||
        !args_bounded(args, "BACKOFF's longest wait in milliseconds (7 days at most)",
                      config->backoff_first_ms, GROUP_WAIT_MS_MAX, &config->backoff_max_ms))
        return false;
    return config->backoff_first_ms > 0 || config->backoff_max_ms == 0 ||
           args_fail(args, "BACKOFF's first wait must be at least 1 ms, since it doubles: BACKOFF "
                           "0 0 means none");
}

static bool take_order(struct args *args, const struct key *key, struct options *options)
{
    options->has_order = true;
    options->config.by_stream = args_take_word(args, "STREAM");
    if (!options->config.by_stream && !args_take_word(args, "KEY"))
        return args_unexpected(args, "KEY or STREAM after ORDER");
    return key->kind != KEY_STREAM ||
           args_fail(args, "ORDER is for groups on $all, $partition-N, $ce-, $et- and $tag-: a "
                           "group on a stream keeps no order");
}

static bool take_filter(struct args *args, const struct key *key, struct buf *filter)
{
    const bool is_category = key_is_category(key);
    const struct resp_arg *first = args->at;
    size_t bytes = 0;
    if ((key->kind == KEY_STREAM || key->name.len > 0) && (!is_category || next_is(*args, "MATCH")))
        return args_fail(args,
                         "a filter is allowed on $all and $partition-N, and without MATCH on $ce-");
    if (!args_query(args, filter))
        return false;
    for (; first < args->at; first++)
        bytes += first->value.len;
    if (bytes <= GROUP_FILTER_BYTES_MAX)
        return true;
    buf_printf(args->error, "a group's filter has at most %u bytes (4 KiB), but got %zu",
               GROUP_FILTER_BYTES_MAX, bytes);
    return false;
}

/* --- a filter's words --- */

/* A stored filter is a list of words: MATCH patterns (FILTER_PLAIN), and then items that are joined
 * by OR. Each item opens with a FILTER_ITEM, which its event types and tags follow. */
void filter_each_word(struct span filter, void (*each)(void *ctx, struct span word), void *ctx)
{
    struct rec_filter_word word;
    struct buf text = {0};
    bool has_item = false;
    for (struct span before = filter; rec_next_filter_word(&filter, &word) == ERR_OK;
         before = filter) {
        char number[24];
        text.len = 0;
        if (word.kind == FILTER_PLAIN) {
            each(ctx, span_str("MATCH"));
            each(ctx, word.text);
        } else if (word.kind == FILTER_ITEM) {
            if (has_item)
                each(ctx, span_str("OR"));
            has_item = true;
        } else if (word.kind == FILTER_ITEM_TAG) {
            filter = before;
            (void)take_run(&filter, FILTER_ITEM_TAG, &text);
            each(ctx, span_str("TAGS"));
            each(ctx, buf_span(&text));
        } else {
            filter = before;
            size_t count = take_run(&before, word.kind, &text);
            each(ctx, span_str("EVENT"));
            each(ctx, span_of(number, (size_t)snprintf(number, sizeof number, "%zu", count)));
            for (; count > 0 && rec_next_filter_word(&filter, &word) == ERR_OK; count--)
                each(ctx, word.text);
        }
    }
    buf_release(&text);
}

/* Takes the next words that are of this kind, and joins them with commas. Returns their number. */
static size_t take_run(struct span *list, uint64_t kind, struct buf *joined)
{
    struct rec_filter_word word;
    size_t count = 0;
    for (struct span rest = *list;
         rec_next_filter_word(&rest, &word) == ERR_OK && word.kind == kind; *list = rest) {
        if (count++ > 0)
            buf_append(joined, ",", 1);
        buf_append_span(joined, word.text);
    }
    return count;
}
