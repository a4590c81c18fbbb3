/* A bucket's lookup tables of one kind. They tell in a few reads where a key (an event id or a tag)
 * is, or that it is nowhere, however many segments there are. They are organised as an LSM tree:
 * new segments get a small table, and neighbours are merged until each is several times as wide as
 * the next.
 *
 * Invariants (tables_check_invariants):
 *   - The tables ascend, don't overlap, and cover only sealed segments. There may be gaps.
 *   - A table has an entry for every key that its segments had when it was built. So only its
 *     "not here" is final. A hit may be a collision, and its offsets may be stale.
 *   - A table is never the only copy. Any of them may be dropped at any time. Lookups then ask the
 *     segments' summaries and indexes, and the gap is filled again.
 *
 *   tables.c     the list, and lookups in it
 *   directory.c  which files a start takes, and the removal of the others
 *   jobs.c       plans merges and checks, and applies their results
 *   plan.c       chooses the next merge
 *   merge.c      writes a table from other tables, or from segments (load.c)
 *   file.c       reads a table; format.h describes it */
#pragma once

#include "bucketd/core/index/catalog.h"
#include "bucketd/core/tables/file.h"
#include "bucketd/core/tables/plan.h"

#define TABLE_ABSENT_SLOTS 256U

struct lookup_table {
    struct table_file file;
    bool is_dropped; /* Lookups don't use it, and it leaves the list when no job runs. */
    /* a slot for each page; NULL: the table is too large for the cache */
    struct cached_page **cached;
    /* Hashes that the table was found not to have. An attempt that waits for the disk is repeated
     * (pager.h), and then needn't read their pages again. */
    uint64_t absent[TABLE_ABSENT_SLOTS];
};

struct tables {
    struct segments *segments;
    enum table_kind kind;
    uint64_t hash_mask;
    struct lookup_table **list; /* The oldest is first. The list changes only while no job runs. */
    uint32_t count;
    /* A range that spans all calls of tables_drop since tables_forget_dropped. `to` is 0 if there
     * was none. */
    struct table_range dropped;
    uint32_t covered;      /* the number of segments that have a table */
    uint64_t bytes;        /* the size of all files */
    uint64_t memory_bytes; /* the size of fences and filters, which count as index cache */
    uint64_t damaged;      /* the number of tables that were dropped as corrupt */

    /* The page that was read last. */
    const struct lookup_table *page_of; /* NULL: none */
    uint32_t page_number;
    struct table_page page;
};

static inline struct table_range table_range_of(const struct lookup_table *table)
{
    return (struct table_range){table->file.header.id.from, table->file.header.id.to};
}

/* Returns the number of sealed segments that have no table. */
static inline uint64_t tables_uncovered(const struct tables *tables)
{
    return tables->segments->list[tables->segments->count - 1].number - tables->covered;
}

void tables_init(struct tables *tables, struct segments *segments, enum table_kind kind);
void tables_release(struct tables *tables);
/* Aborts if the list breaks an invariant. The simulators call it. */
void tables_check_invariants(const struct tables *tables);

/* --- lookups --- */

/* Returns the table that covers a segment, or NULL. No table is used while the log has corrupt
 * stretches. Otherwise a segment's number is also its index in the catalog's list. */
struct lookup_table *tables_covering(const struct tables *tables, uint32_t segment);
/* Returns the end of the newest usable table that ends at or before a segment, or 0. */
uint32_t tables_end_before(const struct tables *tables, uint32_t segment);

/* A segment that may have a key. */
struct table_hit {
    uint32_t segment;
    uint32_t edition; /* The offsets are valid only if (uint32_t)segments_edition is this. */
    uint32_t count;   /* the number of offsets, in no order; 0: only the segment's index has them */
    uint32_t offsets[TABLE_GROUP_MAX];
};

/* Finds the table's first hit in `segment` or after it, or backwards the last one in it or before
 * it. That reads one page, rarely more, or none if the filter rules the hash out. ERR_NOTFOUND:
 * there is no hit. ERR_AGAIN: the pager must read first. ERR_CHANGED: the table is corrupt and was
 * dropped, so the segments must be asked. */
enum err tables_seek(struct tables *tables, struct lookup_table *table, uint64_t hash,
                     uint32_t segment, bool backward, struct table_hit *ret_hit);

/* --- changes of the list; the files that they leave out stay until tables_sweep --- */

/* Stops the use of all tables with any of the segments from..to - 1. */
void tables_drop(struct tables *tables, uint32_t from, uint32_t to);
/* Drops a corrupt table. */
void tables_on_damage(struct tables *tables, struct lookup_table *table, enum err err);
/* Logs and counts a corrupt file. */
void tables_note_damage(struct tables *tables, const char *path, enum err err);
/* Frees the dropped tables. No job may use them. */
void tables_forget_dropped(struct tables *tables);
/* Takes ownership of the file's memory, and replaces the tables that it covers. */
void tables_add(struct tables *tables, const struct table_file *file);
/* Returns the size of the largest filter that a table may have. */
uint64_t tables_filter_bytes_max(const struct tables *tables);
/* Returns the id of this log's table for these segments. */
struct table_id tables_id_of(const struct tables *tables, struct table_range range);

/* --- directory.c --- */

/* Opens the widest tables that fit the log. Call it after segments_open. Returns true if other
 * files are left to sweep. */
bool tables_open(struct tables *tables);
/* Runs in a job. Durably removes the files of this kind that are neither in the list nor among
 * `kept`, a list of paths that ends with NULL. */
enum err tables_sweep(const struct tables *tables, struct disk *disk, const char *const *kept);
