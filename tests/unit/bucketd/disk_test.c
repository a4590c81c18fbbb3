/* Tests the durable writes of the real disk layer, on real files. Whether a write is direct
 * (O_DIRECT) or goes through the page cache, every reader sees its bytes once it has returned.
 * Meanwhile other threads read the same file, and preallocate zeros at its end. `model` has the
 * expected content.
 *
 * pwrite_sync is the durable write. Its last argument says where the preallocated zeros end. It can
 * be direct only if the write is small, and the zeros fill up its last block. */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "bucketd/disk_direct.h"
#include "bucketd/disk_posix.h"
#include "common/assert.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define FILE_BYTES (16u << 20)
#define STEP_BYTES (3u << 20) /* more than a large page */
#define WRITES     3000u
#define READERS    2u

static const struct log quiet = {.level = LOG_ERROR, .proc = "disk"};

/* A file that grows as a log does: writes replace zeros, and another thread adds new zeros. */
struct growing {
    struct disk *disk;
    struct file *file, *space;
    char dir[64], path[96];
    uint8_t *model;
    atomic_ulong end, zeroed, wanted; /* ends of the data, the zeros, and the next write */
    atomic_bool over;
};

static void open_growing(struct growing *growing, const char *folder)
{
    *growing = (struct growing){.model = calloc(1, FILE_BYTES)};
    ck_assert_ptr_nonnull(growing->model);
    snprintf(growing->dir, sizeof growing->dir, "%s/sierradb-disk-XXXXXX", folder);
    ck_assert_ptr_nonnull(mkdtemp(growing->dir));
    snprintf(growing->path, sizeof growing->path, "%s/log", growing->dir);
    growing->disk = disk_posix_open(growing->dir, &quiet);
    ck_assert_ptr_nonnull(growing->disk);
    const struct disk_ops *ops = growing->disk->ops;
    ck_assert_int_eq(ops->open(growing->disk, "log", OPEN_CREATE, &growing->space), ERR_OK);
    ck_assert_int_eq(ops->open(growing->disk, "log", OPEN_WRITE, &growing->file), ERR_OK);
}

static void close_growing(struct growing *growing)
{
    const struct disk_ops *ops = growing->disk->ops;
    ops->close(growing->disk, growing->file);
    ops->close(growing->disk, growing->space);
    ck_assert_int_eq(ops->unlink(growing->disk, "log"), ERR_OK);
    disk_posix_close(growing->disk);
    ck_assert_int_eq(rmdir(growing->dir), 0);
    free(growing->model);
}

/* Preallocates as bucketd/core/log/space.c does. The steps end anywhere in a block. */
static void add_zeros(struct growing *growing, uint64_t step)
{
    static const uint8_t zeros[256u << 10];
    const struct disk_ops *ops = growing->disk->ops;
    uint64_t from = growing->zeroed, to = min_u64(from + step + 1234, FILE_BYTES);
    ASSERT(ops->allocate(growing->disk, growing->space, from, to - from) == ERR_OK);
    for (uint64_t at = from; at < to; at += sizeof zeros) {
        size_t len = min_u64(sizeof zeros, to - at);
        ASSERT(ops->pwrite(growing->disk, growing->space, at, zeros, len) == ERR_OK &&
               ops->sync(growing->disk, growing->space) == ERR_OK);
    }
    growing->zeroed = to;
}

static void *prepare_space(void *ctx)
{
    struct growing *growing = ctx;
    struct prng prng = {4};
    while (!growing->over && growing->zeroed < FILE_BYTES) {
        uint64_t ahead = prng_below(&prng, 2) * STEP_BYTES; /* 0: wait until a write lacks space */
        while (!growing->over && growing->zeroed >= growing->wanted + ahead)
            usleep(100);
        add_zeros(growing, prng_below(&prng, STEP_BYTES));
    }
    return NULL;
}

