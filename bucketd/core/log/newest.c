/* The file segments/newest: it tells which segment is the newest and how far that one had come, so
 * that the loss of the segment or of its end is noticed. format.h has the layout. */
#include "bucketd/core/log/segment.h"

#define RECORD_PATH "segments/newest"

static enum err newest_put(struct disk *disk, const struct format_salt *salt,
                           struct newest_record record, const struct end_record *end);
static enum err end_put(struct disk *disk, struct file *file, const struct format_salt *salt,
                        enum end_writer writer, struct end_record end);
static uint32_t newest_crc(const struct format_salt *salt, uint64_t where,
                           const struct newest_record *record);
static uint32_t end_crc(const struct format_salt *salt, enum end_writer writer,
                        const struct end_record *end);
static uint32_t base_of(const struct format_salt *salt);

enum err wal_newest_write(struct disk *disk, const struct format_salt *salt, uint64_t segment,
                          uint64_t disk_id)
{
    const struct newest_record record = {.segment = segment, .disk_id = disk_id};
    return newest_put(disk, salt, record, NULL);
}

enum err wal_newest_write_with_end(struct disk *disk, const struct format_salt *salt,
                                   const struct end_record *end)
{
    const struct newest_record record = {
        .has_ends = 1, .segment = end->segment, .disk_id = end->disk_id};
    return newest_put(disk, salt, record, end);
}

enum err wal_end_write(struct disk *disk, const struct format_salt *salt, enum end_writer writer,
                       const struct end_record *end, bool syncs)
{
    struct file *file = NULL;
    enum err err = disk->ops->open(disk, RECORD_PATH, OPEN_WRITE, &file);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_OK : err;
    err = end_put(disk, file, salt, writer, *end);
    if (err == ERR_OK && syncs)
        err = disk->ops->sync(disk, file);
    disk->ops->close(disk, file);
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
    struct file *file = NULL;
    *ret_record = (struct newest_record){0};
    enum err err = disk->ops->open(disk, RECORD_PATH, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    bool found = false;
    for (uint64_t where = 0; where <= FORMAT_BLOCK && err == ERR_OK; where += FORMAT_BLOCK) {
        struct newest_record record = {0};
        size_t len = 0;
        err = disk->ops->pread(disk, file, where, &record, sizeof record, &len);
        if (err != ERR_OK || len < sizeof record || record.magic != NEWEST_MAGIC ||
            record.crc != newest_crc(salt, where, &record) ||
            (found && record.segment < ret_record->segment))
            continue;
        *ret_record = record;
        found = true;
    }
    disk->ops->close(disk, file);
    return err != ERR_OK || found ? err : ERR_CORRUPT;
}

enum err wal_ends_read(struct disk *disk, const struct format_salt *salt, struct wal_ends *ret_ends)
{
    struct newest_record record;
    struct file *file = NULL;
    *ret_ends = (struct wal_ends){0};
    enum err err = wal_newest_read(disk, salt, &record);
    if (err == ERR_OK && record.has_ends != 0)
        err = disk->ops->open(disk, RECORD_PATH, OPEN_READ, &file);
    if (file == NULL)
        return err == ERR_NOTFOUND || err == ERR_CORRUPT ? ERR_OK : err;
    for (enum end_writer writer = 0; writer < END_WRITERS && err == ERR_OK; writer++) {
        struct end_record end = {0};
        size_t len = 0;
        err = disk->ops->pread(disk, file, END_RECORD_AT(writer), &end, sizeof end, &len);
        if (err == ERR_OK && end.magic == END_MAGIC && end.crc == end_crc(salt, writer, &end))
            ret_ends->by[writer] = end;
    }
    disk->ops->close(disk, file);
    return err;
}

/* A repair writes the segment anew, with other offsets. A file of edition 0 was never repaired, so
 * the record of a repaired one is the later of the two, and counts. */
struct end_record wal_end_expected(const struct wal_ends *ends, const struct segment_header *header)
{
    struct end_record expected = {0};
    for (enum end_writer writer = 0; writer < END_WRITERS; writer++) {
        const struct end_record *end = &ends->by[writer];
        if (end->segment != header->segment ||
            (header->disk_id != 0 && header->disk_id != end->disk_id) ||
            (header->edition != 0 && header->edition != end->edition))
            continue;
        expected.allocated = max_u64(expected.allocated, end->allocated);
        expected.synced = max_u64(expected.synced, end->synced);
        expected.stopped_at = max_u64(expected.stopped_at, end->stopped_at);
    }
    return expected;
}

static enum err newest_put(struct disk *disk, const struct format_salt *salt,
                           struct newest_record record, const struct end_record *end)
{
    const uint64_t where = record.segment % 2 * FORMAT_BLOCK;
    record.magic = NEWEST_MAGIC;
    record.crc = newest_crc(salt, where, &record);
    struct file *file = NULL;
    enum err err = disk->ops->open(disk, RECORD_PATH, OPEN_WRITE, &file);
    bool is_new = err == ERR_NOTFOUND;
    if (is_new)
        err = disk->ops->open(disk, RECORD_PATH, OPEN_CREATE, &file);
    /* Room for all records is had now: later the disk may be full. */
    static const uint8_t zeros[2 * FORMAT_BLOCK];
    if (err == ERR_OK && is_new)
        err = disk->ops->pwrite(disk, file, 0, zeros, sizeof zeros);
    if (err == ERR_OK && end != NULL)
        err = end_put(disk, file, salt, END_BY_FLUSH, *end);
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

static enum err end_put(struct disk *disk, struct file *file, const struct format_salt *salt,
                        enum end_writer writer, struct end_record end)
{
    end.magic = END_MAGIC;
    end.crc = end_crc(salt, writer, &end);
    return disk->ops->pwrite(disk, file, END_RECORD_AT(writer), &end, sizeof end);
}

static uint32_t newest_crc(const struct format_salt *salt, uint64_t where,
                           const struct newest_record *record)
{
    return wal_crc_struct(base_of(salt), where, record, sizeof *record,
                          offsetof(struct newest_record, crc));
}

static uint32_t end_crc(const struct format_salt *salt, enum end_writer writer,
                        const struct end_record *end)
{
    return wal_crc_struct(base_of(salt), END_RECORD_AT(writer), end, sizeof *end,
                          offsetof(struct end_record, crc));
}

static uint32_t base_of(const struct format_salt *salt)
{
    struct format_salt first = *salt;
    first.segment = 0;
    return wal_salt_base(&first);
}
