/* Turns a message for people, such as an error, into a JSON string. Pure. */
#pragma once

#include <jansson.h>

#include "common/buf.h"

/* Never returns NULL: each byte that isn't part of a UTF-8 character becomes U+FFFD. Stored data
 * must not go through this, since it couldn't be told from data that has that character. */
json_t *lossy_json(struct span text);
