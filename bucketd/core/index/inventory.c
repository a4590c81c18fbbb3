/* Takes the inventory of one sealed segment, at or soon after a start: the size and edition
 * (version) of its data file, which index files exist, the counts in their headers, and whether
 * they were built from this data (`origin`). The bucket uses it to rebuild missing indexes and to
 * note missing data.
 *
 * It reads only the ends of the files. Corruption anywhere else is found by the lookup that meets
 * it, or by the scrubber. */
#include "bucketd/core/index/inventory.h"

#include "bucketd/core/index/file.h"
#include "bucketd/core/log/log.h"

static bool file_exists(struct disk *disk, uint64_t segment, const char *name);

struct segment_inventory segment_inventory_take(struct disk *disk, const struct format_salt *salt)
{
    struct segment_inventory found = {.has_index = true};
    struct segment_header header;
    found.data_err = wal_data_bytes(disk, salt->segment, &found.data_bytes);
    found.has_edition = found.data_err == ERR_OK && wal_header_peek(disk, salt, &header) == ERR_OK;
    found.edition = found.has_edition ? header.edition : 0;
    for (unsigned i = 0; i < INDEX_FILES && found.has_index; i++)
        found.has_index = file_exists(disk, salt->segment, index_file_names[i]);
    found.has_counts = found.has_index && index_peek(disk, salt, &found.counts) == ERR_OK;
    found.origin = found.has_index ? index_find_origin(disk, salt) : ORIGIN_UNKNOWN;
    found.lacks_terms = found.has_counts && found.counts.terms > 0 &&
                        !file_exists(disk, salt->segment, INDEX_TERMS_FILE);
    return found;
}

static bool file_exists(struct disk *disk, uint64_t segment, const char *name)
{
    char path[INDEX_PATH_LEN_MAX];
    struct file *file;
    if (disk->ops->open(disk, index_file_path(segment, name, path), OPEN_READ, &file) != ERR_OK)
        return false;
    disk->ops->close(disk, file);
    return true;
}
