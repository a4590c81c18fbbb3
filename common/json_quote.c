/* Writes strings of JSON. */
#include "common/json_quote.h"

#include "common/utf8.h"

bool json_text_quote(struct span text, struct buf *out)
{
    static const char escaped[] = "\"\\\b\f\n\r\t", names[] = "\"\\bfnrt";
    if (!text_is_utf8(text))
        return false;
    buf_append(out, "\"", 1);
    for (const uint8_t *p = text.ptr, *end = text.ptr + text.len; p < end; p++) {
        const char *found = *p != '\0' ? strchr(escaped, *p) : NULL;
        unsigned control = utf8_control_len(p, end);
        if (found != NULL)
            buf_printf(out, "\\%c", names[found - escaped]);
        else if (control == 0)
            buf_append(out, p, 1);
        else
            buf_printf(out, "\\u%04x", p[control - 1]);
        p += control == 2;
    }
    buf_append(out, "\"", 1);
    return true;
}

void json_text_quote_any(struct span bytes, struct buf *out)
{
    if (json_text_quote(bytes, out))
        return;
    buf_printf(out, "{\"hex\":\"");
    for (size_t i = 0; i < bytes.len; i++)
        buf_printf(out, "%02x", bytes.ptr[i]);
    buf_printf(out, "\"}");
}
