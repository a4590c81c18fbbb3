/* Each piece of work has a *wait*, its state across its attempts. A wait has *extents*, the ranges
 * of files that it needs, and goes through this cycle until an attempt ends without a miss:
 *
 *   attempt -> queue `to_start` -> job -> queue `to_resume` -> attempt
 *
 * Invariants:
 * - A wait's extents are those that were read for it, followed by its `misses` unread ones. Only
 *   the job touches them while it runs.
 * - No attempt sees bytes of a replaced file: pager_forget raises the epoch, and pager_enter drops
 *   the extents of an older one. An attempt that replaces a file itself skips that file's extents.
 * - Every work ends: after TRIPS_MAX jobs without progress, its reads block. The work itself
 *   reports progress (pager_progress), which resets `trips`.
 * - Memory is bounded: the queues stall while too many bytes are being read or wait to be sent.
 *   Work for appends, and work that holds a reply, goes first, so that it can free memory. */
#include "bucketd/core/pager/pager.h"

#include <stdlib.h>

#include "bucketd/core/pager/files.h"
#include "common/assert.h"

/* The limit for bytes that are being read or wait to be used, unless one job alone has more. Then
 * the limit for replies that are held or unsent, beyond which no job starts and no work resumes. */
#define READING_BYTES_MAX (8ull << 20)
#define REPLY_BYTES_MAX   (8ull << 20)
/* The limits for one attempt's misses. Its first miss is always read. */
#define MISSES_MAX       128u
#define MISSED_BYTES_MAX (1u << 20)
/* A cold lookup takes about ten round trips. Without this limit, work that needs more bytes at once
 * than the pager keeps for it would never end. */
#define TRIPS_MAX 16u
#define KEPT_MAX  (2 * MISSES_MAX)
/* An attempt copies at most this much from the page cache for a scan. Then a job takes over, and
 * other work gets its turn. */
#define COPIED_BYTES_MAX (4u << 20)
/* Asking for a closed file's size reads this much of it: its header. */
#define HEADER_BYTES 4096u

struct extent {
    char path[PAGED_PATH_MAX];
    uint64_t hash; /* the hash of the path */
    uint64_t from, to;
    bool sequential;
    bool hint; /* The range is only brought into the page cache. */
    bool used; /* The current attempt has used it, so the next one may need it again. */
    struct paged_file *lender; /* the owner of the job's handle; NULL if the job opens the file */

    struct buf bytes;
    enum err err;
    bool opened;         /* If false, `err` is the error of opening. */
    struct file *handle; /* NULL if an earlier extent has the file's handle, or the pager took it */
    uint64_t size;
    bool is_stale; /* An attempt has replaced the file since. */
};

/* The extents that a wait keeps for its next attempt. */
enum kept_extents {
    KEEP_NONE,
    KEEP_USED,   /* The same work is attempted again. Its misses stay too. */
    KEEP_UNUSED, /* Other work follows. */
};

static const struct disk_ops paged_ops;

static bool blocks(const struct pager *pager);
static enum err read_now(struct pager *pager, struct paged_file *file,
                         const struct page_request *request, struct buf *scratch);
static struct extent *find_extent(const struct pager *pager, const struct paged_file *file,
                                  uint64_t offset, uint64_t len);
static bool is_missed(const struct pager_wait *wait, const struct extent *extent);
static void add_miss(struct pager *pager, const struct paged_file *file,
                     const struct page_request *request);
static void drop_extents(struct pager_wait *wait, enum kept_extents keep);
static void drop_handle(struct pager *pager, struct extent *extent);
static void start_jobs(struct pager *pager);
static void start_job(struct pager *pager, struct pager_wait *wait);
static bool goes_first(const struct pager_wait *wait);
static bool may_reply(const struct pager *pager, const struct pager_wait *wait);
static void job_work(struct job *job, struct disk *disk);
static void job_done(struct job *job);

static struct extent *extents_end(const struct pager_wait *wait)
{
    return BUF_ITEMS(struct extent, &wait->extents) + BUF_COUNT(struct extent, &wait->extents);
}

