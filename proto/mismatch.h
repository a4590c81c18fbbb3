/* Keys and filters that are valid, but probably match no event, so that their reader gets nothing
 * forever. netd logs them, and the command line prints a warning. Pure.
 *
 * Each function returns the reason with what to write instead; NULL: nothing is suspect. */
#pragma once

#include "proto/key.h"

const char *mismatch_of_key(const struct key *key);
/* Checks the value of a MATCH option. */
const char *mismatch_of_pattern(struct span pattern);
/* Checks the value of an EVENT option. */
const char *mismatch_of_type(struct span type);
/* Checks the value of a TAGS option: one tag, or several with commas. */
const char *mismatch_of_tags(struct span tags);
