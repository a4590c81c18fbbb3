/* Checks and builds glob patterns (common/glob.h), which match the names of streams without their
 * partition keys. A key such as `$ce-order` or `{<uuid>}name` would match nothing as a pattern.
 * Pure. */
#pragma once

#include "common/buf.h"

/* Returns false if the text is such a key, and appends to `why` what to write instead. */
bool pattern_check(struct span text, struct buf *why);
/* Appends the pattern that matches only this name. */
void pattern_escape(struct span name, struct buf *out);
/* Appends the pattern of the streams in `$ce-CATEGORY`: CATEGORY[-:]* */
void pattern_of_category(struct span category, struct buf *out);
