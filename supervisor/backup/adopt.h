/* Makes the log that a backup holds the log of a node that is alone. Its disk gets an id of its
 * own, and a new segment begins, in a new term, with this disk as the only voter. Its first
 * entry is a bound, so that no position is given a second time. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/buf.h"
#include "supervisor/backup/prefix.h"

struct adoption {
    const char *dir;                 /* the bucket's directory, with the segments of a backup */
    const struct wal_config *config; /* the bucket on its new node */
    uint64_t segments;
    bool corrupt;  /* some of them are known to be, or to be missing */
    uint64_t high; /* new events come above it; 0: the store has no positions */
    struct span changes; /* of an ENTRY_GROUP behind that bound; empty: none */
};

/* The end of what is intact of the log in this directory. False: a message went to stderr. */
bool adopt_read_end(const char *dir, const struct wal_config *config, uint64_t segments,
                    struct log_end *ret_end);
/* The bootstrap id of that log (bucketd/core/raft/birth.c), or 0 if that part is corrupt. Returns
 * false after an I/O error. */
[[nodiscard]] bool adopt_read_birth(const char *dir, const struct wal_config *config,
                      uint64_t *ret_birth);
/* Says the last sequence of each partition in `sequences`. *ret_read_only: the last segment is
 * corrupt, so that no new one can begin. False: a message went to stderr. */
bool adopt_log(const struct adoption *adoption, const struct log *log, struct buf *sequences,
               bool *ret_read_only);