/* Two thirds of the files stay open, and the jobs share the rest. */
void pager_init(struct pager *pager, struct env *env, struct cache *cache, uint64_t files,
                uint64_t jobs)
{
    const uint64_t most = files != 0 ? files : UINT32_MAX;
    const uint32_t kept = files_room(most / 3 * 2);
    const uint64_t of_job = (most - min_u64(kept, most)) / max_u64(jobs, 1);
    *pager = (struct pager){.disk = {.ops = &paged_ops},
                            .env = env,
                            .cache = cache,
                            .files_max = kept,
                            .misses_max = (uint32_t)max_u64(min_u64(of_job, MISSES_MAX), 1)};
    STAILQ_INIT(&pager->to_start);
    STAILQ_INIT(&pager->to_resume);
}

void pager_release(struct pager *pager)
{
    files_close(pager, "");
    free(pager->files);
    buf_release(&pager->scratch);
}

void pager_wait_release(struct pager_wait *wait)
{
    drop_extents(wait, KEEP_NONE);
    buf_release(&wait->extents);
}

/* --- attempts --- */

bool pager_admit(struct pager *pager, struct pager_wait *wait)
{
    if (pager->held_bytes <= REPLY_BYTES_MAX)
        return true;
    ASSERT(!wait->pending && wait->held_bytes == 0);
    wait->pending = true;
    pager->pending++;
    STAILQ_INSERT_TAIL(&pager->to_resume, wait, in_queue);
    return false;
}

void pager_enter(struct pager *pager, struct pager_wait *wait)
{
    ASSERT(pager->attempt == NULL && !wait->pending);
    pager->attempt = wait;
    pager->copied_bytes = 0;
    if (wait->extents.len > 0 && wait->epoch != pager->epoch)
        drop_extents(wait, KEEP_NONE);
}

void pager_leave(struct pager *pager, bool waits)
{
    struct pager_wait *wait = pager->attempt;
    pager->attempt = NULL;
    if (wait->extents.len > 0)
        drop_extents(wait, waits ? KEEP_USED : wait->has_followers ? KEEP_UNUSED : KEEP_NONE);
    wait->trips = waits ? wait->trips + 1 : 0;
    wait->found = waits ? wait->found : 0;
    if (!waits)
        return;
    ASSERT(wait->misses > 0);
    wait->pending = true;
    pager->pending++;
    pager->held_bytes += wait->held_bytes;
    if (goes_first(wait))
        start_job(pager, wait);
    else
        STAILQ_INSERT_TAIL(&pager->to_start, wait, in_queue);
    start_jobs(pager);
}

uint32_t pager_begin_repeated(struct pager *pager)
{
    if (pager->attempt == NULL)
        return 0;
    pager->attempt->trips_before = pager->attempt->trips;
    return pager->attempt->trips;
}

void pager_end_repeated(struct pager *pager)
{
    if (pager->attempt == NULL)
        return;
    pager->attempt->trips = pager->attempt->trips_before;
    pager->attempt->trips_before = 0;
}

bool pager_is_full(const struct pager *pager)
{
    const struct pager_wait *wait = pager->attempt;
    return wait->misses >= pager->misses_max || wait->missed_bytes >= MISSED_BYTES_MAX;
}

enum err pager_read(struct pager *pager, const struct page_request *request, struct buf *scratch,
                    struct page_view *ret_view)
{
    struct paged_file *file = files_find(pager, request->path, request->sequential);
    struct extent *extent = find_extent(pager, file, request->offset, request->len);
    if (extent != NULL) {
        if (is_missed(pager->attempt, extent))
            return ERR_AGAIN;
        if (extent->err == ERR_OK)
            *ret_view = (struct page_view){extent->from, buf_span(&extent->bytes)};
        return extent->err;
    }
    const enum err err = read_now(pager, file, request, scratch);
    if (err == ERR_OK)
        *ret_view = (struct page_view){request->from, buf_span(scratch)};
    else if (err == ERR_AGAIN)
        add_miss(pager, file, request);
    return err;
}

void pager_prefetch(struct pager *pager, const struct page_request *request)
{
    const struct paged_file *file = files_find(pager, request->path, request->sequential);
    if (find_extent(pager, file, request->offset, request->len) == NULL)
        add_miss(pager, file, request);
}

