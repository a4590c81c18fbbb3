/* Reads and writes the file segments/erased, whose layout is in format.h.
 *
 * The file is replaced atomically. Its checksums are salted with the cluster and the bucket, and
 * its header names the disk, so that a file from another log is ignored.
 *
 * Only the segments that were rewritten are listed with their editions. Any other had no erased
 * content in its first edition, and no later edition has more content than that. */
#include "bucketd/core/deletion/erased.h"

#include "bucketd/core/log/segment.h"
#include "common/partition_map.h"

#define ERASED_PATH "segments/" ERASED_FILE
#define ANY_FILE    ERASED_FILE ".any"
/* A read that fails may succeed the next time. */
#define READ_TRIES 3U

static void decode(const struct wal_config *config, uint64_t disk_id, struct span file,
                   struct erased *erased);
static uint64_t read_edition(struct disk *disk, const struct wal_config *config, uint64_t segment);

static uint32_t crc_of(const struct wal_config *config, struct span bytes, size_t crc_at)
{
    const struct format_salt salt = wal_salt(config, 0);
    return wal_crc_struct(wal_salt_base(&salt), 0, bytes.ptr, bytes.len, crc_at);
}

bool erased_read(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                 struct erased *erased)
{
    struct wal_reader reader;
    const uint8_t *bytes = NULL;
    erased_clear(erased);
    const enum err err = wal_reader_open(&reader, disk, ERASED_PATH);
    if (err == ERR_NOTFOUND)
        return false;
    erased->flaw = ERASED_CORRUPT;
    if (err != ERR_OK)
        return true;
    if (reader.size > 0 && reader.size <= INT32_MAX &&
        wal_reader_get(&reader, 0, reader.size, &bytes) == ERR_OK)
        decode(config, disk_id, span_of(bytes, reader.size), erased);
    wal_reader_close(&reader);
    return true;
}

static void decode(const struct wal_config *config, uint64_t disk_id, struct span file,
                   struct erased *erased)
{
    struct erased_header header;
    struct erased_evidence evidence;
    const size_t list_len = sizeof(uint64_t) * slot_count(config->bucket, config->bucket_count,
                                                          config->partition_count);
    const size_t evidence_at = sizeof header + list_len;
    const size_t editions_at = evidence_at + sizeof evidence + list_len;
    if (file.len < evidence_at)
        return;
    memcpy(&header, file.ptr, sizeof header);
    if (header.magic != ERASED_MAGIC || header.disk_id != disk_id ||
        header.crc !=
            crc_of(config, span_of(file.ptr, evidence_at), offsetof(struct erased_header, crc)))
        return;
    if (file.len == evidence_at)
        erased->flaw = ERASED_WITHOUT_EVIDENCE;
    if (file.len < editions_at)
        return;
    memcpy(&evidence, file.ptr + evidence_at, sizeof evidence);
    if (evidence.crc != crc_of(config, file, evidence_at))
        return;
    *erased = (struct erased){.idx = header.idx,
                              .uncut = header.uncut,
                              .planned_end = header.planned_end,
                              .minds_tags = header.minds_tags,
                              .stamp = evidence.stamp,
                              .heritage = evidence.heritage,
                              .heritage_idx = evidence.heritage_idx};
    buf_append(&erased->versions, file.ptr + sizeof header, list_len);
    buf_append(&erased->fingerprints, file.ptr + editions_at - list_len, list_len);
    buf_append(&erased->editions, file.ptr + editions_at, file.len - editions_at);
}

/* Only sealed segments are rewritten, so the newest one can't be listed. */
bool erased_fits_segments(const struct erased *erased, struct disk *disk,
                          const struct wal_config *config, uint64_t newest, uint64_t *ret_segment)
{
    for (size_t i = 0; i < BUF_COUNT(struct erased_edition, &erased->editions); i++) {
        const struct erased_edition *noted =
            BUF_ITEMS(struct erased_edition, &erased->editions) + i;
        const uint64_t found = read_edition(disk, config, noted->segment);
        if (noted->segment >= newest ||
            (found != EDITION_UNREAD && found != noted->edition && found != noted->next)) {
            *ret_segment = noted->segment;
            return false;
        }
    }
    return true;
}

