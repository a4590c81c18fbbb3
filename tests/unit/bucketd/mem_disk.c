/* A disk and an environment in memory: see mem_disk.h. */
#include "tests/unit/bucketd/mem_disk.h"

#include <stdio.h>
#include <stdlib.h>

#include <xxhash.h>

#include "common/assert.h"
#include "tests/unit/bucketd/mem_names.h"

struct mem_inode {
    struct buf live;    /* as the process sees it */
    struct buf durable; /* as it would be found after a power failure, up to its last zeros */
    size_t durable_len; /* with those zeros: most of a log is prepared space */
    struct buf dirty;   /* one byte for each sector of live: written since it was synced */
    bool is_dir;
    bool is_exposed;  /* a test may have damaged `live` in place */
    bool has_dropped; /* a failed sync has lost sectors that only `live` still has */
};

struct file {
    struct mem_inode *inode;
};

static const struct disk_ops mem_ops;
static const struct env_ops mem_env_ops;

static struct mem_disk *mem_of(struct disk *disk)
{
    return (struct mem_disk *)disk;
}

static size_t inode_new(struct mem_disk *mem, bool is_dir)
{
    mem->inodes = realloc(mem->inodes, (mem->inodes_count + 1) * sizeof(struct mem_inode *));
    ASSERT(mem->inodes != NULL);
    struct mem_inode *inode = calloc(1, sizeof *inode);
    ASSERT(inode != NULL);
    inode->is_dir = is_dir;
    mem->inodes[mem->inodes_count] = inode;
    return mem->inodes_count++;
}

/* --- life --- */

static void mem_log(void *ctx, enum log_level level, const char *line)
{
    struct mem_disk *mem = ctx;
    if (level == LOG_ERROR)
        snprintf(mem->last_error, sizeof mem->last_error, "%s", line);
}

struct mem_disk *mem_disk_new(void)
{
    struct mem_disk *mem = calloc(1, sizeof *mem);
    ASSERT(mem != NULL);
    mem->disk.ops = &mem_ops;
    mem->env = (struct env){.ops = &mem_env_ops, .disk = &mem->disk, .log = &mem->log};
    mem->log = (struct log){.level = LOG_INFO, .sink = mem_log, .sink_ctx = mem};
    mem->live = calloc(1, sizeof *mem->live);
    mem->durable = calloc(1, sizeof *mem->durable);
    ASSERT(mem->live != NULL && mem->durable != NULL);
    return mem;
}

void mem_disk_free(struct mem_disk *mem)
{
    for (size_t i = 0; i < mem->inodes_count; i++) {
        buf_release(&mem->inodes[i]->live);
        buf_release(&mem->inodes[i]->durable);
        buf_release(&mem->inodes[i]->dirty);
        free(mem->inodes[i]);
    }
    free(mem->inodes);
    free(mem->live->list);
    free(mem->durable->list);
    free(mem->live);
    free(mem->durable);
    free(mem->jobs);
    free(mem);
}

void mem_disk_kill(struct mem_disk *mem)
{
    mem->jobs_count = 0;
    mem->fail_at = mem->crash_at = mem->ops = 0;
    mem->crashed = mem->fatal = false;
    mem->last_error[0] = '\0';
}

static uint64_t mix(uint64_t *state)
{
    uint64_t z = *state += 0x9e3779b97f4a7c15ull;
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
    return z ^ (z >> 31);
}

/* Whether something unsynced was on the disk already. */
static bool survives(uint64_t seed, uint64_t *state)
{
    return seed != 0 && (seed == 1 || (mix(state) & 1) != 0);
}

static void inode_crash(const struct mem_inode *from, struct mem_inode *to, uint64_t seed,
                        uint64_t *state)
{
    bool size_live = survives(seed, state);
    bool keeps_damage = from->is_exposed && !from->has_dropped;
    size_t size = size_live ? from->live.len : from->durable_len;
    buf_append_zeros(&to->live, size);
    if (min_u64(size, from->durable.len) > 0)
        memcpy(to->live.ptr, from->durable.ptr, min_u64(size, from->durable.len));
    for (size_t at = 0; at < from->live.len && at < size; at += MEM_SECTOR) {
        size_t len = min_u64(min_u64(MEM_SECTOR, from->live.len - at), size - at);
        if (from->dirty.ptr[at / MEM_SECTOR] ? survives(seed, state) : keeps_damage)
            memcpy(to->live.ptr + at, from->live.ptr + at, len);
    }
}

