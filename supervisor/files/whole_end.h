/* Finds how far the newest segment is intact while a node may be writing to it. */
#pragma once

#include "bucketd/core/log/log.h"

struct whole_end {
    bool sealed;           /* the segment takes no more writes */
    uint64_t end;          /* the offset after the last intact batch */
    bool damaged;          /* the bytes after `end` are corrupt, not a write in progress */
    const char *shortfall; /* a WAL_END_ text if the log went further than `end`; else NULL */
};

/* Scans the segment, and compares it with segments/newest. If it ends in a torn batch, scans it
 * again after a second, and reports corruption only if it is still torn at the same offset. The
 * errors are those of wal_pass_open and wal_pass_run. */
enum err whole_end_find(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct whole_end *ret);
/* Scans only once, so `damaged` stays false. */
enum err whole_end_look(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct whole_end *ret);
