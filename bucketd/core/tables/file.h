/* Reads the file of one lookup table (format.h), on any disk and in any thread. No byte is used
 * before its checksum is verified. The functions return ERR_CORRUPT, or an error of the disk. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/tables/format.h"

/* A file's state in memory: everything but its pages. */
struct table_file {
    struct table_header header;
    char path[TABLE_PATH_LEN];
    uint32_t base; /* the salt of its CRCs */
    struct table_segment *segments;
    uint64_t *fences; /* the table_key of each page's first entry */
    uint8_t *filter;  /* NULL: the file has none, or it isn't loaded */
};

const char *table_kind_name(enum table_kind kind);
void table_path(const struct table_id *id, char path[static TABLE_PATH_LEN]);
/* Makes the path of a name in TABLES_DIR. Returns false if no complete table can have that name. */
[[nodiscard]] bool table_path_of_name(const char *name, char path[static TABLE_PATH_LEN]);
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

/* The next three functions return the sizes of the two sections after the pages, and of the whole
 * file. */
uint64_t table_directory_bytes(const struct table_header *header);
uint64_t table_filter_bytes(const struct table_header *header);
uint64_t table_file_bytes(const struct table_header *header);

/* Reads the header and the directory, and the filter if it has at most filter_bytes_max. The caller
 * must compare the header's id with the expected one. */
enum err table_file_open(struct disk *disk, const char *path, uint64_t filter_bytes_max,
                         struct table_file *ret_file);
/* The struct may also be zeroed. */
void table_file_release(struct table_file *file);

/* Returns the filter's cache line for this hash. The filter must be loaded. */
uint8_t *table_filter_line(const struct table_file *file, uint32_t hash);
/* Returns false if the filter proves that no entry has this hash. */
bool table_file_may_have(const struct table_file *file, uint32_t hash);
/* Returns how many pages begin at or below a table_key. */
uint32_t table_file_pages_up_to(const struct table_file *file, uint64_t key);
/* Reads pages, and verifies their CRCs. A missing file counts as corrupt. */
enum err table_file_read(struct disk *disk, const struct table_file *file, uint32_t first,
                         uint32_t count, struct table_page *pages);

/* Reads all pages of a file in their order, and keeps no file open in between. It also verifies
 * what lookups rely on: the order, the groups, the fences, the filter, and the number of
 * entries. */
struct table_reader {
    const struct table_file *file; /* The caller sets this, and zeroes the rest. */
    uint32_t next_page;
    uint64_t entries;  /* the entries in the pages before next_page */
    struct buf window; /* struct table_page */
    uint32_t window_at;
};

/* Returns the next page, which is valid until the next call. ERR_NOTFOUND: the file has ended. */
enum err table_reader_next(struct table_reader *reader, struct disk *disk,
                           const struct table_page **ret_page);
void table_reader_release(struct table_reader *reader);