/* Whatever was written when a read begins must be seen: by read, and in memory that is mapped. */
static void *read_all_the_time(void *ctx)
{
    struct growing *growing = ctx;
    struct prng prng = {(uint64_t)(uintptr_t)&prng};
    uint8_t *bytes = malloc(64u << 10);
    int fd = open(growing->path, O_RDONLY);
    ASSERT(bytes != NULL && fd >= 0);
    const uint8_t *mapped = mmap(NULL, FILE_BYTES, PROT_READ, MAP_SHARED, fd, 0);
    ASSERT(mapped != MAP_FAILED);
    while (!growing->over) {
        uint64_t end = growing->end, from = end - min_u64(end, prng_below(&prng, 64u << 10));
        ASSERT(pread(fd, bytes, end - from, (off_t)from) == (ssize_t)(end - from));
        ASSERT(memcmp(bytes, growing->model + from, end - from) == 0);
        ASSERT(memcmp(mapped + from, growing->model + from, end - from) == 0);
    }
    munmap((void *)(uintptr_t)mapped, FILE_BYTES);
    close(fd);
    free(bytes);
    return NULL;
}

static size_t some_len(struct prng *prng)
{
    static const uint32_t below[] = {100, 600, 600, 600, 9000, 70000, 300000};
    uint64_t kind = prng_below(prng, 40);
    return 1 + prng_below(prng, below[kind < 7 ? kind : 1]);
}

static void write_some(struct growing *growing, struct prng *prng)
{
    const struct disk_ops *ops = growing->disk->ops;
    uint64_t end = growing->end;
    size_t len = some_len(prng);
    len = min_u64(len, FILE_BYTES - end);
    growing->wanted = end + len;
    while (growing->zeroed < end + len)
        usleep(100);
    for (size_t i = 0; i < len; i++)
        growing->model[end + i] = (uint8_t)(1 + prng_below(prng, 255));
    ck_assert_int_eq(ops->pwrite_sync(growing->disk, growing->file, end, growing->model + end, len,
                                      growing->zeroed),
                     ERR_OK);
    growing->end = end + len;
}

/* Compares the model with the disk's content, after dropping the file from the page cache. */
static void expect_on_disk(struct growing *growing)
{
    uint8_t *bytes = malloc(FILE_BYTES);
    int fd = open(growing->path, O_RDONLY);
    ck_assert(bytes != NULL && fd >= 0);
    ck_assert_int_eq(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED), 0);
    ssize_t got = pread(fd, bytes, FILE_BYTES, 0);
    ck_assert_int_eq(got, (ssize_t)growing->zeroed);
    ck_assert_int_eq(memcmp(bytes, growing->model, (size_t)got), 0);
    close(fd);
    free(bytes);
}

static void grow_in(const char *folder)
{
    struct growing growing;
    struct prng prng = {1};
    pthread_t threads[1 + READERS];
    open_growing(&growing, folder);
    add_zeros(&growing, STEP_BYTES);
    ck_assert_int_eq(pthread_create(&threads[0], NULL, prepare_space, &growing), 0);
    for (unsigned i = 0; i < READERS; i++)
        ck_assert_int_eq(pthread_create(&threads[1 + i], NULL, read_all_the_time, &growing), 0);
    for (unsigned i = 0; i < WRITES / test_stride() && growing.end < FILE_BYTES; i++)
        write_some(&growing, &prng);
    growing.over = true;
    for (unsigned i = 0; i < 1 + READERS; i++)
        ck_assert_int_eq(pthread_join(threads[i], NULL), 0);
    expect_on_disk(&growing);
    close_growing(&growing);
}

START_TEST(what_is_written_is_seen_at_once_while_others_read_and_prepare_space)
{
    grow_in("/tmp");
}
END_TEST

START_TEST(a_file_system_without_direct_writes_does_the_same)
{
    if (access("/dev/shm", W_OK) == 0)
        grow_in("/dev/shm");
}
END_TEST

/* A segment ends like this: its footer shares a block with the last batch, and the file is
 * truncated there. */
