/* Snapshots of state derived from the log, taken at the end of a sealed segment (format.h): the
 * framing of their files, the replay that rebuilds a missing one, and the removal of old ones.
 *
 * A start needs only the newest snapshot. The one before it is kept in case that is corrupt. Older
 * ones let a replay begin after a corrupt segment, so they are kept where they are cheap: a small
 * one always, and a large one if the log since the last large one is SNAPSHOT_KEPT_RATIO times its
 * size. */
#pragma once

#include "bucketd/core/log/log.h"

#define SNAPSHOT_KEPT_RATIO 32U

/* A snapshot that fits one block of the disk isn't worth skipping or removing. */
static inline bool snapshot_is_large(uint64_t bytes)
{
    return bytes > FORMAT_BLOCK;
}

struct snapshot_kind {
    const char *name; /* the file's name in the segment's directory */
    uint64_t magic, bytes_max;
};

/* A file is made by snapshot_begin on an empty buffer, appending the body, and snapshot_seal. The
 * header must have the magic and the segment's last entry, and `salt` must name the segment. */
void snapshot_begin(struct buf *out, const struct snapshot_header *header);
void snapshot_seal(struct buf *out, const struct format_salt *salt);

/* Loads a file whose checksum is right. Returns false if its content is malformed. */
typedef bool snapshot_loader(void *ctx, const struct snapshot_header *header, struct span body);
/* Reads the file of salt->segment, and passes it to `load`. *ret_end gets the segment's last entry,
 * without its term. The errors are ERR_NOTFOUND, ERR_CORRUPT and ERR_IO. */
enum err snapshot_read(struct disk *disk, const struct format_salt *salt,
                       const struct snapshot_kind *kind, snapshot_loader *load, void *ctx,
                       struct wal_point *ret_end);

/* Removes the files with this name that aren't to be kept, in the segments below `end`. The newest
 * of them must be intact. A file that can't be removed stays until the next call. */
void snapshot_prune(struct disk *disk, const char *name, uint64_t end);
/* Removes one segment's file, if it has one. */
void snapshot_remove(struct disk *disk, const char *name, uint64_t segment);

struct snapshot_replay {
    void *ctx;
    void (*on_entry)(void *ctx, const struct wal_entry *entry);
    void (*on_cut)(void *ctx, uint64_t from_idx);
    /* The entry that the segment must follow; NULL skips the check. */
    const struct wal_point *before;
};

/* Delivers a segment's entries up to the first that is missing, and returns ERR_CORRUPT if one is.
 * ERR_INVALID: the segment doesn't follow `before`. Other errors are those of wal_scan_segment. */
enum err snapshot_replay(struct disk *disk, const struct wal_config *config, uint64_t segment,
                         const struct snapshot_replay *replay, struct wal_scan_result *ret_result);
