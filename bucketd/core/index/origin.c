/* Reads the footer and the last event of a sealed segment's data file. The footer is at a known
 * place. The last event isn't, so the search tries each offset backwards from the end, until bytes
 * parse as an event and have the checksum for that offset. */
#include "bucketd/core/index/origin.h"

#include <stdio.h>

#include "bucketd/core/log/decode.h"

/* The search for the last event reads a block, and then ever more up to this limit. */
#define TAIL_BYTES_MAX (1U << 20)
#define TAIL_GROWTH    16U

static enum err open_data(struct disk *disk, const char *dir, struct file **ret_file);
static bool find_last_event(uint32_t base, uint64_t start, struct origin_event *last);

enum err origin_read_footer(struct disk *disk, const char *dir, const struct format_salt *salt,
                            struct segment_footer *ret_footer)
{
    struct segment_footer footer = {0};
    struct file *file;
    uint64_t size = 0;
    size_t len = 0;
    enum err err = open_data(disk, dir, &file);
    if (err != ERR_OK)
        return err;
    err = disk->ops->size(disk, file, &size);
    if (err == ERR_OK && size >= sizeof footer)
        err = disk->ops->pread(disk, file, size - sizeof footer, &footer, sizeof footer, &len);
    disk->ops->close(disk, file);
    if (err != ERR_OK)
        return err;
    if (footer.magic != FOOTER_MAGIC ||
        footer.crc != wal_crc_struct(wal_salt_base(salt), size - sizeof footer, &footer,
                                     sizeof footer, offsetof(struct segment_footer, crc)))
        return ERR_CORRUPT;
    *ret_footer = footer;
    return ERR_OK;
}

enum err origin_read_last_event(struct disk *disk, const char *dir, const struct format_salt *salt,
                                uint64_t data_end, struct origin_event *last)
{
    struct file *file;
    enum err err = open_data(disk, dir, &file);
    if (err != ERR_OK)
        return err;
    err = ERR_NOTFOUND;
    for (size_t wanted = FORMAT_BLOCK; err == ERR_NOTFOUND && wanted <= TAIL_BYTES_MAX;
         wanted *= TAIL_GROWTH) {
        const size_t len = min_u64(wanted, data_end);
        last->bytes.len = 0;
        uint8_t *to = buf_reserve(&last->bytes, len);
        err = disk->ops->pread(disk, file, data_end - len, to, len, &last->bytes.len);
        if (err == ERR_OK && !find_last_event(wal_salt_base(salt), data_end - len, last))
            err = ERR_NOTFOUND;
    }
    disk->ops->close(disk, file);
    return err;
}

static enum err open_data(struct disk *disk, const char *dir, struct file **ret_file)
{
    char path[48];
    (void)snprintf(path, sizeof path, "%s/data.evts", dir);
    return disk->ops->open(disk, path, OPEN_READ, ret_file);
}

/* A record's checksum is salted with its offset, so no other bytes pass for one. */
static bool find_last_event(uint32_t base, uint64_t start, struct origin_event *last)
{
    for (size_t at = last->bytes.len; at-- > 0;) {
        const uint8_t *record = last->bytes.ptr + at;
        if (event_read(span_of(record, last->bytes.len - at), &last->event) &&
            load_u32(record) == wal_record_crc(base, start + at, record, last->event.len)) {
            last->offset = (uint32_t)(start + at);
            return true;
        }
    }
    return false;
}
