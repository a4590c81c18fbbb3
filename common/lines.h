/* Lines of a text file, however an editor has saved it. Pure. */
#pragma once

#include "common/bytes.h"

/* Takes the first line off a text that isn't empty. It ends with LF, CRLF or CR, and is returned
 * without that, and without the byte order mark that Windows' editors begin a file with: files may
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
