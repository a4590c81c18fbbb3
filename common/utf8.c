/* Checks, encodes and escapes UTF-8. The check takes ASCII eight bytes at a time. */
#include "common/utf8.h"

bool text_is_utf8(struct span text)
{
    if (text.len == 0)
        return true; /* there may be no bytes to point at */
    const uint8_t *p = text.ptr, *end = text.ptr + text.len;
    while (p < end) {
        if (end - p >= 8 && (load_u64(p) & 0x8080808080808080ull) == 0) {
            p += 8;
            continue;
        }
        uint8_t c = *p++;
        if (c < 0x80)
            continue;
        unsigned more = c >= 0xf0 ? 3 : c >= 0xe0 ? 2 : 1;
        if (c < 0xc2 || c > 0xf4 || (size_t)(end - p) < more)
            return false;
        /* The second byte's bounds exclude overlong forms, surrogates and what lies above U+10FFFF.
         */
        uint8_t low = c == 0xe0 ? 0xa0 : c == 0xf0 ? 0x90 : 0x80;
        uint8_t high = c == 0xed ? 0x9f : c == 0xf4 ? 0x8f : 0xbf;
        if (*p < low || *p > high)
            return false;
        for (unsigned i = 1; i < more; i++)
            if ((p[i] & 0xc0) != 0x80)
                return false;
        p += more;
    }
    return true;
}

const char *text_check_encoding(struct span text)
{
    if (text.len == 0 || (text_is_utf8(text) && memchr(text.ptr, '\0', text.len) == NULL))
        return NULL;
    return "isn't UTF-8: see `file --mime-encoding`, and run `iconv -f ENCODING -t UTF-8`";
}

unsigned utf8_control_len(const uint8_t *at, const uint8_t *end)
{
    if (*at < ' ' || *at == 0x7f)
        return 1;
    return *at == 0xc2 && at + 1 < end && at[1] < 0xa0 ? 2 : 0;
}

void utf8_put_visible(struct buf *out, struct span bytes)
{
    bool is_utf8 = text_is_utf8(bytes);
    for (const uint8_t *p = bytes.ptr, *end = bytes.ptr + bytes.len; p < end;) {
        unsigned control = utf8_control_len(p, end);
        unsigned hidden = control > 0 ? control : *p >= 0x80 && !is_utf8;
        if (*p == '\n')
            buf_printf(out, "\\n");
        else if (hidden == 0)
            buf_append(out, p, 1);
        else
            for (unsigned i = 0; i < hidden; i++)
                buf_printf(out, "\\x%02x", p[i]);
        p += hidden > 0 ? hidden : 1;
    }
}

bool text_parse_hex(struct span text, uint64_t *ret_value)
{
    uint64_t value = 0;
    if (text.len == 0 || text.len > 2 * sizeof value)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const unsigned digit = text.ptr[i] - (unsigned)'0', letter = (text.ptr[i] | 0x20U) - 'a';
        if (digit > 9 && letter > 5)
            return false;
        value = value << 4 | (digit <= 9 ? digit : 10 + letter);
    }
    *ret_value = value;
    return true;
}

void utf8_put(struct buf *out, uint32_t character)
{
    static const uint8_t heads[] = {0, 0xc0, 0xe0, 0xf0};
    unsigned more = character < 0x80 ? 0 : character < 0x800 ? 1 : character < 0x10000 ? 2 : 3;
    uint8_t *to = buf_extend(out, more + 1);
    for (unsigned i = more; i > 0; i--, character >>= 6)
        to[i] = (uint8_t)(0x80 | (character & 0x3f));
    to[0] = (uint8_t)(heads[more] | character);
}
