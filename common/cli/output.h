/* Makes a failed write to standard output end the program. By itself, stdio drops the bytes that it
 * couldn't write and goes on, so a disk that is full for a moment would leave a hole in an export.
 *
 * A program calls output_guard first, prints with stdio as usual, and calls output_close last. It
 * needn't check any result in between. Standard error isn't guarded, because a node logs there. */
#pragma once

#include "common/buf.h"

/* Replaces `stdout`. The first failed write is reported on stderr, and ends the process with
 * `status`. A standard descriptor that is closed stays unusable, but no file can take its number.
 * A later call changes the status, and must come before any output. */
void output_guard(int status);
/* Writes what is buffered, and closes `stdout`. Some file systems report a full disk only then. */
void output_close(void);
/* Writes past `stdout`'s buffer, for a caller that has more to say after a failure. False: a
 * message went to stderr, unless the reader of a pipe has left. */
bool output_write(struct span text);
