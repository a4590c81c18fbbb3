/* A segment written anew, beside the old one: entries go in, in order, each checked against the
 * chain of those before it; a whole file comes out and takes the old one's place. Until then
 * nothing of the old one is touched, and a crash leaves one of the two. */
#pragma once

#include "bucketd/core/index/catalog.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/repair/staged.h"

#define REWRITE_PATH REWRITE_DIR "/data.evts"

/* All of it is driven from jobs, by one of them at a time, but for rewrite_end and rewrite_publish.
 * Zeroed is valid to release. */
struct rewrite {
    struct disk *disk;
    struct file *file;
    struct wal_config config;
    struct format_salt salt;
    uint32_t base;
    uint64_t commit_idx;    /* entries up to here are known to be committed */
    struct wal_state state; /* after what was added */
    struct batch batch;
    size_t batch_bytes; /* at most, but for one large entry; may be changed after rewrite_begin */
    uint64_t batches, entries, events, first_idx;
    uint32_t emptied;     /* for the footer; counted by who adds such events */
    bool has_prepares;    /* with content */
    struct index *index;  /* of what was added; NULL: none is made */
    bool has_index_files; /* beside the new file: they take their places with it (staged.h) */
};

/* Where a segment begins: what its checkpoint says. */
struct rewrite_start {
    uint64_t segment, disk_id;
    uint64_t begun_ms, edition, trimmed; /* for its header */
    struct wal_state state;              /* owns next_seq */
    struct wal_config_at config;
};
/* Takes what the front of the old file tells; `pass` has only been opened. */
void rewrite_start_take(struct rewrite_start *start, const struct wal_config *config,
                        const struct wal_pass *pass, const struct wal_front *front);

/* Makes the file. `index`: taken, may be NULL. */
enum err rewrite_begin(struct rewrite *rewrite, struct disk *disk, const struct wal_config *config,
                       const struct rewrite_start *start, uint64_t commit_idx,
                       struct index *index);
/* An entry as it travels, from whichever log. ERR_CORRUPT: it doesn't follow, or isn't whole; then
 * nothing has changed. */
enum err rewrite_add(struct rewrite *rewrite, struct span entry);
/* The records of a transaction of this bucket, as another log stores them: they get the next idx,
 * and their chain from this log. ERR_CORRUPT: its sequence doesn't follow. */
enum err rewrite_add_records(struct rewrite *rewrite, struct span records);
/* A new entry that isn't a transaction; body: what stands behind its term (format.h). */
enum err rewrite_add_short(struct rewrite *rewrite, enum entry_kind kind, uint64_t term,
                           struct span body);
/* Writes what was added to the file, without a sync. */
enum err rewrite_flush(struct rewrite *rewrite);
/* Puts what was added on the disk. */
enum err rewrite_sync(struct rewrite *rewrite);
/* Completes a segment that another one follows. */
enum err rewrite_seal(struct rewrite *rewrite);
/* Completes the newest segment: with this term and vote. */
enum err rewrite_end(struct rewrite *rewrite, uint64_t term, uint64_t voted_for);
/* The file, complete and synced, takes the old one's place. */
enum err rewrite_publish(struct rewrite *rewrite);
/* The same for a sealed one, whose index files are removed before. Hands over the new index. */
enum err rewrite_exchange(struct rewrite *rewrite, struct index **ret_index);
void rewrite_release(struct rewrite *rewrite);
/* Removes what a crash has left. */
enum err rewrite_remove(struct disk *disk);