void erased_complete_editions(struct erased *erased, struct disk *disk,
                              const struct wal_config *config)
{
    struct erased_edition *list = BUF_ITEMS(struct erased_edition, &erased->editions);
    size_t kept = 0;
    for (size_t i = 0; i < BUF_COUNT(struct erased_edition, &erased->editions); i++) {
        const uint64_t segment = list[i].segment;
        const uint64_t edition = list[i].edition != EDITION_UNREAD
                                     ? list[i].edition
                                     : read_edition(disk, config, segment);
        if (edition != 0)
            list[kept++] = (struct erased_edition){segment, edition, edition};
    }
    erased->editions.len = kept * sizeof *list;
}

static uint64_t read_edition(struct disk *disk, const struct wal_config *config, uint64_t segment)
{
    const struct format_salt salt = wal_salt(config, segment);
    struct segment_header header;
    enum err err = ERR_IO;
    for (unsigned tries = 0; err == ERR_IO && tries < READ_TRIES; tries++)
        err = wal_header_peek(disk, &salt, &header);
    return err == ERR_OK ? header.edition : EDITION_UNREAD;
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
    const struct erased_evidence evidence = {
        .stamp = erased->stamp, .heritage = erased->heritage, .heritage_idx = erased->heritage_idx};
    const size_t crc_at = offsetof(struct erased_header, crc);
    struct buf bytes = {0};
    buf_append(&bytes, &header, sizeof header);
    buf_append_span(&bytes, buf_span(&erased->versions));
    store_u32(bytes.ptr + crc_at, crc_of(config, buf_span(&bytes), crc_at));
    const size_t evidence_at = bytes.len;
    buf_append(&bytes, &evidence, sizeof evidence);
    buf_append_span(&bytes, buf_span(&erased->fingerprints));
    buf_append_span(&bytes, buf_span(&erased->editions));
    store_u32(bytes.ptr + evidence_at, crc_of(config, buf_span(&bytes), evidence_at));
    const enum err err = wal_file_write(disk, "segments", ERASED_FILE, buf_span(&bytes));
    buf_release(&bytes);
    return err == ERR_OK ? disk->ops->sync_dir(disk, "segments") : err;
}

/* A segment that isn't listed may have any edition. One whose present edition the file doesn't name
 * stays a mismatch. */
enum err erased_announce(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                         struct erased_edition change)
{
    struct erased erased = {0};
    enum err err = ERR_OK;
    (void)erased_read(disk, config, disk_id, &erased);
    for (size_t i = 0; i < BUF_COUNT(struct erased_edition, &erased.editions); i++) {
        struct erased_edition *noted = BUF_ITEMS(struct erased_edition, &erased.editions) + i;
        if (noted->segment == change.segment &&
            (noted->edition == change.edition || noted->next == change.edition)) {
            *noted = change;
            err = erased_write(disk, config, disk_id, &erased);
        }
    }
    erased_clear(&erased);
    return err;
}

enum err erased_remove(struct disk *disk)
{
    const enum err err = disk->ops->unlink(disk, ERASED_PATH);
    return err == ERR_OK || err == ERR_NOTFOUND ? disk->ops->sync_dir(disk, "segments") : err;
}

bool erased_any_exists(struct disk *disk)
{
    struct file *file;
    const enum err err = disk->ops->open(disk, "segments/" ANY_FILE, OPEN_READ, &file);
    if (err == ERR_OK)
        disk->ops->close(disk, file);
    return err == ERR_OK;
}

enum err erased_any_create(struct disk *disk)
{
    struct file *file;
    const enum err err = disk->ops->open(disk, "segments/" ANY_FILE, OPEN_CREATE, &file);
    if (err == ERR_OK)
        disk->ops->close(disk, file);
    else if (!erased_any_exists(disk))
        return err;
    return disk->ops->sync_dir(disk, "segments");
}
