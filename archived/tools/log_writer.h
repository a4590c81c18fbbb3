/* Writes one bucket's entries as the sealed segments of a backup, and resumes such a log.
 *
 * Every entry is checked against its predecessor's chain and against the boundaries of the
 * archive's objects, whether it was just downloaded or is kept from an earlier run. */
#pragma once

#include "archived/tools/forks.h"
#include "bucketd/core/repair/rewrite.h"

/* What the rest of the restore needs to know of the log. */
struct log_facts {
    struct wal_point last;
    struct wal_point kept; /* This is the entry kept_idx, if the log has it. */
    uint64_t kept_segment;
    bool has_groups, has_emptied_prepares;
    /* These cover the sealed segments. */
    uint64_t segments, events, reached;
};

struct log_writer {
    /* The caller sets these, and zeroes the rest. All are borrowed. */
    struct disk *disk; /* This is the bucket's directory. */
    struct wal_config wal;
    struct boundaries *boundaries;
    const struct archive_key *keys;
    uint64_t kept_idx; /* the entry to record in facts.kept, or 0 */

    struct log_facts facts;
    uint64_t bytes;             /* These are the plain bytes of all entries. */
    struct rewrite rewrite;     /* This is the open segment. */
    struct rewrite_start start; /* This is how the next segment begins. */
    struct buf entry;
};

/* Keeps the intact entries up to valid_idx that the directory has, and durably removes all others.
 * *ret_was_corrupt: a sealed segment wasn't intact. Errors are those of the disk. */
enum err log_writer_open(struct log_writer *writer, uint64_t valid_idx,
                         bool *ret_was_corrupt) MUST_CHECK;
/* Adds the record that `source` has just read, or another copy of it. ERR_CORRUPT: it doesn't
 * follow the last one. ERR_EXISTS: it is of another history than some object. Other errors are
 * those of the disk. */
enum err log_writer_add(struct log_writer *writer, const struct object_reader *source,
                        const struct wal_record *record) MUST_CHECK;
/* Afterwards, a kill of the process loses no entry that was added. */
enum err log_writer_flush(struct log_writer *writer) MUST_CHECK;
/* Seals the last segment. */
enum err log_writer_finish(struct log_writer *writer) MUST_CHECK;
/* An open segment stays on the disk, for the next run. */
void log_writer_release(struct log_writer *writer);
