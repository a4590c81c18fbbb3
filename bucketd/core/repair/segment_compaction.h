/* Writes a sealed segment anew, in pieces: deleted events and settled prepares lose their content,
 * and entries that were cut are left out. A file in which nothing would change is only read, or not
 * even that.
 * A damaged file waits for its repair, or is purged where there can be none (purge.h). */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/log/history.h"
#include "bucketd/core/repair/purge.h"
#include "bucketd/core/repair/sample.h"

enum compaction_state {
    COMPACTION_NEW,
    COMPACTION_LOOKS,    /* for something that must go */
    COMPACTION_WRITES,   /* the new file */
    COMPACTION_WRITTEN,  /* that is complete and synced */
    COMPACTION_NEEDLESS, /* the old file stays */
};

/* Zeroed is valid to release. The first group is set before the first piece. */
struct segment_compaction {
    struct wal_config config;
    uint64_t segment, disk_id, edition, hash_seed;
    struct erasures plan; /* the events that are deleted */
    uint64_t planned;     /* how many they are */
    uint64_t trimmed;     /* those of them below the first version of their stream */
    struct sample sample; /* of these */
    uint64_t records;     /* its events of `$deletions`, which nobody can delete */
    bool has_erased;      /* some of them must go, however few they are */
    bool minds_tags;      /* so must all that are trimmed, since they may have tags */
    bool minds_cuts;      /* and so must entries that were cut, and settled prepares */
    struct kept kept;     /* the prepares that aren't settled */
    bool is_only_copy;    /* no other replica can repair it */
    bool is_unindexed;    /* it is damaged, and has no index files */

    enum compaction_state state;
    uint64_t piece_bytes; /* read and written by the last piece */
    struct rewrite_start start;
    struct segment_footer footer; /* the old one */
    struct wal_reader old;        /* while it is open, its blocks aren't freed */
    struct history_read read;
    uint64_t next_idx;
    struct buf entry;
    struct rewrite rewrite;
    struct purge *purge; /* NULL: it is whole so far */
};

/* In a job: the next piece. ERR_CORRUPT, ERR_NOTFOUND: the old file isn't whole. */
enum err segment_compaction_piece(struct segment_compaction *compaction,
                                  struct disk *disk) MUST_CHECK;
/* Leaves it zeroed. Where the new file has taken the old one's place, this takes long. */
void segment_compaction_release(struct segment_compaction *compaction);
