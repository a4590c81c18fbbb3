/* The scanner of JSON is a recursive descent of at most DEPTH_MAX levels. */
#include "supervisor/operator/json_text.h"

#include <stdlib.h>

#include "common/utf8.h"

#define DEPTH_MAX 2048u

struct scan {
    const uint8_t *at, *end;
    unsigned depth;
    const char *expected; /* a failed scan sets this to what it expected at `at` */
};

static bool scan_value(struct scan *scan);
static bool scan_members(struct scan *scan, bool is_object);
static bool scan_string(struct scan *scan);
static bool scan_escape(struct scan *scan);
static bool scan_number(struct scan *scan);
static bool scan_digits(struct scan *scan);
static void scan_blanks(struct scan *scan);
static bool take(struct scan *scan, char c);
static bool fail(struct scan *scan, const char *expected);

/* --- The grammar --- */

bool json_text_check(struct span text, const char **ret_expected, size_t *ret_column)
{
    struct scan scan = {.at = text.ptr, .end = text.ptr + text.len};
    bool ok = scan_value(&scan);
    scan_blanks(&scan);
    if (ok && scan.at == scan.end)
        return true;
    *ret_expected = ok ? "nothing after the value" : scan.expected;
    *ret_column = 1;
    for (const uint8_t *p = text.ptr; p < scan.at; p++)
        *ret_column += (*p & 0xc0) != 0x80;
    return false;
}

static bool scan_value(struct scan *scan)
{
    static const char *const words[] = {"true", "false", "null"};
    scan_blanks(scan);
    size_t left = (size_t)(scan->end - scan->at);
    if (left == 0)
        return fail(scan, "a value");
    if (*scan->at == '{' || *scan->at == '[')
        return scan_members(scan, *scan->at == '{');
    if (*scan->at == '"')
        return scan_string(scan);
    if (*scan->at == '-' || (*scan->at >= '0' && *scan->at <= '9'))
        return scan_number(scan);
    for (unsigned i = 0; i < 3; i++) {
        size_t len = strlen(words[i]);
        if (left >= len && memcmp(scan->at, words[i], len) == 0) {
            scan->at += len;
            return true;
        }
    }
    return fail(scan, "a value, strings in \"quotes\"");
}

static bool scan_members(struct scan *scan, bool is_object)
{
    char close = is_object ? '}' : ']';
    if (scan->depth == DEPTH_MAX)
        return fail(scan, "no deeper level");
    scan->depth++;
    scan->at++;
    scan_blanks(scan);
    if (take(scan, close)) {
        scan->depth--;
        return true;
    }
    do {
        scan_blanks(scan);
        if (is_object && (scan->at == scan->end || *scan->at != '"'))
            return fail(scan, "a name in \"quotes\"");
        if (is_object && !scan_string(scan))
            return false;
        scan_blanks(scan);
        if (is_object && !take(scan, ':'))
            return fail(scan, ":");
        if (!scan_value(scan))
            return false;
        scan_blanks(scan);
    } while (take(scan, ','));
    scan->depth--;
    return take(scan, close) || fail(scan, is_object ? ", or }" : ", or ]");
}

static bool scan_string(struct scan *scan)
{
    for (scan->at++; scan->at < scan->end && *scan->at != '"';) {
        if (*scan->at < ' ')
            return fail(scan, "control characters written as \\n, \\t or \\u001b");
        if (*scan->at != '\\')
            scan->at++;
        else if (!scan_escape(scan))
            return false;
    }
    return take(scan, '"') || fail(scan, "a closing \"");
}

static bool scan_escape(struct scan *scan)
{
    size_t left = (size_t)(scan->end - scan->at);
    if (left >= 2 && scan->at[1] != '\0' && strchr("\"\\/bfnrt", scan->at[1]) != NULL) {
        scan->at += 2;
        return true;
    }
    bool is_valid = left >= 6 && scan->at[1] == 'u';
    for (unsigned i = 2; is_valid && i < 6; i++)
        is_valid = scan->at[i] != '\0' && strchr("0123456789abcdefABCDEF", scan->at[i]) != NULL;
    if (!is_valid)
        return fail(scan, "\\\\ for a backslash");
    scan->at += 6;
    return true;
}

static bool scan_number(struct scan *scan)
{
    (void)take(scan, '-');
    if (!take(scan, '0') && !scan_digits(scan))
        return false;
    if (take(scan, '.') && !scan_digits(scan))
        return false;
    if (!take(scan, 'e') && !take(scan, 'E'))
        return true;
    if (!take(scan, '+'))
        (void)take(scan, '-');
    return scan_digits(scan);
}

static bool scan_digits(struct scan *scan)
{
    const uint8_t *start = scan->at;
    while (scan->at < scan->end && *scan->at >= '0' && *scan->at <= '9')
        scan->at++;
    return scan->at > start || fail(scan, "a digit");
}

static void scan_blanks(struct scan *scan)
{
    while (scan->at < scan->end &&
           (*scan->at == ' ' || *scan->at == '\t' || *scan->at == '\r' || *scan->at == '\n'))
        scan->at++;
}

static bool take(struct scan *scan, char c)
{
    if (scan->at == scan->end || *scan->at != (uint8_t)c)
        return false;
    scan->at++;
    return true;
}

static bool fail(struct scan *scan, const char *expected)
{
    scan->expected = expected;
    return false;
}

/* --- Parts of what is valid --- */

struct span json_text_inside(struct span value)
{
    return span_of(value.ptr + 1, value.len - 2);
}

bool json_text_next(struct span *inside, struct span *ret_item)
{
    struct scan scan = {.at = inside->ptr, .end = inside->ptr + inside->len};
    do
        scan_blanks(&scan);
    while (take(&scan, ',') || take(&scan, ':'));
    const uint8_t *start = scan.at;
    if (!scan_value(&scan))
        return false;
    *ret_item = span_of(start, (size_t)(scan.at - start));
    *inside = span_of(scan.at, (size_t)(scan.end - scan.at));
    return true;
}

/* --- Strings --- */

bool json_text_unquote(struct span string, struct buf *out)
{
    return json_text_unescape(span_of(string.ptr + 1, string.len - 2), out);
}

bool json_text_has_controls(struct span text)
{
    for (const uint8_t *p = text.ptr, *end = text.ptr + text.len; p < end; p++) {
        if (utf8_control_len(p, end) > 0)
            return true;
    }
    return false;
}
