/* The file segments/newest: it tells which segment is the newest and how far that one had come, so
 * that the loss of the segment or of its end is noticed. format.h has the layout.
 *
 * No crash removes the file or sets it back. So if it is missing, corrupt or long outdated, a
 * mishap has struck, and may have taken more. The log must then prove by itself that it is intact:
 * no other file may show a later segment (wal_newest_find), and the last one must end plainly
 * (scan.c). */
#include "bucketd/core/log/segment.h"

#include <stdlib.h>

#define RECORD_PATH "segments/newest"
#define DIGITS      "0123456789"

/* The search for signs of a segment after `last`, the highest one that has its data.evts. */
struct search {
    struct disk *disk;
    uint64_t last, last_dir;
    bool has_last, is_followed;
};

static enum err read_copies(struct disk *disk, const struct format_salt *salt,
                            struct newest_record *ret_record, bool *has_bad_copy);
static bool is_outdated(const struct newest_record *record, uint64_t segment);
static enum err find_last(struct search *search);
static enum err find_signs(struct search *search, const struct format_salt *salt);
static enum err find_footer(struct search *search, const struct format_salt *salt);
static void on_file_name(void *ctx, const char *name);
static void on_run_name(void *ctx, const char *name);
static enum err read_erased(struct disk *disk, struct erased_header *ret_header);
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

enum err wal_newest_write_loss(struct disk *disk, const struct format_salt *salt,
                               struct end_record end)
{
    end.synced = END_LOST;
    const enum err err = wal_newest_write_with_end(disk, salt, &end);
    return err == ERR_FULL ? ERR_OK : err;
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
    bool has_bad_copy = false;
    return read_copies(disk, salt, ret_record, &has_bad_copy);
}

/* A copy that isn't valid is *bad* unless it was never written. It may have been the later one. */
static enum err read_copies(struct disk *disk, const struct format_salt *salt,
                            struct newest_record *ret_record, bool *has_bad_copy)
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
        const bool is_valid = err == ERR_OK && len == sizeof record &&
                              record.magic == NEWEST_MAGIC &&
                              record.crc == newest_crc(salt, where, &record);
        *has_bad_copy |= !is_valid && (record.magic != 0 || record.segment != 0);
        if (!is_valid || (found && record.segment < ret_record->segment))
            continue;
        *ret_record = record;
        found = true;
    }
    disk->ops->close(disk, file);
    return err != ERR_OK || found ? err : ERR_CORRUPT;
}

enum err wal_newest_find(struct disk *disk, const struct format_salt *salt,
                         struct newest_record *ret_record, bool *ret_is_inferred)
{
    struct search search = {.disk = disk};
    *ret_is_inferred = false;
    bool has_bad_copy = false;
    const enum err recorded = read_copies(disk, salt, ret_record, &has_bad_copy);
    if (recorded != ERR_OK && recorded != ERR_NOTFOUND && recorded != ERR_CORRUPT)
        return recorded;
    enum err err = find_last(&search);
    if (err == ERR_OK && search.has_last &&
        (recorded != ERR_OK || is_outdated(ret_record, search.last) ||
         (has_bad_copy && ret_record->segment == search.last)))
        err = find_signs(&search, salt);
    if (err != ERR_OK || !search.is_followed)
        return err == ERR_OK ? recorded : err;
    struct format_salt own = *salt;
    struct segment_header header = {0};
    own.segment = search.last;
    if (wal_header_peek(disk, &own, &header) == ERR_IO)
        return ERR_IO;
    *ret_record = (struct newest_record){
        .magic = NEWEST_MAGIC, .segment = search.last + 1, .disk_id = header.disk_id};
    *ret_is_inferred = true;
    return ERR_OK;
}

