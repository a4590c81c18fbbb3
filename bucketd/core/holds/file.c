/* Makes and reads the file with a segment's open prepares. */
#include "bucketd/core/holds/file.h"

#include <stdio.h>

#include "bucketd/core/index/segment_files.h"
#include "bucketd/core/log/segment.h"

/* More than the open prepares of a bucket take (common/limits.h). */
#define FILE_BYTES_MAX (128U << 20)

static enum err parse(struct span bytes, const struct format_salt *salt, struct buf *listed,
                      struct wal_point *ret_end);

static uint32_t crc_of(const struct format_salt *salt, struct span bytes)
{
    return wal_crc_struct(wal_salt_base(salt), 0, bytes.ptr, bytes.len,
                          offsetof(struct holds_header, crc));
}

void holds_file_make(const struct holds *holds, const struct format_salt *salt,
                     const struct wal_point *end, struct buf *out)
{
    const struct holds_header header = {
        .magic = HOLDS_MAGIC, .last_idx = end->idx, .last_chain = end->chain};
    buf_append(out, &header, sizeof header);
    for (const struct hold *hold = holds_next(holds, HOLDS_NEWEST, NULL); hold != NULL;
         hold = holds_next(holds, HOLDS_NEWEST, hold)) {
        const struct stored_hold stored = {.idx = hold->idx,
                                           .segment = hold->at.segment,
                                           .offset = hold->at.offset,
                                           .transaction_id = hold->prepare.transaction_id,
                                           .commit_event = hold->prepare.commit_event,
                                           .deadline = hold->prepare.deadline};
        buf_append(out, &stored, sizeof stored);
    }
    store_u32(out->ptr + offsetof(struct holds_header, crc), crc_of(salt, buf_span(out)));
}

enum err holds_file_read(struct disk *disk, const struct format_salt *salt, struct buf *listed,
                         struct wal_point *ret_end)
{
    char dir[32];
    char path[48];
    struct wal_reader reader;
    const uint8_t *bytes = NULL;
    (void)snprintf(path, sizeof path, "%s/%s", wal_segment_dir(salt->segment, dir),
                   segment_files[SEGMENT_FILE_HOLDS].name);
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    err = reader.size < sizeof(struct holds_header) || reader.size > FILE_BYTES_MAX
              ? ERR_CORRUPT
              : wal_reader_get(&reader, 0, reader.size, &bytes);
    if (err == ERR_OK)
        err = parse(span_of(bytes, reader.size), salt, listed, ret_end);
    wal_reader_close(&reader);
    return err == ERR_TRUNCATED ? ERR_CORRUPT : err;
}

bool holds_file_is_damaged(struct disk *disk, const struct format_salt *salt)
{
    struct buf listed = {0};
    struct wal_point end;
    const enum err err = holds_file_read(disk, salt, &listed, &end);
    buf_release(&listed);
    return err != ERR_OK && err != ERR_NOTFOUND;
}

static enum err parse(struct span bytes, const struct format_salt *salt, struct buf *listed,
                      struct wal_point *ret_end)
{
    struct holds_header header;
    struct stored_hold stored = {0};
    memcpy(&header, bytes.ptr, sizeof header);
    const struct span list = span_of(bytes.ptr + sizeof header, bytes.len - sizeof header);
    if (header.magic != HOLDS_MAGIC || header.crc != crc_of(salt, bytes) ||
        list.len % sizeof stored != 0)
        return ERR_CORRUPT;
    for (size_t at = 0; at < list.len; at += sizeof stored) {
        const uint64_t before = stored.idx;
        memcpy(&stored, list.ptr + at, sizeof stored);
        if (stored.idx <= before || stored.idx > header.last_idx || stored.segment > salt->segment)
            return ERR_CORRUPT;
    }
    buf_append_span(listed, list);
    *ret_end = (struct wal_point){.idx = header.last_idx, .chain = header.last_chain};
    return ERR_OK;
}
