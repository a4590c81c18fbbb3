/* One generation as the commands see it. False: a message went to stderr. */
#pragma once

#include "archived/core/succession.h"
#include "archived/object/object.h"
#include "archived/storage/storage.h"

struct archive {
    const struct msg_archive_task *task;
    struct access *access;
    struct storage *storage; /* of the main thread */
    uint64_t generation;
    uint32_t bucket_count;
    struct listing *listings; /* by bucket */
    struct object_head head;  /* of one object, after archive_identify */
    struct buf tips;          /* the histories that --end has selected (forks.h) */
    struct buf members;       /* struct listed_members; only `list` and `remove` fill it */
};

struct archive_text {
    char text[1200];
};

/* The task's generation, or else that of the only store (archived/core/succession.h). */
bool archive_choose(struct archive *archive);
/* Makes this archive->generation, and lists it. */
bool archive_read_facts(struct archive *archive, uint64_t generation,
                        struct generation_facts *ret_facts);
/* Lists archive->generation. It has as many buckets as its folders suggest. */
bool archive_list(struct archive *archive);
/* Replaces one bucket's listing. Any thread may call it for a bucket that no other reads. */
enum err archive_list_bucket(const struct archive *archive, struct storage *storage,
                             uint32_t bucket) MUST_CHECK;
/* Checks the keys, and learns from an object how many buckets there really are. */
bool archive_identify(struct archive *archive);
void archive_forget(struct archive *archive);

/* For a further thread. */
struct storage *archive_open_storage(const struct archive *archive);

/* The latest cut that the bucket has without a gap; 0: none. */
uint64_t archive_bucket_cut(const struct archive *archive, uint32_t bucket);
/* The same for all buckets. */
uint64_t archive_cut(const struct archive *archive);
/* False: the bucket has no gap. Otherwise *ret_problem names it. */
bool archive_find_gap(const struct archive *archive, uint32_t bucket,
                      struct archive_text *ret_problem);
uint64_t archive_bytes(const struct archive *archive);

/* Gets and opens an object, in any thread. ERR_NOTFOUND; ERR_CORRUPT; the errors of the storage.
 * *ret_problem then names the object. */
enum err archive_fetch(const struct archive *archive, struct storage *storage, uint32_t bucket,
                       const struct object_name *name, struct object_reader *reader,
                       struct archive_text *ret_problem) MUST_CHECK;
/* object_next, with such a problem. */
enum err archive_next(const struct archive *archive, uint32_t bucket, struct object_reader *reader,
                      struct wal_record *ret_record, struct archive_text *ret_problem) MUST_CHECK;

/* URL/GENERATION */
struct archive_text archive_name(const struct archive *archive);
/* "position 1797501025919000123 (2026-12-24T18:30:05.678+01:00)" */
struct archive_text archive_position_text(uint64_t position);
/* Prints the storage's error, and returns false. */
bool archive_fail(const struct archive *archive);
