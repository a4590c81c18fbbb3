/* Makes, writes and reads the file with a segment's consumer groups. */
#include "bucketd/core/groups/file.h"

#include <stdio.h>

#include "bucketd/core/log/segment.h"

/* More than all groups of a bucket take (common/limits.h). */
#define FILE_BYTES_MAX (128u << 20)

static uint32_t crc_of(const struct format_salt *salt, const uint8_t *bytes, size_t len)
{
    return wal_crc_struct(wal_salt_base(salt), 0, bytes, len, offsetof(struct groups_header, crc));
}

void groups_file_make(const struct groups *groups, const struct format_salt *salt,
                      const struct wal_point *end, struct buf *out)
{
    struct groups_header header = {
        .magic = GROUPS_MAGIC, .last_idx = end->idx, .last_chain = end->chain};
    struct changes changes = {.bytes = *out};
    buf_append(&changes.bytes, &header, sizeof header);
    groups_save(groups, &changes);
    *out = changes.bytes;
    store_u32(out->ptr + offsetof(struct groups_header, crc), crc_of(salt, out->ptr, out->len));
}

enum err groups_file_write(struct disk *disk, uint64_t segment, struct span bytes)
{
    char dir[32];
    enum err err = wal_file_write(disk, wal_segment_dir(segment, dir), GROUPS_FILE, bytes);
    return err == ERR_OK ? disk->ops->sync_dir(disk, dir) : err;
}

enum err groups_file_read(struct disk *disk, const struct format_salt *salt, struct groups *groups,
                          struct wal_point *ret_end)
{
    char dir[32], path[48];
    struct wal_reader reader;
    struct groups_header header;
    const uint8_t *bytes;
    snprintf(path, sizeof path, "%s/" GROUPS_FILE, wal_segment_dir(salt->segment, dir));
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    size_t len = reader.size;
    err = len < sizeof header || len > FILE_BYTES_MAX ? ERR_CORRUPT
                                                      : wal_reader_get(&reader, 0, len, &bytes);
    if (err == ERR_OK) {
        memcpy(&header, bytes, sizeof header);
        if (header.magic == GROUPS_MAGIC && header.crc == crc_of(salt, bytes, len) &&
            groups_apply(groups, span_of(bytes + sizeof header, len - sizeof header), 0))
            *ret_end = (struct wal_point){.idx = header.last_idx, .chain = header.last_chain};
        else
            err = ERR_CORRUPT;
    }
    wal_reader_close(&reader);
    if (err != ERR_OK)
        groups_clear(groups);
    return err == ERR_TRUNCATED ? ERR_CORRUPT : err;
}

bool groups_file_is_damaged(struct disk *disk, const struct format_salt *salt,
                            const struct wal_scan_result *segment)
{
    if (segment->problems > 0)
        return false;
    struct groups groups = {.bucket = segment->header.bucket,
                            .bucket_count = segment->header.bucket_count,
                            .partition_count = segment->header.partition_count};
    struct wal_point end;
    enum err err = groups_file_read(disk, salt, &groups, &end);
    groups_clear(&groups);
    return err == ERR_OK ? end.chain != segment->last_chain : err != ERR_NOTFOUND;
}
