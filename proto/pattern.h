/* Patterns (common/glob.h) match the names of streams, without their partition keys. A key such as
 * `$ce-order` or `{<uuid>}name` in the place of one would match nothing. Pure. */
#pragma once

#include "common/buf.h"

/* False: the text is such a key, and *why names what to write instead. */
bool pattern_check(struct span text, struct buf *why);
/* The pattern that matches only this name. */
void pattern_escape(struct span name, struct buf *out);
/* The pattern of the streams in `$ce-CATEGORY`. */
void pattern_of_category(struct span category, struct buf *out);
