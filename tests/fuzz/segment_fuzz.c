/* A data.evts with any bytes: recovery and the scan of `verify` never read beyond it, never believe
 * a contradiction, and end.
 *
 * The input edits a whole segment (uncompressed, compressed and several-event transactions,
 * configurations, cuts, deletions): first byte = what is signed again afterwards (2 records, 4
 * batches' marks, 8 header and checkpoint) and whether the log that recovers is one of several
 * replicas (16) that has committed nothing more, then edits of {offset u24, length u8, bytes}.
 * Signing lets contradictions through that the CRCs would stop.
 *
 * If the first byte is ONE_EVENT, the rest is an event's record: it is read, with its deletions,
 * and emptied. */
#include <stdlib.h>

#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/log/internal.h"
#include "common/partition_map.h"
#include "tests/unit/bucketd/mem_disk.h"

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

#define DATA        "segments/0000000000/data.evts"
#define PIECES      400u
#define SIGN_RECORD 2
#define SIGN_BATCH  4
#define SIGN_FRONT  8
#define REPLICATED  16
#define ONE_EVENT   'e'

/* Where the parts of the untouched segment lie. */
struct piece {
    int kind; /* SIGN_* */
    size_t at, len;
};

struct image {
    struct buf bytes;
    struct piece pieces[PIECES];
    size_t count;
};

static const struct wal_config config = {.cluster_id = {{5}},
                                         .node = 0,
                                         .bucket = 1,
                                         .bucket_count = 2,
                                         .partition_count = 6,
                                         .segment_bytes = 64 << 10,
                                         .compression = true,
                                         .replicas = {0, 1, 2},
                                         .replica_count = 3};

static void note(struct image *image, int kind, size_t at, size_t len)
{
    ASSERT(image->count < PIECES);
    image->pieces[image->count++] = (struct piece){.kind = kind, .at = at, .len = len};
}

static void note_batch(void *ctx, const struct batch_mark *mark)
{
    note(ctx, SIGN_BATCH, mark->offset, BATCH_MARK_BYTES);
}

static void note_record(void *ctx, uint64_t offset, const struct wal_record *record)
{
    uint64_t len;
    for (size_t at = 0; at < record->bytes.len; at += len) {
        len = wal_record_len(span_of(record->bytes.ptr + at, record->bytes.len - at));
        note(ctx, SIGN_RECORD, offset + at, len);
    }
}

static void append(struct wal *wal, uint32_t i)
{
    static const uint8_t text[700] = "some text, then zeros, which compress well";
    struct wal_event events[3];
    struct uuid id = {{(uint8_t)i, 1}};
    uint32_t positions[3], count = 1 + i % 3;
    for (uint32_t e = 0; e < count; e++)
        events[e] = (struct wal_event){.event_id = {{(uint8_t)i, (uint8_t)e}},
                                       .version = i,
                                       .timestamp_ms = i,
                                       .position = i < 12 ? 0 : POSITION_FLOOR + 3 * i + e,
                                       .stream = span_of(text, 1 + i % 9),
                                       .name = span_of(text, e),
                                       .tags = span_str(i % 4 == 3 ? "course:1,student:7" : ""),
                                       .metadata = span_of(text, i % 5),
                                       .payload = span_of(text, i * 37 % sizeof text)};
    if (wal_fits(wal, wal_entry_bound(events, count), ROOM_WAIT) == ERR_OK)
        wal_append_tx(wal, 1 + 2 * (i % 3), &id, &id, events, count, positions);
}

/* An event that trims its stream, and one that deletes in two streams. */
static void append_deletions(struct wal *wal)
{
    static const uint8_t versions[2 * sizeof(uint64_t)] = {[0] = 3, [sizeof(uint64_t)] = 5};
    struct uuid id = {{0xde}};
    struct buf list = {0};
    uint32_t positions[2];
    deletion_write(&list, &(struct deletion){.stream = span_str("s"),
                                             .next = 9,
                                             .versions = span_of(versions, sizeof versions)});
    deletion_write(&list, &(struct deletion){
                              .stream = span_str("t"), .next = 7, .first = 7, .erased_below = 7});
    const struct wal_event events[] = {
        {.event_id = {{0xde, 1}}, .stream = span_str("u"), .version = 8, .first = 4},
        {.event_id = {{0xde, 2}}, .stream = span_str(DELETIONS_STREAM), .deletes = buf_span(&list)},
    };
    ASSERT(wal_fits(wal, wal_entry_bound(events, 2), ROOM_WAIT) == ERR_OK);
    wal_append_tx(wal, 1, &id, &id, events, 2, positions);
    buf_release(&list);
}

