/* Quotes a user's bytes for a terminal. Only printable ASCII stays as it is, and all else becomes
 * \xNN, because other bytes can be control sequences, even in valid UTF-8. */
#include "supervisor/files/escaped.h"

void escaped_print(struct buf *out, struct span bytes)
{
    buf_printf(out, "\"");
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.ptr[i];
        if (c >= 0x20 && c < 0x7f)
            buf_printf(out, c == '"' || c == '\\' ? "\\%c" : "%c", c);
        else
            buf_printf(out, "\\x%02x", c);
    }
    buf_printf(out, "\"");
}
