/* Whether bytes are text. Pure. */
#pragma once

#include "common/buf.h"

bool text_is_utf8(struct span text);
/* How many bytes the control character has that stands here: U+0000 to U+001F, or U+007F to U+009F.
 * 0: there is none. */
unsigned utf8_control_len(const uint8_t *at, const uint8_t *end);
/* Appends any bytes as text for people: nothing that clients store may give orders to a terminal.
 */
void utf8_put_visible(struct buf *out, struct span bytes);
/* 1 to 16 hexadecimal digits, of any case. */
bool text_parse_hex(struct span text, uint64_t *ret_value);
/* Appends a character. Half of one, a surrogate, becomes bytes that aren't valid. */
void utf8_put(struct buf *out, uint32_t character);
