/* Yields a bucket's events in the global order. old.c serves the positions below POSITION_FLOOR.
 * For the others, the log is sorted by position:
 *
 * 1. seek_position finds the events on both sides of the range's beginning.
 * 2. From there, merged.c yields the offsets of one part after the other, in the log's order.
 * 3. Each fetched event gives the source its number, `at`. After a skip, one event is read for
 *    that.
 *
 * Guarantees:
 * 1. Positions only move in the source's direction. An event that contradicts this gives
 *    ERR_CORRUPT.
 * 2. Corruption never leaves a silent gap. The scan starts before any corrupt event that may be in
 *    the range, and crosses from one part to the next only if no event is missing between them.
 * 3. The range ends at the watermark, the last committed position, so only committed events are
 *    returned.
 *
 * A step leaves its first and last event as seek points, with which the next chunk finds its start
 * without a search. */
#include "bucketd/core/scan/ordered.h"

#include <stdlib.h>

#include "bucketd/core/scan/merged.h"
#include "bucketd/core/scan/old.h"
#include "bucketd/core/scan/seek.h"
#include "common/assert.h"

/* The lowest event size for the estimate of how many events were skipped. */
#define EVENT_BYTES_MIN 64u

/* All readers share this state, because their steps don't nest, and none keeps it for the next
 * step. */
struct ordered {
    bool is_old; /* The current event is an old one. */
    struct old_events old;
};

static struct ordered *ordered_of(struct scans *scans);
static enum err seek_stored(struct scans *scans, struct source *source, uint64_t count);
static enum err find_start(struct scans *scans, struct source *source);
static enum err cross_seam(struct scans *scans, struct source *source);
static enum err skip_stored(struct scans *scans, struct source *source, const struct span *names,
                            uint32_t name_count);
static enum err jump(struct scans *scans, struct source *source, struct log_place place);
static enum err move_to(struct source *source, struct seek_point point);
static void remember(struct scans *scans, const struct source *source, struct seek_point point);

void ordered_set_range(struct source *source, uint64_t from, uint64_t to, bool reverse,
                       uint64_t reached)
{
    const uint64_t low = max_u64(reverse ? to : from, POSITION_OLD_FIRST);
    const uint64_t high = min_u64(reverse ? from : to, reached);
    source->ops = &ordered_source;
    source->reverse = reverse;
    source->at = reverse ? high : low;
    source->end = reverse ? low : high;
    source->watermark = reached;
    source->bracket = (struct bracket){0};
    source->passed = 0;
}

static enum err seek(struct scans *scans, struct fetcher *fetcher, struct source *source,
                     uint64_t count)
{
    struct ordered *ordered = ordered_of(scans);
    struct source_cursor *cursor = &source->cursor;
    enum err err = ERR_CHANGED;
    while (err == ERR_CHANGED) {
        const bool is_old = source->at < POSITION_FLOOR;
        cursor->valid &= is_old == ordered->is_old;
        cursor->at = cursor->count = 0;
        ordered->is_old = is_old;
        if (source_is_over(source))
            return ERR_NOTFOUND;
        err = is_old ? old_seek(scans, &ordered->old, fetcher, source)
                     : seek_stored(scans, source, count);
        /* One kind of events is exhausted, and the other one comes next. */
        if (err == ERR_NOTFOUND && is_old != source->reverse) {
            source->at = is_old ? POSITION_FLOOR : POSITION_OLD_END;
            err = ERR_CHANGED;
        }
        if (err != ERR_OK)
            source_restart(source);
    }
    if (err == ERR_OK && !ordered->is_old) {
        fetcher->source = source;
        fetcher->reads_alone = false;
    }
    return err;
}

static struct ordered *ordered_of(struct scans *scans)
{
    if (scans->ordered != NULL)
        return scans->ordered;
    struct ordered *ordered = calloc(1, sizeof *ordered);
    ASSERT(ordered != NULL);
    scans->ordered = ordered;
    return ordered;
}

static enum err seek_stored(struct scans *scans, struct source *source, uint64_t count)
{
    enum err err = source->cursor.valid ? ERR_OK : find_start(scans, source);
    while (err == ERR_OK && merged_is_empty(scans))
        err = cross_seam(scans, source);
    if (err == ERR_OK)
        merged_take(scans, source, count);
    return err;
}

