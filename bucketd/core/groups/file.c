/* Builds, writes and reads a sealed segment's file `groups`. The body is the changes that rebuild
 * the groups from nothing, followed by the saved timers. */
#include "bucketd/core/groups/file.h"

#include "bucketd/core/log/segment.h"
#include "bucketd/core/log/snapshot.h"

/* The size limit exceeds what all groups and timers of a bucket can take (common/limits.h). */
static const struct snapshot_kind kind = {GROUPS_FILE, GROUPS_MAGIC, 512U << 20};

struct loading {
    struct groups *groups;
    struct timer_table *timers;
};

static snapshot_loader load;

void groups_file_make(const struct groups *groups, struct span timers,
                      const struct format_salt *salt, const struct wal_point *end, struct buf *out)
{
    struct changes changes = {.bytes = *out};
    snapshot_begin(&changes.bytes, &(struct snapshot_header){.magic = GROUPS_MAGIC,
                                                             .timers_len = (uint32_t)timers.len,
                                                             .last_idx = end->idx,
                                                             .last_chain = end->chain});
    groups_save(groups, &changes);
    *out = changes.bytes;
    buf_append_span(out, timers);
    snapshot_seal(out, salt);
}

enum err groups_file_write(struct disk *disk, uint64_t segment, struct span bytes)
{
    char dir[32];
    enum err err = wal_file_write(disk, wal_segment_dir(segment, dir), GROUPS_FILE, bytes);
    return err == ERR_OK ? disk->ops->sync_dir(disk, dir) : err;
}

enum err groups_file_read(struct disk *disk, const struct format_salt *salt, struct groups *groups,
                          struct timer_table *timers, struct wal_point *ret_end)
{
    const enum err err =
        snapshot_read(disk, salt, &kind, load, &(struct loading){groups, timers}, ret_end);
    if (err != ERR_OK) {
        groups_clear(groups);
        timer_table_clear(timers);
    }
    return err;
}

static bool load(void *ctx, const struct snapshot_header *header, struct span body)
{
    const struct loading *loading = ctx;
    const struct groups_file_parts parts = groups_file_split(header, body);
    return groups_apply(loading->groups, parts.changes, 0) &&
           timer_table_load(loading->timers, parts.timers);
}

/* Nothing is reported if the segment itself has problems. */
bool groups_file_is_damaged(struct disk *disk, const struct format_salt *salt,
                            const struct wal_scan_result *segment)
{
    if (segment->problems > 0)
        return false;
    struct groups groups = {.bucket = segment->header.bucket,
                            .bucket_count = segment->header.bucket_count,
                            .partition_count = segment->header.partition_count};
    struct timer_table timers = {0};
    struct wal_point end;
    enum err err = groups_file_read(disk, salt, &groups, &timers, &end);
    timer_table_clear(&timers);
    groups_clear(&groups);
    return err == ERR_OK ? end.chain != segment->last_chain : err != ERR_NOTFOUND;
}
