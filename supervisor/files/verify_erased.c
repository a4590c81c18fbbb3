/* Compares the file segments/erased with the log that `sierradb verify` reads. A file of an older
 * version has nothing to compare, and is no problem. */
#include "supervisor/files/verify_erased.h"

#include "bucketd/core/deletion/deletions.h"
#include "common/partition_map.h"
#include "proto/deletion.h"

#define REMEDY "; a start erases again"

void verify_erased_begin(struct verify_erased *check, struct disk *disk,
                         const struct wal_config *config, uint64_t disk_id)
{
    *check = (struct verify_erased){.disk = disk, .config = config};
    (void)erased_read(disk, config, disk_id, &check->noted);
}

void verify_erased_on_event(struct verify_erased *check, const struct event_view *event)
{
    if (check->config == NULL || !is_deletions(&event->partition_key, event->stream))
        return;
    const uint32_t slot = slot_of(event->partition, check->config->bucket_count);
    if (event->version + 1 == erased_version(&check->noted, slot))
        check->is_of_other_log |=
            deletion_fingerprint(event) != slot_value(&check->noted.fingerprints, slot);
}

const char *verify_erased_end(struct verify_erased *check, uint64_t newest, uint64_t last_idx,
                              uint64_t *ret_segment)
{
    const char *wrong = NULL;
    *ret_segment = newest;
    if (check->noted.flaw == ERASED_CORRUPT)
        wrong = "segments/erased is corrupt, or of another store" REMEDY;
    else if (!erased_fits_segments(&check->noted, check->disk, check->config, newest, ret_segment))
        wrong = "segments/erased is of another data.evts; this one may have erased content" REMEDY;
    else if (check->is_of_other_log || check->noted.idx > last_idx)
        wrong = "segments/erased is of another copy of the log" REMEDY;
    erased_clear(&check->noted);
    return wrong;
}
