/* The section `groups` of INFO, as the command line reads and prints it. Pure. */
#pragma once

#include "common/buf.h"

/* Takes the next group off the section. *ret_line: its fields, "key=$all,name=g,lag=0". */
bool group_list_next(struct span *section, struct span *ret_line);
/* The value of the section's line "NAME:value"; empty: there is none. */
struct span group_list_find(struct span section, const char *name);

/* A field's value as it stands there; empty, and as a number 0, if the line has no such field. */
struct span group_line_field(struct span line, const char *field);
uint64_t group_line_number(struct span line, const char *field);
/* Appends a field's value without its percent-encoding. */
void group_line_text(struct span line, const char *field, struct buf *out);
/* "key" or "stream"; NULL for a group on one stream, which keeps no order. */
const char *group_line_order(struct span line);
/* The members of a JSON object, without its braces. Scripts rely on the keys. */
void group_line_print_json(struct span line, struct buf *out);

/* Appends a word of INFO or of a bucket's statistics without its percent-encoding. */
void group_word_decode(struct span word, struct buf *out);
/* Appends "KEY GROUP" as a shell reads them, and without control characters. */
void group_print_arguments(struct span key, struct span name, struct buf *out);
