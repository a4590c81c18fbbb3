/* Tests lookup tables (which map the hashes of event ids to segments) whose checksums are right and
 * whose entries are wrong. `sierradb verify` must notice each such edit, and a bucket, the process
 * that owns the log, must survive it. An entry has 32 bits of the hash, 16 `more`, and the
 * segment's number, and a page's entries are sorted. */
#include "bucketd/core/bucket_internal.h"
#include "supervisor/files/table_files.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

enum edit { COUNT_LOWER, COUNT_HIGHER, OTHER_HASH, OTHER_SEGMENT, NO_SEGMENT, SWAPPED, EDITS };

static void count_corrupt(void *ctx, const char *name, bool is_outdated)
{
    unsigned *count = ctx;
    ck_assert_ptr_nonnull(strstr(name, TABLE_SUFFIX));
    ck_assert(!is_outdated);
    (*count)++;
}

static unsigned verify(struct bucket_run *run)
{
    unsigned count = 0;
    table_files_verify(&run->mem->disk, count_corrupt, &count);
    return count;
}

static void edit_page(struct table_page *page, enum edit edit)
{
    const struct table_entry entry = page->entries[5];
    if (edit == COUNT_LOWER)
        page->count--;
    else if (edit == COUNT_HIGHER)
        page->count = UINT32_MAX;
    else if (edit == OTHER_HASH)
        page->entries[5].more ^= 0x8000;
    else if (edit == OTHER_SEGMENT)
        page->entries[5].segment ^= 1;
    else if (edit == NO_SEGMENT)
        page->entries[5].segment = UINT16_MAX;
    if (edit == SWAPPED) {
        page->entries[5] = page->entries[6];
        page->entries[6] = entry;
    }
}

/* Appends until the log has so many segments, and lets the background work build and merge its
 * tables. */
static void fill(struct bucket_run *run, uint64_t segments)
{
    while (bucket_run_segments(run) < segments)
        (void)append(run, "a");
    let_pass(run, WITHIN_NS);
}

START_TEST(verify_notices_wrong_entries)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    fill(run, 3);
    ck_assert_uint_eq(verify(run), 0);
    const struct table_file *file = &run->bucket->ids.list[0]->file;
    struct table_page page;
    uint8_t *bytes = mem_disk_bytes(run->mem, file->path)->ptr + table_page_offset(0);
    memcpy(&page, bytes, sizeof page);
    edit_page(&page, (enum edit)_i);
    page.crc = table_page_crc(file, 0, &page);
    memcpy(bytes, &page, sizeof page);
    ck_assert_uint_eq(verify(run), 1);

    /* The next merge finds, and so repairs, the edits that make the file contradict itself. */
    fill(run, 5);
    ck_assert_uint_eq(verify(run), _i == OTHER_HASH || _i == OTHER_SEGMENT);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("table_files");
    tcase_add_loop_test(tcase, verify_notices_wrong_entries, 0, EDITS);
    return run_case(tcase);
}
