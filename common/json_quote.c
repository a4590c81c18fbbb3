/* Writes and reads JSON strings. Writing also escapes DEL and C1; reading joins surrogate pairs. */
#include "common/json_quote.h"

#include "common/hex.h"
#include "common/utf8.h"

#define UNIT_LEN 6U /* the length of \uXXXX */

static size_t put_escaped(struct span rest, struct buf *out);
static uint32_t unit_at(struct span text, size_t at);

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
    hex_append(out, bytes);
    buf_printf(out, "\"}");
}

bool json_text_unescape(struct span text, struct buf *out)
{
    bool is_valid = true;
    while (text.len > 0) {
        const uint8_t *escape = memchr(text.ptr, '\\', text.len);
        size_t len = escape == text.ptr ? put_escaped(text, out) : 0;
        if (len == 0) {
            is_valid &= escape != text.ptr;
            len = escape != NULL ? max_u64((size_t)(escape - text.ptr), 1) : text.len;
            buf_append(out, text.ptr, len);
        }
        text = span_of(text.ptr + len, text.len - len);
    }
    return is_valid;
}

/* Decodes the escape that the text begins with. Returns its length, or 0 if it is invalid. */
static size_t put_escaped(struct span rest, struct buf *out)
{
    static const char names[] = "\"\\/bfnrt", meant[] = "\"\\/\b\f\n\r\t";
    const char *name = rest.len > 1 ? memchr(names, rest.ptr[1], sizeof names - 1) : NULL;
    if (name != NULL) {
        buf_append(out, &meant[name - names], 1);
        return 2;
    }
    const uint32_t first = unit_at(rest, 0), second = unit_at(rest, UNIT_LEN);
    if ((first & 0xfc00) == 0xd800 && (second & 0xfc00) == 0xdc00) {
        utf8_put(out, 0x10000 + ((first & 0x3ff) << 10 | (second & 0x3ff)));
        return 2 * (size_t)UNIT_LEN;
    }
    if (first == UINT32_MAX || (first & 0xf800) == 0xd800)
        return 0;
    utf8_put(out, first);
    return UNIT_LEN;
}

/* Returns the UTF-16 unit of the \uXXXX at this offset, or UINT32_MAX if there is none. */
static uint32_t unit_at(struct span text, size_t at)
{
    uint64_t unit;
    const bool is_unit = text.len >= at + UNIT_LEN && memcmp(text.ptr + at, "\\u", 2) == 0 &&
                         text_parse_hex(span_of(text.ptr + at + 2, UNIT_LEN - 2), &unit);
    return is_unit ? (uint32_t)unit : UINT32_MAX;
}
