/* Keeps the changes of consumer groups consistent in a log that lacks some of them.
 *
 * A gap in the log may hide deliveries. A group that went on after it would then skip events that
 * nobody has acknowledged. So each group stays where it was before the gap, until a snapshot tells
 * its true state. Without one, it delivers again what it has delivered since. */
#pragma once

#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/log.h"

struct lost_groups {
    struct groups state;      /* the groups as the new log has them */
    bool is_held[GROUPS_MAX]; /* The group with this number stays where it was before a gap. */
    bool awaits_snapshot;     /* No snapshot has followed the last gap. */
    bool has_unknown; /* A change was dropped, such as one of a group whose creation is lost. */
    struct changes one, filtered; /* scratch */
};

void lost_groups_init(struct lost_groups *groups, const struct wal_config *config);
void lost_groups_release(struct lost_groups *groups);
void lost_groups_on_gap(struct lost_groups *groups);
/* Returns what the new log gets for these changes of the old one, and applies it. The result is
 * valid until the next call. */
struct span lost_groups_filter(struct lost_groups *groups, struct span changes);
/* Reads the snapshot at the end of the segment before this checkpoint. If that is intact, takes its
 * state, appends the changes that lead there to `out`, and returns true. */
bool lost_groups_take_snapshot(struct lost_groups *groups, struct disk *disk,
                               const struct format_salt *salt, const struct checkpoint *checkpoint,
                               struct changes *out);
/* Returns true if some group may deliver events again, or is lost. */
static inline bool lost_groups_are_behind(const struct lost_groups *groups)
{
    return groups->awaits_snapshot && (groups_count(&groups->state) > 0 || groups->has_unknown);
}
