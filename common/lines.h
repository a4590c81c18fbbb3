/* Splits text into lines, which may end with LF, CRLF or CR, and into fields. Pure. */
#pragma once

#include "common/bytes.h"

/* Removes the first line from `text`, which must not be empty, and returns it without its ending. A
 * UTF-8 byte order mark is dropped at the start of any line, because files from Windows editors may
 * have been concatenated. */
static inline struct span lines_take(struct span *text)
{
    size_t from = text->len >= 3 && memcmp(text->ptr, "\xef\xbb\xbf", 3) == 0 ? 3 : 0, to = from;
    while (to < text->len && text->ptr[to] != '\n' && text->ptr[to] != '\r')
        to++;
    struct span line = span_of(text->ptr + from, to - from);
    to += to < text->len && text->ptr[to] == '\r';
    to += to < text->len && text->ptr[to] == '\n';
    *text = span_of(text->ptr + to, text->len - to);
    return line;
}

/* Removes the text before `end`, and `end` too, and returns that text. Without an `end`, it takes
 * all. */
static inline struct span lines_take_until(struct span *text, char end)
{
    if (text->len == 0)
        return *text;
    const uint8_t *found = memchr(text->ptr, end, text->len);
    const struct span before =
        span_of(text->ptr, found != NULL ? (size_t)(found - text->ptr) : text->len);
    const size_t taken = before.len + (found != NULL);
    *text = span_of(text->ptr + taken, text->len - taken);
    return before;
}
