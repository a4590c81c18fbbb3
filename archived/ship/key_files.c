/* Compares the ids in the key files with the keys that were loaded at the start.
 *
 * A rotation changes both files before the restart, so a key may be in either of them. The current
 * key is always needed, and an old one only while some object is encrypted with it. */
#include "archived/ship/key_files.h"

#include <inttypes.h>
#include <stdio.h>

static const struct archive_key *find_lost_key(const struct access *access, struct workers *workers,
                                               const struct buf *ids);

const char *key_files_advise(const struct access *access, struct workers *workers)
{
    for (const struct archive_key *key = access->key.next; key != NULL; key = key->next) {
        if (key->is_misread && workers_need_key(workers, key->id))
            return "some objects are still encrypted with a key file's whole text, so a bare copy "
                   "of archive.key_file doesn't restore them: keep the files with their comments "
                   "until `sierradb archive list` no longer names them";
    }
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
    const struct archive_key *lost = is_read ? find_lost_key(access, workers, &ids) : NULL;
    if (!is_read)
        (void)snprintf(problem, STORAGE_ERROR_SIZE,
                       "%.*s; a restore and the next start need that file: put it back",
                       (int)min_u64(error.len, 300), (const char *)error.ptr);
    else if (lost != NULL)
        (void)snprintf(problem, STORAGE_ERROR_SIZE,
                       "%s no longer has the key %08" PRIx64 ", which the archive is encrypted "
                       "with: put it back, since nothing can be restored without it",
                       lost == &access->key ? "archive.key_file"
                       : lost->is_misread   ? "a key file whose comments were edited"
                                            : "archive.old_keys_file",
                       lost->id);
    buf_release(&ids);
    buf_release(&error);
}

/* Returns a key that is in use and whose id isn't among `ids`, or NULL. */
static const struct archive_key *find_lost_key(const struct access *access, struct workers *workers,
                                               const struct buf *ids)
{
    for (const struct archive_key *key = &access->key; key != NULL; key = key->next) {
        bool is_kept = false;
        for (size_t i = 0; i < BUF_COUNT(uint64_t, ids); i++)
            is_kept |= BUF_ITEMS(uint64_t, ids)[i] == key->id;
        if (!is_kept && (key == &access->key || workers_need_key(workers, key->id)))
            return key;
    }
    return NULL;
}
