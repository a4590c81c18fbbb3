/* Reads the file of one table (format.h), on any disk and in any thread. Nothing is believed before
 * its checksum is.
 *
 * Errors: ERR_CORRUPT, and those of the disk. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/tables/format.h"

/* All of a file but its pages. */
struct table_file {
    struct table_header header;
    char path[TABLE_PATH_LEN];
    uint32_t base; /* of its CRCs */
    struct table_segment *segments;
    uint64_t *fences;
    uint8_t *filter; /* NULL: it has none, or that isn't in memory */
};

const char *table_kind_name(enum table_kind kind);
void table_path(const struct table_id *id, char path[static TABLE_PATH_LEN]);
/* For a name in TABLES_DIR. False if no complete table can be called so. */
bool table_path_of_name(const char *name, char path[static TABLE_PATH_LEN]) MUST_CHECK;
uint32_t table_crc_base(const struct table_id *id);
uint32_t table_header_crc(const struct table_header *header);
uint32_t table_directory_crc(const struct table_file *file);
uint32_t table_page_crc(const struct table_file *file, uint32_t number,
                        const struct table_page *page);

static inline uint32_t table_width(const struct table_id *id)
{
    return id->to - id->from;
}

static inline uint64_t table_page_offset(uint32_t number)
{
    return ((uint64_t)number + 1) * sizeof(struct table_page);
}

/* The bytes of the parts behind the pages, and of the whole file. */
uint64_t table_directory_bytes(const struct table_header *header);
uint64_t table_filter_bytes(const struct table_header *header);
uint64_t table_file_bytes(const struct table_header *header);

/* Reads the filter too, if it has at most filter_bytes_max. The header says whose file it is: the
 * caller compares that. */
enum err table_file_open(struct disk *disk, const char *path, uint64_t filter_bytes_max,
                         struct table_file *ret_file) MUST_CHECK;
/* Zeroed is valid. */
void table_file_release(struct table_file *file);

/* The line of the filter, which is in memory, that has this hash. */
uint8_t *table_filter_line(const struct table_file *file, uint32_t hash);
/* False: the filter knows that no entry has this hash. */
bool table_file_may_have(const struct table_file *file, uint32_t hash);
/* How many pages begin at or below a table_key. */
uint32_t table_file_pages_up_to(const struct table_file *file, uint64_t key);
/* Reads pages, and checks their CRCs. A missing file is corrupt. */
enum err table_file_read(struct disk *disk, const struct table_file *file, uint32_t first,
                         uint32_t count, struct table_page *pages) MUST_CHECK;

/* All pages of a file in their order. It keeps no file open, and also checks what lookups rely on:
 * the order, the groups, the fences, the filter, and the number of entries. */
struct table_reader {
    const struct table_file *file; /* the caller's; the rest begins as zeros */
    uint32_t next_page;
    uint64_t entries;  /* in the pages before it */
    struct buf window; /* struct table_page */
    uint32_t window_at;
};

/* The page lives until the next call. ERR_NOTFOUND: the file has ended. */
enum err table_reader_next(struct table_reader *reader, struct disk *disk,
                           const struct table_page **ret_page) MUST_CHECK;
void table_reader_release(struct table_reader *reader);
