/* Replaces a sealed segment's data and its index files as one step. The index of a damaged segment
 * can't be built again from its data, so no crash may come between the two.
 *
 * The new files are put beside the old ones under other names. Once the last one is there, the
 * exchange is decided, and a start completes it. */
#pragma once

#include "bucketd/core/env.h"

/* Where new files are written, for one segment at a time. */
#define REWRITE_DIR "repair"

/* The new data and index files are in REWRITE_DIR, complete and synced. */
enum err staged_exchange(struct disk *disk, uint64_t segment, bool has_terms) MUST_CHECK;
/* At a start, for the segments below `end`: completes or drops what a crash has interrupted. */
enum err staged_recover(struct disk *disk, uint64_t end) MUST_CHECK;
/* Before the segment is replaced in another way. */
enum err staged_drop(struct disk *disk, uint64_t segment) MUST_CHECK;
/* The index files in a segment's directory. */
enum err staged_remove_index(struct disk *disk, const char *dir) MUST_CHECK;
