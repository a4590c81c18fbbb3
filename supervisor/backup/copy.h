/* Copies the log of one bucket while the bucket works. Sealed segments never change: they are
 * copied as they are, or linked where the last backup has them. The newest segment is written anew
 * up to the point that the bucket has told, and sealed. So the copy ends with a committed entry. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/points.h"
#include "supervisor/files/tree.h"
#include "supervisor/operator/progress.h"

struct copy {
    const char *from, *to; /* the node's directory, the backup's */
    const char *last;      /* the last backup's directory; NULL: there is none */
    struct buf last_sums;  /* its SHA256SUMS */
    struct wal_config wal; /* but for `bucket` */
    struct pace pace;
    struct progress *progress;
    struct log log;
    struct buf sums; /* of what was copied and linked */
    uint64_t copied_files, copied_bytes, linked_files, linked_bytes;
    bool damaged; /* this segment is, so that nothing was made: */
    uint32_t damaged_bucket;
    uint64_t damaged_segment;
};

/* How many bytes copy_bucket will copy, as far as it can be known before. */
uint64_t copy_bytes_due(const struct copy *copy, const struct point *point);
/* *ret_events: so many are in it. False: a message went to stderr. */
bool copy_bucket(struct copy *copy, const struct point *point, uint64_t *ret_events);
/* "buckets/00003/segments/0000000007/data.evts" */
#define COPY_NAME_SIZE 64u
void copy_segment_name(uint32_t bucket, uint64_t segment, char name[static COPY_NAME_SIZE]);
