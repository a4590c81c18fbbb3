/* The file index.eidx is a hash table: a bucket's number is the top bits of an id's hash, and an
 * entry's tag the next 32. Walking the buckets in order thus gives ascending hashes. Any gap or
 * descent is reported as ERR_CORRUPT, because a table of ids that lacked one would let a duplicate
 * in. */
#include "bucketd/core/index/ids.h"

#include "bucketd/core/index/file.h"

static enum err list(struct index_file *file,
                     void (*each)(void *ctx, uint64_t hash, uint32_t offset), void *ctx);

enum err index_list_ids(struct disk *disk, const struct format_salt *salt,
                        void (*each)(void *ctx, uint64_t hash, uint32_t offset), void *ctx,
                        uint32_t *ret_bits)
{
    struct index_file file;
    char path[INDEX_PATH_LEN_MAX];
    index_file_path(salt->segment, index_file_names[INDEX_EVENTS], path);
    enum err err = index_file_open(&file, INDEX_EVENTS, disk, path, salt);
    if (err != ERR_OK)
        return err;
    err = file.header.hash_seed == index_file_seed(salt) ? list(&file, each, ctx) : ERR_CORRUPT;
    if (err == ERR_OK)
        *ret_bits = 32 + file.layout.fanout_bits;
    index_file_release(&file);
    return err;
}

static enum err list(struct index_file *file,
                     void (*each)(void *ctx, uint64_t hash, uint32_t offset), void *ctx)
{
    const struct index_layout *layout = &file->layout;
    const uint64_t end = layout->entries + file->header.keys * sizeof(struct eidx_entry);
    const uint8_t *fanout = index_file_at(file, layout->fanout, end - layout->fanout);
    if (fanout == NULL)
        return ERR_CORRUPT;
    const uint8_t *entries = fanout + (layout->entries - layout->fanout);
    uint64_t before = 0;
    uint32_t i = 0;
    for (uint64_t bucket = 0; bucket < UINT64_C(1) << layout->fanout_bits; bucket++) {
        const uint32_t to = load_u32(fanout + (bucket + 1) * sizeof to);
        if (load_u32(fanout + bucket * sizeof to) != i || to > file->header.keys)
            return ERR_CORRUPT;
        for (; i < to; i++) {
            struct eidx_entry entry;
            memcpy(&entry, entries + i * sizeof entry, sizeof entry);
            const uint64_t hash = (bucket << 32 | entry.tag) << (32 - layout->fanout_bits);
            if (hash < before)
                return ERR_CORRUPT;
            each(ctx, hash, entry.position);
            before = hash;
        }
    }
    return i == file->header.keys ? ERR_OK : ERR_CORRUPT;
}
