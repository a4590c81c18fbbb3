/* Fuzzes the files of sorted runs, the copies of finished log segments in which a stream's events
 * lie together as a stream record. Stream records are stored in slots, each with a CRC. Reading,
 * checking and erasing must end, and never go beyond a buffer. A file that passes the check must
 * still pass it after an erasure that succeeds.
 *
 * A file has a header, one slot for each hash of a stream name, a directory with the slots'
 * offsets, and the first hash of each directory page. The input's first byte chooses: raw bytes as
 * a slot, or up to 7 edits of a valid file, each {offset u16, value}. The file's CRCs are computed
 * again, so that the edits get past them. */
#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/runs/erase.h"
#include "bucketd/core/runs/writer.h"
#include "tests/unit/bucketd/mem_disk.h"

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

#define STREAMS 6U

/* Compresses a stream record's items again, which must then unpack to the same items. `known` is
 * the block that they came from, which stream_record_compress may reuse. */
static void compress_again(struct stream_record record, struct span known)
{
    const struct span items = record.stored;
    char block[STREAM_RECORD_BYTES_MAX];
    struct buf again = {0};
    stream_record_compress(&record, known.len < items.len ? known : (struct span){0}, block);
    ASSERT(stream_record_unpack(&record, &again) == ERR_OK && span_equal(record.stored, items));
    buf_release(&again);
}

static void read_slot(struct span slot)
{
    struct buf items = {0};
    struct buf out = {0};
    struct stream_record record;
    while (stream_record_read(&slot, &record) == ERR_OK) {
        const struct span stored = record.stored;
        if (stream_record_unpack(&record, &items) != ERR_OK)
            break;
        compress_again(record, stored);
        stream_record_keep(&record, record.count / 2, STREAM_RECORD_BYTES_MAX);
        stream_record_write(&out, &record);
    }
    buf_release(&items);
    buf_release(&out);
}

/* Writes a valid file. The i-th stream has copies of i events, and the address of one more. Every
 * second stream is compressed. Two streams share each hash. `batch` gets an erasure for each
 * stream. */
static struct run_file *write_file(struct disk *disk, struct run_erasures *batch)
{
    struct run_writer writer = {.header = {.id = {.to = 2}, .has_copies = 1}};
    struct run_file *file = NULL;
    ASSERT(disk->ops->mkdir(disk, "segments") == ERR_OK);
    ASSERT(run_writer_open(&writer, disk) == ERR_OK);
    for (uint32_t i = 0; i < STREAMS; i++) {
        const struct span name = span_of(&"abcdefgh"[i], 2);
        struct buf items = {0};
        for (uint32_t version = 0; version < i; version++) {
            const struct wal_event event = {
                .version = version,
                .stream = name,
                .payload = span_str("a payload, a payload, a payload, a payload, a payload")};
            uint8_t *to = buf_reserve(&items, EVENT_BYTES_BOUND + 100);
            store_u32(to,
                      (uint32_t)event_write(to, &(struct event_place){.count = 1}, &event, NULL));
            items.len += load_u32(to);
        }
        buf_append_zeros(&items, sizeof(struct run_address));
        const struct stream_record record = {
            .name = name, .next = i + 1, .count = i + 1, .stored = buf_span(&items)};
        ASSERT(run_writer_add(&writer, i / 2, record, (struct span){0}, i % 2 == 1) == ERR_OK);
        erasures_add(&batch->set, 0, name, 0);
        BUF_PUSH(uint32_t, &batch->hashes, i);
        buf_release(&items);
    }
    ASSERT(run_writer_finish(&writer, RUN_HASH_END, &file) == ERR_OK);
    run_writer_release(&writer);
    return file;
}

/* Applies the edits to the header, the slots or the first 48 bytes of the directory, and repairs
 * the CRCs. The header's CRC also covers the file's last 4 bytes, the first hash of its only
 * directory page. */
static void edit_file(struct buf *bytes, const struct run_file *file, struct span edits)
{
    const uint32_t directory = file->header.directory;
    struct run_page page;
    struct run_header header;
    memcpy(&page, bytes->ptr + directory, sizeof page);
    const uint32_t end = page.entries[page.count].offset;
    for (size_t at = 0; at + 3 <= edits.len; at += 3) {
        const uint32_t place = load_u16(edits.ptr + at) % (end + 48);
        bytes->ptr[place < end ? place : directory + place - end] = edits.ptr[at + 2];
    }
    memcpy(&header, bytes->ptr, sizeof header);
    const uint32_t base = run_file_base(&header);
    for (uint32_t i = 0; i < page.count; i++) {
        const uint32_t offset = page.entries[i].offset;
        run_slot_seal(base, (struct run_slot){offset, page.entries[i + 1].offset - offset},
                      bytes->ptr + offset);
    }
    run_slot_seal(base, (struct run_slot){directory, sizeof page}, bytes->ptr + directory);
    header.crc = run_header_crc(&header, span_of(bytes->ptr + bytes->len - 4, 4));
    memcpy(bytes->ptr, &header, sizeof header);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    if (len == 0)
        return 0;
    if (bytes[0] % 4 == 0) {
        read_slot(span_of(bytes + 1, len - 1));
        return 0;
    }
    struct mem_disk *mem = mem_disk_new();
    struct run_erasures batch = {.compresses = true};
    struct run_file *whole = write_file(&mem->disk, &batch);
    struct run_file *file = NULL;
    edit_file(mem_disk_bytes(mem, whole->path), whole,
              span_of(bytes + 1, min_u64(len - 1, 3ULL * (bytes[0] / 4 % 8))));
    if (run_file_open(&mem->disk, whole->path, &file) == ERR_OK) {
        uint64_t hash = 0;
        const bool is_whole = run_file_check(&mem->disk, file, UINT64_MAX, &hash) == ERR_OK;
        const bool is_erased = run_erase(&mem->disk, file, &batch) == ERR_OK;
        hash = 0;
        ASSERT(!is_whole || !is_erased ||
               run_file_check(&mem->disk, file, UINT64_MAX, &hash) == ERR_OK);
        run_file_free(file);
    }
    run_file_free(whole);
    run_erasures_clear(&batch);
    mem_disk_free(mem);
    return 0;
}
