/* The file `groups` of a sealed segment (log/format.h). */
#pragma once

#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/log.h"

#define GROUPS_FILE "groups"

/* The file's bytes, into an empty buffer. salt: with the segment; end: its last entry. */
void groups_file_make(const struct groups *groups, const struct format_salt *salt,
                      const struct wal_point *end, struct buf *out);
enum err groups_file_write(struct disk *disk, uint64_t segment, struct span bytes) MUST_CHECK;
/* Into `groups`, which is empty, and stays so on an error. *ret_end has no term. ERR_NOTFOUND,
 * ERR_CORRUPT, ERR_IO. */
enum err groups_file_read(struct disk *disk, const struct format_salt *salt, struct groups *groups,
                          struct wal_point *ret_end) MUST_CHECK;
/* For verify: the segment is whole and has such a file, but that isn't right. */
bool groups_file_is_damaged(struct disk *disk, const struct format_salt *salt,
                            const struct wal_scan_result *segment);
