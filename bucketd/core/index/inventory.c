/* Takes a sealed segment's inventory. It reads only the ends of the files. Corruption anywhere else
 * is found by the lookup that meets it, or by the scrubber. */
#include "bucketd/core/index/inventory.h"

#include <stdlib.h>

#include "bucketd/core/index/file.h"
#include "bucketd/core/index/origin.h"
#include "bucketd/core/log/segment.h"
#include "common/assert.h"

/* The values in the headers of a log's own segments. A bucket count or disk id of 0 isn't
 * compared. */
struct owner {
    uint32_t node, bucket_count;
    uint64_t disk_id;
};

static bool file_exists(struct disk *disk, uint64_t segment, const char *name);
static bool is_to_blame(struct disk *disk, const struct format_salt *salt, struct owner owner);
static bool is_of_another(struct disk *disk, const struct format_salt *salt, struct owner owner);
static bool chain_breaks_after(struct disk *disk, const struct format_salt *salt);
static enum err read_first_chain(struct disk *disk, const struct format_salt *salt,
                                 uint64_t *ret_chain);

struct segment_inventory segment_inventory_take(struct disk *disk, const struct format_salt *salt,
                                                uint32_t node)
{
    struct segment_inventory found = {.has_index = true};
    struct segment_header header;
    found.data_err = wal_data_bytes(disk, salt->segment, &found.data_bytes);
    found.is_stray = found.data_err == ERR_OK && segment_is_stray(disk, salt, node);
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

bool segment_is_stray(struct disk *disk, const struct format_salt *salt, uint32_t node)
{
    return is_to_blame(disk, salt, (struct owner){.node = node});
}

bool *segments_find_strays(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                           uint64_t count)
{
    const struct owner owner = {config->node, config->bucket_count, disk_id};
    bool *strays = calloc(count + 1, sizeof *strays);
    ASSERT(strays != NULL);
    uint64_t own_end = 0; /* The segments from here on are all of other logs. */
    bool has_stray = false;
    for (uint64_t segment = 0; segment < count; segment++) {
        const struct format_salt salt = wal_salt(config, segment);
        struct segment_header header;
        strays[segment] = is_to_blame(disk, &salt, owner);
        if (!is_of_another(disk, &salt, owner)) {
            own_end = segment + 1;
            has_stray = false;
            continue;
        }
        /* A segment from before a split is a stray even if its chain fits. */
        has_stray |= strays[segment] || (wal_header_peek(disk, &salt, &header) == ERR_OK &&
                                         header.bucket_count != config->bucket_count);
        for (; has_stray && own_end <= segment; own_end++)
            strays[own_end] = true;
    }
    return strays;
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

/* Returns true if the chain breaks at one of the segment's ends, and the segment is the cause. */
static bool is_to_blame(struct disk *disk, const struct format_salt *salt, struct owner owner)
{
    struct format_salt before = *salt, next = *salt;
    before.segment--;
    next.segment++;
    if (!is_of_another(disk, salt, owner))
        return chain_breaks_after(disk, salt) && !is_of_another(disk, &next, owner);
    return chain_breaks_after(disk, salt) ||
           (salt->segment > 0 && chain_breaks_after(disk, &before));
}

static bool is_of_another(struct disk *disk, const struct format_salt *salt, struct owner owner)
{
    struct segment_header header;
    return wal_header_peek(disk, salt, &header) == ERR_OK &&
           (header.node != owner.node ||
            (owner.bucket_count != 0 && header.bucket_count != owner.bucket_count) ||
            (owner.disk_id != 0 && header.disk_id != owner.disk_id));
}

/* Returns false if either segment can't tell. Reads and the scrubber find such corruption. */
static bool chain_breaks_after(struct disk *disk, const struct format_salt *salt)
{
    char dir[32];
    struct segment_footer footer;
    struct format_salt next = *salt;
    uint64_t chain = 0;
    next.segment++;
    if (origin_read_footer(disk, wal_segment_dir(salt->segment, dir), salt, &footer) != ERR_OK ||
        wal_peek_chain(disk, next.segment, &chain) != ERR_OK || chain == footer.last_chain)
        return false;
    /* The peek checks no checksum, so it may have met a corrupt copy of the checkpoint. */
    return read_first_chain(disk, &next, &chain) == ERR_OK && chain != footer.last_chain;
}

/* Reads the chain with which a segment begins, from an intact copy of its checkpoint. */
static enum err read_first_chain(struct disk *disk, const struct format_salt *salt,
                                 uint64_t *ret_chain)
{
    char path[48];
    struct wal_reader reader;
    wal_data_path(salt->segment, false, path);
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    struct wal_front front;
    struct buf what = {0};
    uint64_t *next_seq = NULL;
    err = wal_front_read(&reader, salt, NULL, &front, &next_seq, &what);
    if (err == ERR_OK)
        *ret_chain = front.checkpoint.last_chain;
    free(next_seq);
    buf_release(&what);
    wal_reader_close(&reader);
    return err;
}
