/* Converts bytes to hexadecimal digits. */
#include "common/hex.h"

void hex_format(struct span bytes, char *text)
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < bytes.len; i++) {
        *text++ = digits[bytes.ptr[i] / 16];
        *text++ = digits[bytes.ptr[i] % 16];
    }
    *text = '\0';
}

void hex_append(struct buf *out, struct span bytes)
{
    hex_format(bytes, (char *)buf_reserve(out, (2 * bytes.len) + 1));
    out->len += 2 * bytes.len;
}
