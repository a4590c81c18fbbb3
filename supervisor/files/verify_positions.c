/* Checks the positions in a bucket's log for `sierradb verify`, entry by entry. The rules are:
 *
 * 1. Once positions have begun, every event has one.
 * 2. A position lies in the bucket's lane (common/position.h), unless the event was inherited from
 *    a divided bucket.
 * 3. Positions rise.
 * 4. A position is above every position and bound of earlier Raft terms. Inherited events are
 *    exempt: a split's copy begins a term at each restart, also between a bound and lower events
 *    that one leader of the divided bucket wrote.
 *
 * The bound POSITION_OLD_END marks a term whose events are inherited. */
#include "supervisor/files/verify_positions.h"

void verify_positions_on_entry(struct verify_positions *positions, uint64_t term, uint64_t bound)
{
    if (term != positions->term) {
        positions->floor = positions->high;
        positions->inherited = false;
    }
    if (bound == POSITION_OLD_END) {
        positions->floor = 0;
        positions->inherited = true;
    }
    positions->term = term;
    positions->high = max_u64(positions->high, bound);
}

/* A bound binds only later leaders: the one that wrote it knows what it has promised. */
const char *verify_positions_on_event(struct verify_positions *positions, uint64_t position)
{
    if (position == 0)
        return positions->high != 0 ? "no position, although positions have begun" : NULL;
    const uint64_t before = positions->last;
    positions->last = position;
    positions->high = max_u64(positions->high, position);
    if (position < POSITION_FLOOR || position > POSITION_MAX ||
        (!positions->inherited &&
         position % POSITION_TICK - positions->lane.start >= positions->lane.width))
        return "a position outside the bucket's lane";
    if (position <= before)
        return "a position that isn't above that of the event before";
    if (position <= positions->floor)
        return "a position that isn't above the bounds of earlier terms";
    return NULL;
}
