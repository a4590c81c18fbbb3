/* Rewrites one sealed segment, in pieces: deleted events and settled prepares lose their content,
 * and entries that were truncated from the log are left out. A file in which nothing would change
 * is only read, or not even that. A damaged file waits for its repair, or if there can be none, is
 * rewritten with its corrupt bytes copied along (corrupt_compaction.h). */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/log/history.h"
#include "bucketd/core/repair/corrupt_compaction.h"
#include "bucketd/core/repair/sample.h"

enum compaction_state {
    COMPACTION_NEW,
    COMPACTION_LOOKS,    /* reading, to learn whether any content must go */
    COMPACTION_WRITES,   /* writing the new file */
    COMPACTION_WRITTEN,  /* The new file is complete and synced. */
    COMPACTION_NEEDLESS, /* The old file stays. */
};

/* A zeroed one may be released. The owner sets the first group of fields before the first piece. */
struct segment_compaction {
    struct wal_config config;
    uint64_t segment, disk_id, edition, hash_seed;
    struct erasures plan; /* the segment's deleted events */
    uint64_t planned;     /* how many events `plan` has */
    uint64_t trimmed;     /* how many of them are in the deleted prefix of their stream */
    struct sample sample; /* a sample of the trimmed events */
    uint64_t records;     /* the segment's events of `$deletions`, which nobody can delete */
    bool has_erased;      /* Some events are erased, and must go however few they are. */
    bool minds_tags;      /* All trimmed events must go, because they may have tags. */
    bool minds_cuts;      /* Entries that were cut and settled prepares must go. */
    struct kept kept;     /* the prepares that aren't settled */
    bool is_only_copy;    /* No other replica can repair the segment. */
    bool is_unindexed;    /* The segment is damaged, and has no index files. */

    enum compaction_state state;
    uint64_t piece_bytes; /* the bytes that the last piece has read and written */
    struct rewrite_start start;
    uint64_t old_edition;
    struct segment_footer footer; /* the old file's footer */
    struct wal_reader old;        /* keeps the old file's blocks from being freed at the exchange */
    struct history_read read;
    uint64_t next_idx;
    struct buf entry;
    struct rewrite rewrite;
    struct corrupt_compaction *corrupt; /* NULL until damage is found */
};

/* Works on the next few megabytes, in a job. Returns ERR_CORRUPT or ERR_NOTFOUND if the old file
 * isn't whole. */
enum err segment_compaction_piece(struct segment_compaction *compaction, struct disk *disk);
/* Leaves the struct zeroed. After an exchange this takes long, because it frees the old file's
 * blocks. */
void segment_compaction_release(struct segment_compaction *compaction);
