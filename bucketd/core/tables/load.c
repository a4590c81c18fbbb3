/* Turns the keys in a segment's index files into a table's entries (load.h). */
#include "bucketd/core/tables/load.h"

#include "bucketd/core/index/ids.h"
#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/log.h"

struct loader {
    struct buf *entries;
    uint64_t hash_mask;
    size_t group_at; /* the first entry of the last group */
};

static void add(void *ctx, uint64_t hash, uint32_t offset);

uint64_t table_hash_mask(const struct format_salt *salt)
{
    return term_space_of(salt).mask;
}

enum err table_load_segment(struct disk *disk, enum table_kind kind, const struct format_salt *salt,
                            struct buf *entries, struct table_segment *ret_segment)
{
    struct loader loader = {.entries = entries, .hash_mask = table_hash_mask(salt)};
    struct segment_header header;
    uint32_t bits = 64;
    enum err err = ERR_CORRUPT;
    switch (kind) {
    case TABLE_IDS:
        err = index_list_ids(disk, salt, add, &loader, &bits);
        break;
    }
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    /* A lookup uses no offset of a segment whose header it can't read either. */
    const bool has_header = wal_header_peek(disk, salt, &header) == ERR_OK;
    *ret_segment = (struct table_segment){
        .edition = has_header ? (uint32_t)header.edition : UINT32_MAX,
        .entries = (uint32_t)BUF_COUNT(struct table_entry, entries),
        .more_mask = table_more_of(UINT64_MAX << (64 - bits)),
    };
    return ERR_OK;
}

/* The hashes ascend. A group that gets too large becomes one entry without an offset. */
static void add(void *ctx, uint64_t hash, uint32_t offset)
{
    struct loader *loader = ctx;
    struct table_entry entry = {.hash = table_hash_of(hash & loader->hash_mask),
                                .more = table_more_of(hash & loader->hash_mask),
                                .offset = offset};
    const size_t count = BUF_COUNT(struct table_entry, loader->entries);
    const struct table_entry *all = BUF_ITEMS(struct table_entry, loader->entries);
    if (count == 0 || all[loader->group_at].hash != entry.hash) {
        loader->group_at = count;
    } else if (all[loader->group_at].offset == TABLE_NO_OFFSET || offset == TABLE_NO_OFFSET ||
               count - loader->group_at == TABLE_GROUP_MAX) {
        loader->entries->len = loader->group_at * sizeof entry;
        entry.offset = TABLE_NO_OFFSET;
    }
    BUF_PUSH(struct table_entry, loader->entries, entry);
}
