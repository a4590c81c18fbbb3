/* Every format includes the earlier ones, so an upgrade rewrites no data:
 *
 * 1. A store from before consumer groups gets an empty snapshot of them in each bucket. Without
 *    one, the bucket would read its whole log to find that there is no group.
 * 2. meta.json gets the new number.
 *
 * Each file is replaced in one step, and the number comes last. So a start that is killed on the
 * way leaves a directory of the old format, with which the next one begins again. */
#include "supervisor/node/upgrade.h"

#include <stdlib.h>

#include "bucketd/core/groups/file.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "common/data_format.h"
#include "common/layout.h"

/* The first format whose logs may have consumer groups. */
#define FORMAT_OF_GROUPS 5U

static enum err write_empty_snapshot(struct disk *disk, struct format_salt salt);

enum err upgrade_directory(struct meta *meta, const struct log *log, struct buf *error)
{
    const uint32_t format = meta->format;
    if (format >= DATA_FORMAT_MIN)
        return ERR_OK;
    upgrade_buckets(meta, meta->bucket_count, log);
    meta_raise_format(meta, DATA_FORMAT_MIN);
    const enum err err = meta_save(meta, error);
    if (err == ERR_OK)
        log_info(log, "data.upgraded", "from_format=%u format=%u", format, meta->format);
    return err;
}

/* A bucket that gets no snapshot here replays its log instead, and reports any corruption. */
void upgrade_buckets(const struct meta *meta, uint32_t bucket_count, const struct log *log)
{
    if (meta->format >= FORMAT_OF_GROUPS)
        return;
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        struct disk *disk = meta_had_log(meta, bucket)
                                ? disk_posix_open(layout_bucket(meta->dir, bucket).text, log)
                                : NULL;
        if (disk == NULL)
            continue;
        struct buf numbers = {0};
        struct format_salt salt = {.cluster_id = meta->cluster_id, .bucket = bucket};
        size_t count =
            wal_segments_list(disk, &numbers) == ERR_OK ? BUF_COUNT(uint64_t, &numbers) : 0;
        /* The last directory may be that of a segment which is only being prepared. */
        for (enum err err = ERR_NOTFOUND; err == ERR_NOTFOUND && count > 1; count--) {
            salt.segment = BUF_ITEMS(uint64_t, &numbers)[count - 1];
            err = write_empty_snapshot(disk, salt);
        }
        buf_release(&numbers);
        disk_posix_close(disk);
    }
}

/* Writes the snapshot of the segment before the salt's, whose checkpoint tells its end. */
static enum err write_empty_snapshot(struct disk *disk, struct format_salt salt)
{
    char path[48];
    struct wal_reader reader;
    wal_data_path(salt.segment, false, path);
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    struct wal_front front;
    uint64_t *next_seq = NULL;
    struct buf what = {0};
    struct buf bytes = {0};
    err = wal_front_read(&reader, &salt, NULL, &front, &next_seq, &what);
    if (err == ERR_OK) {
        const struct wal_point end = {.idx = front.checkpoint.last_idx,
                                      .chain = front.checkpoint.last_chain};
        salt.segment--;
        groups_file_make(&(struct groups){0}, (struct span){0}, &salt, &end, &bytes);
        err = groups_file_write(disk, salt.segment, buf_span(&bytes));
    }
    wal_reader_close(&reader);
    free(next_seq);
    buf_release(&what);
    buf_release(&bytes);
    return err;
}
