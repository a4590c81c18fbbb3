/* Patterns (glob.h). When the text behind a * doesn't fit, only the last * takes one character
 * more: what an earlier one would take instead, the last one can take as well. */
#include "common/glob.h"

static size_t match_one(struct span pattern, size_t at, uint8_t c, bool *ret_fits);
static size_t match_set(struct span pattern, size_t at, uint8_t c, bool *ret_fits);

bool glob_match(struct span pattern, struct span text)
{
    size_t at = 0, behind_star = 0, star_end = 0;
    bool star = false;
    for (size_t i = 0; i < text.len;) {
        if (at < pattern.len && pattern.ptr[at] == '*') {
            star = true;
            behind_star = ++at;
            star_end = i;
            continue;
        }
        bool fits = false;
        size_t next = at < pattern.len ? match_one(pattern, at, text.ptr[i], &fits) : at;
        if (fits) {
            at = next;
            i++;
        } else if (star) {
            at = behind_star;
            i = ++star_end;
        } else {
            return false;
        }
    }
    while (at < pattern.len && pattern.ptr[at] == '*')
        at++;
    return at == pattern.len;
}

/* Compares a character with the part of the pattern that stands for one; returns where the next
 * part begins. */
static size_t match_one(struct span pattern, size_t at, uint8_t c, bool *ret_fits)
{
    if (pattern.ptr[at] == '[')
        return match_set(pattern, at + 1, c, ret_fits);
    bool any = pattern.ptr[at] == '?';
    if (pattern.ptr[at] == '\\' && at + 1 < pattern.len)
        at++;
    *ret_fits = any || pattern.ptr[at] == c;
    return at + 1;
}

/* As Redis: a set without ] goes to the pattern's end, and [z-a] is [a-z]. */
static size_t match_set(struct span pattern, size_t at, uint8_t c, bool *ret_fits)
{
    bool except = at < pattern.len && pattern.ptr[at] == '^', found = false;
    at += except;
    for (; at < pattern.len && pattern.ptr[at] != ']'; at++) {
        if (pattern.ptr[at] == '\\' && at + 1 < pattern.len) {
            found |= pattern.ptr[++at] == c;
        } else if (at + 2 < pattern.len && pattern.ptr[at + 1] == '-') {
            uint8_t from = pattern.ptr[at], to = pattern.ptr[at + 2];
            found |= from <= to ? c >= from && c <= to : c >= to && c <= from;
            at += 2;
        } else {
            found |= pattern.ptr[at] == c;
        }
    }
    *ret_fits = found != except;
    return at < pattern.len ? at + 1 : at;
}

static bool begins_with(struct span text, const char *prefix)
{
    return text.len >= strlen(prefix) && memcmp(text.ptr, prefix, strlen(prefix)) == 0;
}

bool glob_match_key(struct span pattern, struct span key)
{
    if (begins_with(key, "$") && !span_equal(pattern, span_str("*")) &&
        !begins_with(pattern, "$") && !begins_with(pattern, "\\$") && !begins_with(pattern, "[$]"))
        return false;
    return glob_match(pattern, key);
}
