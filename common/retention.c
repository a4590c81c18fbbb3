/* Parses and applies deletion.rules and deletion.streams.
 *
 * A comma or semicolon is a *separator* only at the end of a word, and not after a backslash.
 * Inside a word it stays a part of the pattern: split there, `geo-*,*` would let clients delete
 * every stream. So does one at the end of deletion.streams, which separates nothing. */
#include "common/retention.h"

#include "common/glob.h"

/* A number has at most this many digits, so that its days fit into 64 bits of milliseconds. */
#define DIGITS_MAX 11U

static bool next_item(struct span *text, struct span *ret_item);
static bool next_word(struct span *text, struct span *ret_word);
static bool ends_with_separator(struct span word);
static bool parse_rule(struct span word, struct retention_rule *ret_rule);

const char *retention_parse(struct span text, struct retention_rules *ret_rules,
                            struct span *ret_word)
{
    ret_rules->count = 0;
    while (next_item(&text, ret_word)) {
        ret_word->len -= ends_with_separator(*ret_word); /* No rule can end with one. */
        if (ret_word->len == 0)
            continue;
        if (ret_rules->count == RETENTION_RULES_MAX)
            return "64 rules at most";
        if (parse_rule(*ret_word, &ret_rules->list[ret_rules->count++]))
            continue;
        if (retention_find_joined(*ret_word).len > 0)
            return "rules that are separated by spaces, such as session-*=30d sensor-*=1000";
        return "PATTERN=DAYSd or PATTERN=EVENTS with a number from 1 on, such as "
               "session-*=30d or sensor-*=1000";
    }
    return NULL;
}

const struct retention_rule *retention_find(const struct retention_rules *rules, struct span stream)
{
    for (uint32_t i = 0; i < rules->count; i++) {
        if (glob_match(rules->list[i].pattern, stream))
            return &rules->list[i];
    }
    return NULL;
}

struct span retention_find_joined(struct span text)
{
    struct span word;
    struct retention_rule rule;
    while (next_item(&text, &word)) {
        if (ends_with_separator(word) &&
            (word.len == 1 || parse_rule(span_of(word.ptr, word.len - 1), &rule)))
            word.len--;
        if (memchr(word.ptr, ',', word.len) != NULL || memchr(word.ptr, ';', word.len) != NULL)
            return word;
    }
    return (struct span){0};
}

bool retention_allows(struct span patterns, struct span stream)
{
    struct span pattern;
    /* A word also matches with its separator, so no stream loses a permission that it had. */
    for (struct span rest = patterns; next_word(&rest, &pattern);) {
        if (ends_with_separator(pattern) && glob_match(pattern, stream))
            return true;
    }
    while (next_item(&patterns, &pattern)) {
        if (glob_match(pattern, stream))
            return true;
    }
    return false;
}

void retention_escape_end(struct buf *patterns)
{
    if (!ends_with_separator(buf_span(patterns)))
        return;
    const uint8_t last = patterns->ptr[--patterns->len];
    buf_printf(patterns, "\\%c", last);
}

/* Takes the next word, without its separator if another word follows. */
static bool next_item(struct span *text, struct span *ret_item)
{
    while (next_word(text, ret_item)) {
        struct span rest = *text;
        struct span next;
        ret_item->len -= ends_with_separator(*ret_item) && next_word(&rest, &next);
        if (ret_item->len > 0)
            return true;
    }
    return false;
}

static bool next_word(struct span *text, struct span *ret_word)
{
    size_t begin = 0;
    while (begin < text->len && text->ptr[begin] <= ' ')
        begin++;
    size_t end = begin;
    while (end < text->len && text->ptr[end] > ' ')
        end++;
    if (end == begin)
        return false;
    *ret_word = span_of(text->ptr + begin, end - begin);
    *text = span_of(text->ptr + end, text->len - end);
    return true;
}

static bool ends_with_separator(struct span word)
{
    const uint8_t last = word.ptr[word.len - 1];
    return (last == ',' || last == ';') && (word.len == 1 || word.ptr[word.len - 2] != '\\');
}

static bool parse_rule(struct span word, struct retention_rule *ret_rule)
{
    const bool days = word.ptr[word.len - 1] == 'd';
    const size_t end = word.len - days;
    size_t begin = end;
    while (begin > 0 && word.ptr[begin - 1] >= '0' && word.ptr[begin - 1] <= '9')
        begin--;
    if (begin < 2 || word.ptr[begin - 1] != '=' || end - begin > DIGITS_MAX)
        return false;
    uint64_t number = 0;
    for (size_t i = begin; i < end; i++)
        number = number * 10 + (uint64_t)(word.ptr[i] - '0');
    *ret_rule = (struct retention_rule){.pattern = span_of(word.ptr, begin - 1),
                                        .count = days ? 0 : number,
                                        .age_ms = days ? number * RETENTION_DAY_MS : 0};
    return number > 0;
}
