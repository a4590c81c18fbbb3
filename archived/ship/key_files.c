/* Compares the ids in the key files with the keys that were loaded at the start.
 *
 * A rotation changes both files before the restart, so a key may be in either of them. The current
 * key is always needed, and an old one only while some object is encrypted with it.
 *
 * An archive under a misread key goes on with it, because nodes that aren't upgraded yet, or are
 * downgraded later, know no other. A rotation ends that. Every other archive gets the bare key. */
#include "archived/ship/key_files.h"

#include <inttypes.h>
#include <stdio.h>

/* The readings of the key file under which a generation has objects. */
struct usage {
    bool has_bare, has_misread;
};

static enum err find_usage(struct storage *storage, uint64_t generation, struct usage *usage);
static uint64_t find_lost_key(const struct access *access, struct workers *workers,
                              const struct buf *ids);

/* The newest generation with one of the two keys decides. One with both is in a rotation. */
enum err key_files_choose(struct storage *storage)
{
    struct access *access = storage->access;
    struct buf found = {0};
    struct usage usage = {0};
    enum err err = storage_read_generations(storage, &found);
    for (size_t i = BUF_COUNT(uint64_t, &found);
         i > 0 && err == ERR_OK && !usage.has_bare && !usage.has_misread; i--)
        err = find_usage(storage, BUF_ITEMS(uint64_t, &found)[i - 1], &usage);
    found.len = 0;
    if (err == ERR_OK && usage.has_misread && !usage.has_bare) {
        access_choose_key(access, true);
    } else if (err == ERR_OK && access->key_file.bare.id == 0) {
        access_refuse_key(access, &found);
        err = storage_fail(storage, ERR_IO, "%.*s", (int)found.len, (const char *)found.ptr);
    }
    buf_release(&found);
    return err;
}

const char *key_files_advise(const struct access *access, struct workers *workers)
{
    if (access->key.is_misread && access->key_file.bare.id == 0)
        return "the archive's key is the text of the comments in archive.key_file, which others "
               "may know. Once all nodes are upgraded, rotate to a real key: the old one is that "
               "text without its spaces and line ends";
    if (access->key.is_misread)
        return "the archive is encrypted with all of archive.key_file, so the key without its "
               "comments restores nothing: keep a copy of the whole file. To end that, upgrade all "
               "nodes, copy the file into archive.old_keys_file, remove the comments from "
               "archive.key_file, and restart the nodes one by one";
    for (const struct archive_key *key = access->key.next; key != NULL; key = key->next) {
        if (key->is_misread && key->id != access->key.id && workers_need_key(workers, key->id))
            return "some objects are still encrypted with a key file's whole text, so a bare copy "
                   "of archive.key_file doesn't restore them: keep the files with their comments "
                   "until `sierradb archive list` no longer names them";
    }
    if (access->key_file.is_composite)
        return "archive.key_file has several lines, quotes or what looks like a comment, and all "
               "of that is the key: a copy of a part restores nothing. Rotate to a key of one "
               "word. Removing its spaces and line ends keeps the key";
    return "";
}

void key_files_check(struct access *access, struct workers *workers,
                     char problem[static STORAGE_ERROR_SIZE])
{
    struct buf ids = {0};
    struct buf error = {0};
    problem[0] = '\0';
    if (access->key.id == 0)
        return;
    const bool is_read = access_read_key_ids(access, &ids, &error);
    const uint64_t lost = is_read ? find_lost_key(access, workers, &ids) : 0;
    if (!is_read)
        (void)snprintf(problem, STORAGE_ERROR_SIZE,
                       "%.*s; a restore and the next start need that file: put it back",
                       (int)min_u64(error.len, 300), (const char *)error.ptr);
    else if (lost != 0)
        (void)snprintf(problem, STORAGE_ERROR_SIZE,
                       "%s no longer has the key %08" PRIx64 ", which the archive is encrypted "
                       "with: put it back, since nothing can be restored without it",
                       lost == access->key.id ? "archive.key_file" : "archive.old_keys_file", lost);
    buf_release(&ids);
    buf_release(&error);
}

static enum err find_usage(struct storage *storage, uint64_t generation, struct usage *usage)
{
    const struct archive_key_file *file = &storage->access->key_file;
    struct buf buckets = {0};
    struct listing listing = {0};
    enum err err = storage_read_buckets(storage, generation, &buckets);
    for (size_t i = 0; i < BUF_COUNT(uint32_t, &buckets) && err == ERR_OK; i++) {
        err = storage_read_listing(storage, generation, BUF_ITEMS(uint32_t, &buckets)[i], &listing);
        for (size_t k = 0; k < listing_count(&listing); k++) {
            const uint64_t id = listing_at(&listing, k)->name.key_id;
            usage->has_bare |= id != 0 && id == file->bare.id;
            usage->has_misread |= id == file->misread.id;
        }
    }
    listing_release(&listing);
    buf_release(&buckets);
    return err;
}

/* Returns the id of a key that is in use and isn't among `ids`, or 0. */
static uint64_t find_lost_key(const struct access *access, struct workers *workers,
                              const struct buf *ids)
{
    for (const struct archive_key *key = &access->key; key != NULL; key = key->next) {
        bool is_kept = false;
        for (size_t i = 0; i < BUF_COUNT(uint64_t, ids); i++)
            is_kept |= BUF_ITEMS(uint64_t, ids)[i] == key->id;
        if (!is_kept && (key == &access->key || workers_need_key(workers, key->id)))
            return key->id;
    }
    return 0;
}
