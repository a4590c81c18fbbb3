/* State that follows the log, as it was at the end of a sealed segment (format.h): the frame of its
 * file, and the replay that makes it again where that is missing. */
#pragma once

#include "bucketd/core/log/log.h"

struct snapshot_kind {
    const char *name; /* of the file */
    uint64_t magic, bytes_max;
};

/* A file's bytes are made in an empty buffer, between these two. The header has the magic, and the
 * segment's last entry. salt: with the segment. */
void snapshot_begin(struct buf *out, const struct snapshot_header *header);
void snapshot_seal(struct buf *out, const struct format_salt *salt);

/* Takes a file whose checksum is right. False: its content isn't. */
typedef bool snapshot_loader(void *ctx, const struct snapshot_header *header, struct span body);
/* *ret_end has no term. ERR_NOTFOUND, ERR_CORRUPT, ERR_IO. */
enum err snapshot_read(struct disk *disk, const struct format_salt *salt,
                       const struct snapshot_kind *kind, snapshot_loader *load, void *ctx,
                       struct wal_point *ret_end) MUST_CHECK;

struct snapshot_replay {
    void *ctx;
    void (*on_entry)(void *ctx, const struct wal_entry *entry);
    void (*on_cut)(void *ctx, uint64_t from_idx);
    const struct wal_point *before; /* what the segment must follow; NULL: anything */
};

/* Shows a segment's entries up to the first that is missing. ERR_CORRUPT: one is; ERR_INVALID: it
 * doesn't follow `before`; the errors of wal_scan_segment. */
enum err snapshot_replay(struct disk *disk, const struct wal_config *config, uint64_t segment,
                         const struct snapshot_replay *replay,
                         struct wal_scan_result *ret_result) MUST_CHECK;
