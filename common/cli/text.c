/* Wraps text for a terminal, word by word, and quotes the words of suggested commands. */
#include "common/cli/text.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/utf8.h"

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

void text_put_shell_word(struct buf *out, struct span word, bool may_wrap)
{
    const uint8_t *end = word.ptr + word.len;
    bool is_plain = word.len > 0;
    bool needs_escapes = !text_is_utf8(word);
    for (const uint8_t *at = word.ptr; at < end; at++) {
        is_plain &= isalnum(*at) || (*at != '\0' && strchr("-_.:/@+", *at) != NULL);
        needs_escapes |= (may_wrap && *at == ' ') || utf8_control_len(at, end) > 0;
    }
    buf_printf(out, "%s%s", needs_escapes ? "$" : "", is_plain ? "" : "'");
    for (const uint8_t *at = word.ptr; at < end; at++) {
        if (needs_escapes && (*at <= ' ' || *at >= 0x7f || *at == '\'' || *at == '\\'))
            buf_printf(out, "\\x%02x", *at);
        else
            buf_printf(out, *at == '\'' ? "'\\%c'" : "%c", *at);
    }
    buf_printf(out, "%s", is_plain ? "" : "'");
}
