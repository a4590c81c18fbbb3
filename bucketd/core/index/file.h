/* One index file. Its pages are read and checked when they are first wanted, and kept in memory
 * from then on: a page that was whole stays whole, and a disk that can't read one gives an error,
 * where a mapped file would give a signal. Only this folder includes it. */
#pragma once

#include "bucketd/core/index/format.h"
#include "bucketd/core/index/internal.h"

#define INDEX_PATH_LEN_MAX 64u

struct index_file {
    enum index_kind kind;
    const uint8_t *bytes; /* the file up to its table of CRCs, as far as pages were checked */
    struct disk *disk;    /* where pages are read from, into `memory`; NULL: all are there */
    uint8_t *memory;
    char path[INDEX_PATH_LEN_MAX];
    uint64_t held;         /* bytes of memory */
    uint64_t *held_by_all; /* a sum that `held` is part of; NULL: none */
    struct format_salt salt;
    struct index_header header;
    struct index_layout layout;
    uint32_t *page_crcs;
    uint8_t *checked; /* one bit per page */
    bool waits;       /* see index_file_outcome */
};

struct index_files {
    struct index_file file[INDEX_FILES]; /* by enum index_kind */
    struct index_file names, terms;      /* opened when they are first wanted */
    bool names_open, terms_open;
    uint64_t *held_by_all; /* see index_count_in */
};

/* Of a segment that has terms. ERR_CORRUPT, also where the file is missing; ERR_AGAIN. */
enum err index_files_open_terms(struct index_files *files) MUST_CHECK;
/* The same, but a missing file is ERR_NOTFOUND. */
enum err index_files_try_terms(struct index_files *files) MUST_CHECK;

/* Reads and checks header, size and table of page CRCs. On error nothing is held. */
enum err index_file_open(struct index_file *file, enum index_kind kind, struct disk *disk,
                         const char *path, const struct format_salt *salt) MUST_CHECK;
/* The same for who needs only the header: no page can be read. */
enum err index_file_peek(struct index_file *file, enum index_kind kind, struct disk *disk,
                         const char *path, const struct format_salt *salt) MUST_CHECK;
/* The same of a whole file in memory, which stays its owner's; the salt is what the header says. */
enum err index_file_init(struct index_file *file, enum index_kind kind,
                         struct span bytes) MUST_CHECK;
void index_file_release(struct index_file *file);
/* Of a segment's file with this name. Returns `path`. */
const char *index_file_path(uint64_t segment, const char *name,
                            char path[static INDEX_PATH_LEN_MAX]);
/* This page is in memory, and was checked. */
static inline bool index_file_has(const struct index_file *file, uint64_t page)
{
    return (file->checked[page / 8] >> page % 8 & 1) != 0;
}
/* Forgets all pages. */
void index_file_forget(struct index_file *file);
/* Adds what it holds, now and from now on, to a sum. */
void index_file_count_in(struct index_file *file, uint64_t *held_by_all);
/* `len` bytes at `offset`, once their pages were read and found whole, valid until the file is
 * released or its pages are forgotten; NULL where one isn't whole, or they lie beyond the data. */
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
                           struct sidx_entry *ret_entry) MUST_CHECK;
enum err index_file_partition(struct index_file *file, uint32_t slot,
                              struct pidx_entry *ret_entry) MUST_CHECK;
enum err index_file_term(struct index_file *file, uint32_t slot,
                         struct tidx_entry *ret_entry) MUST_CHECK;
/* ERR_NOTFOUND, ERR_CORRUPT. */
enum err index_file_find_term(struct index_file *file, uint64_t term,
                              struct tidx_entry *ret_entry) MUST_CHECK;
/* The name of an entry; ptr NULL: damaged. */
struct span index_file_name(struct index_file *file, const struct sidx_entry *entry);
/* Where its stream begins; `name` is that one. */
static inline uint64_t index_file_first(const struct sidx_entry *entry, struct span name)
{
    return entry->trimmed ? load_u64(name.ptr + name.len) : 0;
}
/* The i-th of the names of events. ERR_CORRUPT. */
enum err index_file_named(struct index_file *file, uint32_t i, struct nidx_entry *ret_entry,
                          struct span *ret_name) MUST_CHECK;
/* The order in which names stand there. */
int index_compare_names(struct span a, struct span b);
/* i-th position of a list of an entry that was checked. */
enum err index_file_position(struct index_file *file, uint32_t list, uint32_t count, uint32_t i,
                             uint32_t *ret_position) MUST_CHECK;
/* The entries of a bucket: [*ret_from, *ret_to). ERR_CORRUPT. */
enum err index_file_bucket(struct index_file *file, uint32_t bucket, uint32_t *ret_from,
                           uint32_t *ret_to) MUST_CHECK;
