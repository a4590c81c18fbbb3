/* Checks and prints the files of lookup tables, for `sierradb verify` and `sierradb dump`. */
#pragma once

#include "bucketd/core/env.h"

/* Reads all of a bucket's tables, and compares them with the indexes of their segments. Calls
 * on_wrong for each that is corrupt, or is outdated because it has terms that they have lost.
 * Files that a running node removes meanwhile aren't reported. */
void table_files_verify(struct disk *disk,
                        void (*on_wrong)(void *ctx, const char *name, bool is_outdated), void *ctx);
/* Prints the header, and a line for each segment and each entry. Returns the exit status. */
int table_files_dump(const char *path, bool json);
