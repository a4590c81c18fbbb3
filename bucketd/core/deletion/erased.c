/* Reads and writes the file segments/erased, which records how far compaction has removed deleted
 * content from this replica's disk. A start then loads only the later deletions. The file is a
 * struct erased_header and a u64 for each of the bucket's partitions: the first version of its
 * stream `$deletions` that may still wait. erased_read returns false only if the file is
 * missing.
 *
 * The file is replaced atomically. Its checksum is salted with the cluster and the bucket, and its
 * header names the disk. A file from another log therefore reads as "nothing is carried out", which
 * only makes compaction look at everything again.
 *
 * In the header, `idx` is the log entry up to which erasures are carried out. No segment below
 * `uncut` has copies of events in truncated entries or in prepares of two-phase commits. The last
 * compaction of trimmed events has ended before the segment `planned_end`. `minds_tags` says that
 * the one which set `uncut` has left no trimmed event with tags. */
#include "bucketd/core/deletion/erased.h"

#include "bucketd/core/log/segment.h"
#include "common/partition_map.h"

#define ERASED_PATH "segments/" ERASED_FILE

static uint32_t crc_of(const struct wal_config *config, const uint8_t *bytes, size_t len)
{
    const struct format_salt salt = wal_salt(config, 0);
    return wal_crc_struct(wal_salt_base(&salt), 0, bytes, len, offsetof(struct erased_header, crc));
}

bool erased_read(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                 struct erased *erased)
{
    struct wal_reader reader;
    struct erased_header header;
    const uint8_t *bytes = NULL;
    const size_t len =
        sizeof header + sizeof(uint64_t) * slot_count(config->bucket, config->bucket_count,
                                                      config->partition_count);
    erased_clear(erased);
    const enum err err = wal_reader_open(&reader, disk, ERASED_PATH);
    if (err != ERR_OK)
        return err != ERR_NOTFOUND;
    if (wal_reader_get(&reader, 0, len, &bytes) == ERR_OK) {
        memcpy(&header, bytes, sizeof header);
        if (header.magic == ERASED_MAGIC && header.crc == crc_of(config, bytes, len) &&
            header.disk_id == disk_id) {
            *erased = (struct erased){.idx = header.idx,
                                      .uncut = header.uncut,
                                      .planned_end = header.planned_end,
                                      .minds_tags = header.minds_tags};
            buf_append(&erased->versions, bytes + sizeof header, len - sizeof header);
        }
    }
    wal_reader_close(&reader);
    return true;
}

enum err erased_write(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                      const struct erased *erased)
{
    const struct erased_header header = {.magic = ERASED_MAGIC,
                                         .disk_id = disk_id,
                                         .idx = erased->idx,
                                         .uncut = erased->uncut,
                                         .planned_end = erased->planned_end & INT32_MAX,
                                         .minds_tags = erased->minds_tags};
    struct buf bytes = {0};
    buf_append(&bytes, &header, sizeof header);
    buf_append_span(&bytes, buf_span(&erased->versions));
    store_u32(bytes.ptr + offsetof(struct erased_header, crc),
              crc_of(config, bytes.ptr, bytes.len));
    const enum err err = wal_file_write(disk, "segments", ERASED_FILE, buf_span(&bytes));
    buf_release(&bytes);
    return err == ERR_OK ? disk->ops->sync_dir(disk, "segments") : err;
}

enum err erased_remove(struct disk *disk)
{
    const enum err err = disk->ops->unlink(disk, ERASED_PATH);
    return err == ERR_OK || err == ERR_NOTFOUND ? disk->ops->sync_dir(disk, "segments") : err;
}
