/* The file of a lookup table: little-endian, fixed layouts.
 *
 * A table maps the hashes of one kind of key to addresses in consecutive sealed segments. It is
 * derived from their index files, and never changes.
 *
 *   segments/runs/<kind>-<first segment>-<end segment>.table
 *   +------------------+ 0
 *   | table_header     |
 *   +------------------+ 4K
 *   | table_page[]     |  the entries, ascending by table_key
 *   +------------------+
 *   | table_segment[]  |  one for each segment
 *   | u64[]            |  the fences: the table_key of each page's first entry
 *   +------------------+
 *   | bloom filter     |  of table_filter_key; only a small table has one
 *   +------------------+
 *
 * The entries with one table_key form a group. A group has at most TABLE_GROUP_MAX entries and lies
 * in one page. A key with more addresses in a segment has one entry, with TABLE_NO_OFFSET.
 *
 * Every CRC is salted with the table's id, and a page's CRC also with its offset. */
#pragma once

#include "bucketd/core/log/format.h"

#define TABLE_MAGIC   0x4c42415442445253ULL /* "SRDBTABL" */
#define TABLE_VERSION 1U
/* Tables share the directory of the sorted runs. A release that doesn't know tables removes them
 * from there, so no table keeps the hash of a tag that such a release has erased. */
#define TABLES_DIR "segments/runs"
/* The name of every table contains this, even while it is being written. */
#define TABLE_SUFFIX   ".table"
#define TABLE_PATH_LEN 64U

enum table_kind {
    TABLE_IDS,   /* event ids, those of deleted events included */
    TABLE_TERMS, /* tags, and the types of tagged events (index/terms.h) */
};
#define TABLE_KINDS 2U

/* Identifies the table, and the log that it belongs to. */
struct table_id {
    struct uuid cluster_id;
    uint64_t bucket, disk_id;
    uint32_t from, to; /* The table covers the segments from..to - 1. */
    uint32_t kind;
    uint32_t reserved;
};

struct table_header {
    uint64_t magic;
    uint32_t version;
    uint32_t crc; /* the CRC of this struct with this field set to 0 */
    struct table_id id;
    uint64_t chain; /* the log's hash chain at the end of the segments; compaction keeps it */
    uint64_t entries;
    uint32_t pages;
    uint32_t directory_crc; /* the CRC of the table_segments and the fences */
    uint32_t filter_lines;  /* 0: the table has no filter */
    uint32_t filter_crc;
};
_Static_assert(sizeof(struct table_header) == 96, "fixed layout");

#define TABLE_SEGMENTS_MAX (1U << 16)
struct table_segment {
    uint32_t edition; /* the low bits of the segment's edition; in another one, offsets are stale */
    uint32_t entries;
    /* The number of terms in the segment's index, for TABLE_TERMS. Fewer now means that some were
     * erased. */
    uint32_t terms;
    /* The bits of `more` that are known in this segment's entries. The others are 0. The index of a
     * small segment has fewer than 48 bits of an id's hash. */
    uint16_t more_mask;
    uint16_t reserved;
};
_Static_assert(sizeof(struct table_segment) == 16, "fixed layout");

#define TABLE_GROUP_MAX 8U
/* An entry with this offset says that only the segment's index has the offsets. It matches whatever
 * its `more` is. */
#define TABLE_NO_OFFSET 0U
struct table_entry {
    uint32_t hash;    /* the top 32 bits of the key's hash */
    uint16_t more;    /* the next 16 bits */
    uint16_t segment; /* counted from the table's first */
    uint32_t offset;  /* the event's offset in data.evts */
};
_Static_assert(sizeof(struct table_entry) == 12, "fixed layout");

#define TABLE_PAGE_ENTRIES 340U
struct table_page {
    uint32_t crc; /* the CRC of the rest of the page */
    uint32_t count;
    uint64_t reserved;
    struct table_entry entries[TABLE_PAGE_ENTRIES];
};
_Static_assert(sizeof(struct table_page) == FORMAT_BLOCK, "fixed layout");

/* The next two functions return the two pieces of a key's hash that an entry stores. */
static inline uint32_t table_hash_of(uint64_t hash)
{
    return (uint32_t)(hash >> 32);
}

static inline uint16_t table_more_of(uint64_t hash)
{
    return (uint16_t)(hash >> 16);
}

/* Returns the sort key of an entry: its hash, and then its segment. */
static inline uint64_t table_key(uint32_t hash, uint32_t segment)
{
    return (uint64_t)hash << 32 | segment;
}

static inline uint64_t table_entry_key(const struct table_entry *entry)
{
    return table_key(entry->hash, entry->segment);
}

/* The lines of the filter ascend with the entries, so a merge fills them in order. */
static inline uint64_t table_filter_key(uint32_t hash)
{
    return table_key(hash, hash);
}
