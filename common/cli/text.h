/* Sentences for people, in lines of a certain length. */
#pragma once

#include "common/buf.h"

/* Adds the text and a newline. Its first word goes to this column, further lines begin at `indent`.
 * A word that is longer than a line stays whole. columns 0: a line has no end. */
void text_wrap(struct buf *out, struct span text, size_t column, size_t indent, size_t columns);
/* One message, as printf makes it, in one line or several. */
void text_print(struct buf *out, size_t columns, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
