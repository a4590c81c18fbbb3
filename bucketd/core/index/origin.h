/* Reads what is needed to check an index file's *origin*: that it was built from this version of
 * its segment's data.evts. Compaction moves a segment's events, so the index of another version
 * would lead to the wrong ones, and a lookup would take that for "not found".
 *
 * An index file has the checksum of its segment's footer, which covers the data's length, the hash
 * chain and the number of emptied events. An index file of version 0.5.0 or before lacks that
 * checksum, and must instead list the segment's last event at its true offset.
 *
 * Both functions also return the disk's errors. The header is private to this directory. */
#pragma once

#include "bucketd/core/log/event.h"

/* Reads the footer of `dir`/data.evts. Returns ERR_CORRUPT if the file has no intact one. */
enum err origin_read_footer(struct disk *disk, const char *dir, const struct format_salt *salt,
                            struct segment_footer *ret_footer);

struct origin_event {
    struct buf bytes; /* `event` points into this buffer, which the caller releases. */
    struct event_read event;
    uint32_t offset;
};

/* Finds the last intact event before `data_end`. Returns ERR_NOTFOUND if none begins within a MiB.
 */
enum err origin_read_last_event(struct disk *disk, const char *dir, const struct format_salt *salt,
                                uint64_t data_end, struct origin_event *last);
