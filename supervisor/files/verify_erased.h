/* Checks for `sierradb verify` that the file segments/erased belongs to a stopped bucket's log and
 * segments, as a start does (bucketd/core/deletion/erased.h). */
#pragma once

#include "bucketd/core/deletion/erased.h"

/* A zeroed one finds nothing wrong. */
struct verify_erased {
    struct disk *disk;
    const struct wal_config *config;
    struct erased noted;
    bool is_of_other_log;
};

/* Reads the file. `disk` and `config` are borrowed until verify_erased_end. */
void verify_erased_begin(struct verify_erased *check, struct disk *disk,
                         const struct wal_config *config, uint64_t disk_id);
/* Takes each event of the log. */
void verify_erased_on_event(struct verify_erased *check, const struct event_view *event);
/* Returns what is wrong with the file, or NULL, and releases *check. `newest` is the newest
 * segment, and `last_idx` the log's last entry or UINT64_MAX. *ret_segment is the segment that the
 * problem concerns. */
const char *verify_erased_end(struct verify_erased *check, uint64_t newest, uint64_t last_idx,
                              uint64_t *ret_segment);
