/* Finds a partition's events. Each part's index lists the offsets of consecutive sequences.
 *
 * To find a sequence, the segments' checkpoints, which have each partition's first sequence, give
 * an upper bound for its part. The parts below that are asked from the newest to the oldest, until
 * one begins at or before the sequence. listed.c then takes the offsets from that part's list.
 *
 * An offset that leads to another event gives ERR_CORRUPT. With `end_unknown`, a read beyond the
 * watermark fails too. */
#include "bucketd/core/scan/partition.h"

#include "bucketd/core/scan/listed.h"
#include "bucketd/core/scan/postings.h"
#include "common/partition_map.h"

static enum err find_sequence(struct scans *scans, struct fetcher *fetcher, struct source *source);
static enum err find_sequence_below(struct scans *scans, struct source *source, uint32_t below);

static enum err offset_of(struct index *index, const struct source_cursor *cursor, uint32_t i,
                          uint32_t *ret_offset)
{
    return index_partition_position(index, &cursor->partition, i, ret_offset);
}

static const struct listing listing = {
    .find_part = find_sequence, .offset_of = offset_of, .ends_at_watermark = true};

enum err partition_seek(struct scans *scans, struct source *source)
{
    return listed_seek(scans, &listing, NULL, source, 1);
}

/* Moves the cursor to the part with the current sequence. A backward scan from beyond the watermark
 * begins at the last visible event. */
static enum err find_sequence(struct scans *scans, struct fetcher *, struct source *source)
{
    if (source->at >= source->watermark) {
        if (source->end_unknown) {
            source->cursor.valid = false;
            return ERR_CORRUPT;
        }
        if (!source->reverse)
            return ERR_NOTFOUND;
        source->at = source->watermark - 1;
        if (source->at < source->end)
            return ERR_NOTFOUND;
    }
    if (listed_holds_at(source))
        return ERR_OK;
    uint32_t below;
    source->cursor.valid = false;
    enum err err = segments_below_sequence(scans->segments, source->partition, source->at, &below);
    if (err != ERR_OK)
        return err;
    err = find_sequence_below(scans, source, below);
    /* A corrupt checkpoint may have led to the wrong segment. */
    if (err == ERR_CORRUPT && !source->cursor.valid && below < scans->segments->count)
        err = find_sequence_below(scans, source, scans->segments->count);
    return err;
}

static enum err find_sequence_below(struct scans *scans, struct source *source, uint32_t below)
{
    struct source_cursor *cursor = &source->cursor;
    cursor->valid = false;
    for (uint32_t i = below; i-- > 0 && !cursor->valid;) {
        struct index *index;
        enum err err = segments_index(scans->segments, i, &index);
        if (err == ERR_OK)
            err = index_find_partition(index, source->partition, &cursor->partition);
        if (err == ERR_NOTFOUND)
            continue;
        cursor->i = i;
        cursor->valid = true;
        if (err != ERR_OK)
            return err;
        cursor->part_first = cursor->partition.first_seq;
        cursor->part_count = cursor->partition.count;
        cursor->valid = source->at >= cursor->part_first;
    }
    /* A sequence that isn't found lies in a corrupt stretch. */
    cursor->valid = listed_holds_at(source);
    return cursor->valid ? ERR_OK : ERR_CORRUPT;
}

/* --- struct source_ops (source.h) --- */

static enum err seek(struct scans *scans, struct fetcher *fetcher, struct source *source,
                     uint64_t count)
{
    return listed_seek(scans, &listing, fetcher, source, count);
}

static enum err read_event(struct scans *scans, struct fetcher *fetcher, struct source *source,
                           struct event_view *ret_event)
{
    const enum err err = listed_fetch(scans, fetcher, source, ret_event);
    if (err != ERR_OK)
        return err;
    const bool is_it =
        ret_event->sequence == source->at && ret_event->partition == source->partition;
    return is_it ? ERR_OK : ERR_CORRUPT;
}

/* The read ignores `count`, because a client that reads one chunk of a partition is likely to ask
 * for the next one. */
static uint64_t last_neighbour(struct scans *scans, const struct source *source, uint64_t,
                               uint32_t event_bytes)
{
    return listed_last_neighbour(scans, &listing, source, UINT64_MAX, event_bytes);
}

static bool is_visible(const struct scans *, const struct source *source)
{
    return source->at < source->watermark;
}

static enum err skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways)
{
    *ret_ways = 1;
    return listed_skip_to_names(scans, &listing, source, names, name_count);
}

static enum err skip_to_place(struct scans *scans, struct source *source,
                              const struct log_place *place)
{
    uint64_t sequence = source->reverse ? 0 : UINT64_MAX;
    enum err err = ERR_OK;
    if (place != NULL) {
        const uint32_t slot = slot_of(source->partition, wal_settings(scans->wal)->bucket_count);
        const uint64_t offset = (uint64_t)place->offset + source->reverse;
        const bool is_near = source->cursor.valid && place->part == source->cursor.i;
        err = is_near ? listed_number_at(scans, &listing, source, offset, &sequence)
                      : postings_next_sequence(scans, place->part, slot, offset,
                                               source->end_unknown, &sequence);
        if (is_near && postings_rebuilds(scans, place->part, err))
            return ERR_CHANGED;
    }
    if (err == ERR_OK)
        source_skip_to(source, sequence);
    return err;
}

static bool skip_to_event(struct scans *, struct source *source, const struct event_view *event,
                          struct log_place place)
{
    if (event->partition != source->partition || event->sequence >= source->watermark ||
        !source_has_left(source, event->sequence))
        return false;
    source_set_event(source, event->sequence, place);
    return true;
}

const struct source_ops partition_source = {
    .unit = "sequence",
    .seek = seek,
    .read = read_event,
    .last_neighbour = last_neighbour,
    .is_visible = is_visible,
    .skip_to_names = skip_to_names,
    .skip_to_place = skip_to_place,
    .skip_to_event = skip_to_event,
};
