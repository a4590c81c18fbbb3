/* The file segments/newest: it tells which segment is the newest, so that its loss is noticed. */
#include "bucketd/core/log/segment.h"

#define RECORD_PATH "segments/newest"

enum err wal_newest_write(struct disk *disk, const struct format_salt *salt, uint64_t segment,
                          uint64_t disk_id)
{
    struct newest_record record = {.magic = NEWEST_MAGIC, .segment = segment, .disk_id = disk_id};
    struct format_salt base = *salt;
    uint64_t where = segment % 2 * FORMAT_BLOCK;
    base.segment = 0;
    record.crc = wal_crc_struct(wal_salt_base(&base), where, &record, sizeof record,
                                offsetof(struct newest_record, crc));
    struct file *file = NULL;
    enum err err = disk->ops->open(disk, RECORD_PATH, OPEN_WRITE, &file);
    bool is_new = err == ERR_NOTFOUND;
    if (is_new)
        err = disk->ops->open(disk, RECORD_PATH, OPEN_CREATE, &file);
    /* Room for both copies is had now: later the disk may be full. */
    static const uint8_t zeros[2 * FORMAT_BLOCK];
    if (err == ERR_OK && is_new)
        err = disk->ops->pwrite(disk, file, 0, zeros, sizeof zeros);
    if (err == ERR_OK)
        err = disk->ops->pwrite(disk, file, where, &record, sizeof record);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, file);
    if (file != NULL)
        disk->ops->close(disk, file);
    if (err == ERR_OK && is_new)
        err = disk->ops->sync_dir(disk, "segments");
    return err;
}

/* Durable with the next sync of the directory. */
enum err wal_newest_forget(struct disk *disk)
{
    enum err err = disk->ops->unlink(disk, RECORD_PATH);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

enum err wal_newest_read(struct disk *disk, const struct format_salt *salt,
                         struct newest_record *ret_record)
{
    struct format_salt base = *salt;
    struct file *file = NULL;
    base.segment = 0;
    *ret_record = (struct newest_record){0};
    enum err err = disk->ops->open(disk, RECORD_PATH, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    bool found = false;
    for (uint64_t where = 0; where <= FORMAT_BLOCK && err == ERR_OK; where += FORMAT_BLOCK) {
        struct newest_record record = {0};
        size_t len = 0;
        err = disk->ops->pread(disk, file, where, &record, sizeof record, &len);
        uint32_t crc = wal_crc_struct(wal_salt_base(&base), where, &record, sizeof record,
                                      offsetof(struct newest_record, crc));
        if (err != ERR_OK || len < sizeof record || record.magic != NEWEST_MAGIC ||
            record.crc != crc || (found && record.segment < ret_record->segment))
            continue;
        *ret_record = record;
        found = true;
    }
    disk->ops->close(disk, file);
    return err != ERR_OK || found ? err : ERR_CORRUPT;
}