static void append_hold(struct wal *wal)
{
    const struct prepare prepare = {
        .position = POSITION_FLOOR, .keys = span_str("keys"), .acks = span_str("acks")};
    struct wal_entry entry;
    ASSERT(wal_fits(wal, prepare_bound(&prepare) + WAL_SETTLED_BOUND, ROOM_MUST) == ERR_OK);
    wal_append_prepare(wal, &prepare, &entry);
    wal_append_settled(wal, &(struct settled){.committed = true}, &entry);
}

static void image_make(struct image *image)
{
    struct mem_disk *mem = mem_disk_new();
    struct wal_callbacks callbacks = {0};
    struct wal_recovery recovery;
    struct wal *wal = wal_new(&config, &mem->env, &callbacks);
    enum err err = wal_open(wal, &recovery);
    ASSERT(err == ERR_OK && wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST) == ERR_OK);
    wal_append_vote(wal, 1, 1);
    wal_append_noop(wal);
    struct wal_voters voters = {.count = 4, .list = {{0, 1, 1}, {1, 1, 2}, {2, 2, 3}, {3, 1, 4}}};
    for (uint32_t i = 0; i < 24; i++) {
        append(wal, i);
        if (i == 11)
            wal_append_bound(wal, POSITION_OLD_END);
        if (i % 8 == 6) {
            voters.count--;
            wal_append_config(wal, &voters);
        }
        if (i % 6 == 3) /* in one batch, and across several */
            wal_append_cut(wal, wal_last_idx(wal) - i / 6, 1);
        if (i == 12)
            wal_commit(wal, 5);
        if (i % 5 == 4) {
            wal_flush(wal);
            mem_disk_settle(mem);
        }
    }
    append_deletions(wal);
    append_hold(wal);
    wal_flush(wal);
    mem_disk_settle(mem);
    struct format_salt salt = {.cluster_id = config.cluster_id, .bucket = config.bucket};
    struct wal_scan scan = {.ctx = image, .on_batch = note_batch, .on_record = note_record};
    struct wal_scan_result result;
    err = wal_scan_segment(&mem->disk, 0, &salt, &scan, &result);
    ASSERT(err == ERR_OK && result.problems == 0 && result.events > 20);
    buf_append(&image->bytes, mem_disk_bytes(mem, DATA)->ptr, result.data_end + 4096);
    wal_free(wal);
    mem_disk_free(mem);
}

/* --- signing --- */

static void sign_piece(uint32_t base, uint8_t *file, const struct piece *piece)
{
    size_t crc_at = piece->kind == SIGN_BATCH ? offsetof(struct stored_mark, crc) : 0;
    size_t from = crc_at + sizeof(uint32_t);
    store_u32(file + piece->at + crc_at,
              wal_crc(base, piece->at, file + piece->at + from, piece->len - from));
}

static void sign_front(uint32_t base, uint8_t *file)
{
    size_t crc_at = offsetof(struct segment_header, crc);
    store_u32(file + crc_at, wal_crc_struct(base, 0, file, FORMAT_BLOCK, crc_at));
    size_t slots = slot_count(config.bucket, config.bucket_count, config.partition_count);
    size_t len = sizeof(struct checkpoint) + slots * sizeof(struct partition_state);
    crc_at = offsetof(struct checkpoint, crc);
    uint8_t *checkpoint = file + FORMAT_BLOCK;
    store_u32(checkpoint + crc_at, wal_crc_struct(base, FORMAT_BLOCK, checkpoint, len, crc_at));
}

