/* The common code for snapshots, such as those of consumer groups and of open prepares.
 *
 * - A file is a header and a body, under one CRC that is salted with the segment's identity. The
 *   header names the segment's last entry, by its index and its hash chain.
 * - A replay rebuilds the state where a file is missing. It delivers a segment's entries and
 *   truncations, but no entry after a gap. It succeeds only if the entries reach from the segment's
 *   checkpoint to its last entry. */
#include "bucketd/core/log/snapshot.h"

#include <stdio.h>

#include "bucketd/core/log/segment.h"

#define PATH_LEN_MAX 48U
#define NEWEST_KEPT  2U

struct progress {
    const struct snapshot_replay *replay;
    uint64_t before_idx, last_idx; /* UINT64_MAX: the first entry will tell */
    bool has_gap;
};

static void on_entry(void *ctx, const struct wal_entry *entry);
static void on_cut(void *ctx, uint64_t from_idx);

static uint32_t crc_of(const struct format_salt *salt, struct span bytes)
{
    return wal_crc_struct(wal_salt_base(salt), 0, bytes.ptr, bytes.len,
                          offsetof(struct snapshot_header, crc));
}

static const char *path_of(uint64_t segment, const char *name, char path[static PATH_LEN_MAX])
{
    char dir[32];
    (void)snprintf(path, PATH_LEN_MAX, "%s/%s", wal_segment_dir(segment, dir), name);
    return path;
}

/* Returns 0 for a file that is missing or can't be opened. */
static uint64_t size_of(struct disk *disk, const char *path)
{
    struct wal_reader reader;
    if (wal_reader_open(&reader, disk, path) != ERR_OK)
        return 0;
    const uint64_t size = reader.size;
    wal_reader_close(&reader);
    return size;
}

void snapshot_begin(struct buf *out, const struct snapshot_header *header)
{
    buf_append(out, header, sizeof *header);
}

void snapshot_seal(struct buf *out, const struct format_salt *salt)
{
    store_u32(out->ptr + offsetof(struct snapshot_header, crc), crc_of(salt, buf_span(out)));
}

enum err snapshot_read(struct disk *disk, const struct format_salt *salt,
                       const struct snapshot_kind *kind, snapshot_loader *load, void *ctx,
                       struct wal_point *ret_end)
{
    char path[PATH_LEN_MAX];
    struct wal_reader reader;
    struct snapshot_header header;
    const uint8_t *bytes = NULL;
    enum err err = wal_reader_open(&reader, disk, path_of(salt->segment, kind->name, path));
    if (err != ERR_OK)
        return err;
    const size_t len = reader.size;
    err = len < sizeof header || len > kind->bytes_max ? ERR_CORRUPT
                                                       : wal_reader_get(&reader, 0, len, &bytes);
    if (err == ERR_OK) {
        memcpy(&header, bytes, sizeof header);
        if (header.magic == kind->magic && header.crc == crc_of(salt, span_of(bytes, len)) &&
            load(ctx, &header, span_of(bytes + sizeof header, len - sizeof header)))
            *ret_end = (struct wal_point){.idx = header.last_idx, .chain = header.last_chain};
        else
            err = ERR_CORRUPT;
    }
    wal_reader_close(&reader);
    return err == ERR_TRUNCATED ? ERR_CORRUPT : err;
}

void snapshot_prune(struct disk *disk, const char *name, uint64_t end)
{
    char path[PATH_LEN_MAX];
    for (unsigned kept = 0; end > 0 && kept < NEWEST_KEPT;)
        kept += size_of(disk, path_of(--end, name, path)) > 0;
    uint64_t log_bytes = 0;
    for (uint64_t segment = 0; segment < end; segment++) {
        wal_data_path(segment, false, path);
        log_bytes += size_of(disk, path);
        const uint64_t bytes = size_of(disk, path_of(segment, name, path));
        if (!snapshot_is_large(bytes))
            continue;
        if (log_bytes / SNAPSHOT_KEPT_RATIO >= bytes)
            log_bytes = 0;
        else
            snapshot_remove(disk, name, segment);
    }
}

void snapshot_remove(struct disk *disk, const char *name, uint64_t segment)
{
    char path[PATH_LEN_MAX];
    const enum err err = disk->ops->unlink(disk, path_of(segment, name, path));
    (void)err; /* The disk has logged it, and only space is lost. */
}

enum err snapshot_replay(struct disk *disk, const struct wal_config *config, uint64_t segment,
                         const struct snapshot_replay *replay, struct wal_scan_result *ret_result)
{
    const struct wal_point *before = replay->before;
    const uint64_t before_idx = before != NULL ? before->idx : UINT64_MAX;
    const struct format_salt salt = wal_salt(config, segment);
    struct progress progress = {.replay = replay, .before_idx = before_idx, .last_idx = before_idx};
    const struct wal_scan scan = {
        .ctx = &progress, .on_entry = on_entry, .on_cut = on_cut, .config = config};
    const enum err err = wal_scan_segment(disk, segment, &salt, &scan, ret_result);
    if (err != ERR_OK)
        return err;
    const struct checkpoint *checkpoint = &ret_result->checkpoint;
    if (before != NULL &&
        (checkpoint->last_idx != before->idx || checkpoint->last_chain != before->chain))
        return ERR_INVALID;
    if (progress.before_idx == UINT64_MAX)
        progress.before_idx = progress.last_idx = checkpoint->last_idx;
    const uint64_t last_idx =
        ret_result->sealed ? ret_result->footer.last_idx : ret_result->last_idx;
    const bool is_whole = !progress.has_gap && progress.before_idx == checkpoint->last_idx &&
                          progress.last_idx == last_idx &&
                          (ret_result->sealed || ret_result->problems == 0);
    return is_whole ? ERR_OK : ERR_CORRUPT;
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct progress *progress = ctx;
    if (progress->before_idx == UINT64_MAX)
        progress->before_idx = progress->last_idx = entry->head->idx - 1;
    progress->has_gap |= entry->head->idx != progress->last_idx + 1;
    progress->last_idx = entry->head->idx;
    if (!progress->has_gap)
        progress->replay->on_entry(progress->replay->ctx, entry);
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    struct progress *progress = ctx;
    if (progress->before_idx != UINT64_MAX)
        progress->last_idx = min_u64(progress->last_idx, from_idx - 1);
    progress->replay->on_cut(progress->replay->ctx, from_idx);
}