/* Step 1. If the position falls into a corrupt stretch, the merge begins before that stretch, and
 * so runs into it. */
static enum err find_start(struct scans *scans, struct source *source)
{
    const struct bracket *bracket = &source->bracket;
    const uint64_t position = source->at + source->reverse;
    enum err err = seek_position(scans, position, &source->bracket);
    if (err != ERR_OK)
        return err;
    remember(scans, source, source->reverse ? bracket->above : bracket->below);
    const bool from_below = seek_starts_below(bracket, position, source->reverse);
    const struct seek_point *start = from_below ? &bracket->below : &bracket->above;
    uint64_t offset = (uint64_t)start->offset + from_below;
    source->cursor.i = start->part;
    if (start->position == 0 && from_below) {
        err = postings_check_seam(scans, 0, source->end_unknown);
    } else if (start->position == 0) {
        source->cursor.i = scans->segments->count - 1;
        offset = MERGED_END;
    }
    return err == ERR_OK ? merged_begin(scans, source->cursor.i, offset, source->reverse) : err;
}

/* Continues the merge in the next part. ERR_NOTFOUND: there is none. */
static enum err cross_seam(struct scans *scans, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const uint32_t later = cursor->i + !source->reverse;
    if (later == scans->segments->count)
        return ERR_NOTFOUND;
    const enum err err = postings_check_seam(scans, later, source->end_unknown);
    if (err != ERR_OK || later == 0)
        return err == ERR_OK ? ERR_NOTFOUND : err;
    cursor->i = later - source->reverse;
    return merged_begin(scans, cursor->i, source->reverse ? MERGED_END : 0, source->reverse);
}

/* Step 3. ERR_CHANGED: a backward scan has come to the old events. */
static enum err read_event(struct scans *scans, struct fetcher *fetcher, struct source *source,
                           struct event_view *ret_event)
{
    const struct source_cursor *cursor = &source->cursor;
    const enum err err = fetch_event(scans, fetcher, source_place(scans, source), ret_event);
    /* Other events are read with their neighbours anyway. */
    if (err == ERR_AGAIN && scans->ordered->is_old)
        fetch_ahead(scans, fetcher);
    if (err != ERR_OK)
        return err;
    source->passed++;
    scans_note_progress(scans);
    if (scans->ordered->is_old)
        return old_check(&scans->ordered->old, source, ret_event);
    return move_to(source, seek_point_of(ret_event, cursor->i, cursor->positions[cursor->at]));
}

/* Makes the seek point's event the current one. Returns as read_event does. */
static enum err move_to(struct source *source, struct seek_point point)
{
    if (source->reverse ? point.position > source->at : point.position < source->at)
        return ERR_CORRUPT;
    if (point.position < POSITION_FLOOR) {
        source->at = min_u64(source->at, POSITION_OLD_END);
        source_restart(source);
        return ERR_CHANGED;
    }
    source->at = point.position;
    *(source->reverse ? &source->bracket.above : &source->bracket.below) = point;
    return source_is_over(source) ? ERR_NOTFOUND : ERR_OK;
}

static enum err skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways)
{
    struct ordered *ordered = scans->ordered;
    const uint32_t ways = ordered->is_old ? merge_count(&ordered->old.merge) : 1;
    const enum err err = ordered->is_old
                             ? old_skip_to_names(scans, &ordered->old, source, names, name_count)
                             : skip_stored(scans, source, names, name_count);
    if (err == ERR_OK)
        *ret_ways = ways;
    return err;
}

/* Skips by the index of names. The last skipped event is read all the same, because only its
 * position tells how far the source has come. */
