/* Where objects are kept: a directory, or an S3 server. Each thread has a storage of its own, and
 * all calls block. Keys are paths below archive.url.
 *
 * Errors: ERR_NOTFOUND and ERR_COLD, only of `get`; ERR_AGAIN, it may work soon; ERR_IO, it
 * probably needs an operator. `error` then says what happened. A request that failed may take
 * effect all the same. */
#pragma once

#include "archived/core/versions.h"
#include "archived/storage/access.h"
#include "common/generation.h"
#include "proto/archive.h"

/* The object is in cold storage, and can't be read until an operator has thawed it. */
#define ERR_COLD ERR_LOCKED

struct storage_item {
    const char *name; /* within the folder */
    bool is_folder;
    uint64_t bytes;
    uint64_t age_ms; /* by the storage's own clock */
    /* Its storage class is a cold one. Only a GET is sure: a thawed object keeps that class, and
     * listings don't show the cold tiers of Intelligent-Tiering. */
    bool is_cold;
};

/* False: no further items are wanted. */
typedef bool storage_each_fn(void *ctx, const struct storage_item *item);

struct storage_key {
    char text[40 + OBJECT_NAME_SIZE];
};

struct storage {
    const struct storage_ops *ops;
    struct access *access;
    bool is_patient; /* it repeats requests some times, as a command must */
    bool writes;     /* its listings remove what interrupted writers have left */
    char error[STORAGE_ERROR_SIZE];
};

struct storage_ops {
    /* Durable and whole, or not at all. */
    enum err (*put)(struct storage *, const char *key, struct span bytes);
    /* Replaces what `to` has. Of a larger object, more than bytes_max arrive, but not all. */
    enum err (*get)(struct storage *, const char *key, uint64_t bytes_max, struct buf *to);
    /* It may be missing. */
    enum err (*remove)(struct storage *, const char *key);
    /* folder: "" or a path that ends with a slash; it may be missing. */
    enum err (*list)(struct storage *, const char *folder, storage_each_fn *each, void *ctx);
    /* *ret_kept: ARCHIVE_WAIT_NONE if deleted objects are gone. */
    enum err (*ask_versioning)(struct storage *, enum archive_wait *ret_kept);
    /* Fills the empty *page with some keys behind `after`, in all folders. */
    enum err (*list_versions)(struct storage *, const char *after, struct version_page *page);
    void (*close)(struct storage *);
};

/* access is borrowed. */
struct storage *storage_open(struct access *access);
struct storage *directory_open(struct access *access);
struct storage *s3_open(struct access *access);
void storage_close(struct storage *storage);

/* GENERATION/BUCKET/NAME; name may be "". */
struct storage_key storage_key(uint64_t generation, uint32_t bucket, const char *name);
struct storage_key storage_object_key(uint64_t generation, uint32_t bucket,
                                      const struct object_name *name);
/* GENERATION/follows/PREDECESSOR: a marker whose name says all. */
struct storage_key storage_predecessor_key(uint64_t generation, uint64_t predecessor);

/* These count their requests, and repeat them for a patient storage. */
enum err storage_put(struct storage *storage, const char *key, struct span bytes) MUST_CHECK;
enum err storage_get(struct storage *storage, const char *key, uint64_t bytes_max,
                     struct buf *to) MUST_CHECK;
enum err storage_remove(struct storage *storage, const char *key) MUST_CHECK;
/* Empties *found, to which `each` then adds: it gets that buffer as its ctx. */
enum err storage_list(struct storage *storage, const char *folder, storage_each_fn *each,
                      struct buf *found) MUST_CHECK;
/* Replaces *listing. Its times are those of clock_monotonic_ms. */
enum err storage_read_listing(struct storage *storage, uint64_t generation, uint32_t bucket,
                              struct listing *listing) MUST_CHECK;
/* Replaces *page. Its times are those of clock_monotonic_ms. */
enum err storage_read_versions(struct storage *storage, const char *after,
                               struct version_page *page) MUST_CHECK;
/* Replaces *buckets by the numbers (uint32_t) of the generation's folders, ascending. */
enum err storage_read_buckets(struct storage *storage, uint64_t generation,
                              struct buf *buckets) MUST_CHECK;
/* *ret_predecessor becomes the generation from which a split has made this one, or GENERATION_NONE.
 */
enum err storage_read_predecessor(struct storage *storage, uint64_t generation,
                                  uint64_t *ret_predecessor) MUST_CHECK;
/* Replaces *generations by those (uint64_t) that have an object or name a predecessor, the oldest
 * first. */
enum err storage_read_generations(struct storage *storage, struct buf *generations) MUST_CHECK;

/* For the two kinds of storage: sets `error`, and returns err. */
enum err storage_fail(struct storage *storage, enum err err, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
