/* Reads the `$deletions` streams of all partitions as one list, the oldest first. It holds one page
 * of each partition, however long they are. What can't be read is named on stderr, and skipped. */
#pragma once

#include "supervisor/client/deletion_row.h"
#include "supervisor/client/search.h"

struct deletion_log {
    struct search *search;
    struct partition_log *partitions;
    struct buf command;
    bool has_gaps;
    bool broken; /* the connection has ended */
};

void deletion_log_init(struct deletion_log *log, struct search *search);
void deletion_log_release(struct deletion_log *log);
/* Takes the next event, or returns false at the end. Its texts are valid until the next call. */
bool deletion_log_next(struct deletion_log *log, struct deletion_event *ret_event);
/* Says that this event can't be listed, and why. */
void deletion_log_tell_gap(struct deletion_log *log, uint64_t partition, uint64_t version,
                           struct span why);
