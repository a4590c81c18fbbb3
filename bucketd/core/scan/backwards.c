/* Yields all events of a bucket, the last stored one first, for searches.
 *
 * The source takes the parts from the last to the first, and `cursor.i` is the current one. Within
 * a part, it merges the partitions' lists of offsets in descending order (merged.h). It doesn't
 * test for commits: its caller starts it at a committed event. */
#include "bucketd/core/scan/backwards.h"

#include "bucketd/core/scan/fetch.h"

static enum err open_merge(struct scans *scans, struct source *source);

enum err backwards_find(struct scans *scans, uint64_t number, struct backwards_event *ret_found)
{
    struct source source = {.at = number, .end = 1, .reverse = true};
    const enum err err = open_merge(scans, &source);
    if (err != ERR_OK)
        return err;
    const struct merged_event event = merged_first(scans, true);
    const uint64_t segment = scans->segments->list[source.cursor.i].number;
    *ret_found =
        (struct backwards_event){backwards_number(segment, event.offset), source.cursor.i, event};
    return ERR_OK;
}

/* Starts the merge in the last part that has an event at or before `at`. A corrupt segment may have
 * several parts. */
static enum err open_merge(struct scans *scans, struct source *source)
{
    const struct segments *segments = scans->segments;
    uint32_t *part = &source->cursor.i;
    (void)segments_find_part(segments, (source->at >> 32) + 1, part);
    while (*part > 0) {
        const uint64_t segment = segments->list[--*part].number;
        source->at = min_u64(source->at, backwards_number(segment, UINT32_MAX));
        if (source_is_over(source))
            return ERR_NOTFOUND;
        const enum err err = merged_begin(scans, *part, (source->at & UINT32_MAX) + 1, true);
        if (err == ERR_CHANGED)
            (void)segments_find_part(segments, segment + 1, part);
        else if (err != ERR_OK || !merged_is_empty(scans))
            return err;
    }
    source->at = 0;
    return ERR_NOTFOUND;
}

/* Continues at the last event at or before this place. */
static void jump(struct scans *scans, struct source *source, uint32_t part, uint32_t offset)
{
    source->at = backwards_number(scans->segments->list[part].number, offset);
    source_restart(source);
}

/* --- struct source_ops (source.h) --- */

static enum err seek(struct scans *scans, struct fetcher *, struct source *source, uint64_t count)
{
    source->cursor.at = source->cursor.count = 0;
    source->cursor.valid = source->cursor.valid && !merged_is_empty(scans);
    const enum err err = source->cursor.valid ? ERR_OK : open_merge(scans, source);
    if (err == ERR_OK)
        merged_take(scans, source, count);
    return err;
}

static enum err read_event(struct scans *scans, struct fetcher *fetcher, struct source *source,
                           struct event_view *ret_event)
{
    const struct event_address place = source_place(scans, source);
    source->at = backwards_number(place.segment, place.position);
    const enum err err = fetch_event(scans, fetcher, place, ret_event);
    if (err == ERR_OK) {
        source->passed++;
        scans_note_progress(scans);
    }
    return err;
}

/* Skips the stretch of the file in which the index of event types shows none of these.
 * ERR_NOTFOUND: the current event must be read. */
static enum err skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways)
{
    uint64_t limit = 0;
    const enum err err = source_find_names(scans, source, names, name_count, &limit);
    *ret_ways = 1;
    if (err == ERR_OK)
        jump(scans, source, source->cursor.i, (uint32_t)(limit - (limit > 0)));
    return err;
}

/* A jump to the beginning of a corrupt segment's part is refused, and the events are read instead.
 * The offset 0 would stand for the segment's beginning, and so skip its earlier parts. */
static enum err skip_to_place(struct scans *scans, struct source *source,
                              const struct log_place *place)
{
    if (place == NULL) {
        source->at = 0;
        return ERR_OK;
    }
    if (merged_skip_in_cursor(source, place) ||
        (place->offset == 0 && scans->segments->list[place->part].damaged))
        return ERR_NOTFOUND;
    jump(scans, source, place->part, place->offset);
    return ERR_OK;
}

const struct source_ops backwards_source = {
    .unit = "address",
    .spans_bucket = true,
    .seek = seek,
    .read = read_event,
    .last_neighbour = merged_last_neighbour,
    .skip_to_names = skip_to_names,
    .skip_to_place = skip_to_place,
};
