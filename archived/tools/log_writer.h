/* Writes one bucket's entries as the sealed segments of a backup, and resumes such a log.
 *
 * Every entry is checked against its predecessor's chain and against the boundaries of the
 * archive's objects (forks.h), whether it was just downloaded or is kept from an earlier run. */
#pragma once

#include "archived/tools/forks.h"
#include "bucketd/core/repair/rewrite.h"

/* The facts about the log that the rest of the restore needs. */
struct log_facts {
    struct wal_point last;
    struct wal_point kept; /* the writer's entry kept_idx, if the log has it */
    uint64_t kept_segment; /* the segment with that entry */
    /* The log has entries of consumer groups; prepares whose content compaction has removed. */
    bool has_groups, has_emptied_prepares;
    /* the number of sealed segments and of their events, and the position of the last such event */
    uint64_t segments, events, reached;
};

struct log_writer {
    /* The caller sets these, and zeroes the rest. All are borrowed. */
    struct disk *disk; /* the bucket's directory */
    struct wal_config wal;
    struct boundaries *boundaries;
    const struct archive_key *keys;
    uint64_t kept_idx; /* the entry to record in facts.kept, or 0 */

    struct log_facts facts;
    uint64_t bytes;             /* the uncompressed size of all entries */
    struct rewrite rewrite;     /* the open segment */
    struct rewrite_start start; /* the state with which the next segment begins */
    struct buf entry;
};

/* Keeps the intact entries up to valid_idx that the directory has, and durably removes all others.
 * *ret_was_corrupt says whether a sealed segment was corrupt. Errors are those of the disk. */
enum err log_writer_open(struct log_writer *writer, uint64_t valid_idx, bool *ret_was_corrupt);
/* Adds the record that `source` has just read, or another copy of it. Returns ERR_CORRUPT if it
 * doesn't follow the last one, and ERR_EXISTS if its chain contradicts an object's name (a fork).
 * Other errors are those of the disk. */
enum err log_writer_add(struct log_writer *writer, const struct object_reader *source,
                        const struct wal_record *record);
/* Writes the buffered entries, so that a kill of the process loses none that was added. */
enum err log_writer_flush(struct log_writer *writer);
/* Seals the last segment. */
enum err log_writer_finish(struct log_writer *writer);
/* An open segment stays on the disk, for the next run. */
void log_writer_release(struct log_writer *writer);
