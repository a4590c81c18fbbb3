/* The file `holds` of a sealed segment (log/format.h). It lists where the holds lay that were open
 * at the segment's end. A start reads it instead of the whole log. */
#pragma once

#include "bucketd/core/holds/holds.h"

/* Writes the file's bytes for HOLDS_NEWEST into an empty buffer. `salt` names the segment, and
 * `end` its last entry. */
void holds_file_make(const struct holds *holds, const struct format_salt *salt,
                     const struct wal_point *end, struct buf *out);
/* Appends the file's struct stored_hold to `listed`, ascending by idx. *ret_end has no term. The
 * errors are ERR_NOTFOUND, ERR_CORRUPT and ERR_IO. */
enum err holds_file_read(struct disk *disk, const struct format_salt *salt, struct buf *listed,
                         struct wal_point *ret_end);
/* Returns true if the segment has such a file, and it can't be read. `sierradb verify` asks. */
bool holds_file_is_damaged(struct disk *disk, const struct format_salt *salt);
