/* Erases in place, in a background job. For each hash, it:
 *   1. reads the slot, and replaces each erased event's copy by one without content;
 *   2. drops all items of the slot if the result doesn't fit, so that readers use the segments;
 *   3. pads the slot to its old length with zeros, and writes it back.
 * A torn write fails the slot's checksum, and the run is then rebuilt. */
#include "bucketd/core/runs/erase.h"

#include "bucketd/core/log/event.h"

struct erasing {
    struct disk *disk;
    struct file *handle;
    const struct run_file *file;
    struct run_erasures *batch;
    struct buf old, items, kept, new;
    bool has_written;
    bool is_concerned;  /* The current slot has one of the events, or may have had. */
    uint64_t paid_page; /* The last page that was counted ends here. */
};

struct stamping {
    struct disk *disk;
    uint32_t stamp;
    enum err err;
};

static void stamp_name(void *ctx, const char *name);
static enum err erase_hash(struct erasing *erasing, uint32_t hash);
static void count_cost(struct erasing *erasing, struct run_slot slot);
static enum err rewrite_slot(struct erasing *erasing, struct span records, bool keeps_items);
static enum err empty_items(struct erasing *erasing, struct stream_record *record);

bool run_erasures_take(struct run_erasures *batch, const struct format_salt *salt,
                       const struct erasures *waiting, size_t *at)
{
    uint32_t partition;
    struct span stream;
    batch->set.seed = waiting->seed;
    if (!erasures_copy_next(&batch->set, waiting, at, &partition, &stream))
        return false;
    const uint32_t hash = run_hash(salt, partition, stream);
    const size_t count = BUF_COUNT(uint32_t, &batch->hashes);
    if (count == 0 || BUF_ITEMS(uint32_t, &batch->hashes)[count - 1] != hash)
        BUF_PUSH(uint32_t, &batch->hashes, hash);
    return true;
}

void run_erasures_clear(struct run_erasures *batch)
{
    erasures_clear(&batch->set);
    buf_release(&batch->hashes);
    batch->cost_bytes = 0;
}

enum err run_erase_stamp(struct disk *disk, uint32_t stamp)
{
    struct stamping stamping = {.disk = disk, .stamp = stamp};
    const enum err err = disk->ops->list(disk, RUNS_DIR, stamp_name, &stamping);
    return err == ERR_OK || err == ERR_NOTFOUND ? stamping.err : err;
}

enum err run_erase(struct disk *disk, const struct run_file *file, struct run_erasures *batch)
{
    struct erasing erasing = {.disk = disk, .file = file, .batch = batch};
    enum err err = ERR_OK;
    for (size_t i = 0; err == ERR_OK && i < BUF_COUNT(uint32_t, &batch->hashes); i++) {
        const uint32_t hash = BUF_ITEMS(uint32_t, &batch->hashes)[i];
        if (hash < file->header.hash_from || hash >= file->header.hash_end)
            continue;
        if (erasing.handle == NULL)
            err = disk->ops->open(disk, file->path, OPEN_WRITE, &erasing.handle);
        if (err == ERR_OK)
            err = erase_hash(&erasing, hash);
    }
    if (err == ERR_OK && erasing.has_written)
        err = disk->ops->sync(disk, erasing.handle);
    if (erasing.handle != NULL)
        disk->ops->close(disk, erasing.handle);
    buf_release(&erasing.old);
    buf_release(&erasing.items);
    buf_release(&erasing.kept);
    buf_release(&erasing.new);
    return err;
}

/* A sweep may remove the file meanwhile. A start drops one that is corrupt. */
static void stamp_name(void *ctx, const char *name)
{
    struct stamping *stamping = ctx;
    struct disk *disk = stamping->disk;
    struct run_file *file = NULL;
    struct file *handle;
    char path[RUN_PATH_LEN];
    if (!run_file_path_of_name(name, path) || run_file_open(disk, path, &file) != ERR_OK)
        return;
    struct run_header header = file->header;
    header.stamp = stamping->stamp & RUN_STAMP_MAX;
    header.crc =
        run_header_crc(&header, span_of(file->first_hashes, file->page_count * sizeof(uint32_t)));
    run_file_free(file);
    enum err err =
        header.has_copies ? disk->ops->open(disk, path, OPEN_WRITE, &handle) : ERR_NOTFOUND;
    if (err == ERR_OK) {
        err = disk->ops->pwrite(disk, handle, 0, &header, sizeof header);
        if (err == ERR_OK)
            err = disk->ops->sync(disk, handle);
        disk->ops->close(disk, handle);
    }
    if (err != ERR_OK && err != ERR_NOTFOUND)
        stamping->err = err;
}

