/* Validates and encodes UTF-8, and escapes bytes for display. Pure. */
#pragma once

#include "common/buf.h"

/* The check is strict: it rejects overlong forms, surrogates, and code points above U+10FFFF. */
bool text_is_utf8(struct span text);
/* Checks a text file, or whole lines of one. Returns NULL if they are UTF-8, and otherwise the rest
 * of an error that begins with their name. Zero bytes fail too, because UTF-16 has them. */
const char *text_check_encoding(struct span text);
/* Returns the length in bytes of the control character at `at` (U+0000 to U+001F, or U+007F to
 * U+009F), or 0 if there is none. `at` must be before `end`. */
unsigned utf8_control_len(const uint8_t *at, const uint8_t *end);
/* Appends untrusted bytes so that they are safe to print on a terminal. A newline becomes \n, and
 * other control characters \xNN. If the bytes aren't UTF-8, all beyond ASCII become \xNN too. */
void utf8_put_visible(struct buf *out, struct span bytes);
/* Parses 1 to 16 hexadecimal digits, in either case. */
bool text_parse_hex(struct span text, uint64_t *ret_value);
/* Appends a code point as UTF-8. A surrogate yields bytes that text_is_utf8 rejects. */
void utf8_put(struct buf *out, uint32_t character);
