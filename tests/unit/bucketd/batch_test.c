/* Batches: what was written is read back, and no damaged byte goes unnoticed. */
#include "bucketd/core/log/batch.h"

#include "tests/unit/bucketd/wal_support.h"

#define PATH  "segments/batches"
#define START 4096u

static const struct format_salt salt = {.cluster_id = {{7}}, .bucket = 3, .segment = 9};
static const struct wal_state before = {
    .term = 5, .voted_for = 2, .last_idx = 6, .last_term = 4, .last_chain = 77, .batch_no = 10};
static const struct wal_state behind = {.last_idx = 8, .last_term = 5, .batch_no = 11};

/* A no-op of term 5. */
static const uint8_t noop[] = {0, 0, 0, 0, 2, ENTRY_NOOP, 5};

/* A vote, two entries and a cut. */
static struct mem_disk *write_batch(void)
{
    struct mem_disk *mem = mem_disk_new();
    struct disk *disk = &mem->disk;
    struct file *file = NULL;
    struct batch batch = {0};
    uint32_t base = wal_salt_base(&salt);
    batch_begin(&batch, (struct lsn){.segment = salt.segment, .offset = START}, &before);
    batch_add_vote(&batch, base, 5, 2);
    for (int i = 0; i < 2; i++)
        batch_add_copy(&batch, base, span_of(noop, sizeof noop));
    batch_add_cut(&batch, base, 5, &(struct wal_point){.idx = 7, .term = 5, .chain = 1});
    batch_close(&batch, &behind, 6);
    ck_assert_int_eq(disk->ops->mkdir(disk, "segments"), ERR_OK);
    ck_assert_int_eq(disk->ops->open(disk, PATH, OPEN_CREATE, &file), ERR_OK);
    ck_assert_int_eq(batch_write(&batch, base, disk, file), ERR_OK);
    disk->ops->close(disk, file);
    buf_release(&batch.bytes);
    return mem;
}

/* The number of whole records; -1: it isn't a whole batch. */
static int read_batch(const uint8_t *bytes, uint64_t offset, struct batch_mark *ret_mark)
{
    static const struct {
        uint8_t kind;
        uint64_t idx; /* of the last entry behind it */
    } records[] = {{RECORD_VOTE, 6}, {ENTRY_NOOP, 7}, {ENTRY_NOOP, 8}, {RECORD_CUT, 7}};
    uint32_t base = wal_salt_base(&salt);
    if (!batch_read_mark(base, offset, bytes, ret_mark) ||
        batch_check(base, ret_mark, bytes) != NULL)
        return -1;
    struct wal_point point = ret_mark->before;
    struct wal_record record;
    int count = 0;
    for (uint64_t at = BATCH_MARK_BYTES; at < ret_mark->bytes; at += record.bytes.len) {
        ck_assert_ptr_null(
            wal_record_read(span_of(bytes + at, ret_mark->bytes - at), &point, &record));
        ck_assert_uint_eq(record.kind, records[count].kind);
        ck_assert_uint_eq(point.idx, records[count++].idx);
    }
    return count;
}

START_TEST(what_was_written_is_read_back)
{
    struct mem_disk *mem = write_batch();
    const uint8_t *bytes = mem_disk_bytes(mem, PATH)->ptr + START;
    struct batch_mark mark;
    ck_assert_int_eq(read_batch(bytes, START, &mark), 4);
    ck_assert_uint_eq(mark.number, 11);
    ck_assert_uint_eq(mark.entries, 2);
    ck_assert(mark.others && !mark.older);
    ck_assert_uint_eq(mark.before.idx, 6);
    ck_assert_uint_eq(mark.before.term, 4);
    ck_assert_uint_eq(mark.before.chain, 77);
    ck_assert_uint_eq(mark.term, 5);
    ck_assert_uint_eq(mark.voted_for, 2);
    ck_assert_uint_eq(mark.commit_hint, 6);
    ck_assert_int_eq(read_batch(bytes, START + 8, &mark), -1); /* it belongs elsewhere */
    mem_disk_free(mem);
}
END_TEST

START_TEST(no_damaged_byte_goes_unnoticed)
{
    struct mem_disk *mem = write_batch();
    struct buf *file = mem_disk_bytes(mem, PATH);
    struct batch_mark mark;
    for (size_t i = START; i < file->len; i++) {
        file->ptr[i] ^= 0x10;
        ck_assert_int_eq(read_batch(file->ptr + START, START, &mark), -1);
        file->ptr[i] ^= 0x10;
    }
    ck_assert_int_eq(read_batch(file->ptr + START, START, &mark), 4);
    mem_disk_free(mem);
}
END_TEST

/* A record of a term alone. Only a no-op is valid so, and kinds whose bodies are checked later. */
START_TEST(kinds_keep_their_bytes)
{
    static const char *const names[] = {[1] = "noop", "configuration", [5] = "groups", "bound",
                                        "prepare",    "settled",       "step"};
    for (uint8_t kind = 0; kind < ENTRY_TX; kind++) {
        const uint8_t bytes[] = {0, 0, 0, 0, 2, kind, 5};
        const bool is_known = kind >= 1 && kind <= 9;
        struct wal_record record;
        const char *what =
            wal_record_read(span_of(bytes, sizeof bytes), &(struct wal_point){0}, &record);
        const char *wrong = is_known ? "record" : "record kind of a later version";
        ck_assert_pstr_eq(what, kind == 1 || kind == 2 || kind == 5 ? NULL : wrong);
        ck_assert_str_eq(entry_traits(kind).name, is_known && names[kind] ? names[kind] : "");
    }
}
END_TEST

int main(void)
{
    const TTest *const all[] = {what_was_written_is_read_back, no_damaged_byte_goes_unnoticed,
                                kinds_keep_their_bytes};
    return run_tests("batch", all, sizeof all / sizeof all[0]);
}
