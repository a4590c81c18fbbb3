/* Keys and filters that are valid, but probably match no event, so that their reader gets nothing
 * forever. netd logs them, and the command line prints a warning. Pure.
 *
 * Each function returns the reason with what to write instead; NULL: nothing is suspect. */
#pragma once

#include "proto/key.h"

const char *mismatch_of_key(const struct key *key);
/* Of MATCH. */
const char *mismatch_of_pattern(struct span pattern);
/* Of EVENT. */
const char *mismatch_of_type(struct span type);
/* Of TAGS: one, or several with commas. */
const char *mismatch_of_tags(struct span tags);
