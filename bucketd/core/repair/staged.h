/* Replaces a sealed segment's data and its index files as one step. The index of a damaged segment
 * can't be rebuilt from its data, so no crash may leave the new data with the old index.
 *
 * The new files are first staged: put beside the old ones under other names. Once the last one is
 * there, the exchange is decided, and a start completes it. */
#pragma once

#include "bucketd/core/env.h"

/* The directory in which new files are written, for one segment at a time. */
#define REWRITE_DIR "repair"

/* The new data and index files must be in REWRITE_DIR, complete and synced. */
enum err staged_exchange(struct disk *disk, uint64_t segment, bool has_terms);
/* Completes or undoes the exchanges that a crash has interrupted in the segments below `end`. A
 * start calls this. */
enum err staged_recover(struct disk *disk, uint64_t end);
/* Removes a segment's staged files. Call it before the segment is replaced in another way. */
enum err staged_drop(struct disk *disk, uint64_t segment);
/* Removes all index files and a stray data.new from a sealed segment's directory, durably. */
enum err staged_remove_index(struct disk *disk, const char *dir);
