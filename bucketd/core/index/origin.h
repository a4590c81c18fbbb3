/* The origin ties an index file to the data.evts it was made from. Compaction moves the events of a
 * segment, so the index of another edition would lead to the wrong ones, and a lookup would take
 * that for "not found".
 *
 * An index file has the checksum of its segment's footer, which covers the file's length, the chain
 * and the number of emptied events. A file of version 0.5.0 or before lacks it. That one must have
 * the segment's last event at its true offset.
 *
 * The errors are those of the disk. Only this folder includes it. */
#pragma once

#include "bucketd/core/log/event.h"

/* Reads the footer of `dir`/data.evts. Returns ERR_CORRUPT if the file has no intact one. */
enum err origin_read_footer(struct disk *disk, const char *dir, const struct format_salt *salt,
                            struct segment_footer *ret_footer) MUST_CHECK;

struct origin_event {
    struct buf bytes; /* The event is a view of these. The caller releases them. */
    struct event_read event;
    uint32_t offset;
};

/* Finds the last intact event before `data_end`. Returns ERR_NOTFOUND if none begins within a MiB.
 */
enum err origin_read_last_event(struct disk *disk, const char *dir, const struct format_salt *salt,
                                uint64_t data_end, struct origin_event *last) MUST_CHECK;
