/* Finds values in JSON text, and checks them against RFC 8259's grammar, without converting them. A
 * library would refuse numbers that it can't hold, and names with \u0000; here they stay as they
 * are. The module is pure. */
#pragma once

#include "common/json_quote.h"

/* Whether the text is exactly one value, apart from whitespace. If not, *ret_expected says what was
 * expected at *ret_column, which counts characters from 1. */
bool json_text_check(struct span text, const char **ret_expected, size_t *ret_column);

/* Takes the next item off the inside of a valid object or array, or returns false at its end. A
 * member's name and its value are two items. */
bool json_text_next(struct span *inside, struct span *ret_item);
/* Returns an object, array or string without its brackets or quotes. `value` must have no
 * whitespace around it. */
struct span json_text_inside(struct span value);

/* Appends a valid string without its quotes and escapes, which never makes it longer. Returns false
 * if it has a lone surrogate, such as "\ud83d". */
bool json_text_unquote(struct span string, struct buf *out);
/* Whether a terminal could take something in this text for a control sequence. */
bool json_text_has_controls(struct span text);