static void sign(const struct image *image, uint8_t *file, int kinds)
{
    struct format_salt salt = {.cluster_id = config.cluster_id, .bucket = config.bucket};
    uint32_t base = wal_salt_base(&salt);
    for (size_t i = 0; i < image->count; i++) {
        if (kinds & image->pieces[i].kind)
            sign_piece(base, file, &image->pieces[i]);
    }
    if (kinds & SIGN_FRONT)
        sign_front(base, file);
}

/* --- one input --- */

static void edit(struct buf *file, struct span input)
{
    for (size_t at = 0; at + 4 <= input.len;) {
        size_t offset = (load_u32(input.ptr + at) & 0xffffff) % file->len;
        size_t len = min_u64(input.ptr[at + 3], min_u64(input.len - at - 4, file->len - offset));
        memcpy(file->ptr + offset, input.ptr + at + 4, len);
        at += 4 + len;
    }
}

static void put_file(struct mem_disk *mem, struct span bytes)
{
    struct disk *disk = &mem->disk;
    struct file *file = NULL;
    enum err err = disk->ops->mkdir(disk, "segments");
    if (err == ERR_OK)
        err = disk->ops->mkdir(disk, "segments/0000000000");
    if (err == ERR_OK)
        err = disk->ops->open(disk, DATA, OPEN_CREATE, &file);
    if (err == ERR_OK)
        err = disk->ops->pwrite(disk, file, 0, bytes.ptr, bytes.len);
    ASSERT(err == ERR_OK);
    disk->ops->close(disk, file);
}

/* Behind damage a log takes votes or nothing. */
static void vote(struct mem_disk *mem, const struct wal_config *with, struct wal *wal)
{
    enum err err = wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST);
    for (int tries = 0; err == ERR_AGAIN && tries < 3; tries++) {
        mem_disk_settle(mem);
        err = wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST);
    }
    if (err != ERR_OK)
        return;
    struct wal_callbacks callbacks = {0};
    struct wal_recovery recovery;
    uint64_t term = wal_term(wal) + 1, last_idx = wal_last_idx(wal), last = wal_last_term(wal);
    wal_append_vote(wal, term, 1);
    wal_flush(wal);
    mem_disk_settle(mem);
    struct wal *again = wal_new(with, &mem->env, &callbacks);
    err = wal_open(again, &recovery);
    ASSERT(err == ERR_OK && recovery.damaged && wal_term(again) == term);
    ASSERT(wal_last_idx(again) == last_idx && wal_last_term(again) == last);
    wal_free(again);
}

/* What recovery accepts it can go on with, and finds again. */
static void recover(struct mem_disk *mem, bool replicated)
{
    struct wal_callbacks callbacks = {0};
    struct wal_config with = config;
    uint64_t last_idx = 0, chain = 0;
    with.replica_count = replicated ? 3 : 1;
    for (int round = 0; round < 2; round++) {
        struct wal_recovery recovery;
        struct wal *wal = wal_new(&with, &mem->env, &callbacks);
        enum err err = wal_open(wal, &recovery);
        bool usable = err == ERR_OK && !recovery.damaged;
        if (round > 0)
            ASSERT(usable && wal_last_idx(wal) == last_idx && wal_last_chain(wal) == chain);
        if (usable && wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST) == ERR_OK) {
            wal_append_vote(wal, wal_term(wal) + 1, 1);
            wal_append_noop(wal);
            append(wal, 7);
            wal_flush(wal);
            mem_disk_settle(mem);
        }
        if (err == ERR_OK && recovery.damaged)
            vote(mem, &with, wal);
        if (usable && wal_last_idx(wal) > wal_commit_idx(wal) && round == 0) {
            uint64_t from = wal_commit_idx(wal) + 1;
            ASSERT(replicated && wal_tail_entry(wal, from) != NULL);
            if (wal_fits(wal, WAL_CUT_BOUND, ROOM_MUST) == ERR_OK)
                wal_append_cut(wal, from, wal_term(wal));
            wal_flush(wal);
            mem_disk_settle(mem);
        }
        last_idx = wal_last_idx(wal);
        chain = wal_last_chain(wal);
        wal_free(wal);
        if (!usable)
            return;
    }
}