/* The current attempt's extents can't be dropped yet, since it may still have views of them. */
void pager_forget(struct pager *pager, const char *prefix)
{
    const struct pager_wait *wait = pager->attempt;
    files_close(pager, prefix);
    pager->epoch++;
    if (wait == NULL || wait->extents.len == 0)
        return;
    for (struct extent *at = BUF_ITEMS(struct extent, &wait->extents); at < extents_end(wait); at++)
        at->is_stale |= !is_missed(wait, at) && strncmp(at->path, prefix, strlen(prefix)) == 0;
}

static bool blocks(const struct pager *pager)
{
    const struct pager_wait *wait = pager->attempt;
    return wait == NULL || wait->trips >= TRIPS_MAX || wait->trips_before >= TRIPS_MAX;
}

/* Opens the file unless it is open. Returns ERR_AGAIN if its directory may have to come from the
 * disk. */
static enum err open_now(struct pager *pager, struct paged_file *file)
{
    struct disk *disk = pager->env->disk;
    if (file->handle != NULL)
        return ERR_OK;
    if (!blocks(pager) && !disk->ops->opens_at_once(disk, file->path))
        return ERR_AGAIN;
    return files_open(disk, file->path, file->sequential, &file->handle, &file->size);
}

static enum err read_now(struct pager *pager, struct paged_file *file,
                         const struct page_request *request, struct buf *scratch)
{
    struct disk *disk = pager->env->disk;
    const size_t len = request->to - request->from;
    scratch->len = 0;
    pager->copied_bytes += request->sequential ? len : 0;
    if (request->sequential && pager->copied_bytes > COPIED_BYTES_MAX && !blocks(pager))
        return ERR_AGAIN;
    const enum err err = open_now(pager, file);
    if (err != ERR_OK)
        return err;
    uint8_t *to = buf_reserve(scratch, len);
    if (blocks(pager))
        return disk->ops->pread(disk, file->handle, request->from, to, len, &scratch->len);
    scratch->len = disk->ops->pread_cached(disk, file->handle, request->from, to, len);
    return request->from + scratch->len >= request->offset + request->len ? ERR_OK : ERR_AGAIN;
}

/* Returns the attempt's extent, read or missed, that covers these bytes or tells that the file
 * can't be opened. Returns NULL if there is none. */
static struct extent *find_extent(const struct pager *pager, const struct paged_file *file,
                                  uint64_t offset, uint64_t len)
{
    const struct pager_wait *wait = pager->attempt;
    if (wait == NULL || wait->extents.len == 0)
        return NULL;
    for (struct extent *at = BUF_ITEMS(struct extent, &wait->extents); at < extents_end(wait);
         at++) {
        const bool covers = offset >= at->from && offset + len <= at->to && !at->hint;
        if (at->hash == file->hash && (covers || (at->err != ERR_OK && !at->opened)) &&
            !at->is_stale && strcmp(at->path, file->path) == 0) {
            at->used = true;
            return at;
        }
    }
    return NULL;
}

static bool is_missed(const struct pager_wait *wait, const struct extent *extent)
{
    return extent >= extents_end(wait) - wait->misses;
}

static void add_miss(struct pager *pager, const struct paged_file *file,
                     const struct page_request *request)
{
    struct pager_wait *wait = pager->attempt;
    if (pager_is_full(pager))
        return;
    struct extent extent = {.hash = file->hash,
                            .from = request->from,
                            .to = request->to,
                            .sequential = request->sequential,
                            .hint = request->hint};
    memcpy(extent.path, file->path, sizeof extent.path);
    BUF_PUSH(struct extent, &wait->extents, extent);
    wait->pager = pager;
    wait->epoch = pager->epoch;
    wait->misses++;
    wait->missed_bytes += extent.to - extent.from;
}

/* Small extents that the next attempt is likely to need are kept, since not every file system can
 * tell what the page cache has. */
static void drop_extents(struct pager_wait *wait, enum kept_extents keep)
{
    struct extent *all = BUF_ITEMS(struct extent, &wait->extents);
    const size_t count = BUF_COUNT(struct extent, &wait->extents);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct extent *extent = &all[i];
        const bool is_needed = keep == (extent->used ? KEEP_USED : KEEP_UNUSED);
        if (is_missed(wait, extent) ? keep == KEEP_USED
                                    : is_needed && !extent->sequential && kept < KEPT_MAX) {
            extent->used = false;
            all[kept++] = *extent;
            continue;
        }
        buf_release(&extent->bytes);
        drop_handle(wait->pager, extent);
    }
    wait->extents.len = kept * sizeof *all;
    if (keep != KEEP_USED)
        wait->missed_bytes = wait->misses = 0;
}

