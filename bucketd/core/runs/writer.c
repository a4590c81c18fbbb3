/* Writes a run's file under a temporary name: the slots as they come, then the directory, then the
 * header at offset 0. The file is synced before it is renamed. */
#include "bucketd/core/runs/writer.h"

#include "bucketd/core/log/decode.h"

#define NEW_PATH RUNS_DIR "/" RUN_NEW_NAME
/* A file's directory is in memory until the file ends, so its slots are limited. */
#define SLOTS_MAX (1U << 19)

static void begin_slot(struct run_writer *writer, uint32_t hash);
static void count_items(struct run_writer *writer, const struct stream_record *record);
static void end_slot(struct run_writer *writer);
static void add_directory(struct run_writer *writer, struct buf *first_hashes);

static size_t slot_count_of(const struct run_writer *writer)
{
    return BUF_COUNT(struct run_entry, &writer->entries);
}

enum err run_writer_open(struct run_writer *writer, struct disk *disk)
{
    writer->disk = disk;
    writer->base = run_file_base(&writer->header);
    writer->written = sizeof writer->header;
    const enum err err = disk->ops->mkdir(disk, RUNS_DIR);
    return err == ERR_OK ? disk->ops->open(disk, NEW_PATH, OPEN_CREATE, &writer->handle) : err;
}

void run_writer_release(struct run_writer *writer)
{
    if (writer->handle != NULL)
        writer->disk->ops->close(writer->disk, writer->handle);
    buf_release(&writer->out);
    buf_release(&writer->entries);
    *writer = (struct run_writer){0};
}

/* Takes the newest untrimmed items that fit. `known` is reused only if no item was dropped. */
enum err run_writer_add(struct run_writer *writer, uint32_t hash, struct stream_record record,
                        struct span known, bool compresses)
{
    char block[STREAM_RECORD_BYTES_MAX];
    const uint32_t count = record.count;
    const size_t slots = slot_count_of(writer);
    if (slots == 0 || BUF_ITEMS(struct run_entry, &writer->entries)[slots - 1].hash != hash)
        begin_slot(writer, hash);
    /* Once colliding streams have filled STREAM_RECORD_BYTES_MAX of a slot, further ones get no
     * items. */
    const bool is_crowded = writer->out.len - writer->slot_at > STREAM_RECORD_BYTES_MAX;
    stream_record_keep(&record, min_u64(STREAM_RECORD_ITEMS_MAX, record.next - record.first),
                       is_crowded ? 0 : STREAM_RECORD_BYTES_MAX);
    if (compresses)
        stream_record_compress(&record, record.count == count ? known : (struct span){0}, block);
    stream_record_write(&writer->out, &record);
    count_items(writer, &record);
    return writer->out.len - writer->slot_at <= RUN_SLOT_BYTES_MAX ? ERR_OK : ERR_FULL;
}

void run_writer_copy(struct run_writer *writer, uint32_t hash, const struct stream_record *record)
{
    begin_slot(writer, hash);
    stream_record_write(&writer->out, record);
    count_items(writer, record);
}

/* The directory and a further slot must still fit. */
bool run_writer_is_full(const struct run_writer *writer, uint64_t file_bytes)
{
    const uint64_t rest = 2 * writer->entries.len + min_u64(RUN_SLOT_BYTES_MAX, file_bytes / 2);
    return slot_count_of(writer) >= SLOTS_MAX ||
           writer->written + writer->out.len + rest >= file_bytes;
}

enum err run_writer_flush(struct run_writer *writer)
{
    struct disk *disk = writer->disk;
    end_slot(writer);
    if (writer->out.len == 0)
        return ERR_OK;
    const enum err err =
        disk->ops->pwrite(disk, writer->handle, writer->written, writer->out.ptr, writer->out.len);
    writer->written += writer->out.len;
    writer->out.len = writer->slot_at = 0;
    return err;
}

enum err run_writer_finish(struct run_writer *writer, uint64_t hash_end, struct run_file **ret_file)
{
    struct run_header *header = &writer->header;
    struct disk *disk = writer->disk;
    struct buf first_hashes = {0};
    char path[RUN_PATH_LEN];
    end_slot(writer);
    add_directory(writer, &first_hashes);
    header->magic = RUN_MAGIC;
    header->version = RUN_VERSION;
    header->hash_end = hash_end;
    header->crc = run_header_crc(header, buf_span(&first_hashes));
    buf_release(&first_hashes);
    run_file_path(header, path);
    enum err err = run_writer_flush(writer);
    if (err == ERR_OK)
        err = disk->ops->pwrite(disk, writer->handle, 0, header, sizeof *header);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, writer->handle);
    if (err == ERR_OK)
        err = disk->ops->rename(disk, NEW_PATH, path);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, RUNS_DIR);
    return err == ERR_OK ? run_file_open(disk, path, ret_file) : err;
}

static void begin_slot(struct run_writer *writer, uint32_t hash)
{
    end_slot(writer);
    const struct run_entry entry = {hash, (uint32_t)(writer->written + writer->out.len)};
    BUF_PUSH(struct run_entry, &writer->entries, entry);
    buf_append_zeros(&writer->out, sizeof(uint32_t));
}

static void count_items(struct run_writer *writer, const struct stream_record *record)
{
    writer->header.items += record->count;
    writer->header.copied_bytes += writer->header.has_copies ? record->items_len : 0;
}

static void end_slot(struct run_writer *writer)
{
    const struct run_slot slot = {(uint32_t)(writer->written + writer->slot_at),
                                  (uint32_t)(writer->out.len - writer->slot_at)};
    if (slot.len > 0)
        run_slot_seal(writer->base, slot, writer->out.ptr + writer->slot_at);
    writer->slot_at = writer->out.len;
}

/* Each page also has the entry after its last, whose offset ends its last slot. The pages' first
 * hashes follow the pages, as the directory's upper level. */
static void add_directory(struct run_writer *writer, struct buf *first_hashes)
{
    struct buf *out = &writer->out;
    const uint64_t end = writer->written + out->len;
    const size_t slots = slot_count_of(writer);
    writer->header.slots = (uint32_t)slots;
    writer->header.directory = (uint32_t)align_up(end, FORMAT_BLOCK);
    buf_append_zeros(out, writer->header.directory - end);
    BUF_PUSH(struct run_entry, &writer->entries, ((struct run_entry){.offset = (uint32_t)end}));
    for (size_t i = 0; i < slots; i += RUN_PAGE_SLOTS) {
        struct run_page page = {.count = (uint32_t)min_u64(slots - i, RUN_PAGE_SLOTS)};
        memcpy(page.entries, BUF_ITEMS(struct run_entry, &writer->entries) + i,
               (page.count + 1) * sizeof *page.entries);
        page.crc =
            wal_record_crc(writer->base, writer->written + out->len, (uint8_t *)&page, sizeof page);
        buf_append(out, &page, sizeof page);
        BUF_PUSH(uint32_t, first_hashes, page.entries[0].hash);
    }
    buf_append_span(out, buf_span(first_hashes));
    writer->slot_at = out->len;
}
