/* Quotes bytes as JSON values, and decodes the escapes of JSON strings. Pure. */
#pragma once

#include "common/buf.h"

/* Appends the text as a JSON string. All control characters are escaped, so the result is safe to
 * print on a terminal. Returns false, and appends nothing, if the text isn't UTF-8. */
bool json_text_quote(struct span text, struct buf *out);
/* Like json_text_quote, but writes bytes that aren't UTF-8 as an object: {"hex":"ff00"}. */
void json_text_quote_any(struct span bytes, struct buf *out);
/* Appends the text with its JSON escapes decoded. Invalid escapes are copied unchanged, and make
 * the result false. */
bool json_text_unescape(struct span text, struct buf *out);
