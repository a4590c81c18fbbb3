/* Reads and writes the archive's membership lists (members.h).
 *
 * A writer uploads nothing if the highest object already has the merged list, under the present
 * key. It deletes only the lower objects of its own listing.
 *
 * Invariant: an object that the writer could read is deleted only after one of higher rank has all
 * its entries, or later versions of them. So the highest object always survives. One that is
 * corrupt, cold or under an unknown key is deleted without having been merged. */
#include "archived/storage/members.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "archived/object/object.h"
#include "common/assert.h"

/* A leader may replace an object between a listing and the download. */
#define LISTINGS_MAX 3U

static enum err read_object(struct storage *storage, uint64_t generation,
                            const struct members_name *name, struct members_folder *folder);
static enum err put_object(struct storage *storage, uint64_t generation, uint64_t number,
                           struct span record);

static struct storage_key key_in_folder(uint64_t generation, const char *name)
{
    struct storage_key key;
    (void)snprintf(key.text, sizeof key.text, "%.22s/members/%s", generation_name(generation).text,
                   name);
    return key;
}

struct storage_key members_key(uint64_t generation, const struct members_name *name)
{
    char text[OBJECT_NAME_SIZE];
    members_name_print(name, text);
    return key_in_folder(generation, text);
}

static bool on_listed(void *ctx, const struct storage_item *item)
{
    struct listed_members object = {.bytes = item->bytes};
    if (!item->is_folder && members_name_parse(item->name, &object.name))
        BUF_PUSH(struct listed_members, (struct buf *)ctx, object);
    return true;
}

static int compare_ranks(const void *one, const void *other)
{
    const struct members_name *a = &((const struct listed_members *)one)->name;
    const struct members_name *b = &((const struct listed_members *)other)->name;
    if (a->number != b->number)
        return a->number > b->number ? 1 : -1;
    return memcmp(a, b, sizeof *a);
}

enum err members_list(struct storage *storage, uint64_t generation, struct buf *objects)
{
    const enum err err =
        storage_list(storage, key_in_folder(generation, "").text, on_listed, objects);
    if (objects->len > 0)
        qsort(objects->ptr, BUF_COUNT(struct listed_members, objects),
              sizeof(struct listed_members), compare_ranks);
    return err;
}

enum err members_find_generation(struct storage *storage, uint64_t generation,
                                 uint64_t *ret_generation)
{
    struct buf objects = {0};
    enum err err = ERR_OK;
    for (uint64_t older = generation;
         err == ERR_OK && older != GENERATION_NONE && objects.len == 0;) {
        generation = older;
        err = storage_read_predecessor(storage, generation, &older);
        if (err == ERR_OK && older != GENERATION_NONE)
            err = members_list(storage, generation, &objects);
    }
    if (err == ERR_OK)
        *ret_generation = generation;
    buf_release(&objects);
    return err;
}

enum err members_read(struct storage *storage, uint64_t generation, struct members_folder *folder)
{
    enum err err;
    bool misses_one;
    unsigned listings = 0;
    do {
        members_folder_release(folder);
        misses_one = false;
        err = members_list(storage, generation, &folder->objects);
        const struct listed_members *objects = BUF_ITEMS(struct listed_members, &folder->objects);
        for (size_t i = 0; i < BUF_COUNT(struct listed_members, &folder->objects) && err == ERR_OK;
             i++) {
            err = read_object(storage, generation, &objects[i].name, folder);
            misses_one |= err == ERR_NOTFOUND;
            err = err == ERR_NOTFOUND ? ERR_OK : err;
        }
    } while (err == ERR_OK && misses_one && ++listings < LISTINGS_MAX);
    return err;
}

/* Merges one object into the folder. One that is corrupt, in cold storage or under an unknown key
 * is no error, but is noted in folder->problem. So is a missing one, for which this returns
 * ERR_NOTFOUND. */
static enum err read_object(struct storage *storage, uint64_t generation,
                            const struct members_name *name, struct members_folder *folder)
{
    const struct archive_key *key = archive_key_find(&storage->access->key, name->key_id);
    const struct storage_key path = members_key(generation, name);
    struct buf object = {0};
    struct span record = {0};
    const char *wrong = "its key isn't configured";
    const enum err err =
        key != NULL ? storage_get(storage, path.text, MEMBERS_BYTES_MAX, &object) : ERR_OK;
    if (err != ERR_OK)
        wrong = err == ERR_COLD ? "it is in cold storage" : "it is missing";
    else if (key != NULL)
        wrong = members_open(&object, key, path.text, &record);
    if (wrong == NULL && !members_merge(&folder->merged, record))
        wrong = "it has a record that this version can't read";
    folder->newest.len = 0;
    if (wrong == NULL)
        buf_append_span(&folder->newest, record);
    else
        (void)snprintf(folder->problem, sizeof folder->problem,
                       "the list of members, object %s: %s", path.text, wrong);
    buf_release(&object);
    return err == ERR_COLD ? ERR_OK : err;
}

void members_folder_release(struct members_folder *folder)
{
    buf_release(&folder->objects);
    members_release(&folder->merged);
    buf_release(&folder->newest);
    *folder = (struct members_folder){0};
}

enum err members_write(struct storage *storage, struct span record)
{
    struct members_folder folder = {0};
    struct rec_archive_members own;
    struct buf merged = {0};
    ASSERT(rec_next_archive_members(&(struct span){record.ptr, record.len}, &own) == ERR_OK);
    enum err err = members_read(storage, own.generation, &folder);
    ASSERT(members_merge(&folder.merged, record));
    members_pack(&folder.merged, &merged);
    const struct listed_members *objects = BUF_ITEMS(struct listed_members, &folder.objects);
    size_t obsolete = BUF_COUNT(struct listed_members, &folder.objects);
    const struct members_name highest =
        obsolete > 0 ? objects[obsolete - 1].name : (struct members_name){0};
    if (span_equal(buf_span(&merged), buf_span(&folder.newest)) &&
        highest.key_id == storage->access->key.id)
        obsolete--;
    else if (err == ERR_OK)
        err = put_object(storage, own.generation, highest.number + 1, buf_span(&merged));
    for (size_t i = 0; i < obsolete && err == ERR_OK; i++)
        err = storage_remove(storage, members_key(own.generation, &objects[i].name).text);
    buf_release(&merged);
    members_folder_release(&folder);
    return err;
}

static enum err put_object(struct storage *storage, uint64_t generation, uint64_t number,
                           struct span record)
{
    const struct archive_key *key = &storage->access->key;
    uint8_t salt[OBJECT_SALT_BYTES];
    struct buf object = {0};
    ASSERT(getrandom(salt, sizeof salt, 0) == sizeof salt);
    const struct storage_key path = members_key(
        generation,
        &(struct members_name){.number = number, .key_id = key->id, .random = load_u64(salt)});
    members_seal(&object, key, path.text, span_of(salt, sizeof salt), record);
    const enum err err = storage_put(storage, path.text, buf_span(&object));
    buf_release(&object);
    return err;
}
