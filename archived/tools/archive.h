/* Reads one generation of the archive, for commands such as restore and verify. A command calls
 * archive_choose, archive_list and archive_identify, and can then fetch objects. These three and
 * archive_read_facts print the reason to stderr when they return false. */
#pragma once

#include "archived/core/succession.h"
#include "archived/object/object.h"
#include "archived/storage/storage.h"

struct archive {
    const struct msg_archive_task *task;
    struct access *access;
    struct storage *storage; /* used only by the main thread */
    uint64_t generation;
    uint32_t bucket_count;
    struct listing *listings; /* indexed by bucket */
    struct object_head head;  /* some object's header, set by archive_identify */
    struct buf tips;          /* the histories that --end has selected (forks.h) */
    struct buf members;       /* struct listed_members; only `list` and `remove` fill it */
};

struct archive_text {
    char text[1200];
};

/* Sets archive->generation to the task's, or else to that of the archive's only store
 * (archived/core/succession.h). */
bool archive_choose(struct archive *archive);
/* Switches the archive to this generation, lists it, and finds its predecessor and its cuts. */
bool archive_read_facts(struct archive *archive, uint64_t generation,
                        struct generation_facts *ret_facts);
/* Fills *facts with a struct generation_facts for each generation, the oldest first. Gaps in their
 * succession are bridged. */
bool archive_read_succession(struct archive *archive, struct buf *facts);
/* Lists all buckets of archive->generation. bucket_count becomes the least power of two that covers
 * their folders. */
bool archive_list(struct archive *archive);
/* Replaces one bucket's listing. Any thread may call it for a bucket that no other reads. */
enum err archive_list_bucket(const struct archive *archive, struct storage *storage,
                             uint32_t bucket);
/* Checks the keys, and learns from an object how many buckets there really are. */
bool archive_identify(struct archive *archive);
/* Frees the listings, the tips and the members. The storage stays open. */
void archive_forget(struct archive *archive);

/* Opens a storage that retries requests, for another thread. The caller closes it. */
struct storage *archive_open_storage(const struct archive *archive);

/* Returns the latest cut that the bucket's objects reach without a gap, or 0. */
uint64_t archive_bucket_cut(const struct archive *archive, uint32_t bucket);
/* Returns the lowest archive_bucket_cut of all buckets. */
uint64_t archive_cut(const struct archive *archive);
/* Whether the bucket has a gap, or no entries at all. *ret_problem then describes that. */
bool archive_find_gap(const struct archive *archive, uint32_t bucket,
                      struct archive_text *ret_problem);
uint64_t archive_bytes(const struct archive *archive);

/* Downloads and opens an object, in any thread. Returns ERR_CORRUPT or an error of storage.h if
 * that fails, and *ret_problem then names the object and the reason. */
enum err archive_fetch(const struct archive *archive, struct storage *storage, uint32_t bucket,
                       const struct object_name *name, struct object_reader *reader,
                       struct archive_text *ret_problem);
/* Like object_next, but a failure returns ERR_CORRUPT and sets *ret_problem. */
enum err archive_next(const struct archive *archive, uint32_t bucket, struct object_reader *reader,
                      struct wal_record *ret_record, struct archive_text *ret_problem);

/* Returns URL/GENERATION, for messages. */
struct archive_text archive_name(const struct archive *archive);
/* Returns a text such as "position 1797501025919000123 (2026-12-24T18:30:05.678+01:00)" */
struct archive_text archive_position_text(uint64_t position);
/* Prints the storage's error, and returns false. */
bool archive_fail(const struct archive *archive);