static bool sector_is_zero(const struct buf *bytes, size_t at)
{
    static const uint8_t zeros[MEM_SECTOR];
    return memcmp(bytes->ptr + at, zeros, min_u64(MEM_SECTOR, bytes->len - at)) == 0;
}

static void inode_persist_sector(struct mem_inode *inode, size_t at)
{
    if (at >= inode->durable.len && sector_is_zero(&inode->live, at))
        return;
    size_t end = min_u64(at + MEM_SECTOR, inode->live.len);
    if (inode->durable.len < end)
        buf_append_zeros(&inode->durable, end - inode->durable.len);
    memcpy(inode->durable.ptr + at, inode->live.ptr + at, end - at);
}

static void inode_settle(struct mem_inode *inode)
{
    size_t end = inode->live.len;
    while (end > 0 && sector_is_zero(&inode->live, (end - 1) / MEM_SECTOR * MEM_SECTOR))
        end = (end - 1) / MEM_SECTOR * MEM_SECTOR;
    buf_clear(&inode->durable, SIZE_MAX);
    buf_append(&inode->durable, inode->live.ptr, end);
    inode->durable_len = inode->live.len;
    buf_clear(&inode->dirty, SIZE_MAX);
    buf_append_zeros(&inode->dirty, inode->live.len / MEM_SECTOR + 1);
}

static void names_clone(struct mem_names *to, const struct mem_names *from)
{
    for (size_t i = 0; i < from->count; i++)
        names_put(to, from->list[i].path, from->list[i].inode);
}

struct mem_disk *mem_disk_crash(const struct mem_disk *mem, uint64_t seed)
{
    struct mem_disk *after = mem_disk_new();
    uint64_t state = seed;
    after->capacity = mem->capacity;
    for (size_t i = 0; i < mem->inodes_count; i++) {
        inode_new(after, mem->inodes[i]->is_dir);
        struct mem_inode *inode = after->inodes[i];
        inode_crash(mem->inodes[i], inode, seed, &state);
        inode_settle(inode);
    }
    names_clone(after->live, mem->durable);
    if (survives(seed, &state))
        names_copy_dir(after->live, mem->live, ".");
    for (size_t i = 0; i < mem->inodes_count; i++) {
        for (size_t j = 0; mem->inodes[i]->is_dir && j < mem->live->count; j++) {
            if (mem->live->list[j].inode == i && survives(seed, &state))
                names_copy_dir(after->live, mem->live, mem->live->list[j].path);
        }
    }
    /* What lies in a directory that isn't there is not there either. */
    for (size_t i = 0; i < after->live->count;) {
        char dir[96];
        memcpy(dir, after->live->list[i].path, sizeof dir);
        char *slash = strrchr(dir, '/');
        if (slash != NULL)
            *slash = '\0';
        if (slash != NULL && names_find(after->live, dir) == NULL) {
            char path[96];
            memcpy(path, after->live->list[i].path, sizeof path);
            names_remove(after->live, path);
            i = 0;
        } else {
            i++;
        }
    }
    names_clone(after->durable, after->live);
    return after;
}

struct mem_disk *mem_disk_copy(const struct mem_disk *mem)
{
    return mem_disk_crash(mem, 1);
}

struct buf *mem_disk_bytes(struct mem_disk *mem, const char *path)
{
    const struct mem_name *name = names_find(mem->live, path);
    if (name == NULL)
        return NULL;
    mem->inodes[name->inode]->is_exposed = true;
    return &mem->inodes[name->inode]->live;
}

void mem_disk_resize(struct mem_disk *mem, const char *path, size_t size)
{
    const struct mem_name *name = names_find(mem->live, path);
    ASSERT(name != NULL);
    struct mem_inode *inode = mem->inodes[name->inode];
    if (size > inode->live.len)
        buf_append_zeros(&inode->live, size - inode->live.len);
    inode->live.len = size;
    inode_settle(inode);
}

uint64_t mem_disk_hash(const struct mem_disk *mem, const char *ending)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < mem->live->count; i++) {
        const struct mem_name *name = &mem->live->list[i];
        const struct buf *bytes = &mem->inodes[name->inode]->live;
        size_t len = strlen(name->path);
        if (len < strlen(ending) || strcmp(name->path + len - strlen(ending), ending) != 0)
            continue;
        hash = XXH3_64bits_withSeed(name->path, strlen(name->path), hash);
        hash = XXH3_64bits_withSeed(bytes->ptr, bytes->len, hash);
    }
    return hash;
}