/* The slot is written even if its events are empty, because an earlier try may have reached only
 * the page cache. */
static enum err erase_hash(struct erasing *erasing, uint32_t hash)
{
    struct disk *disk = erasing->disk;
    const struct run_file *file = erasing->file;
    struct run_page page;
    struct run_slot slot;
    struct span records = {0};
    uint32_t number;
    if (!run_file_find_page(file, hash, &number))
        return ERR_OK;
    enum err err = run_file_read_page(disk, erasing->handle, file, number, &page);
    if (err != ERR_OK || !run_page_find(&page, hash, &slot))
        return err;
    erasing->old.len = 0;
    erasing->is_concerned = false;
    err = run_file_read_slot(disk, erasing->handle, file, slot, &erasing->old, &records);
    if (err == ERR_OK)
        err = rewrite_slot(erasing, records, true);
    count_cost(erasing, slot);
    if (!erasing->is_concerned)
        return err;
    /* An event without content may be the longer one, and the others may compress less well. */
    if (err == ERR_OK && erasing->new.len > slot.len)
        err = rewrite_slot(erasing, records, false);
    if (err != ERR_OK || erasing->new.len > slot.len)
        return err != ERR_OK ? err : ERR_CORRUPT;
    buf_append_zeros(&erasing->new, slot.len - erasing->new.len);
    run_slot_seal(file->base, slot, erasing->new.ptr);
    erasing->has_written = true;
    return disk->ops->pwrite(disk, erasing->handle, slot.offset, erasing->new.ptr, slot.len);
}

/* The streams of a segment come in the order of the file, so neighbours share their pages. */
static void count_cost(struct erasing *erasing, struct run_slot slot)
{
    const uint64_t begin = slot.offset - (slot.offset % FORMAT_BLOCK);
    const uint64_t end =
        align_up(slot.offset + (erasing->is_concerned ? (uint64_t)slot.len : 1), FORMAT_BLOCK);
    const bool is_shared = erasing->paid_page == begin + FORMAT_BLOCK;
    erasing->batch->cost_bytes += end - (is_shared ? erasing->paid_page : begin);
    erasing->paid_page = end;
}

static enum err rewrite_slot(struct erasing *erasing, struct span records, bool keeps_items)
{
    struct stream_record record;
    char block[STREAM_RECORD_BYTES_MAX];
    enum err err;
    erasing->new.len = 0;
    buf_append_zeros(&erasing->new, sizeof(uint32_t));
    while ((err = stream_record_read(&records, &record)) == ERR_OK &&
           (err = empty_items(erasing, &record)) == ERR_OK) {
        stream_record_keep(&record, keeps_items ? STREAM_RECORD_ITEMS_MAX : 0,
                           STREAM_RECORD_BYTES_MAX);
        if (erasing->batch->compresses)
            stream_record_compress(&record, (struct span){0}, block);
        stream_record_write(&erasing->new, &record);
    }
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Empties the erased items, and leaves the stream record unpacked. An emptied copy gets 0 for its
 * hash, because the log's hash chain is never computed from a copy. */
static enum err empty_items(struct erasing *erasing, struct stream_record *record)
{
    struct buf *kept = &erasing->kept;
    erasing->items.len = kept->len = 0;
    const enum err err = stream_record_unpack(record, &erasing->items);
    if (err != ERR_OK)
        return err;
    const uint8_t *item = record->stored.ptr;
    /* An earlier try may have dropped the items (step 2), without reaching the disk. */
    erasing->is_concerned |= record->count == 0;
    for (uint64_t version = record->next - record->count; version < record->next; version++) {
        const size_t len = stream_record_item_len(item);
        struct event_read event;
        if (load_u32(item) == 0 ||
            !erasures_have(&erasing->batch->set, record->partition, record->name, version)) {
            buf_append(kept, item, len);
        } else if (event_read(span_of(item, len), &event)) {
            uint8_t *to = buf_reserve(kept, len + EVENT_BYTES_BOUND);
            store_u32(to, (uint32_t)event_write_emptied(to, &event, 0));
            kept->len += load_u32(to);
            erasing->is_concerned = true;
        } else {
            return ERR_CORRUPT;
        }
        item += len;
    }
    record->stored = buf_span(kept);
    return ERR_OK;
}
