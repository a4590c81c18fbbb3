/* Finds values in JSON text, and checks them against RFC 8259's grammar, without converting them. A
 * library would refuse numbers that it can't hold, and names with \u0000; here they stay as they
 * are. The module is pure. */
#pragma once

#include "common/json_quote.h"

/* Whether the text is one value, with blanks around it at most. False: *ret_expected says what
 * should stand in this column, which counts characters from 1 on. */
bool json_text_check(struct span text, const char **ret_expected, size_t *ret_column);

/* Takes the next item off the inside of an object or an array that is valid: a value, or a member's
 * name and then its value. False: there is no more. */
bool json_text_next(struct span *inside, struct span *ret_item);
/* What stands between the brackets of an object or an array, with blanks around it. */
struct span json_text_inside(struct span value);

/* Appends what a valid string means, which is never longer. False: half of a character stands there
 * alone, as in "\ud83d". */
bool json_text_unquote(struct span string, struct buf *out);
/* Whether a terminal could take something in this text for a control sequence. */
bool json_text_has_controls(struct span text);
