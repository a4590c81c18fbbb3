/* Sends requests through storage->ops, with retries (retry.h). The archive's layout is:
 *
 * - GENERATION/ is one store's folder.
 * - GENERATION/NNNNN/ has the objects of one bucket.
 * - GENERATION/follows/OLDER is a marker which says that a split has made it from that
 *   predecessor. */
#include "archived/storage/storage.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "archived/storage/retry.h"
#include "common/archive_url.h"
#include "common/clock.h"

#define BUCKET_DIGITS 5U

static enum err has_objects(struct storage *storage, uint64_t generation, bool *ret_has);

struct storage *storage_open(struct access *access)
{
    return archive_url_is_s3(access->config->archive.url) ? s3_open(access)
                                                          : directory_open(access);
}

void storage_close(struct storage *storage)
{
    storage->ops->close(storage);
}

struct storage_key storage_key(uint64_t generation, uint32_t bucket, const char *name)
{
    struct storage_key key;
    (void)snprintf(key.text, sizeof key.text, "%.22s/%05" PRIu32 "/%s",
                   generation_name(generation).text, bucket, name);
    return key;
}

struct storage_key storage_object_key(uint64_t generation, uint32_t bucket,
                                      const struct object_name *name)
{
    char text[OBJECT_NAME_SIZE];
    object_name_print(name, text);
    return storage_key(generation, bucket, text);
}

static struct storage_key key_of_follows(uint64_t generation, const char *name)
{
    struct storage_key key;
    (void)snprintf(key.text, sizeof key.text, "%.22s/follows/%s", generation_name(generation).text,
                   name);
    return key;
}

static struct storage_key key_of_marker(uint64_t generation, uint64_t predecessor)
{
    return key_of_follows(generation, generation_name(predecessor).text);
}

/* --- Requests --- */

enum err storage_put(struct storage *storage, const char *key, struct span bytes)
{
    enum err err;
    struct retry retry = {0};
    do
        err = storage->ops->put(storage, key, bytes);
    while (retry_after(&retry, storage, REQUEST_PUT, err));
    return err;
}

enum err storage_get(struct storage *storage, const char *key, uint64_t bytes_max, struct buf *to)
{
    enum err err;
    struct retry retry = {0};
    do
        err = storage->ops->get(storage, key, bytes_max, to);
    while (retry_after(&retry, storage, REQUEST_GET, err));
    return err;
}

enum err storage_remove(struct storage *storage, const char *key)
{
    enum err err;
    struct retry retry = {0};
    do
        err = storage->ops->remove(storage, key);
    while (retry_after(&retry, storage, REQUEST_DELETE, err));
    return err;
}

/* A writer's listing removes unfinished files. This one must not, because other threads may be
 * writing to the folder. */
enum err storage_list(struct storage *storage, const char *folder, storage_each_fn *each,
                      struct buf *found)
{
    enum err err;
    struct retry retry = {0};
    const bool writes = storage->writes;
    storage->writes = false;
    do {
        found->len = 0;
        err = storage->ops->list(storage, folder, each, found);
    } while (retry_after(&retry, storage, REQUEST_LIST, err));
    storage->writes = writes;
    return err;
}

/* --- Folders --- */

static bool on_listed(void *ctx, const struct storage_item *item)
{
    const int64_t stored_ms = (int64_t)clock_monotonic_ms() - (int64_t)item->age_ms;
    struct listed *object =
        item->is_folder ? NULL : listing_collect(ctx, item->name, item->bytes, stored_ms);
    if (object != NULL)
        object->is_cold = item->is_cold;
    return true;
}

enum err storage_read_listing(struct storage *storage, uint64_t generation, uint32_t bucket,
                              struct listing *listing)
{
    enum err err;
    struct retry retry = {0};
    do {
        listing_release(listing);
        err = storage->ops->list(storage, storage_key(generation, bucket, "").text, on_listed,
                                 listing);
    } while (retry_after(&retry, storage, REQUEST_LIST, err));
    listing_sort(listing);
    return err;
}

enum err storage_read_versions(struct storage *storage, const char *after,
                               struct version_page *page)
{
    enum err err;
    struct retry retry = {0};
    do {
        version_page_release(page);
        err = storage->ops->list_versions(storage, after, page);
    } while (retry_after(&retry, storage, REQUEST_LIST, err));
    return err;
}

static bool on_bucket(void *ctx, const struct storage_item *item)
{
    if (item->is_folder && strlen(item->name) == BUCKET_DIGITS &&
        strspn(item->name, "0123456789") == BUCKET_DIGITS)
        BUF_PUSH(uint32_t, (struct buf *)ctx, (uint32_t)strtoul(item->name, NULL, 10));
    return true;
}

