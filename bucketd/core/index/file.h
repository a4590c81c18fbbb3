/* One index file. Its pages are read and checked when they are first wanted: a page in memory stays
 * whole, and a disk that can't read one gives an error, where a mapped file would give a signal.
 *
 * For the bucket's lookups, the pages lie in the index cache, which evicts them one by one. For
 * jobs and tools, they lie side by side in memory of the file's own, until it is released.
 *
 * Only this folder includes it. */
#pragma once

#include "bucketd/core/index/cache.h"
#include "bucketd/core/index/format.h"
#include "bucketd/core/index/internal.h"

#define INDEX_PATH_LEN_MAX 64u

struct index_file {
    enum index_kind kind;
    bool waits;                 /* see index_file_outcome */
    struct cached_page **pages; /* a slot for each; NULL: the next three fields have the pages */
    const uint8_t *bytes;       /* the file up to its table of CRCs, as far as pages were checked */
    uint8_t *memory;            /* the same, if they are read from `disk` */
    uint8_t *checked;           /* one bit per page */
    struct index_layout layout;
    struct index_header header;
    uint32_t *page_crcs;
    struct disk *disk; /* NULL: all pages are in `bytes` */
    char path[INDEX_PATH_LEN_MAX];
    struct format_salt salt;
    uint64_t held;             /* bytes of memory, without the pages in the cache */
    struct index_cache *cache; /* in which `held` is pinned; NULL: none */
};

/* The index files of one segment. */
struct index_files {
    struct index_file *file[INDEX_KINDS]; /* NULL: it isn't open */
    struct disk *disk;
    struct index_cache *cache; /* NULL: each file keeps its pages */
    struct format_salt salt;
    char dir[32];
    enum index_origin origin;
};

/* Opens one of the files, unless it is open. ERR_NOTFOUND, ERR_CORRUPT, ERR_IO, ERR_AGAIN. */
enum err index_files_open(struct index_files *files, enum index_kind kind);
void index_files_close(struct index_files *files, enum index_kind kind);
/* The same for a file that the segment must have: ERR_CORRUPT also where it is missing. */
static inline enum err index_files_need(struct index_files *files, enum index_kind kind)
{
    const enum err err = files->file[kind] != NULL ? ERR_OK : index_files_open(files, kind);
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

/* Reads and checks header, size and table of page CRCs. On error nothing is held. */
enum err index_file_open(struct index_file *file, enum index_kind kind, struct disk *disk,
                         const char *path, const struct format_salt *salt);
/* The same, but no page can be read until index_file_use_cache. */
enum err index_file_peek(struct index_file *file, enum index_kind kind, struct disk *disk,
                         const char *path, const struct format_salt *salt);
/* What the file holds counts in the cache from now on. After index_file_peek, the cache will also
 * have its pages. */
void index_file_use_cache(struct index_file *file, struct index_cache *cache);
/* The same of a whole file in memory, which stays its owner's; the salt is what the header says. */
enum err index_file_init(struct index_file *file, enum index_kind kind,
                         struct span bytes);
void index_file_release(struct index_file *file);
/* Of a segment's file with this name. Returns `path`. */
const char *index_file_path(uint64_t segment, const char *name,
                            char path[static INDEX_PATH_LEN_MAX]);
/* Forgets all pages of a file that keeps them itself. */
void index_file_forget(struct index_file *file);
/* `len` bytes at `offset`, once their pages were read and found whole; NULL where one isn't whole,
 * or they lie beyond the data. If the file keeps its pages, they are valid until it is released or
 * forgets them. Otherwise they are valid until the next look at any file in the cache. */
const uint8_t *index_file_at(struct index_file *file, uint64_t offset, uint64_t len);
/* Where a read has returned ERR_AGAIN (pager.h), the page looks damaged to the lookup, which ends
 * at once. This tells the two apart in its result. */
static inline enum err index_file_outcome(struct index_file *file, enum err err)
{
    if (err != ERR_CORRUPT || !file->waits)
        return err;
    file->waits = false;
    return ERR_AGAIN;
}

/* The entry, its list checked to lie within the lists. ERR_CORRUPT. */
enum err index_file_stream(struct index_file *file, uint32_t slot,
                           struct sidx_entry *ret_entry);
enum err index_file_partition(struct index_file *file, uint32_t slot,
                              struct pidx_entry *ret_entry);
enum err index_file_term(struct index_file *file, uint32_t slot,
                         struct tidx_entry *ret_entry);
/* ERR_NOTFOUND, ERR_CORRUPT. */
enum err index_file_find_term(struct index_file *file, uint64_t term,
                              struct tidx_entry *ret_entry);
/* The name of an entry; ptr NULL: damaged. */
struct span index_file_name(struct index_file *file, const struct sidx_entry *entry);
/* Where its stream begins; `name` is that one. */
static inline uint64_t index_file_first(const struct sidx_entry *entry, struct span name)
{
    return entry->trimmed ? load_u64(name.ptr + name.len) : 0;
}
/* The i-th of the names of events. ERR_CORRUPT. */
enum err index_file_named(struct index_file *file, uint32_t i, struct nidx_entry *ret_entry,
                          struct span *ret_name);
/* The order in which names stand there. */
int index_compare_names(struct span a, struct span b);
/* i-th position of a list of an entry that was checked. */
enum err index_file_position(struct index_file *file, uint32_t list, uint32_t count, uint32_t i,
                             uint32_t *ret_position);
/* The entries of a bucket: [*ret_from, *ret_to). ERR_CORRUPT. */
enum err index_file_bucket(struct index_file *file, uint32_t bucket, uint32_t *ret_from,
                           uint32_t *ret_to);
