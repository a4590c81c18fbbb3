/* Wraps text for a terminal, word by word. */
#include "common/cli/text.h"

#include <stdarg.h>
#include <stdio.h>

void text_wrap(struct buf *out, struct span text, size_t column, size_t indent, size_t columns)
{
    const uint8_t *at = text.ptr, *end = text.ptr + text.len;
    const char *gap = "";
    while (at < end) {
        const uint8_t *space = memchr(at, ' ', (size_t)(end - at));
        size_t word = (size_t)((space != NULL ? space : end) - at);
        if (columns > 0 && column > indent && column + strlen(gap) + word > columns) {
            buf_printf(out, "\n%*s", (int)indent, "");
            column = indent;
            gap = "";
        }
        buf_printf(out, "%s%.*s", gap, (int)word, (const char *)at);
        column += strlen(gap) + word;
        gap = " ";
        at += word + 1;
    }
    buf_printf(out, "\n");
}

void text_print(struct buf *out, size_t columns, const char *format, ...)
{
    char text[8192];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    text_wrap(out, span_str(text), 0, 2, columns);
}