enum err wal_ends_read(struct disk *disk, const struct format_salt *salt, struct wal_ends *ret_ends)
{
    struct newest_record record;
    struct file *file = NULL;
    *ret_ends = (struct wal_ends){0};
    enum err err = wal_newest_read(disk, salt, &record);
    ret_ends->is_missing = err == ERR_NOTFOUND || err == ERR_CORRUPT ||
                           (err == ERR_OK && is_outdated(&record, salt->segment));
    if (ret_ends->is_missing)
        return read_erased(disk, &ret_ends->erased);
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

/* --- without the record --- */

/* A crash may leave the record one segment behind, but no more. */
static bool is_outdated(const struct newest_record *record, uint64_t segment)
{
    return record->segment + 1 < segment;
}

static enum err find_last(struct search *search)
{
    struct disk *disk = search->disk;
    struct buf numbers = {0};
    enum err err = wal_segments_list(disk, &numbers);
    for (size_t i = BUF_COUNT(uint64_t, &numbers); err == ERR_OK && !search->has_last && i > 0;) {
        char path[48];
        struct file *file = NULL;
        search->last = BUF_ITEMS(uint64_t, &numbers)[--i];
        wal_data_path(search->last, false, path);
        err = disk->ops->open(disk, path, OPEN_READ, &file);
        search->has_last = err == ERR_OK;
        if (search->has_last)
            disk->ops->close(disk, file);
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    if (numbers.len > 0)
        search->last_dir = BUF_ITEMS(uint64_t, &numbers)[BUF_COUNT(uint64_t, &numbers) - 1];
    buf_release(&numbers);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* A segment is sealed just before the next one begins. Only then does it get index files, or become
 * part of a run or a table, and only then is the directory after the next one made. */
static enum err find_signs(struct search *search, const struct format_salt *salt)
{
    struct disk *disk = search->disk;
    search->is_followed = search->last_dir > search->last + 1;
    enum err err = find_footer(search, salt);
    for (uint64_t next = 0; next <= 1 && (err == ERR_OK || err == ERR_NOTFOUND); next++) {
        char dir[32];
        err =
            disk->ops->list(disk, wal_segment_dir(search->last + next, dir), on_file_name, search);
    }
    if (err == ERR_OK || err == ERR_NOTFOUND)
        err = disk->ops->list(disk, "segments/runs", on_run_name, search);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static enum err find_footer(struct search *search, const struct format_salt *salt)
{
    struct format_salt own = *salt;
    struct wal_reader reader;
    struct wal_front front = {0};
    char path[48];
    own.segment = search->last;
    wal_data_path(search->last, false, path);
    enum err err = wal_reader_open(&reader, search->disk, path);
    if (err != ERR_OK)
        return err;
    err = wal_footer_read(&reader, wal_salt_base(&own), &front);
    wal_reader_close(&reader);
    search->is_followed |= front.sealed;
    return err;
}

static void on_file_name(void *ctx, const char *name)
{
    struct search *search = ctx;
    const size_t len = strlen(name), suffix_len = strlen("idx");
    search->is_followed |= len > suffix_len && strcmp(name + len - suffix_len, "idx") == 0;
}

/* The name of a run or a table has its first segment, a dash, and the segment after its last. */
static void on_run_name(void *ctx, const char *name)
{
    struct search *search = ctx;
    const char *first = name + strcspn(name, DIGITS);
    const char *dash = first + strspn(first, DIGITS);
    search->is_followed |= *dash == '-' && strtoull(dash + 1, NULL, 10) > search->last;
}

/* The checksum isn't checked: a header that only seems to reach further leaves the end unknown. */
static enum err read_erased(struct disk *disk, struct erased_header *ret_header)
{
    struct file *file = NULL;
    size_t len = 0;
    enum err err = disk->ops->open(disk, "segments/" ERASED_FILE, OPEN_READ, &file);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_OK : err;
    err = disk->ops->pread(disk, file, 0, ret_header, sizeof *ret_header, &len);
    disk->ops->close(disk, file);
    return err;
}

/* --- the records' bytes --- */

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
