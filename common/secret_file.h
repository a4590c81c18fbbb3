/* The one rule by which all files of secrets are read: passwords, the cluster's secret, the
 * archive's keys, credentials, tokens and users. Pure.
 *
 * A file is UTF-8 or UTF-16, with any line ending. Blank lines, blanks around a secret, byte order
 * marks and comments don't count. A *comment* is
 * - a line that begins with #, or whose first word is a marker such as ; or //
 * - the rest of a line from a blank and #, after a first word of at least SECRET_LEN_MIN bytes.
 * A secret may begin with # too. If a file has nothing but comments, one that looks like a secret
 * is therefore taken for it. A line that begins with # and a blank never is.
 *
 * The *bare* secret is what remains of its line. Versions up to 0.6.0 took the line *as written*,
 * so their nodes and clients still present that. */
#pragma once

#include "common/buf.h"

/* A shorter cluster secret could be guessed from a single recorded frame. */
#define SECRET_LEN_MIN 16U

struct secret_line {
    struct span bare;
    struct span written; /* the line with its indent and comment, but no trailing blanks */
    unsigned number;     /* counted from 1 */
};

/* An iterator over the secrets of a text. */
struct secret_reader {
    struct span rest;
    unsigned number;         /* the number of the last line taken */
    const uint8_t *promoted; /* the start of the comment that is the file's secret, or NULL */
};

/* Converts a file's bytes to UTF-8 if they are UTF-16. The functions below take the result. */
void secret_file_decode(struct buf *text);
struct secret_reader secret_file_read(struct span text);
/* Returns false after the last secret. The line is a view into the text. */
bool secret_file_next(struct secret_reader *reader, struct secret_line *ret_line);

/* Whether the line is blank or a comment, for files whose lines have a syntax of their own. */
bool secret_line_is_comment(struct span line);
/* Whether the line is a comment of one word, which may be a secret that begins with #. */
bool secret_line_is_ambiguous(struct span line);
struct span secret_line_strip(struct span written);
/* Whether a bare secret has quotes around it, or something that may be meant as a comment. */
bool secret_may_have_extras(struct span bare);

/* Wipes the whole buffer, and releases it. */
void secret_release(struct buf *secret);
