/* Parses the queries of EQUERY, EUNLESS and group filters. A query is packed as a filter
 * (proto/filter.h): its key, its patterns, and then its items. Items, types and tags are each
 * limited to QUERY_WORDS_MAX, over all conditions of a transaction together. */
#include "netd/commands/args/query.h"

#include "common/stream_name.h"
#include "netd/commands/args/order.h"
#include "proto/filter.h"
#include "proto/mismatch.h"

#define QUERY_COUNT_DEFAULT 100U

enum query_option { GIVEN_POSITION = 1, GIVEN_COUNT = 2, GIVEN_BLOCK = 4, GIVEN_FIELDS = 8 };

static bool parse_key(struct args *args, uint32_t partition_count, struct query_args *query);
static bool parse_read_options(struct args *args, unsigned *given, struct equery_args *equery);
static bool parse_after(struct args *args, unsigned *given, uint64_t *after);
static bool parse_position(struct args *args, const char *what, uint64_t *ret_position);
static bool once(struct args *args, unsigned *given, enum query_option option, const char *what);
static bool parse_query(struct args *args, struct query_size *size, struct buf *filter);
static bool parse_item(struct args *args, struct query_size *size, struct buf *filter);
static bool parse_names(struct args *args, struct query_size *size, struct buf *filter);
static bool parse_tags(struct args *args, struct query_size *size, struct buf *filter);
static bool add_to(struct args *args, uint32_t *sum, uint64_t count, const char *what);

static bool next_is(struct args args, const char *keyword)
{
    return args_take_word(&args, keyword);
}

static bool next_is_item(const struct args *args)
{
    return next_is(*args, "EVENT") || next_is(*args, "TAGS");
}

bool args_equery(struct args *args, uint32_t partition_count, struct equery_args *equery)
{
    struct query_size size = {0};
    unsigned given = 0;
    equery->count = QUERY_COUNT_DEFAULT;
    if (!parse_key(args, partition_count, &equery->query) ||
        !parse_read_options(args, &given, equery) ||
        !parse_query(args, &size, &equery->query.filter) ||
        !parse_read_options(args, &given, equery))
        return false;
    return args->left == 0 ||
           args_unexpected(args, "AFTER, BEFORE, COUNT, BLOCK or FIELDS, and one query: [MATCH "
                                 "pattern ...] [EVENT n name ...] [TAGS a,b] [OR ...]");
}

bool args_eunless(struct args *args, uint32_t partition_count, struct query_size *size,
                  struct eunless_args *eunless)
{
    unsigned given = 0;
    if (!parse_key(args, partition_count, &eunless->query) ||
        !parse_after(args, &given, &eunless->after) ||
        !parse_query(args, size, &eunless->query.filter) ||
        !parse_after(args, &given, &eunless->after))
        return false;
    return args->left == 0 ||
           args_unexpected(args, "AFTER, and one query: [MATCH pattern ...] [EVENT n name ...] "
                                 "[TAGS a,b] [OR ...]");
}

bool args_query(struct args *args, struct buf *filter)
{
    return parse_query(args, &(struct query_size){0}, filter);
}

/* A bare name is refused: `cart-1{acme}` would look like a query of one stream. No event has the
 * nil key. */
static bool parse_key(struct args *args, uint32_t partition_count, struct query_args *query)
{
    static const char what[] = "a partition key: a hash tag in braces, such as {school}, or a UUID";
    if (args->left == 0 || args->at->type != RESP_STRING)
        return args_unexpected(args, what);
    const struct span text = args->at->value;
    if (!stream_name_parse_tag(text, &query->key) &&
        (!uuid_parse(text, &query->key) || uuid_is_nil(&query->key)))
        return args_unexpected(args, what);
    query->spelling = text;
    args->at++;
    args->left--;
    query->partition = uuid_hash(&query->key) % partition_count;
    filter_pack_key(&query->filter, &query->key);
    return true;
}

