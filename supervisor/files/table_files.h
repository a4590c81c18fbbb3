/* The files of lookup tables, for `sierradb verify` and `sierradb dump`. */
#pragma once

#include "bucketd/core/env.h"

/* Reads all of a bucket's tables, compares them with the indexes of their segments, and tells of
 * each one that is corrupt. Files that a running node removes meanwhile aren't. */
void table_files_verify(struct disk *disk, void (*on_corrupt)(void *ctx, const char *name),
                        void *ctx);
/* Prints the header, and a line for each segment and each entry. Returns the exit status. */
int table_files_dump(const char *path, bool json);
