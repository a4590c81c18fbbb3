/* The files of sorted runs, for `sierradb verify` and `sierradb dump`. */
#pragma once

#include "bucketd/core/env.h"

/* Reads all of a bucket's, and tells of each corrupt one. Files that a running node removes or
 * rewrites meanwhile aren't. */
void run_files_verify(struct disk *disk, void (*on_corrupt)(void *ctx, const char *name),
                      void *ctx);
/* Prints the header, and a line for each stream. Returns the exit status. */
int run_files_dump(const char *path, bool json);
