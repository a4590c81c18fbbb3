/* Reads of the bucket's files that don't block its thread.
 *
 * Work that may need cold bytes runs as an attempt, between pager_enter and pager_leave. Within it,
 * a read returns what the page cache has, or else notes the miss and returns ERR_AGAIN. The work
 * may go on to find more misses. One job then reads them all, in one round trip to the disk, and
 * the work is attempted again with those bytes at hand. Outside of attempts, reads block.
 *
 * The log's files are read through a cursor (cursor.h), which asks the block cache first. The
 * pager keeps a bounded number of files open. Opening another one is a miss only if the kernel
 * would have to read its directory. Who replaces a file must call pager_forget. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/env.h"

#define PAGER_NO_LINK UINT32_MAX

/* What one piece of work waits for. Zeros are a valid state; the first group is the owner's. */
struct pager_wait {
    struct job job;
    /* The bytes are there, or can't be had: time for the next attempt. NULL: the owner looks at
     * `pending` in each turn. */
    void (*resume)(void *ctx);
    void *ctx;
    uint32_t link;    /* where its reply goes: while much waits to leave there, nothing is read */
    bool for_appends; /* it never queues behind readers */
    /* Further work follows, for which it has read ahead: what an attempt hasn't used is kept. */
    bool has_followers;
    /* A large part of its reply that it keeps while it waits. It then goes before other readers. */
    uint64_t held_bytes;

    struct pager *pager;
    struct buf extents; /* struct extent: what was read for it, then what it has missed */
    uint32_t misses;    /* the last so many of them */
    uint64_t missed_bytes;
    uint32_t rounds;        /* jobs since its last progress */
    uint32_t found;         /* see pager_found */
    uint32_t rounds_before; /* at pager_begin_repeated; else 0 */
    uint32_t epoch;         /* the pager's, when its extents were read */
    bool pending;           /* from pager_leave until `resume` */
    STAILQ_ENTRY(pager_wait) in_queue;
};

struct pager {
    /* Reads through the pager, for code that takes a disk. It has one file open at a time, and only
     * for reading. */
    struct disk disk;
    struct env *env;
    struct cache *cache;
    struct paged_file *files;   /* NULL: none was opened yet */
    uint32_t files_max;         /* in that table */
    uint32_t misses_max;        /* of one attempt: its job may open a file for each */
    uint64_t clock;             /* counts uses of files */
    uint64_t reads;             /* counts those of cursors, and those through `disk` */
    uint32_t epoch;             /* counts calls of pager_forget */
    struct pager_wait *attempt; /* NULL: reads block */
    uint64_t copied_bytes;      /* by that attempt, for a scan */
    struct buf scratch;
    uint32_t pending;
    uint64_t reading_bytes;
    uint64_t held_bytes; /* of all pending waits */
    STAILQ_HEAD(, pager_wait) to_start, to_resume;
};

struct page_request {
    const char *path;
    uint64_t offset, len; /* what is needed */
    uint64_t from, to;    /* what is read with it, if anything must be read */
    bool sequential;      /* a large part of a scan: with the kernel's read-ahead */
    bool hint;            /* nothing is needed: it is only brought into the page cache */
};

/* Bytes of a file, from `offset` on. */
struct page_view {
    uint64_t offset;
    struct span bytes;
};

/* files: it has at most so many open, if that is at least 12 and 3 for each job; 0: any number.
 * jobs: so many of its jobs run at a time. */
void pager_init(struct pager *pager, struct env *env, struct cache *cache, uint64_t files,
                uint64_t jobs);
/* After all its waits. */
void pager_release(struct pager *pager);
void pager_wait_release(struct pager_wait *wait);

/* Before the first attempt of work that may hold a large reply. False: others hold too much now,
 * and wait->resume will be called in time. */
bool pager_admit(struct pager *pager, struct pager_wait *wait);
/* Begins an attempt. Attempts don't nest. */
void pager_enter(struct pager *pager, struct pager_wait *wait);
/* Ends it. waits: it has ended with the ERR_AGAIN of a read, and wait->resume will be called. */
void pager_leave(struct pager *pager, bool waits);
/* The attempt has got something done that the next one needn't repeat. Work that makes no progress
 * in many attempts blocks at last. */
static inline void pager_progress(struct pager *pager)
{
    if (pager->attempt != NULL)
        pager->attempt->rounds = pager->attempt->found = 0;
}
/* For work that repeats all its lookups in each attempt: so many of them have ended without a miss.
 * More than in any attempt since the last pager_progress is progress, too. */
static inline void pager_found(struct pager *pager, uint32_t count)
{
    if (pager->attempt != NULL && count > pager->attempt->found) {
        pager->attempt->found = count;
        pager->attempt->rounds = 0;
    }
}
/* Around work that the next attempt repeats as a whole: the progress of its parts doesn't count.
 * Returns the jobs since the attempt's last progress; 0 outside of attempts. */
uint32_t pager_begin_repeated(struct pager *pager);
void pager_end_repeated(struct pager *pager);
/* Further misses of this attempt wouldn't be read: it is time to stop looking for them. */
bool pager_is_full(const struct pager *pager);

/* A view that has what is needed, unless the file ends before. It lies in `scratch`, or lives until
 * the attempt ends. ERR_AGAIN; the errors of the disk. */
enum err pager_read(struct pager *pager, const struct page_request *request, struct buf *scratch,
                    struct page_view *ret_view) MUST_CHECK;
/* After a miss: these bytes will be needed, too. */
void pager_prefetch(struct pager *pager, const struct page_request *request);

/* Files whose paths begin so are other ones now: closes them, and drops what was read. */
void pager_forget(struct pager *pager, const char *prefix);
/* Goes on with work that waited until fewer bytes are being read or wait to leave. */
void pager_turn(struct pager *pager);
static inline bool pager_busy(const struct pager *pager)
{
    return pager->pending > 0;
}