/* Each is written as it was read. */
static void read_deletions(struct span list)
{
    struct deletion read, again;
    struct buf written = {0};
    while (deletion_next(&list, &read)) {
        written.len = 0;
        deletion_write(&written, &read);
        struct span bytes = buf_span(&written);
        ASSERT(deletion_next(&bytes, &again) && bytes.len == 0);
        ASSERT(span_equal(again.stream, read.stream) && span_equal(again.versions, read.versions));
        ASSERT(again.first == read.first && again.erased_below == read.erased_below);
        ASSERT(read.first == 0 || deletion_takes(&read, read.first - 1));
    }
    ASSERT(list.len == 0);
    buf_release(&written);
}

/* What can be read can be emptied, and keeps its head. */
static void read_event(struct span bytes)
{
    struct event_read event, emptied;
    struct buf scratch = {0};
    if (!event_read(bytes, &event))
        return;
    ASSERT(event.view.more == 0 || event_has_more(bytes));
    read_deletions(event.view.deletes);
    uint8_t *room = calloc(1, event.len + EVENT_BYTES_BOUND);
    ASSERT(room != NULL);
    size_t len = event_write_emptied(room, &event, bytes.len);
    ASSERT(event_read(span_of(room, len), &emptied) && emptied.len == len);
    const struct event_view *before = &event.view, *after = &emptied.view;
    ASSERT((after->more & MORE_EMPTIED) != 0 && emptied.chain == bytes.len && emptied.raw_len == 0);
    ASSERT(uuid_equal(&after->event_id, &before->event_id) && after->version == before->version);
    ASSERT(after->position == before->position && after->events_in_all == before->events_in_all);
    ASSERT(after->first_before == before->first_before && after->first == before->first);
    ASSERT((before->tags.len > 0) == ((before->more & MORE_TAGS) != 0) && after->tags.len == 0);
    ASSERT(span_equal(after->deletes, before->deletes) && span_equal(emptied.acks, event.acks));
    enum err err = event_complete(&event, &scratch);
    ASSERT(err == ERR_OK || err == ERR_CORRUPT);
    buf_release(&scratch);
    free(room);
}

/* The same for a prepare. */
static void read_prepare(struct span bytes)
{
    struct prepare whole, emptied;
    struct settled settled;
    struct buf out = {0};
    uint64_t chain = 0;
    if (settled_read(bytes, &settled) || !prepare_read(bytes, &whole, NULL))
        return;
    prepare_write_emptied(&out, &whole, 1, bytes.len);
    ASSERT(prepare_read(buf_span(&out), &emptied, &chain) && emptied.emptied && chain == bytes.len);
    ASSERT(uuid_equal(&emptied.transaction_id, &whole.transaction_id) && emptied.keys.len == 0);
    ASSERT(emptied.position == whole.position && emptied.deadline == whole.deadline);
    buf_release(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static struct image image;
    if (image.count == 0)
        image_make(&image);
    if (len < 1)
        return 0;
    if (bytes[0] == ONE_EVENT) {
        read_event(span_of(bytes + 1, len - 1));
        read_prepare(span_of(bytes + 1, len - 1));
        return 0;
    }
    struct buf file = {0};
    buf_append_span(&file, buf_span(&image.bytes));
    edit(&file, span_of(bytes + 1, len - 1));
    sign(&image, file.ptr, bytes[0]);

    struct mem_disk *mem = mem_disk_new();
    put_file(mem, buf_span(&file));
    struct format_salt salt = {.cluster_id = config.cluster_id, .bucket = config.bucket};
    struct wal_scan scan = {0};
    struct wal_scan_result result;
    enum err err = wal_scan_segment(&mem->disk, 0, &salt, &scan, &result);
    ASSERT(err == ERR_OK || err == ERR_CORRUPT);
    recover(mem, (bytes[0] & REPLICATED) != 0);
    mem_disk_free(mem);
    buf_release(&file);
    return 0;
}