/* --- the disk's operations --- */

/* Counts one; an error where it has to fail. The one a crash comes in still has its effect in
 * memory. */
static enum err mem_op(struct mem_disk *mem)
{
    if (mem->crashed)
        return ERR_IO;
    mem->ops++;
    if (mem->ops == mem->crash_at)
        mem->crashed = true;
    return mem->ops == mem->fail_at ? mem->fail_with : ERR_OK;
}

static size_t mem_used(const struct mem_disk *mem)
{
    size_t used = 0;
    for (size_t i = 0; i < mem->live->count; i++)
        used += mem->inodes[mem->live->list[i].inode]->live.len;
    return used;
}

static enum err mem_room(const struct mem_disk *mem, size_t more)
{
    return mem->capacity != 0 && mem_used(mem) + more > mem->capacity ? ERR_FULL : ERR_OK;
}

static enum err mem_grow(struct mem_disk *mem, struct mem_inode *inode, uint64_t size)
{
    if (size <= inode->live.len)
        return ERR_OK;
    enum err err = mem_room(mem, size - inode->live.len);
    if (err != ERR_OK)
        return err;
    buf_append_zeros(&inode->live, size - inode->live.len);
    size_t sectors = inode->live.len / MEM_SECTOR + 1;
    if (sectors > inode->dirty.len)
        buf_append_zeros(&inode->dirty, sectors - inode->dirty.len);
    return ERR_OK;
}

static uint64_t mem_free_inodes(struct disk *disk)
{
    const struct mem_disk *mem = mem_of(disk);
    return mem->names_max != 0 ? mem->names_max - min_u64(mem->names_max, mem->live->count)
                               : UINT64_MAX;
}

static enum err mem_open(struct disk *disk, const char *path, enum open_mode mode,
                         struct file **ret_file)
{
    struct mem_disk *mem = mem_of(disk);
    const struct mem_name *name = names_find(mem->live, path);
    if (mode == OPEN_CREATE) {
        enum err err = mem_op(mem);
        if (err != ERR_OK)
            return err;
        if (name != NULL)
            return ERR_EXISTS;
        if (mem_free_inodes(disk) == 0)
            return ERR_FULL;
        char dir[96];
        snprintf(dir, sizeof dir, "%s", path);
        char *slash = strrchr(dir, '/');
        ASSERT(slash != NULL);
        *slash = '\0';
        if (names_find(mem->live, dir) == NULL)
            return ERR_NOTFOUND;
        names_put(mem->live, path, inode_new(mem, false));
        name = names_find(mem->live, path);
        inode_settle(mem->inodes[name->inode]);
    }
    if (name == NULL)
        return ERR_NOTFOUND;
    if (mem->unopenable != NULL && strcmp(path, mem->unopenable) == 0)
        return ERR_IO;
    struct file *file = calloc(1, sizeof *file);
    ASSERT(file != NULL);
    file->inode = mem->inodes[name->inode];
    mem->files_open++;
    *ret_file = file;
    return ERR_OK;
}

static void mem_close(struct disk *disk, struct file *file)
{
    mem_of(disk)->files_open--;
    free(file);
}

static size_t copy_out(struct mem_disk *mem, const struct file *file, uint64_t offset, void *to,
                       size_t len)
{
    const struct buf *bytes = &file->inode->live;
    size_t got = offset >= bytes->len ? 0 : (size_t)min_u64(len, bytes->len - offset);
    if (got > 0)
        memcpy(to, bytes->ptr + offset, got);
    mem->reads.bytes += got;
    return got;
}

static enum err mem_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                          size_t len, size_t *ret_len)
{
    struct mem_disk *mem = mem_of(disk);
    mem->reads.blocking += !mem->in_job;
    *ret_len = copy_out(mem, file, offset, to, len);
    return ERR_OK;
}

static bool mem_opens_at_once(struct disk *disk, const char *path)
{
    return !mem_of(disk)->cold && mem_disk_bytes(mem_of(disk), path) != NULL;
}

static size_t mem_pread_cached(struct disk *disk, struct file *file, uint64_t offset, void *to,
                               size_t len)
{
    struct mem_disk *mem = mem_of(disk);
    return mem->cold ? 0 : copy_out(mem, file, offset, to, len);
}

