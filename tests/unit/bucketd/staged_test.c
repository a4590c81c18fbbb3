/* Tests the recovery from a crash while a compaction swaps a segment's files. The new data and
 * index files are first *staged* as *.purged, and then renamed. The test crashes at each disk
 * operation, and recovers while one staged file can't be opened. Old and new files must never be
 * mixed.
 *
 * staged_exchange swaps in the files from REWRITE_DIR. The swap is decided once the last one is
 * staged, and staged_recover, which a start calls, completes or undoes it. The index of a corrupt
 * segment can't be rebuilt, so new data beside an old index would be lasting damage. `_i` is the
 * unopenable file. */
#include <stdio.h>

#include "bucketd/core/index/index.h"
#include "bucketd/core/repair/staged.h"
#include "tests/unit/bucketd/mem_disk.h"
#include "tests/unit/run.h"

#define SEGMENT "segments/0000000000"
#define FILES   (1U + INDEX_FILES)

enum edition { OLD = 1, NEW = 2 }; /* a file's size tells its edition */

struct path {
    char text[80];
};

static struct path path_of(const char *dir, unsigned file, const char *ending)
{
    struct path path;
    (void)snprintf(path.text, sizeof path.text, "%s/%s%s", dir,
                   file == 0 ? "data.evts" : index_file_names[file - 1], ending);
    return path;
}

static void fill(struct mem_disk *mem, const char *dir, enum edition edition)
{
    struct disk *disk = &mem->disk;
    ck_assert_int_eq(disk->ops->mkdir(disk, dir), ERR_OK);
    for (unsigned i = 0; i < FILES; i++) {
        const struct path path = path_of(dir, i, "");
        struct file *file;
        ck_assert_int_eq(disk->ops->open(disk, path.text, OPEN_CREATE, &file), ERR_OK);
        disk->ops->close(disk, file);
        mem_disk_resize(mem, path.text, edition);
    }
}

/* Asserts that the files are all old or all new. After a recovery that succeeded, none is missing
 * or staged. */
static void check_files(struct mem_disk *mem, bool is_recovered)
{
    const size_t edition = mem_disk_bytes(mem, SEGMENT "/data.evts")->len;
    for (unsigned i = 0; i < FILES; i++) {
        const struct buf *file = mem_disk_bytes(mem, path_of(SEGMENT, i, "").text);
        ck_assert(file == NULL ? !is_recovered : file->len == edition);
        ck_assert(!is_recovered ||
                  mem_disk_bytes(mem, path_of(SEGMENT, i, ".purged").text) == NULL);
    }
}

START_TEST(a_staged_file_that_cannot_be_opened_is_not_taken_for_missing)
{
    const struct path unopenable = path_of(SEGMENT, (unsigned)_i, ".purged");
    bool is_exchanged = false;
    for (uint64_t operation = 1; !is_exchanged; operation++) {
        struct mem_disk *mem = mem_disk_new();
        ck_assert_int_eq(mem->disk.ops->mkdir(&mem->disk, "segments"), ERR_OK);
        fill(mem, SEGMENT, OLD);
        fill(mem, REWRITE_DIR, NEW);
        mem->crash_at = mem->ops + operation;
        is_exchanged = staged_exchange(&mem->disk, 0, false) == ERR_OK;
        mem_disk_kill(mem);
        mem->unopenable = unopenable.text;
        check_files(mem, staged_recover(&mem->disk, 1) == ERR_OK);
        mem->unopenable = NULL;
        ck_assert_int_eq(staged_recover(&mem->disk, 1), ERR_OK);
        check_files(mem, true);
        mem_disk_free(mem);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("staged");
    tcase_add_loop_test(tcase, a_staged_file_that_cannot_be_opened_is_not_taken_for_missing, 0,
                        FILES);
    return run_case(tcase);
}
