/* One interface to the archive's storage, which is a directory or an S3 server. Each thread has a
 * storage of its own, and all calls block. Keys are paths below archive.url. A *generation* is a
 * store's folder there; a restore or a split begins a new one.
 *
 * ERR_AGAIN means that a request may work soon, and ERR_IO that it probably needs an operator. Only
 * `get` returns ERR_NOTFOUND and ERR_COLD. After a failure, `error` says what happened. A request
 * that failed may still take effect. */
#pragma once

#include "archived/core/versions.h"
#include "archived/storage/access.h"
#include "common/generation.h"
#include "proto/archive.h"

/* The object is in cold storage, and can't be read until an operator has thawed it. */
#define ERR_COLD ERR_LOCKED

struct storage_item {
    const char *name; /* relative to the listed folder */
    bool is_folder;
    uint64_t bytes;
    uint64_t age_ms; /* measured by the storage's own clock */
    /* The object has a cold storage class. Only a GET shows whether it can be read: a thawed object
     * keeps that class, and listings don't show the cold tiers of Intelligent-Tiering. */
    bool is_cold;
};

/* Gets each item of a listing, and returns false to end the listing. */
typedef bool storage_each_fn(void *ctx, const struct storage_item *item);

struct storage_key {
    char text[40 + OBJECT_NAME_SIZE];
};

struct storage {
    const struct storage_ops *ops;
    struct access *access;
    bool is_patient; /* Failed requests are retried (retry.h), as commands need. */
    bool writes;     /* storage_read_listing removes the files of interrupted uploads. */
    char error[STORAGE_ERROR_SIZE];
};

struct storage_ops {
    /* Stores an object atomically and durably. */
    enum err (*put)(struct storage *, const char *key, struct span bytes);
    /* Replaces *to by the object. One that exceeds bytes_max may be truncated, but to->len then
     * exceeds bytes_max too. */
    enum err (*get)(struct storage *, const char *key, uint64_t bytes_max, struct buf *to);
    /* A missing object is no error. */
    enum err (*remove)(struct storage *, const char *key);
    /* `folder` is "", or a path that ends with a slash. A missing folder counts as empty. */
    enum err (*list)(struct storage *, const char *folder, storage_each_fn *each, void *ctx);
    /* Sets *ret_kept to ARCHIVE_WAIT_NONE if the storage keeps no versions of deleted objects. */
    enum err (*ask_versioning)(struct storage *, enum archive_wait *ret_kept);
    /* Fills the empty *page with the versions of the next keys after `after`, in all folders. */
    enum err (*list_versions)(struct storage *, const char *after, struct version_page *page);
    void (*close)(struct storage *);
};

/* storage_open calls one of the next two, depending on archive.url. All borrow `access`. */
struct storage *storage_open(struct access *access);
struct storage *directory_open(struct access *access);
struct storage *s3_open(struct access *access);
void storage_close(struct storage *storage);
/* Returns the device that has the archive's directory, or 0 if its disk isn't mounted. */
uint64_t directory_device(const struct access *access);

/* Returns GENERATION/BUCKET/NAME, which is the bucket's folder if `name` is "". */
struct storage_key storage_key(uint64_t generation, uint32_t bucket, const char *name);
struct storage_key storage_object_key(uint64_t generation, uint32_t bucket,
                                      const struct object_name *name);

/* The functions below count their requests, and retry them if the storage is_patient. */
enum err storage_put(struct storage *storage, const char *key, struct span bytes);
enum err storage_get(struct storage *storage, const char *key, uint64_t bytes_max, struct buf *to);
enum err storage_remove(struct storage *storage, const char *key);
/* Lists a folder. `each` gets `found` as its ctx, which is emptied before each attempt. */
enum err storage_list(struct storage *storage, const char *folder, storage_each_fn *each,
                      struct buf *found);
/* Replaces *listing by the bucket's, sorted. Its times are those of clock_monotonic_ms. */
enum err storage_read_listing(struct storage *storage, uint64_t generation, uint32_t bucket,
                              struct listing *listing);
/* Replaces *page as list_versions fills it. Its times are those of clock_monotonic_ms. */
enum err storage_read_versions(struct storage *storage, const char *after,
                               struct version_page *page);
/* Replaces *buckets by the numbers (uint32_t) of the generation's folders, ascending. */
enum err storage_read_buckets(struct storage *storage, uint64_t generation, struct buf *buckets);
/* *ret_predecessor becomes the generation from which a split has made this one, or GENERATION_NONE.
 */
enum err storage_read_predecessor(struct storage *storage, uint64_t generation,
                                  uint64_t *ret_predecessor);
/* Makes GENERATION/follows/PREDECESSOR the generation's only marker. GENERATION_NONE leaves none.
 */
enum err storage_write_predecessor(struct storage *storage, uint64_t generation,
                                   uint64_t predecessor);
/* Replaces *generations by those (uint64_t) that have an object or name a predecessor, the oldest
 * first. */
enum err storage_read_generations(struct storage *storage, struct buf *generations);
/* The same without `own`, which then costs no request. */
enum err storage_read_other_generations(struct storage *storage, uint64_t own,
                                        struct buf *generations);

/* Sets storage->error, and returns `err`. */
enum err storage_fail(struct storage *storage, enum err err, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
