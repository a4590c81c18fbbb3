/* Copies the log of one bucket while the bucket works. Sealed segments never change: they are
 * copied as they are, or linked where the last backup has them. The segment with the point is
 * written anew up to there, and sealed. So the copy ends exactly with that committed entry. If the
 * last backup has all the data of that segment, it is linked too, and the copy ends as that one.
 *
 * Without such a point, the copy ends with the last entry in the files: a replica isn't told at
 * once that an entry was acknowledged. A corrupt segment that nobody can repair is copied as it is.
 * A stray (inventory.h) is left out, like a missing one: its entries may be another log's.
 */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/points.h"
#include "supervisor/backup/prefix.h"
#include "supervisor/backup/store.h"

/* An empty file in the directory of each segment of a backup that is corrupt or missing. */
#define COPY_CORRUPT_FILE "corrupt"
/* Beside it, as far as the node had them: what a start can't make anew of such a segment. */
#define COPY_DERIVED_FILES 6u
/* What messages say of a stray's file. */
#define COPY_STRAY_TEXT "doesn't fit the segments beside it"

struct copy {
    const char *from;      /* the node's directory */
    struct store to, last; /* this backup, and the one before */
    struct wal_config wal; /* but for `bucket` */
    bool repairable;       /* a bucket that is in sync has other replicas to repair it */
    bool takes_runs;       /* those that cover a corrupt segment, and may have its lost events */
    struct pace pace;
    struct progress *progress;
    struct log log;
    uint64_t copied_files, copied_bytes, linked_files, linked_bytes;
    bool damaged; /* this segment is, so that nothing was made: */
    uint32_t damaged_bucket;
    uint64_t damaged_segment;
};

/* How many bytes copy_bucket will copy, as far as it can be known before. */
uint64_t copy_bytes_due(const struct copy *copy, const struct point *point);
/* What the copy of a bucket has. */
struct copied {
    struct log_end end; /* idx 0: there is no log, and nothing was copied */
    uint64_t commit_idx;
    uint64_t corrupt, first_corrupt; /* how many segments are, or are missing; the first one */
    bool end_lost;                   /* the log went on behind `end` */
    bool lacks_parts;                /* of an open prepare: see unsettled.h */
};
/* False: a message went to stderr, or the store has switched to more buckets meanwhile. */
bool copy_bucket(struct copy *copy, const struct point *point, struct copied *ret_copied);
const char *copy_derived_file(unsigned i);
/* These sums, of a backup, say that the segment is corrupt or missing there. */
bool copy_is_corrupt(struct span sums, uint32_t bucket, uint64_t segment);
