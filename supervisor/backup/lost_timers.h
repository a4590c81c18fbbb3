/* Makes the timers of a rescued log agree with what is known of the lost entries. A node derives
 * them from the log, so a lost entry would bring back a retention setting or a schedule that it had
 * ended. */
#pragma once

#include "bucketd/core/groups/file.h"
#include "supervisor/backup/refill_log.h"

struct lost_timers {
    const struct loss *loss;
    struct timer_table logged; /* the timers that a node would derive from the log */
    struct timer_table told;   /* the timers of the loss's snapshot, and of the entries after it */
    struct hash_index streams; /* the streams that have had a timer */
};

/* Loads the loss's snapshot, if it has one, from the bucket's directory in the backup. The errors
 * are those of groups_file_read. The caller calls lost_timers_release either way. */
enum err lost_timers_init(struct lost_timers *timers, const struct loss *loss, struct disk *backup,
                          const struct wal_config *config);
void lost_timers_release(struct lost_timers *timers);
/* Takes each entry of the rescued log, in their order. */
void lost_timers_on_entry(struct lost_timers *timers, const struct wal_entry *entry);
/* Appends the events that correct the timers, and lists in `warnings` each timer that has changed
 * or is in doubt. The errors are those of refill_log.h. */
enum err lost_timers_correct(struct lost_timers *timers, struct refill_log *log,
                             struct buf *warnings);
