/* Scans a range of positions with a source that counts a partition's sequences.
 *
 * 1. positions_begin converts the range's first position into a sequence. For an old event, which
 *    stores no position, that is arithmetic. Otherwise seek_position finds the place in the log,
 *    and the partition's next sequence after that place is looked up.
 * 2. positions_arrive checks each event that was read, and ends the scan beyond the range.
 * 3. positions_end converts the sequence at which the scan has stopped back into a position.
 *
 * Near corruption, step 1 errs towards starting too early. The scan then drops the events before
 * the range, or runs into the corrupt one and fails. It never skips an event of the range. */
#include "bucketd/core/scan/positions.h"

#include "bucketd/core/scan/partition.h"
#include "bucketd/core/scan/postings.h"
#include "bucketd/core/scan/seek.h"
#include "common/partition_map.h"

static enum err find_sequence(struct scans *scans, struct source *source, uint64_t position,
                              uint64_t *ret_sequence);
static enum err find_stored(struct scans *scans, struct source *source, uint64_t position,
                            uint64_t *ret_sequence);
static enum err meet(struct scans *scans, struct position_range *range, uint32_t partition,
                     uint64_t sequence, struct fetcher *fetcher);
static void note(struct position_range *range, const struct source *source,
                 const struct event_view *event);

void positions_set_range(struct position_range *range, struct source *source, uint64_t from,
                         uint64_t to)
{
    *range = (struct position_range){.is_used = true, .from = from, .to = to};
    source->at = source->reverse ? UINT64_MAX : 0;
    source->end = source->reverse ? 0 : UINT64_MAX;
    source->bracket = (struct bracket){0};
}

enum err positions_begin(struct scans *scans, struct position_range *range, struct source *source,
                         struct fetcher *fetcher)
{
    const uint64_t position = min_u64(range->from, POSITION_MAX) + source->reverse;
    uint64_t sequence = 0;
    enum err err = find_sequence(scans, source, position, &sequence);
    sequence = min_u64(sequence, source->watermark);
    /* The search may have jumped over lost events. If so, the event before the result is one of
     * them, and reading it fails. */
    if (err == ERR_OK && !source->reverse && sequence > 0 && scans->segments->holed)
        err = meet(scans, range, source->partition, sequence - 1, fetcher);
    if (err != ERR_OK)
        return err;
    source->at = sequence - (source->reverse && sequence > 0);
    source->wrapped = source->reverse && sequence == 0;
    range->has_begun = true;
    return ERR_OK;
}

/* Finds the sequence of the partition's first event at or above the position. Old events come
 * first. */
static enum err find_sequence(struct scans *scans, struct source *source, uint64_t position,
                              uint64_t *ret_sequence)
{
    const uint64_t first_old = position_of_old(source->partition, 0);
    if (position <= first_old) {
        *ret_sequence = 0;
        return ERR_OK;
    }
    enum err err = ERR_CHANGED;
    while (err == ERR_CHANGED)
        err = find_stored(scans, source, max_u64(position, POSITION_FLOOR), ret_sequence);
    if (err == ERR_OK && position < POSITION_FLOOR) {
        const uint64_t last_below = position_old_sequence(position - 1 - source->partition);
        *ret_sequence = min_u64(*ret_sequence, last_below + 1);
    }
    return err;
}

/* If the position falls into a corrupt stretch, the scan begins before it, and so runs into it. */
static enum err find_stored(struct scans *scans, struct source *source, uint64_t position,
                            uint64_t *ret_sequence)
{
    const struct bracket *bracket = &source->bracket;
    const uint32_t slot = slot_of(source->partition, wal_settings(scans->wal)->bucket_count);
    if (position > wal_reached(scans->wal) && !source->end_unknown) {
        *ret_sequence = source->watermark;
        return ERR_OK;
    }
    const enum err err = seek_position(scans, position, &source->bracket);
    if (err != ERR_OK)
        return err;
    const bool from_below = seek_starts_below(bracket, position, source->reverse);
    const struct seek_point *start = from_below ? &bracket->below : &bracket->above;
    if (start->position != 0)
        return postings_next_sequence(scans, start->part, slot,
                                      (uint64_t)start->offset + from_below, source->end_unknown,
                                      ret_sequence);
    *ret_sequence = from_below ? 0 : source->watermark;
    return source->end_unknown && !from_below ? ERR_CORRUPT : ERR_OK;
}

enum err positions_arrive(struct position_range *range, struct source *source,
                          const struct event_view *event)
{
    const uint64_t position = position_of(event->position, event->partition, event->sequence);
    if (source->reverse ? position < range->to : position > range->to)
        return ERR_NOTFOUND;
    if (source->reverse ? position > range->from : position < range->from) {
        range->has_strayed = true;
        source_next(source);
        return ERR_CHANGED;
    }
    note(range, source, event);
    return ERR_OK;
}

enum err positions_end(struct scans *scans, const struct position_range *range,
                       const struct source *source, struct fetcher *fetcher,
                       struct position_reached *reached)
{
    const bool reverse = source->reverse;
    /* `passed` is the last sequence that the scan has covered. It wraps to UINT64_MAX if there is
     * none. */
    const uint64_t passed = reverse ? source->at + 1 : min_u64(source->at, source->watermark) - 1;
    struct position_range last = *range;
    if (passed >= source->watermark) {
        last.met_position = 0;
    } else if ((reached->more || !reverse) &&
               (last.met_position == 0 || last.met_sequence != passed)) {
        const enum err err = meet(scans, &last, source->partition, passed, fetcher);
        if (err != ERR_OK)
            return err;
        /* A subscriber will ask for the events after this one. */
        if (last.met.position >= POSITION_FLOOR && (reached->more || range->from > POSITION_FLOOR))
            seek_remember(scans, last.met);
    }
    const uint64_t position = reverse && !reached->more ? range->met_position : last.met_position;
    reached->position = position;
    reached->next = range->from;
    if (position != 0) {
        reached->position = reverse ? max_u64(position, range->to) : min_u64(position, range->to);
        reached->more &= reached->position != range->to;
        reached->next =
            reverse ? min_u64(range->from, position - 1) : max_u64(range->from, position + 1);
    }
    return ERR_OK;
}

/* Reads one event for its position, and records it as the last one met. */
static enum err meet(struct scans *scans, struct position_range *range, uint32_t partition,
                     uint64_t sequence, struct fetcher *fetcher)
{
    struct source source = source_of_sequence(partition, sequence);
    struct event_view event;
    enum err err = partition_seek(scans, &source);
    if (err == ERR_OK)
        err = fetch_alone(scans, fetcher, source_place(scans, &source), 1, &event);
    if (err != ERR_OK)
        return err;
    if (event.partition != partition || event.sequence != sequence)
        return ERR_CORRUPT;
    note(range, &source, &event);
    return ERR_OK;
}

static void note(struct position_range *range, const struct source *source,
                 const struct event_view *event)
{
    const struct log_place place = source_log_place(source);
    range->met_sequence = event->sequence;
    range->met_position = position_of(event->position, event->partition, event->sequence);
    range->met = seek_point_of(event, place.part, place.offset);
}