static int compare_u32(const void *one, const void *other)
{
    return (int)(load_u32(one) > load_u32(other)) - (int)(load_u32(one) < load_u32(other));
}

enum err storage_read_buckets(struct storage *storage, uint64_t generation, struct buf *buckets)
{
    char folder[sizeof(struct generation_name) + 1];
    (void)snprintf(folder, sizeof folder, "%s/", generation_name(generation).text);
    const enum err err = storage_list(storage, folder, on_bucket, buckets);
    if (buckets->len > 0)
        qsort(buckets->ptr, BUF_COUNT(uint32_t, buckets), sizeof(uint32_t), compare_u32);
    return err;
}

static bool on_predecessor(void *ctx, const struct storage_item *item)
{
    uint64_t generation;
    if (!item->is_folder && generation_parse(item->name, &generation))
        BUF_PUSH(uint64_t, (struct buf *)ctx, generation);
    return true;
}

/* Only an older generation counts, so a walk along the predecessors ends. */
enum err storage_read_predecessor(struct storage *storage, uint64_t generation,
                                  uint64_t *ret_predecessor)
{
    struct buf found = {0};
    const enum err err =
        storage_list(storage, key_of_follows(generation, "").text, on_predecessor, &found);
    uint64_t oldest = GENERATION_NONE;
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &found); i++)
        oldest = min_u64(oldest, BUF_ITEMS(uint64_t, &found)[i]);
    if (err == ERR_OK)
        *ret_predecessor = oldest < generation ? oldest : GENERATION_NONE;
    buf_release(&found);
    return err;
}

/* The new marker comes first, so that an interruption leaves two true ones rather than none. */
enum err storage_write_predecessor(struct storage *storage, uint64_t generation,
                                   uint64_t predecessor)
{
    struct buf found = {0};
    enum err err =
        storage_list(storage, key_of_follows(generation, "").text, on_predecessor, &found);
    if (err == ERR_OK && predecessor != GENERATION_NONE)
        err = storage_put(storage, key_of_marker(generation, predecessor).text, span_str("\n"));
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &found) && err == ERR_OK; i++) {
        const uint64_t named = BUF_ITEMS(uint64_t, &found)[i];
        if (named != predecessor)
            err = storage_remove(storage, key_of_marker(generation, named).text);
    }
    buf_release(&found);
    return err;
}

static bool on_generation(void *ctx, const struct storage_item *item)
{
    uint64_t generation;
    if (item->is_folder && generation_parse(item->name, &generation))
        BUF_PUSH(uint64_t, (struct buf *)ctx, generation);
    return true;
}

static int compare_u64(const void *one, const void *other)
{
    return (int)(load_u64(one) > load_u64(other)) - (int)(load_u64(one) < load_u64(other));
}

enum err storage_read_generations(struct storage *storage, struct buf *generations)
{
    return storage_read_other_generations(storage, GENERATION_NONE, generations);
}

enum err storage_read_other_generations(struct storage *storage, uint64_t own,
                                        struct buf *generations)
{
    enum err err = storage_list(storage, "", on_generation, generations);
    uint64_t *all = BUF_ITEMS(uint64_t, generations);
    size_t kept = 0;
    for (size_t i = 0; i < BUF_COUNT(uint64_t, generations) && err == ERR_OK; i++) {
        bool has = false;
        if (all[i] != own)
            err = has_objects(storage, all[i], &has);
        if (has)
            all[kept++] = all[i];
    }
    generations->len = kept * sizeof *all;
    if (kept > 0)
        qsort(all, kept, sizeof *all, compare_u64);
    return err;
}

static bool on_first_object(void *ctx, const struct storage_item *item)
{
    struct object_name name;
    const bool is_object = !item->is_folder && object_name_parse(item->name, &name);
    buf_append_zeros(ctx, is_object);
    return !is_object;
}

/* Some servers keep folders that have become empty. A predecessor's marker counts as an object,
 * because a cancelled split may have left nothing else but an unfinished file. */
static enum err has_objects(struct storage *storage, uint64_t generation, bool *ret_has)
{
    struct buf buckets = {0};
    struct buf found = {0};
    enum err err = storage_read_buckets(storage, generation, &buckets);
    for (size_t i = 0; i < BUF_COUNT(uint32_t, &buckets) && err == ERR_OK && found.len == 0; i++)
        err = storage_list(storage,
                           storage_key(generation, BUF_ITEMS(uint32_t, &buckets)[i], "").text,
                           on_first_object, &found);
    uint64_t predecessor = GENERATION_NONE;
    if (err == ERR_OK && found.len == 0 && generation != GENERATION_INITIAL)
        err = storage_read_predecessor(storage, generation, &predecessor);
    *ret_has = found.len > 0 || predecessor != GENERATION_NONE;
    buf_release(&buckets);
    buf_release(&found);
    return err;
}
