/* Records which objects a bucket's log was made of, so that a restore can resume.
 *
 * A resumed restore must give what a fresh one would. The log's hash chain can't prove that,
 * because an erasure changes the content of entries and keeps their chain. So before entries are
 * written, a record notes their range and a fingerprint of the objects that a restore chooses
 * there. The next run computes each fingerprint again, from its own listing and options. It keeps
 * the log only up to the first that differs. This notices another archive, a replaced or merged
 * object, `--end`, and `--until` wherever they matter, and nowhere else.
 *
 * The file is never synced. A record that is lost or torn vouches for nothing, and its entries are
 * downloaded again. */
#pragma once

#include "archived/tools/archive.h"
#include "bucketd/core/log/log.h"

/* The facts that the finished restore needs about a range of entries, or about all of them. */
struct provenance {
    uint64_t data_format;
    /* Entries came from an older copy than the chosen object, with other content. */
    uint64_t is_from_older_copy;
    /* Such a copy may have content that the entries up to this one erase. */
    uint64_t unerased_idx;
    /* The copy that would undo a deletion is corrupt or missing. */
    uint64_t lacks_undo;
};

struct journal {
    /* The caller sets these, and zeroes the rest. All are borrowed. */
    struct disk *disk; /* the bucket's directory */
    const struct listing *listing;
    bool undoes_deletions; /* Overlapping objects count in fingerprints too (--until). */

    struct file *file;
    struct buf records;
};

/* Opens or creates the file. A log's entries up to *ret_valid_idx may be kept. *ret_is_outdated
 * says whether the archive or the options have changed for the entry after that. */
enum err journal_open(struct journal *journal, uint64_t *ret_valid_idx, bool *ret_is_outdated);
void journal_close(struct journal *journal);
/* Drops the records of the entries after last_idx. The log must already end there, durably. */
enum err journal_truncate(struct journal *journal, uint64_t last_idx);
/* Records the source of the entries that follow `after`. Call it before they are written. The
 * listing must have the first of them. */
enum err journal_add(struct journal *journal, uint64_t after, struct provenance provenance);
/* Returns the maximum of each field over all records. */
struct provenance journal_provenance(const struct journal *journal);
