/* Reads one file of a sorted run (format.h), on any disk and in any thread. Nothing is used before
 * its checksum is verified.
 *
 * Errors: ERR_CORRUPT, and those of the disk. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/runs/stream_record.h"

struct run_file {
    struct run_header header;
    char path[RUN_PATH_LEN];
    uint32_t base; /* the salt of the file's CRCs */
    uint32_t page_count;
    uint32_t *first_hashes;     /* the first hash of each directory page */
    struct cached_page **pages; /* each directory page in the index cache, or NULL (runs.c) */
};

struct run_slot {
    uint32_t offset, len;
};

uint32_t run_hash(const struct format_salt *salt, uint32_t partition, struct span stream);
void run_file_path(const struct run_header *header, char path[static RUN_PATH_LEN]);
/* Tells whether a name in RUNS_DIR belongs to the runs. Other files there have other owners. */
bool run_file_is_name(const char *name);
/* Makes the path for a name in RUNS_DIR. Returns false if no complete file of a run can have that
 * name. */
[[nodiscard]] bool run_file_path_of_name(const char *name, char path[static RUN_PATH_LEN]);
/* Returns the sum of run_edition_family over the segments from..to - 1. A segment without a header
 * counts as 0. */
uint32_t run_edition_families(struct disk *disk, const struct run_id *id, uint64_t from,
                              uint64_t to);
uint32_t run_file_base(const struct run_header *header);
uint32_t run_header_crc(const struct run_header *header, struct span first_hashes);
static inline uint64_t run_file_bytes(const struct run_file *file)
{
    return file->header.directory + file->page_count * (sizeof(struct run_page) + sizeof(uint32_t));
}

/* Reads and verifies the header and the pages' first hashes, and keeps no file open. The caller
 * must check that header.id belongs to its log. */
enum err run_file_open(struct disk *disk, const char *path, struct run_file **ret_file);
/* None of the file's pages may still be in the index cache. */
void run_file_free(struct run_file *file);

/* Finds the only page that can have this hash. Returns false if none can. */
bool run_file_find_page(const struct run_file *file, uint32_t hash, uint32_t *ret_number);
enum err run_file_read_page(struct disk *disk, struct file *handle, const struct run_file *file,
                            uint32_t number, struct run_page *page);
bool run_page_find(const struct run_page *page, uint32_t hash, struct run_slot *ret_slot);
/* Appends the slot to `out`. *ret_records is a view of the bytes after its CRC. */
enum err run_file_read_slot(struct disk *disk, struct file *handle, const struct run_file *file,
                            struct run_slot slot, struct buf *out, struct span *ret_records);
/* Puts the CRC into a slot's bytes. */
void run_slot_seal(uint32_t base, struct run_slot slot, uint8_t *bytes);

/* A reader delivers a file's stream records in their order, from a hash on. It keeps no file
 * open. */
struct run_reader {
    const struct run_file *file;
    uint64_t hash_from;
    uint64_t hash;       /* the hash of the last stream record returned */
    uint64_t read_bytes; /* the total size of the slots delivered so far */

    uint32_t next_page, next_slot;
    struct run_page page;
    struct buf window; /* read-ahead: the file's bytes from `window_offset` on */
    uint32_t window_offset;
    struct span records; /* the unread rest of the current slot */
};

/* The reader must be zeroed, or have been used before. */
void run_reader_begin(struct run_reader *reader, const struct run_file *file, uint64_t hash);
/* The stream record is a view that lives until the next call. Returns ERR_NOTFOUND at the file's
 * end, and ERR_CORRUPT if the file is missing. */
enum err run_reader_next(struct run_reader *reader, struct disk *disk,
                         struct stream_record *ret_record);
void run_reader_release(struct run_reader *reader);

/* Verifies about `bytes` of slots from *hash on. Sets *hash to where the next call continues, which
 * is header.hash_end at the file's end. */
enum err run_file_check(struct disk *disk, const struct run_file *file, uint64_t bytes,
                        uint64_t *hash);