static bool parse_read_options(struct args *args, unsigned *given, struct equery_args *equery)
{
    bool parsed = true;
    while (parsed) {
        if (next_is(*args, "AFTER")) {
            parsed = parse_after(args, given, &equery->position);
        } else if (args_take_word(args, "BEFORE")) {
            equery->reverse = true;
            equery->position = POSITION_MAX;
            parsed = once(args, given, GIVEN_POSITION, "position") &&
                     (args_take_word(args, "+") ||
                      parse_position(args, "BEFORE a position or +", &equery->position));
        } else if (args_take_word(args, "COUNT")) {
            parsed =
                once(args, given, GIVEN_COUNT, "count") && args_u64(args, "number", &equery->count);
        } else if (args_take_word(args, "BLOCK")) {
            equery->block = true;
            parsed = once(args, given, GIVEN_BLOCK, "block") &&
                     args_u64(args, "BLOCK in milliseconds", &equery->block_ms);
        } else if (args_take_word(args, "FIELDS")) {
            parsed = once(args, given, GIVEN_FIELDS, "fields") && args_fields(args, &equery->form);
        } else if (args_is_deciding(args)) {
            parsed = args_deciding(args, &equery->deciding);
        } else {
            break;
        }
    }
    return parsed;
}

static bool parse_after(struct args *args, unsigned *given, uint64_t *after)
{
    while (args_take_word(args, "AFTER"))
        if (!once(args, given, GIVEN_POSITION, "position") ||
            !parse_position(args, "AFTER a position", after))
            return false;
    return true;
}

/* Parses a position, which may be written as an id MS-N. An id that XADD returns looks the same,
 * but has a stream's version, and is told by being lower than any position. */
static bool parse_position(struct args *args, const char *what, uint64_t *ret_position)
{
    struct entry_id id;
    if (args->left > 0 && text_parse_id(args->at->value, 0, &id) && id.sub > 0 &&
        id.number < POSITION_OLD_FIRST / POSITIONS_PER_MS) {
        buf_printf(args->error,
                   "%lu-%lu is an ID within a stream or a group: expected a position, as EQUERY "
                   "and EAPPEND return it",
                   id.number, id.sub);
        return false;
    }
    return args_event_position(args, what, ret_position);
}

static bool once(struct args *args, unsigned *given, enum query_option option, const char *what)
{
    const bool is_first = args_once(args, (*given & option) != 0, what);
    *given |= option;
    return is_first;
}

static bool parse_query(struct args *args, struct query_size *size, struct buf *filter)
{
    while (args_take_word(args, "MATCH"))
        if (!args_match(args, filter))
            return false;
    if (!next_is_item(args))
        return add_to(args, &size->items, 1, "items");
    do {
        if (!parse_item(args, size, filter))
            return false;
    } while (args_take_word(args, "OR"));
    return !next_is(*args, "MATCH") ||
           args_fail(args, "MATCH applies to all items: put it before the first one");
}

static bool parse_item(struct args *args, struct query_size *size, struct buf *filter)
{
    if (!next_is_item(args))
        return args_unexpected(args, "EVENT or TAGS after OR");
    if (!add_to(args, &size->items, 1, "items"))
        return false;
    filter_pack_item(filter);
    bool has_names = false;
    bool has_tags = false;
    while (next_is_item(args)) {
        const bool is_names = next_is(*args, "EVENT");
        if (is_names ? has_names : has_tags)
            return args_fail(args, "an item has EVENT and TAGS once each: put OR between items, "
                                   "and write tags that must all be present as TAGS a,b");
        args->at++;
        args->left--;
        if (!(is_names ? parse_names(args, size, filter) : parse_tags(args, size, filter)))
            return false;
        has_names |= is_names;
        has_tags |= !is_names;
    }
    return true;
}

static bool parse_names(struct args *args, struct query_size *size, struct buf *filter)
{
    uint64_t count;
    if (!args_u64(args, "number of event names", &count))
        return false;
    if (count == 0)
        return args_fail(args, "EVENT 0: expected at least one name; without EVENT, any matches");
    if (!add_to(args, &size->names, count, "event names"))
        return false;
    for (uint64_t i = 0; i < count; i++) {
        struct span name;
        if (!args_event_name(args, &name))
            return false;
        doubts_note_mismatch(args->doubts, name, mismatch_of_type(name));
        filter_pack_item_name(filter, name);
    }
    return true;
}

static bool parse_tags(struct args *args, struct query_size *size, struct buf *filter)
{
    uint32_t count;
    return args_item_tags(args, filter, &count) && add_to(args, &size->tags, count, "tags");
}

static bool add_to(struct args *args, uint32_t *sum, uint64_t count, const char *what)
{
    if (count > QUERY_WORDS_MAX - *sum) {
        buf_printf(args->error,
                   "too many %s: expected at most %u in a query, or in all conditions of a "
                   "transaction",
                   what, QUERY_WORDS_MAX);
        return false;
    }
    *sum += (uint32_t)count;
    return true;
}
