/* The file `groups` of a sealed segment (log/format.h), which has the timers, too. */
#pragma once

#include "bucketd/core/groups/state.h"
#include "bucketd/core/timers/table.h"

#define GROUPS_FILE "groups"

/* What stands behind its header. */
struct groups_file_parts {
    struct span changes, timers;
};

static inline struct groups_file_parts groups_file_split(const struct snapshot_header *header,
                                                         struct span body)
{
    const size_t at = body.len - min_u64(header->timers_len, body.len);
    return (struct groups_file_parts){span_of(body.ptr, at), span_of(body.ptr + at, body.len - at)};
}

/* The file's bytes, into an empty buffer. salt: with the segment; end: its last entry.
 * timers: as timer_table_save writes them. */
void groups_file_make(const struct groups *groups, struct span timers,
                      const struct format_salt *salt, const struct wal_point *end, struct buf *out);
enum err groups_file_write(struct disk *disk, uint64_t segment, struct span bytes) MUST_CHECK;
/* Into `groups` and `timers`, which are empty, and stay so on an error. *ret_end has no term.
 * ERR_NOTFOUND, ERR_CORRUPT, ERR_IO. */
enum err groups_file_read(struct disk *disk, const struct format_salt *salt, struct groups *groups,
                          struct timer_table *timers, struct wal_point *ret_end) MUST_CHECK;
/* For verify: the segment is whole and has such a file, but that isn't right. */
bool groups_file_is_damaged(struct disk *disk, const struct format_salt *salt,
                            const struct wal_scan_result *segment);
