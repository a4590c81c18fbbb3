/* Splits a text file into lines, which may end with LF, CRLF or CR. Pure. */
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