static enum err skip_stored(struct scans *scans, struct source *source, const struct span *names,
                            uint32_t name_count)
{
    struct source_cursor *cursor = &source->cursor;
    const uint32_t offset = cursor->positions[cursor->at];
    const uint64_t moves = scans->segments->moves;
    uint64_t limit;
    struct seek_point last;
    enum err err = source_find_names(scans, source, names, name_count, &limit);
    if (err != ERR_OK)
        return err;
    cursor->valid = false; /* The merge is reused to find the last event before the limit. */
    err = merged_begin(scans, cursor->i, limit, !source->reverse);
    if (err == ERR_OK && merged_is_empty(scans))
        err = ERR_CORRUPT;
    if (err == ERR_OK)
        err = seek_probe(scans, cursor->i, merged_first(scans, !source->reverse).offset, &last);
    if (err == ERR_AGAIN)
        return err;
    if (scans->segments->moves != moves) {
        source_restart(source);
        return ERR_OK;
    }
    if (err != ERR_OK) { /* Go event by event: the range may end before the corruption. */
        cursor->stretches = (struct stretches){0};
        return ERR_NOTFOUND;
    }
    source->passed += (source->reverse ? offset - last.offset : last.offset - offset) /
                      max_u64(scans->event_bytes, EVENT_BYTES_MIN);
    err = move_to(source, last);
    if (err == ERR_OK)
        source_next(source);
    cursor->at = cursor->count = 0;
    return err == ERR_CORRUPT ? err : ERR_OK;
}

static enum err skip_to_place(struct scans *scans, struct source *source,
                              const struct log_place *place)
{
    if (scans->ordered->is_old)
        return old_skip(scans, &scans->ordered->old, source, place);
    if (place == NULL) {
        source->wrapped = true;
        return ERR_OK;
    }
    return merged_skip_in_cursor(source, place) ? ERR_NOTFOUND : jump(scans, source, *place);
}

/* Jumps to the first event from the place on, and reads it for its position. */
static enum err jump(struct scans *scans, struct source *source, struct log_place place)
{
    struct source_cursor *cursor = &source->cursor;
    const struct log_place from = source_log_place(source);
    struct seek_point first;
    cursor->valid = false;
    cursor->i = place.part;
    enum err err =
        merged_begin(scans, place.part, (uint64_t)place.offset + source->reverse, source->reverse);
    while (err == ERR_OK && merged_is_empty(scans))
        err = cross_seam(scans, source);
    if (err == ERR_OK)
        err = seek_probe(scans, cursor->i, merged_first(scans, source->reverse).offset, &first);
    if (err == ERR_CORRUPT) { /* Go event by event: the range may end before the corruption. */
        cursor->i = from.part;
        return ERR_NOTFOUND;
    }
    source->wrapped = err == ERR_NOTFOUND;
    if (err != ERR_OK)
        return source->wrapped ? ERR_OK : err;
    const uint32_t bytes =
        from.offset > first.offset ? from.offset - first.offset : first.offset - from.offset;
    source->passed += bytes / max_u64(scans->event_bytes, EVENT_BYTES_MIN);
    cursor->at = cursor->count = 0;
    cursor->valid = true;
    return move_to(source, first) == ERR_CORRUPT ? ERR_CORRUPT : ERR_OK;
}

/* Old events can't be reached by their address, because their order isn't that of the log. */
static bool skip_to_event(struct scans *scans, struct source *source,
                          const struct event_view *event, struct log_place place)
{
    if (scans->ordered->is_old || event->position < POSITION_FLOOR ||
        !source_has_left(source, event->position))
        return false;
    source_set_event(source, event->position, place);
    return true;
}

static void leave(struct scans *scans, const struct source *source)
{
    const struct bracket *bracket = &source->bracket;
    remember(scans, source, source->reverse ? bracket->above : bracket->below);
}

/* Caches the seek point only if its event is committed: any other may still be truncated. */
static void remember(struct scans *scans, const struct source *source, struct seek_point point)
{
    if (point.position >= POSITION_FLOOR && point.position <= source->watermark &&
        source->bracket.moves == scans->segments->moves)
        seek_remember(scans, point);
}

void ordered_release(struct scans *scans)
{
    struct ordered *ordered = scans->ordered;
    buf_release(&scans->seek_points.list);
    if (ordered == NULL)
        return;
    old_release(&ordered->old);
    free(ordered);
}

const struct source_ops ordered_source = {
    .unit = "position",
    .spans_bucket = true,
    .seek = seek,
    .read = read_event,
    .last_neighbour = merged_last_neighbour,
    .skip_to_names = skip_to_names,
    .skip_to_place = skip_to_place,
    .skip_to_event = skip_to_event,
    .leave = leave,
};
