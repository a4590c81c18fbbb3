/* Prints what commands report with --json: one compact value on each line. All control characters
 * are escaped, so a line is safe to print on a terminal. */
#pragma once

#include <jansson.h>

#include "common/buf.h"

/* Returns a string, or for bytes that aren't UTF-8 an object such as {"hex":"ff00"}. */
json_t *json_line_bytes(struct span bytes);
void json_line_set_number(json_t *object, const char *key, uint64_t number);
/* Both take ownership of the value. The first appends its line, and the second writes it to
 * `stdout`. */
void json_line_append(struct buf *out, json_t *value);
void json_line_print(json_t *value);
