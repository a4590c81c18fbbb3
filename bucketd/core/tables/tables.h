/* A bucket's lookup tables of one kind. They tell in a few reads where a key is, or that it is
 * nowhere, however many segments there are. They are organised as an LSM tree: new segments get a
 * small table, and neighbours are merged until each is several times as wide as the next.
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
    bool is_dropped;             /* lookups don't use it, and it leaves the list when no job runs */
    struct cached_page **cached; /* a slot for each page; NULL: it is too large for the cache */
    /* Hashes that it was found not to have. An attempt that waits for the disk is repeated
     * (pager.h), and needn't read their pages again. */
    uint64_t absent[TABLE_ABSENT_SLOTS];
};

struct tables {
    struct segments *segments;
    enum table_kind kind;
    uint64_t hash_mask;
    struct lookup_table **list; /* the oldest first; it changes only while no job runs */
    uint32_t count;
    /* All that tables_drop was called for since tables_forget_dropped; `to` is 0 if it wasn't. */
    struct table_range dropped;
    uint32_t covered;      /* segments */
    uint64_t bytes;        /* of their files */
    uint64_t memory_bytes; /* of fences and filters, which count as index cache */
    uint64_t damaged;      /* counts tables that were dropped as corrupt */

    /* The page that was read last. */
    const struct lookup_table *page_of; /* NULL: none */
    uint32_t page_number;
    struct table_page page;
};

static inline struct table_range table_range_of(const struct lookup_table *table)
{
    return (struct table_range){table->file.header.id.from, table->file.header.id.to};
}

/* The sealed segments that have no table. */
static inline uint64_t tables_uncovered(const struct tables *tables)
{
    return tables->segments->list[tables->segments->count - 1].number - tables->covered;
}

void tables_init(struct tables *tables, struct segments *segments, enum table_kind kind);
void tables_release(struct tables *tables);
/* Aborts if the list breaks an invariant. For the simulators. */
void tables_check_invariants(const struct tables *tables);

/* --- lookups --- */

/* The table that covers a segment; NULL: none. While the log has holes, no table is used. Otherwise
 * a segment's number is that of its part in struct segments. */
struct lookup_table *tables_covering(const struct tables *tables, uint32_t segment);
/* The end of the newest usable table that ends at or before a segment; 0: there is none. */
uint32_t tables_end_before(const struct tables *tables, uint32_t segment);

/* A segment that may have a key. */
struct table_hit {
    uint32_t segment;
    uint32_t edition; /* the offsets hold only if (uint32_t)segments_edition is this */
    uint32_t count;   /* of offsets, which are in no order; 0: only the segment's index has them */
    uint32_t offsets[TABLE_GROUP_MAX];
};

/* The table's first hit in `segment` or after it; backwards, the last one in it or before it. It
 * reads one page, rarely more, or none if the filter knows. ERR_NOTFOUND. ERR_AGAIN of the pager.
 * ERR_CHANGED: the table is corrupt and was dropped, so the segments must be asked. */
enum err tables_seek(struct tables *tables, struct lookup_table *table, uint64_t hash,
                     uint32_t segment, bool backward, struct table_hit *ret_hit) MUST_CHECK;

/* --- changes of the list; the files that they leave out stay until tables_sweep --- */

/* The tables with any of the segments from..to - 1 aren't used from now on. */
void tables_drop(struct tables *tables, uint32_t from, uint32_t to);
/* Drops a corrupt table. */
void tables_on_damage(struct tables *tables, struct lookup_table *table, enum err err);
/* Logs and counts a corrupt file. */
void tables_note_damage(struct tables *tables, const char *path, enum err err);
/* Frees the dropped tables. No job may use them. */
void tables_forget_dropped(struct tables *tables);
/* Takes the file, in the place of the tables that it covers. */
void tables_add(struct tables *tables, const struct table_file *file);
/* The largest filter that a table may have. */
uint64_t tables_filter_bytes_max(const struct tables *tables);
/* The id of this log's table of some segments. */
struct table_id tables_id_of(const struct tables *tables, struct table_range range);

/* --- directory.c --- */

/* After segments_open: takes the widest tables that fit the log. True: there are other files. */
bool tables_open(struct tables *tables);
/* In a job: removes the files of this kind that are neither in the list nor among `kept`, a list of
 * paths that ends with NULL. Durable afterwards. */
enum err tables_sweep(const struct tables *tables, struct disk *disk,
                      const char *const *kept) MUST_CHECK;
