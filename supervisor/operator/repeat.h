/* Prints the commands that repeat a deletion, as redis-cli reads them from its input. Pure.
 *
 * Several are separated by "; ". No other semicolon is printed, not even within quotes. */
#pragma once

#include "common/buf.h"

/* Appends a command's name and its key, quoted if necessary. `stream` is as clients write it. */
void repeat_print_begin(struct buf *out, const char *command, struct span stream);
/* Appends the commands that erase all versions below `below`, and those in `versions`, which is an
 * array of uint64_t. */
void repeat_print_erasure(struct buf *out, struct span stream, uint64_t below,
                          struct span versions);