START_TEST(other_writes_with_the_same_handle_go_in_between)
{
    struct growing growing;
    struct prng prng = {2};
    open_growing(&growing, "/tmp");
    const struct disk_ops *ops = growing.disk->ops;
    while (growing.zeroed < 2 * STEP_BYTES)
        add_zeros(&growing, STEP_BYTES);
    for (unsigned i = 0; i < 60; i++) {
        write_some(&growing, &prng);
        uint64_t end = growing.end;
        uint8_t bytes[300];
        size_t got;
        memset(bytes, (int)i + 1, sizeof bytes);
        if (i % 3 == 0) {
            memcpy(growing.model + end, bytes, sizeof bytes);
            ck_assert_int_eq(ops->pwrite(growing.disk, growing.file, end, bytes, sizeof bytes),
                             ERR_OK);
            growing.end = end + sizeof bytes;
        } else if (i % 3 == 1) {
            size_t len = min_u64(end, sizeof bytes);
            ck_assert_int_eq(ops->pread(growing.disk, growing.file, end - len, bytes, len, &got),
                             ERR_OK);
            ck_assert(got == len && memcmp(bytes, growing.model + end - len, len) == 0);
        }
    }
    ck_assert_int_eq(ops->truncate(growing.disk, growing.file, growing.end), ERR_OK);
    ck_assert_int_eq(ops->sync(growing.disk, growing.file), ERR_OK);
    growing.zeroed = growing.end;
    expect_on_disk(&growing);
    close_growing(&growing);
}
END_TEST

/* A limit on the file's size stands for a full disk. The same bytes are written later. */
START_TEST(a_write_without_room_fails_and_can_be_repeated)
{
    struct growing growing;
    struct prng prng = {3};
    struct rlimit limit, small;
    ck_assert(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    open_growing(&growing, "/tmp");
    const struct disk_ops *ops = growing.disk->ops;
    add_zeros(&growing, STEP_BYTES);
    write_some(&growing, &prng);
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &limit), 0);
    small = limit;
    for (unsigned i = 0; i < 20; i++) {
        uint64_t end = growing.end;
        uint8_t bytes[9000];
        memset(bytes, (int)i + 1, sizeof bytes);
        memcpy(growing.model + end, bytes, sizeof bytes);
        small.rlim_cur = (end + i * 450) / 512 * 512;
        ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &small), 0);
        enum err err =
            ops->pwrite_sync(growing.disk, growing.file, end, bytes, sizeof bytes, growing.zeroed);
        ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &limit), 0);
        ck_assert_int_eq(err, ERR_FULL);
        ck_assert_int_eq(
            ops->pwrite_sync(growing.disk, growing.file, end, bytes, sizeof bytes, growing.zeroed),
            ERR_OK);
        growing.end = end + sizeof bytes;
    }
    expect_on_disk(&growing);
    close_growing(&growing);
}
END_TEST

/* This test shows that the direct path is taken where it is possible. Otherwise the tests above
 * would show nothing of direct writes. */
START_TEST(only_whole_blocks_of_zeros_are_written_past_the_page_cache)
{
    char path[] = "/tmp/sierradb-direct-XXXXXX";
    struct direct direct = {0};
    int fd = mkstemp(path);
    ck_assert(fd >= 0 && unlink(path) == 0 && ftruncate(fd, FILE_BYTES) == 0);
    /* The arguments are the offset, the length and the end of the zeros. The block ends at 8192,
     * and 1 MiB is too large. `refused` means that the file system has no O_DIRECT. */
    ck_assert(!direct_begin(&direct, fd, 5000, 300, 8191));
    ck_assert(!direct_begin(&direct, fd, 5000, 1u << 20, FILE_BYTES));
    if (direct_begin(&direct, fd, 5000, 300, 8192)) {
        ck_assert((fcntl(fd, F_GETFL) & O_DIRECT) != 0);
        ck_assert(direct_write(&direct, fd, 5000, path, sizeof path));
        direct_end(&direct, fd);
        ck_assert_int_eq(fcntl(fd, F_GETFL) & O_DIRECT, 0);
        char bytes[sizeof path];
        ck_assert_int_eq(pread(fd, bytes, sizeof bytes, 5000), sizeof bytes);
        ck_assert_int_eq(memcmp(bytes, path, sizeof path), 0);
    } else {
        ck_assert(direct.refused);
    }
    direct_release(&direct);
    close(fd);
}
END_TEST

int main(void)
{
    TCase *all = tcase_create("disk");
    tcase_set_timeout(all, 120);
    tcase_add_test(all, what_is_written_is_seen_at_once_while_others_read_and_prepare_space);
    tcase_add_test(all, a_file_system_without_direct_writes_does_the_same);
    tcase_add_test(all, other_writes_with_the_same_handle_go_in_between);
    tcase_add_test(all, a_write_without_room_fails_and_can_be_repeated);
    tcase_add_test(all, only_whole_blocks_of_zeros_are_written_past_the_page_cache);
    return run_case(all);
}
