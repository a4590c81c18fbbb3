/* The file `holds` of a sealed segment (log/format.h): the prepares that were open at its end. */
#pragma once

#include "bucketd/core/holds/holds.h"

/* The file's bytes for HOLDS_NEWEST, into an empty buffer. salt: with the segment; end: its last
 * entry. */
void holds_file_make(const struct holds *holds, const struct format_salt *salt,
                     const struct wal_point *end, struct buf *out);
/* Appends its struct stored_hold to `listed`, ascending by idx. *ret_end has no term. ERR_NOTFOUND,
 * ERR_CORRUPT, ERR_IO. */
enum err holds_file_read(struct disk *disk, const struct format_salt *salt, struct buf *listed,
                         struct wal_point *ret_end) MUST_CHECK;
/* For verify: the segment has such a file, and it can't be read. */
bool holds_file_is_damaged(struct disk *disk, const struct format_salt *salt);
