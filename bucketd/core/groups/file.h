/* The file `groups` of a sealed segment (log/format.h): a snapshot of the consumer groups and the
 * timers as they were at the segment's end. */
#pragma once

#include "bucketd/core/groups/state.h"
#include "bucketd/core/timers/table.h"

#define GROUPS_FILE "groups"

/* The two sections that follow the file's header. */
struct groups_file_parts {
    struct span changes, timers;
};

static inline struct groups_file_parts groups_file_split(const struct snapshot_header *header,
                                                         struct span body)
{
    const size_t at = body.len - min_u64(header->timers_len, body.len);
    return (struct groups_file_parts){span_of(body.ptr, at), span_of(body.ptr + at, body.len - at)};
}

/* Builds the file in the empty buffer `out`. `salt` names the segment, `end` is the segment's last
 * entry, and `timers` comes from timer_table_save. */
void groups_file_make(const struct groups *groups, struct span timers,
                      const struct format_salt *salt, const struct wal_point *end, struct buf *out);
enum err groups_file_write(struct disk *disk, uint64_t segment, struct span bytes);
/* Loads the file into `groups` and `timers`, which must be empty, and stay so on an error. *ret_end
 * has no term. Fails with ERR_NOTFOUND, ERR_CORRUPT or ERR_IO. */
enum err groups_file_read(struct disk *disk, const struct format_salt *salt, struct groups *groups,
                          struct timer_table *timers, struct wal_point *ret_end);
/* Whether an intact segment has a file that can't be loaded, or that belongs to another end of the
 * segment. A missing file isn't damage. `sierradb verify` asks this. */
bool groups_file_is_damaged(struct disk *disk, const struct format_salt *salt,
                            const struct wal_scan_result *segment);
