/* Parses and prints the section `groups` of INFO, for the command line. Each consumer group has a
 * line there, whose values are percent-encoded. The module is pure. */
#pragma once

#include "common/json_line.h"

/* Takes the next group off the section, or returns false at its end. *ret_line gets the group's
 * fields, such as "key=$all,name=g,lag=0". */
bool group_list_next(struct span *section, struct span *ret_line);
/* Returns the value of the section's line "NAME:value", or an empty span if there is none. */
struct span group_list_find(struct span section, const char *name);

/* Both return a field's value, without decoding it. A missing field is empty, or 0. */
struct span group_line_field(struct span line, const char *field);
uint64_t group_line_number(struct span line, const char *field);
/* Appends a field's value without its percent-encoding. */
void group_line_text(struct span line, const char *field, struct buf *out);
/* Returns the unit in which the group keeps events in order: "key" or "stream". Returns NULL for a
 * group on one stream, which keeps no order. */
const char *group_line_order(struct span line);
/* Returns the group as an object. Scripts rely on the keys. */
json_t *group_line_json(struct span line);

/* Appends a word of INFO or of a bucket's statistics without its percent-encoding. */
void group_word_decode(struct span word, struct buf *out);
/* Appends "KEY GROUP" as a shell reads them, and without control characters. */
void group_print_arguments(struct span key, struct span name, struct buf *out);
