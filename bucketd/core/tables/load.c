/* Turns the keys in a sealed segment's index files into the entries of a lookup table. The index
 * yields its keys in ascending order of their hashes, so the entries need no sorting. A group of
 * more than TABLE_GROUP_MAX collapses into one entry without an offset. */
#include "bucketd/core/tables/load.h"

#include "bucketd/core/index/ids.h"
#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/log.h"

struct loader {
    struct buf *entries;
    uint64_t hash_mask;
    size_t group_at; /* the index of the last group's first entry */
    uint64_t last_term;
};

static enum err load_terms(struct disk *disk, const struct format_salt *salt, struct loader *loader,
                           uint32_t *ret_terms);
static enum err add_term(struct index *index, uint32_t number, struct loader *loader);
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
    uint32_t bits = 64, terms = 0;
    enum err err = ERR_CORRUPT;
    switch (kind) {
    case TABLE_IDS:
        err = index_list_ids(disk, salt, add, &loader, &bits);
        break;
    case TABLE_TERMS:
        err = load_terms(disk, salt, &loader, &terms);
        break;
    }
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    /* Offsets count only in this edition of the segment's file. If the header is unreadable,
     * lookups can't read the edition either, and so use no offset. */
    const bool has_header = wal_header_peek(disk, salt, &header) == ERR_OK;
    *ret_segment = (struct table_segment){
        .edition = has_header ? (uint32_t)header.edition : UINT32_MAX,
        .entries = (uint32_t)BUF_COUNT(struct table_entry, entries),
        .terms = terms,
        .more_mask = table_more_of(UINT64_MAX << (64 - bits)),
    };
    return ERR_OK;
}

static enum err load_terms(struct disk *disk, const struct format_salt *salt, struct loader *loader,
                           uint32_t *ret_terms)
{
    char dir[32];
    struct index *index = NULL;
    enum err err = index_open(disk, wal_segment_dir(salt->segment, dir), salt, &index);
    if (err != ERR_OK)
        return err;
    const uint32_t terms = index_term_count(index);
    buf_reserve(loader->entries, terms * sizeof(struct table_entry));
    for (uint32_t number = 0; number < terms && err == ERR_OK; number++)
        err = add_term(index, number, loader);
    index_free(index);
    if (err == ERR_OK)
        *ret_terms = terms;
    return err;
}

/* A rare term gets the offsets of its events. A frequent one gets one entry without an offset. */
static enum err add_term(struct index *index, uint32_t number, struct loader *loader)
{
    struct term_list list;
    uint64_t term;
    enum err err = index_term_at(index, number, &term, &list);
    if (err != ERR_OK)
        return err;
    if (term < loader->last_term)
        return ERR_CORRUPT;
    loader->last_term = term;
    if (list.count > TABLE_GROUP_MAX) {
        add(loader, term, TABLE_NO_OFFSET);
        return ERR_OK;
    }
    for (uint32_t i = 0, offset = 0; i < list.count && err == ERR_OK; i++) {
        err = index_seek_term(index, &list, offset + 1, false, &offset);
        if (err == ERR_OK)
            add(loader, term, offset);
    }
    return err;
}

/* Appends an entry. The hashes must ascend. */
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
