/* Redis's patterns: * ? [a-z] [^x] and \ before a character that is meant as it is. Pure. */
#pragma once

#include "common/bytes.h"

/* Whether all of the text matches. The time grows with the product of both lengths at most. */
bool glob_match(struct span pattern, struct span text);
/* The same for a key. One that begins with `$` is the server's: only a pattern that begins with `$`
 * matches it, or `*` alone. `*-20` is meant for order-20, not for $partition-20. */
bool glob_match_key(struct span pattern, struct span key);
