/* Times the reads of jobs. While a read, a prefetch or the opening of an existing file lasts, its
 * start time is in a slot of an atomic array, where 0 marks a free slot. The oldest of these times
 * tells how long the disk has kept a single read waiting. */
#include "bucketd/core/timed_disk.h"

#include <stdatomic.h>

static const struct disk_ops timed_ops;

void timed_disk_init(struct timed_disk *timed, struct env *env)
{
    *timed = (struct timed_disk){.disk = {.ops = &timed_ops}, .env = env};
}

uint64_t timed_disk_reading_ns(const struct timed_disk *timed, uint64_t now_ns)
{
    uint64_t oldest_ns = now_ns;
    for (uint32_t i = 0; i < TIMED_READS_MAX; i++) {
        const uint64_t began_ns = atomic_load_explicit(&timed->began_ns[i], memory_order_relaxed);
        if (began_ns != 0)
            oldest_ns = min_u64(oldest_ns, began_ns);
    }
    return oldest_ns;
}

static struct disk *real(struct disk *disk)
{
    return ((struct timed_disk *)disk)->env->disk;
}

/* Takes a slot for a read, and returns it. If all are taken, it returns TIMED_READS_MAX, and the
 * read isn't timed: enough others are. */
static uint32_t begin_read(struct disk *disk)
{
    struct timed_disk *timed = (struct timed_disk *)disk;
    const uint64_t now_ns = timed->env->ops->now_ns(timed->env);
    uint32_t slot = 0;
    for (; slot < TIMED_READS_MAX; slot++) {
        uint64_t unused = 0;
        if (atomic_compare_exchange_strong(&timed->began_ns[slot], &unused, now_ns))
            break;
    }
    return slot;
}

static void end_read(struct disk *disk, uint32_t slot)
{
    if (slot < TIMED_READS_MAX)
        atomic_store(&((struct timed_disk *)disk)->began_ns[slot], 0);
}

/* --- what may wait for a read --- */

static enum err timed_open(struct disk *disk, const char *path, enum open_mode mode,
                           struct file **ret_file)
{
    const uint32_t slot = mode != OPEN_CREATE ? begin_read(disk) : TIMED_READS_MAX;
    const enum err err = real(disk)->ops->open(real(disk), path, mode, ret_file);
    end_read(disk, slot);
    return err;
}

static enum err timed_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                            size_t len, size_t *ret_len)
{
    const uint32_t slot = begin_read(disk);
    const enum err err = real(disk)->ops->pread(real(disk), file, offset, to, len, ret_len);
    end_read(disk, slot);
    return err;
}

static void timed_prefetch(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    const uint32_t slot = begin_read(disk);
    real(disk)->ops->prefetch(real(disk), file, offset, len);
    end_read(disk, slot);
}

/* --- the others --- */

static void pass_close(struct disk *disk, struct file *file)
{
    real(disk)->ops->close(real(disk), file);
}

static bool pass_opens_at_once(struct disk *disk, const char *path)
{
    return real(disk)->ops->opens_at_once(real(disk), path);
}

static size_t pass_pread_cached(struct disk *disk, struct file *file, uint64_t offset, void *to,
                                size_t len)
{
    return real(disk)->ops->pread_cached(real(disk), file, offset, to, len);
}

static enum err pass_pwrite(struct disk *disk, struct file *file, uint64_t offset, const void *from,
                            size_t len)
{
    return real(disk)->ops->pwrite(real(disk), file, offset, from, len);
}

static enum err pass_sync(struct disk *disk, struct file *file)
{
    return real(disk)->ops->sync(real(disk), file);
}

static enum err pass_pwrite_sync(struct disk *disk, struct file *file, uint64_t offset,
                                 const void *from, size_t len, uint64_t zeros_end)
{
    return real(disk)->ops->pwrite_sync(real(disk), file, offset, from, len, zeros_end);
}

static enum err pass_allocate(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    return real(disk)->ops->allocate(real(disk), file, offset, len);
}

static enum err pass_size(struct disk *disk, struct file *file, uint64_t *ret_size)
{
    return real(disk)->ops->size(real(disk), file, ret_size);
}

static enum err pass_truncate(struct disk *disk, struct file *file, uint64_t size)
{
    return real(disk)->ops->truncate(real(disk), file, size);
}

static uint64_t pass_room(struct disk *disk)
{
    return real(disk)->ops->room(real(disk));
}

static uint64_t pass_inodes(struct disk *disk)
{
    return real(disk)->ops->inodes(real(disk));
}

static uint8_t *pass_reserve(struct disk *disk, size_t len)
{
    return real(disk)->ops->reserve(real(disk), len);
}

static void pass_unreserve(struct disk *disk, uint8_t *memory, size_t len)
{
    real(disk)->ops->unreserve(real(disk), memory, len);
}

static enum err pass_rename(struct disk *disk, const char *from, const char *to)
{
    return real(disk)->ops->rename(real(disk), from, to);
}

static enum err pass_unlink(struct disk *disk, const char *path)
{
    return real(disk)->ops->unlink(real(disk), path);
}

static enum err pass_mkdir(struct disk *disk, const char *path)
{
    return real(disk)->ops->mkdir(real(disk), path);
}

static enum err pass_sync_dir(struct disk *disk, const char *path)
{
    return real(disk)->ops->sync_dir(real(disk), path);
}

static enum err pass_list(struct disk *disk, const char *path,
                          void (*each)(void *ctx, const char *name), void *ctx)
{
    return real(disk)->ops->list(real(disk), path, each, ctx);
}

static const struct disk_ops timed_ops = {
    .open = timed_open,
    .close = pass_close,
    .pread = timed_pread,
    .opens_at_once = pass_opens_at_once,
    .pread_cached = pass_pread_cached,
    .prefetch = timed_prefetch,
    .pwrite = pass_pwrite,
    .sync = pass_sync,
    .pwrite_sync = pass_pwrite_sync,
    .allocate = pass_allocate,
    .size = pass_size,
    .truncate = pass_truncate,
    .room = pass_room,
    .inodes = pass_inodes,
    .reserve = pass_reserve,
    .unreserve = pass_unreserve,
    .rename = pass_rename,
    .unlink = pass_unlink,
    .mkdir = pass_mkdir,
    .sync_dir = pass_sync_dir,
    .list = pass_list,
};
_Static_assert(sizeof timed_ops == 21 * sizeof timed_ops.open, "each operation is passed on");
