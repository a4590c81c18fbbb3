/* The commands that repeat a deletion, as redis-cli reads them from its input. Pure.
 *
 * Several are separated by "; ". No other semicolon is printed, not even within quotes. */
#pragma once

#include "common/buf.h"

/* A command's name and its key. stream: as clients write it. */
void repeat_print_begin(struct buf *out, const char *command, struct span stream);
/* Erases the versions below `below`, and the listed ones: uint64_t each. */
void repeat_print_erasure(struct buf *out, struct span stream, uint64_t below,
                          struct span versions);
