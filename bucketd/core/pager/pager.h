/* The pager reads the bucket's files without blocking the bucket's thread.
 *
 * Work that may need cold bytes runs as an attempt, between pager_enter and pager_leave. Within an
 * attempt, a read returns what the page cache has, or else notes the miss and returns ERR_AGAIN.
 * The work may go on to find more misses. One job then reads them all, in one round trip to the
 * disk, and the work is attempted again with those bytes at hand. Outside of attempts, reads block.
 *
 * The log's files are read through a cursor (cursor.h), which asks the block cache first. The pager
 * keeps a bounded number of files open. Opening another one is a miss only if the kernel would have
 * to read its directory. Code that replaces a file must call pager_forget. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/env.h"

#define PAGER_NO_LINK UINT32_MAX

/* The state of one piece of work across its attempts. A zeroed one is valid. The owner sets the
 * first group of fields. */
struct pager_wait {
    struct job job;
    /* Called when it is time for the next attempt. If it is NULL, the owner polls `pending` in each
     * turn. */
    void (*resume)(void *ctx);
    void *ctx;
    uint32_t link;    /* the reply's link; nothing is read while much waits to be sent there */
    bool for_appends; /* The work never queues behind readers. */
    /* The work has read ahead for further work, so the extents that an attempt hasn't used are
     * kept. */
    bool has_followers;
    /* The size of a large partial reply that the work keeps while it waits. Such work goes before
     * other readers. */
    uint64_t held_bytes;

    struct pager *pager;
    struct buf extents; /* struct extent: those that were read, then those that were missed */
    uint32_t misses;    /* how many of the extents are misses */
    uint64_t missed_bytes;
    uint32_t trips;        /* the jobs since the last progress */
    uint32_t found;        /* see pager_found */
    uint32_t trips_before; /* `trips` at pager_begin_repeated; else 0 */
    uint32_t epoch;        /* the pager's epoch when the extents were missed */
    bool pending;          /* true from pager_leave until `resume` */
    STAILQ_ENTRY(pager_wait) in_queue;
};

struct pager {
    /* A disk that reads through the pager, for code that takes one. It is read-only, and has one
     * file open at a time. */
    struct disk disk;
    struct env *env;
    struct cache *cache;
    struct paged_file *files; /* NULL until the first file is opened */
    uint32_t files_max;       /* the size of `files` */
    uint32_t misses_max; /* the limit for one attempt, whose job may open a file for each miss */
    uint64_t clock;      /* counts uses of files */
    uint64_t reads;      /* counts the reads of cursors, and those through `disk` */
    uint32_t epoch;      /* counts calls of pager_forget */
    struct pager_wait *attempt; /* the running attempt; NULL while reads block */
    uint64_t copied_bytes;      /* the bytes that this attempt has copied for a scan */
    struct buf scratch;
    uint32_t pending;
    uint64_t reading_bytes;
    uint64_t held_bytes; /* the sum over all pending waits */
    STAILQ_HEAD(, pager_wait) to_start, to_resume;
};

struct page_request {
    const char *path;
    uint64_t offset, len; /* the bytes that are needed */
    uint64_t from, to;    /* the range to read, if anything must be read */
    bool sequential;      /* a large read of a scan, with the kernel's read-ahead */
    bool hint;            /* Nothing is needed: the range is only brought into the page cache. */
};

/* Bytes of a file, from `offset` on. */
struct page_view {
    uint64_t offset;
    struct span bytes;
};

/* `jobs` is how many of the pager's jobs run at a time. The pager keeps at most `files` files open,
 * provided that this is at least 12, and 3 for each job. 0 means no limit. */
void pager_init(struct pager *pager, struct env *env, struct cache *cache, uint64_t files,
                uint64_t jobs);
/* Release all waits first. */
void pager_release(struct pager *pager);
void pager_wait_release(struct pager_wait *wait);

/* Call it before the first attempt of work that may hold a large reply. Returns false if others
 * hold too much now; wait->resume is then called later. */
bool pager_admit(struct pager *pager, struct pager_wait *wait);
/* Begins an attempt. Attempts don't nest. */
void pager_enter(struct pager *pager, struct pager_wait *wait);
/* Ends the attempt. `waits` says that it ended with a read's ERR_AGAIN; wait->resume is then called
 * later. */
void pager_leave(struct pager *pager, bool waits);
/* Reports that the attempt has done something which the next one needn't repeat. Work that makes no
 * progress in many attempts finally reads with blocking calls. */
static inline void pager_progress(struct pager *pager)
{
    if (pager->attempt != NULL)
        pager->attempt->trips = pager->attempt->found = 0;
}
/* Reports that `count` lookups have ended without a miss, in work that repeats all its lookups in
 * each attempt. A higher count than in any attempt since the last pager_progress is progress
 * too. */
static inline void pager_found(struct pager *pager, uint32_t count)
{
    if (pager->attempt != NULL && count > pager->attempt->found) {
        pager->attempt->found = count;
        pager->attempt->trips = 0;
    }
}
/* Bracket work that the next attempt repeats as a whole, so that the progress of its parts doesn't
 * count. The first returns the jobs since the last progress, or 0 outside of attempts. */
uint32_t pager_begin_repeated(struct pager *pager);
void pager_end_repeated(struct pager *pager);
/* Whether the attempt has as many misses as one job reads, so that looking for more is useless. */
bool pager_is_full(const struct pager *pager);

/* Returns a view with the needed bytes, unless the file ends before. The view lies in `scratch`, or
 * lives until the attempt ends. Fails with ERR_AGAIN after a miss, or with an error of the disk. */
enum err pager_read(struct pager *pager, const struct page_request *request, struct buf *scratch,
                    struct page_view *ret_view);
/* Adds these bytes to the round trip that a miss has already caused. */
void pager_prefetch(struct pager *pager, const struct page_request *request);

/* Closes the files whose paths begin with `prefix`, and voids all extents, because those files were
 * replaced. */
void pager_forget(struct pager *pager, const char *prefix);
/* Resumes the work that waited until fewer bytes were being read or waiting to be sent. */
void pager_turn(struct pager *pager);
static inline bool pager_busy(const struct pager *pager)
{
    return pager->pending > 0;
}