static void mem_prefetch(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    (void)file;
    (void)offset;
    mem_of(disk)->reads.hinted = max_u64(mem_of(disk)->reads.hinted, len);
}

static enum err mem_pwrite(struct disk *disk, struct file *file, uint64_t offset, const void *from,
                           size_t len)
{
    struct mem_disk *mem = mem_of(disk);
    enum err err = mem_op(mem);
    if (err == ERR_OK)
        err = mem_grow(mem, file->inode, offset + len);
    if (err != ERR_OK || len == 0)
        return err;
    memcpy(file->inode->live.ptr + offset, from, len);
    for (uint64_t at = offset / MEM_SECTOR; at <= (offset + len - 1) / MEM_SECTOR; at++)
        file->inode->dirty.ptr[at] = 1;
    return ERR_OK;
}

/* The crash of a sync comes before it has synced anything. */
static enum err mem_sync(struct disk *disk, struct file *file)
{
    struct mem_disk *mem = mem_of(disk);
    struct mem_inode *inode = file->inode;
    enum err err = mem_op(mem);
    mem->sync_count++;
    if (mem->crashed)
        return ERR_IO;
    if (err != ERR_OK && mem->fail_drops) {
        memset(inode->dirty.ptr, 0, inode->dirty.len);
        inode->has_dropped = true;
    }
    if (err != ERR_OK)
        return err;
    inode->durable_len = inode->live.len;
    inode->durable.len = min_u64(inode->durable.len, inode->live.len);
    const uint8_t *first = inode->dirty.ptr;
    const uint8_t *end = first + (inode->live.len + MEM_SECTOR - 1) / MEM_SECTOR;
    for (const uint8_t *at = first; (at = memchr(at, 1, (size_t)(end - at))) != NULL; at++)
        inode_persist_sector(inode, (size_t)(at - first) * MEM_SECTOR);
    memset(inode->dirty.ptr, 0, inode->dirty.len);
    return ERR_OK;
}

static enum err mem_allocate(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    enum err err = mem_op(mem_of(disk));
    return err == ERR_OK ? mem_grow(mem_of(disk), file->inode, offset + len) : err;
}

static enum err mem_size(struct disk *disk, struct file *file, uint64_t *ret_size)
{
    (void)disk;
    *ret_size = file->inode->live.len;
    return ERR_OK;
}

static enum err mem_truncate(struct disk *disk, struct file *file, uint64_t size)
{
    enum err err = mem_op(mem_of(disk));
    if (err != ERR_OK)
        return err;
    if (size > file->inode->live.len)
        return mem_grow(mem_of(disk), file->inode, size);
    file->inode->live.len = size;
    return ERR_OK;
}

static uint64_t mem_free_bytes(struct disk *disk)
{
    const struct mem_disk *mem = (struct mem_disk *)disk;
    return mem->capacity != 0 ? mem->capacity - min_u64(mem->capacity, mem_used(mem)) : UINT64_MAX;
}

static uint8_t *mem_reserve(struct disk *disk, size_t len)
{
    (void)disk;
    uint8_t *memory = calloc(1, len);
    ASSERT(memory != NULL);
    return memory;
}

static void mem_unreserve(struct disk *disk, uint8_t *memory, size_t len)
{
    (void)disk, (void)len;
    free(memory);
}

static enum err mem_rename(struct disk *disk, const char *from, const char *to)
{
    struct mem_disk *mem = mem_of(disk);
    enum err err = mem_op(mem);
    if (err != ERR_OK)
        return err;
    if (names_find(mem->live, from) == NULL)
        return ERR_NOTFOUND;
    names_move(mem->live, from, to);
    return ERR_OK;
}

static enum err mem_unlink(struct disk *disk, const char *path)
{
    struct mem_disk *mem = mem_of(disk);
    enum err err = mem_op(mem);
    if (err != ERR_OK)
        return err;
    if (names_find(mem->live, path) == NULL)
        return ERR_NOTFOUND;
    for (size_t i = 0; i < mem->live->count; i++) {
        if (path_in(mem->live->list[i].path, path))
            return ERR_IO; /* not empty */
    }
    names_remove(mem->live, path);
    return ERR_OK;
}

static enum err mem_mkdir(struct disk *disk, const char *path)
{
    struct mem_disk *mem = mem_of(disk);
    enum err err = mem_op(mem);
    if (err != ERR_OK || names_find(mem->live, path) != NULL)
        return err;
    if (mem_free_inodes(disk) == 0)
        return ERR_FULL;
    names_put(mem->live, path, inode_new(mem, true));
    return ERR_OK;
}

