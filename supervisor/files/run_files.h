/* Checks and prints the files of sorted runs, for `sierradb verify` and `sierradb dump`. */
#pragma once

#include "bucketd/core/env.h"

/* The events that have lost their content in the log, as ranges of each partition's sequences. A
 * zeroed set is empty. */
struct emptied_events {
    struct buf partitions; /* a struct buf of ranges for each partition */
};
/* A partition's sequences must ascend. */
void emptied_events_add(struct emptied_events *emptied, uint32_t partition, uint64_t sequence);
void emptied_events_release(struct emptied_events *emptied);

/* Reads all of a bucket's runs. Calls on_wrong for each that is corrupt, or is outdated because it
 * has content that the log has lost. Files that a running node removes or rewrites meanwhile aren't
 * reported. */
void run_files_verify(struct disk *disk, const struct emptied_events *emptied,
                      void (*on_wrong)(void *ctx, const char *name, bool is_outdated), void *ctx);
/* Prints the header, and a line for each stream. Returns the exit status. */
int run_files_dump(const char *path, bool json);
