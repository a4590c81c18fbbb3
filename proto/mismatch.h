/* Keys and filters that are valid, but probably match no event, so that their reader gets nothing
 * forever. netd logs them, and the command line prints a warning. Pure.
 *
 * Each function looks only at the text, not at the store. It returns a static string with the first
 * mistake and what to write instead, or NULL if it sees none. */
#pragma once

#include "proto/key.h"

/* Flags a stream's name with a wildcard, an unknown name with $, and a malformed category, such as
 * `$ce-order-`. The type in `$et-TYPE` and the tag in `$tag-TAG` are checked as below. */
const char *mismatch_of_key(const struct key *key);
/* Flags a MATCH pattern that begins with $, unless it matches the stream `$deletions`. */
const char *mismatch_of_pattern(struct span pattern);
/* Flags an EVENT type that looks like a pattern, a list or a key: `Paid*`, `A,B`, `$et-Paid`. */
const char *mismatch_of_type(struct span type);
/* Flags a TAGS list that has a wildcard, or that is a key such as `$tag-vip`. */
const char *mismatch_of_tags(struct span tags);