static void drop_handle(struct pager *pager, struct extent *extent)
{
    if (extent->lender != NULL)
        files_take_back(pager, extent->lender);
    else if (extent->handle != NULL)
        pager->env->disk->ops->close(pager->env->disk, extent->handle);
    extent->lender = NULL;
    extent->handle = NULL;
}

/* --- jobs --- */

void pager_turn(struct pager *pager)
{
    struct pager_wait *wait;
    while ((wait = STAILQ_FIRST(&pager->to_resume)) != NULL && may_reply(pager, wait)) {
        STAILQ_REMOVE_HEAD(&pager->to_resume, in_queue);
        wait->pending = false;
        pager->pending--;
        pager->reading_bytes -= wait->missed_bytes;
        pager->held_bytes -= wait->held_bytes;
        wait->missed_bytes = wait->held_bytes = 0;
        if (wait->resume != NULL)
            wait->resume(wait->ctx);
    }
    start_jobs(pager);
}

static void start_jobs(struct pager *pager)
{
    struct pager_wait *wait;
    while ((wait = STAILQ_FIRST(&pager->to_start)) != NULL && may_reply(pager, wait) &&
           (pager->reading_bytes == 0 ||
            pager->reading_bytes + wait->missed_bytes <= READING_BYTES_MAX)) {
        STAILQ_REMOVE_HEAD(&pager->to_start, in_queue);
        start_job(pager, wait);
    }
}

static void start_job(struct pager *pager, struct pager_wait *wait)
{
    for (struct extent *at = extents_end(wait) - wait->misses; at < extents_end(wait); at++) {
        struct paged_file *file = files_find(pager, at->path, at->sequential);
        if (files_lend(pager, file)) {
            at->lender = file;
            at->handle = file->handle;
            at->size = file->size;
        }
    }
    pager->reading_bytes += wait->missed_bytes;
    wait->job = (struct job){
        .work = job_work, .done = job_done, .kind = wait->for_appends ? JOB_CHECK : JOB_READ};
    env_start_job(pager->env, &wait->job);
}

/* Whether the wait's job starts at once, and the wait resumes before others, which may depend on
 * it. */
static bool goes_first(const struct pager_wait *wait)
{
    return wait->for_appends || wait->held_bytes > 0;
}

/* Whether the wait's link has room for a reply. The size of the read is no guide, because the data
 * may be compressed. */
static bool may_reply(const struct pager *pager, const struct pager_wait *wait)
{
    const struct buf *out =
        wait->link == PAGER_NO_LINK ? NULL : pager->env->ops->outbox(pager->env, wait->link);
    const uint64_t held = goes_first(wait) ? 0 : pager->held_bytes;
    return held + (out != NULL ? out->len : 0) <= REPLY_BYTES_MAX;
}

/* Returns the first extent of the same file, which opens the file for all of them. */
static struct extent *opener_of(struct extent *first, const struct extent *extent)
{
    while (first->hash != extent->hash || first->sequential != extent->sequential ||
           strcmp(first->path, extent->path) != 0)
        first++;
    return first;
}

/* The disk gets all requests before the first one is waited for. */
static void job_work(struct job *job, struct disk *disk)
{
    const struct pager_wait *wait = (struct pager_wait *)job;
    struct extent *const end = extents_end(wait), *const first = end - wait->misses;
    for (struct extent *at = first; at < end; at++) {
        const struct extent *opener = opener_of(first, at);
        if (opener == at && at->lender == NULL)
            at->err = files_open(disk, at->path, at->sequential, &at->handle, &at->size);
        at->err = opener->err;
        at->size = opener->size;
        at->opened = at->err == ERR_OK;
        if (at->opened && wait->misses > 1)
            disk->ops->prefetch(disk, opener->handle, at->from, at->to - at->from);
    }
    for (struct extent *at = first; at < end; at++) {
        const size_t len = at->to - at->from;
        if (at->opened && !at->hint)
            at->err = disk->ops->pread(disk, opener_of(first, at)->handle, at->from,
                                       buf_reserve(&at->bytes, len), len, &at->bytes.len);
    }
}

