/* The one rule for all files of secrets: passwords, the cluster's secret, the archive's keys and
 * tokens. Pure.
 *
 * A file is UTF-8, with or without a byte order mark, and with any line ends. Blanks at the ends of
 * a line don't count. A line is empty, or a comment that begins with #, or a secret of one word.
 * Any other line is refused, so a remark never becomes a secret or a part of one. */
#pragma once

#include "common/buf.h"

/* Replaces *secrets by the file's secrets (struct span), which are views into `text`. If the file
 * breaks the rule or has more than `count_max` secrets, returns false, and appends the rest of an
 * error that begins with the file's name to *why. That error never quotes the file. */
bool secret_file_parse(struct span text, size_t count_max, struct buf *secrets, struct buf *why);

/* The next three serve files whose lines have a syntax of their own. */
/* Whether the line is empty or a comment. */
bool secret_line_is_comment(struct span line);
struct span secret_line_first_word(struct span line);
/* Whether the word has only the punctuation of rulers and comment markers, such as --- or //. */
bool secret_word_is_marker(struct span word);

/* Wipes the whole buffer, and releases it. */
void secret_release(struct buf *secret);
