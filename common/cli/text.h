/* Wraps text at spaces to a width of `columns` bytes, and quotes words for a shell. A width of 0
 * turns wrapping off, and a word that is longer than a line isn't split. */
#pragma once

#include "common/buf.h"

/* Appends the wrapped text and a newline. `column` is how much of the first line the caller has
 * already filled. Further lines are indented by `indent` spaces. */
void text_wrap(struct buf *out, struct span text, size_t column, size_t indent, size_t columns);
/* Appends a formatted message as text_wrap does, with an indent of 2. It is truncated at 8 KiB. */
void text_print(struct buf *out, size_t columns, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Appends any bytes as one word of a shell, without control characters, and quoted only if that is
 * needed. With `may_wrap` the result has no spaces either, so that text_wrap can't split it. */
void text_put_shell_word(struct buf *out, struct span word, bool may_wrap);
