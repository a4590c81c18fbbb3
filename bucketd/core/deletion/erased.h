/* The file segments/erased, which records how far compaction has carried out deletions in this
 * replica's files. Without the file, all deletions are looked at again, which is harmless.
 *
 * Cut entries were truncated from the log, but their bytes stay in the segment until it is
 * rewritten. A *fingerprint* is a checksum that identifies an event of `$deletions`.
 *
 * Believing the file of another copy of the directory would show erased content, and keep it for
 * good. So the file has *evidence* of what it was made for: the editions of the rewritten segments,
 * the fingerprints of the last deletions, and the stamp of the sorted runs (runs/format.h). */
#pragma once

#include "bucketd/core/deletion/format.h"
#include "bucketd/core/log/log.h"

/* A zeroed one says that nothing is carried out. */
struct erased {
    uint64_t idx;         /* The erasures up to this entry are carried out. */
    uint64_t uncut;       /* No segment below this one has cut entries, or prepares with content. */
    uint32_t planned_end; /* The last pass with trims has ended before this segment. */
    bool minds_tags;      /* The pass that set `uncut` has left no trimmed event with tags. */
    /* uint64_t by slot: the first version of `$deletions` that may still wait */
    struct buf versions;
    uint64_t heritage;     /* the log's heritage (deletions.h) when the last pass began */
    uint64_t heritage_idx; /* the `idx` of the first pass that has seen it */

    uint32_t stamp;          /* the stamp that the last pass with erasures gave the runs, or 0 */
    struct buf fingerprints; /* uint64_t by slot: that of the event before the slot's version */
    struct buf editions;     /* struct erased_edition */
    enum { ERASED_SOUND, ERASED_CORRUPT, ERASED_WITHOUT_EVIDENCE } flaw; /* why it is empty */
};

/* Reads the file. Leaves *erased empty if the file is missing, corrupt, of another log, or of a
 * version that wrote no evidence. Returns false only if it is missing. */
bool erased_read(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                 struct erased *erased);
/* Compares the editions with the segments up to `newest`, and returns false with the first segment
 * that has another one. A header that can't be read proves nothing. */
bool erased_fits_segments(const struct erased *erased, struct disk *disk,
                          const struct wal_config *config, uint64_t newest, uint64_t *ret_segment);
/* Reads the editions that are EDITION_UNREAD, and drops the segments that were never rewritten. */
void erased_complete_editions(struct erased *erased, struct disk *disk,
                              const struct wal_config *config);

/* The next three are durable when they return. */
enum err erased_write(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                      const struct erased *erased);
/* Announces a segment's next edition, so that the file outlasts a pass that is interrupted. */
enum err erased_announce(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                         struct erased_edition change);
enum err erased_remove(struct disk *disk);

/* The empty file segments/erased.any says that the log has had a deletion. It is the only sign of
 * that if the first deletion is lost together with its index. */
bool erased_any_exists(struct disk *disk);
enum err erased_any_create(struct disk *disk);

/* Returns the slot's number in one of the lists by slot, or 0 beyond the list's end. */
static inline uint64_t slot_value(const struct buf *list, uint32_t slot)
{
    return slot < BUF_COUNT(uint64_t, list) ? BUF_ITEMS(uint64_t, list)[slot] : 0;
}

static inline uint64_t erased_version(const struct erased *erased, uint32_t slot)
{
    return slot_value(&erased->versions, slot);
}

static inline void erased_clear(struct erased *erased)
{
    buf_release(&erased->versions);
    buf_release(&erased->fingerprints);
    buf_release(&erased->editions);
    *erased = (struct erased){0};
}
