/* Any bytes as a value of JSON. Pure. */
#pragma once

#include "common/buf.h"

/* Appends the text as a string that no terminal can take for an order. False: it isn't UTF-8, and
 * nothing was appended. */
bool json_text_quote(struct span text, struct buf *out);
/* The same, or {"hex":"ff00"} where it isn't UTF-8. */
void json_text_quote_any(struct span bytes, struct buf *out);
/* Appends the text with its JSON escapes replaced. False: some are invalid, and stay as they are.
 */
bool json_text_unescape(struct span text, struct buf *out);