static enum err mem_sync_dir(struct disk *disk, const char *path)
{
    struct mem_disk *mem = mem_of(disk);
    enum err err = mem_op(mem);
    if (err != ERR_OK || mem->crashed)
        return err != ERR_OK ? err : ERR_IO;
    names_copy_dir(mem->durable, mem->live, path);
    return ERR_OK;
}

static enum err mem_list(struct disk *disk, const char *path,
                         void (*each)(void *ctx, const char *name), void *ctx)
{
    struct mem_disk *mem = mem_of(disk);
    if (strcmp(path, ".") != 0 && names_find(mem->live, path) == NULL)
        return ERR_NOTFOUND;
    for (size_t i = 0; i < mem->live->count; i++) {
        const char *at = mem->live->list[i].path;
        if (path_in(at, path))
            each(ctx, strrchr(at, '/') != NULL ? strrchr(at, '/') + 1 : at);
    }
    return ERR_OK;
}

/* Both steps, also where a test has replaced them. */
static enum err mem_pwrite_sync(struct disk *disk, struct file *file, uint64_t offset,
                                const void *from, size_t len, uint64_t zeros_end)
{
    ASSERT(offset + len <= zeros_end);
    enum err err = disk->ops->pwrite(disk, file, offset, from, len);
    return err == ERR_OK ? disk->ops->sync(disk, file) : err;
}

static const struct disk_ops mem_ops = {
    .open = mem_open,
    .close = mem_close,
    .pread = mem_pread,
    .opens_at_once = mem_opens_at_once,
    .pread_cached = mem_pread_cached,
    .prefetch = mem_prefetch,
    .pwrite = mem_pwrite,
    .sync = mem_sync,
    .pwrite_sync = mem_pwrite_sync,
    .allocate = mem_allocate,
    .size = mem_size,
    .truncate = mem_truncate,
    .room = mem_free_bytes,
    .inodes = mem_free_inodes,
    .reserve = mem_reserve,
    .unreserve = mem_unreserve,
    .rename = mem_rename,
    .unlink = mem_unlink,
    .mkdir = mem_mkdir,
    .sync_dir = mem_sync_dir,
    .list = mem_list,
};

/* --- the environment --- */

bool mem_disk_run_job(struct mem_disk *mem, size_t i)
{
    if (i >= mem->jobs_count)
        return false;
    struct job *job = mem->jobs[i];
    mem->jobs_count--;
    memmove(&mem->jobs[i], &mem->jobs[i + 1], (mem->jobs_count - i) * sizeof(struct job *));
    mem->reads.jobs += job->kind == JOB_READ || job->kind == JOB_CHECK;
    mem->in_job = true;
    job->work(job, &mem->disk);
    mem->in_job = false;
    job->done(job);
    return true;
}

void mem_disk_settle(struct mem_disk *mem)
{
    while (mem_disk_run_job(mem, 0))
        continue;
}

static struct mem_disk *mem_of_env(struct env *env)
{
    return (struct mem_disk *)(void *)((uint8_t *)env - offsetof(struct mem_disk, env));
}

static uint64_t mem_now_ns(struct env *env)
{
    (void)env;
    return 0;
}

static void mem_random(struct env *env, void *to, size_t len)
{
    (void)env;
    memset(to, 7, len);
}

static void mem_submit(struct env *env, struct job *job)
{
    struct mem_disk *mem = mem_of_env(env);
    mem->jobs = realloc(mem->jobs, (mem->jobs_count + 1) * sizeof(struct job *));
    ASSERT(mem->jobs != NULL);
    mem->jobs[mem->jobs_count++] = job;
}

static struct buf *mem_outbox(struct env *env, uint32_t link)
{
    (void)env;
    (void)link;
    return NULL;
}

static void mem_fatal(struct env *env, enum err err, const char *what)
{
    struct mem_disk *mem = mem_of_env(env);
    (void)what;
    mem->fatal = true;
    mem->fatal_err = err;
}

static const struct env_ops mem_env_ops = {
    .now_ns = mem_now_ns,
    .clock_ms = mem_now_ns,
    .random = mem_random,
    .submit = mem_submit,
    .outbox = mem_outbox,
    .fatal = mem_fatal,
};