static void job_done(struct job *job)
{
    struct pager_wait *wait = (struct pager_wait *)job;
    struct pager *pager = wait->pager;
    for (struct extent *at = extents_end(wait) - wait->misses; at < extents_end(wait); at++) {
        const bool is_new = at->handle != NULL && at->lender == NULL && wait->epoch == pager->epoch;
        struct paged_file *file = is_new ? files_find(pager, at->path, at->sequential) : NULL;
        if (file != NULL && file->handle == NULL) {
            file->handle = at->handle;
            file->size = at->size;
            at->handle = NULL;
        }
        drop_handle(pager, at);
    }
    wait->misses = 0;
    if (goes_first(wait))
        STAILQ_INSERT_HEAD(&pager->to_resume, wait, in_queue);
    else
        STAILQ_INSERT_TAIL(&pager->to_resume, wait, in_queue);
    pager_turn(pager);
}

/* --- the pager as a disk --- */

static enum err paged_open(struct disk *disk, const char *path, enum open_mode mode,
                           struct file **ret_file)
{
    struct pager *pager = (struct pager *)disk;
    ASSERT(mode == OPEN_READ);
    struct paged_file *file = files_find(pager, path, false);
    enum err err = open_now(pager, file);
    /* The first read opens the file, and the next attempt learns of a failure. */
    if (err == ERR_AGAIN) {
        const struct extent *failure = find_extent(pager, file, UINT64_MAX, 0);
        err = failure != NULL ? failure->err : ERR_OK;
    }
    if (err == ERR_OK)
        *ret_file = (struct file *)file;
    return err;
}

static void paged_close(struct disk *, struct file *)
{
}

static enum err paged_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                            size_t len, size_t *ret_len)
{
    struct pager *pager = (struct pager *)disk;
    const struct page_request request = {.path = ((struct paged_file *)file)->path,
                                         .offset = offset,
                                         .len = len,
                                         .from = offset,
                                         .to = offset + len};
    struct page_view view;
    pager->reads++;
    const enum err err = pager_read(pager, &request, &pager->scratch, &view);
    if (err != ERR_OK)
        return err;
    const size_t skipped = min_u64(offset - view.offset, view.bytes.len);
    *ret_len = min_u64(len, view.bytes.len - skipped);
    if (*ret_len > 0)
        memcpy(to, view.bytes.ptr + skipped, *ret_len);
    buf_clear(&pager->scratch, MISSED_BYTES_MAX);
    return ERR_OK;
}

/* A prefetch only joins the round trip of a miss, and never causes one. */
static void paged_prefetch(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    struct pager *pager = (struct pager *)disk;
    if (pager->attempt != NULL && pager->attempt->misses > 0)
        add_miss(pager, (struct paged_file *)file,
                 &(struct page_request){.from = offset, .to = offset + len, .hint = true});
}

static enum err paged_size(struct disk *disk, struct file *file, uint64_t *ret_size)
{
    struct pager *pager = (struct pager *)disk;
    const struct paged_file *paged = (struct paged_file *)file;
    if (paged->handle != NULL) {
        *ret_size = paged->size;
        return ERR_OK;
    }
    const struct extent *header = find_extent(pager, paged, 0, HEADER_BYTES);
    if (header == NULL)
        add_miss(pager, paged, &(struct page_request){.to = HEADER_BYTES});
    if (header == NULL || is_missed(pager->attempt, header))
        return ERR_AGAIN;
    *ret_size = header->size;
    return ERR_OK;
}

static uint8_t *paged_reserve(struct disk *disk, size_t len)
{
    struct disk *real = ((struct pager *)disk)->env->disk;
    return real->ops->reserve(real, len);
}

static void paged_unreserve(struct disk *disk, uint8_t *memory, size_t len)
{
    struct disk *real = ((struct pager *)disk)->env->disk;
    real->ops->unreserve(real, memory, len);
}

static const struct disk_ops paged_ops = {
    .open = paged_open,
    .close = paged_close,
    .pread = paged_pread,
    .prefetch = paged_prefetch,
    .size = paged_size,
    .reserve = paged_reserve,
    .unreserve = paged_unreserve,
};
