/* Converts a position or a sequence into a stream's version or a partition's sequence, by a binary
 * search that reads events (query.h). The search works because both positions and sequences ascend
 * within a partition, and so within each of its streams.
 *
 * The invariant is that the events below range->low are below the target, and those from
 * range->high on are not. */
#include "bucketd/core/events/events.h"

static enum err bisect(struct events *events, struct bisection *range, bool by_position,
                       uint64_t least)
{
    while (range->low < range->high) {
        const uint64_t middle = range->low + ((range->high - range->low) / 2);
        struct event_view event;
        const enum err err =
            query_read(events, range->partition, range->key, range->stream, middle, &event);
        if (err != ERR_OK)
            return err;
        const uint64_t value = by_position
                                   ? position_of(event.position, event.partition, event.sequence)
                                   : event.sequence;
        if (value < least)
            range->low = middle + 1;
        else
            range->high = middle;
    }
    return ERR_OK;
}

enum err bisect_by_position(struct events *events, struct bisection *range, uint64_t position)
{
    return bisect(events, range, true, position);
}

enum err bisect_by_sequence(struct events *events, struct bisection *range, uint64_t sequence)
{
    return bisect(events, range, false, sequence);
}
