/* A bucket's events in the order of their positions (ordered.h). */
#include "bucketd/core/scan/ordered.h"

#include <stdlib.h>

#include "bucketd/core/scan/old.h"
#include "bucketd/core/scan/seek.h"
#include "bucketd/core/scan/share.h"
#include "common/assert.h"

/* Behind all events of a part. */
#define OFFSET_END UINT64_MAX
/* For the estimate of how many events were skipped. */
#define EVENT_BYTES_MIN 64u

/* Steps don't nest, and keep nothing of this from one to the next. So all readers share it. */
struct ordered {
    bool is_old;          /* the event at hand is */
    struct merge merge;   /* of slots, by offset, in the part of the source's cursor */
    struct share *shares; /* by slot; `at` is the event that is in the merge */
    struct old_events old;
};

static struct ordered *ordered_of(struct scans *scans);
static enum err seek_stored(struct scans *scans, struct source *source, uint64_t count);
static enum err find_start(struct scans *scans, struct source *source);
static enum err cross_seam(struct scans *scans, struct source *source);
static enum err begin_merge(struct scans *scans, uint32_t part, uint64_t offset, bool reverse);
static enum err step_share(struct share *share, bool reverse, uint32_t *ret_offset);
static enum err skip_stored(struct scans *scans, struct source *source, const struct span *names,
                            uint32_t name_count);
static enum err jump(struct scans *scans, struct source *source, struct log_place place);
static enum err move_to(struct source *source, struct landmark landmark);
static void remember(struct scans *scans, const struct source *source, struct landmark landmark);

void ordered_set_range(struct source *source, uint64_t from, uint64_t to, bool reverse,
                       uint64_t reached)
{
    const uint64_t low = max_u64(reverse ? to : from, POSITION_OLD_FIRST);
    const uint64_t high = min_u64(reverse ? from : to, reached);
    source->kind = SOURCE_ORDER;
    source->reverse = reverse;
    source->at = reverse ? high : low;
    source->end = reverse ? low : high;
    source->watermark = reached;
    source->bracket = (struct bracket){0};
    source->passed = 0;
}

enum err ordered_seek(struct scans *scans, struct fetcher *fetcher, struct source *source)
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
                     : seek_stored(scans, source, fetcher->count);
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
        fetcher->no_runs = false;
        fetch_expect(scans, fetcher);
    }
    return err;
}

static struct ordered *ordered_of(struct scans *scans)
{
    if (scans->ordered != NULL)
        return scans->ordered;
    struct ordered *ordered = calloc(1, sizeof *ordered);
    ASSERT(ordered != NULL);
    ordered->shares = calloc(share_slot_count(scans), sizeof *ordered->shares);
    ASSERT(ordered->shares != NULL);
    scans->ordered = ordered;
    return ordered;
}

/* Takes the next offsets from the merge. One more than `count` tells where the chunk ends. */
static enum err seek_stored(struct scans *scans, struct source *source, uint64_t count)
{
    struct ordered *ordered = scans->ordered;
    struct source_cursor *cursor = &source->cursor;
    struct merge *merge = &ordered->merge;
    enum err err = cursor->valid ? ERR_OK : find_start(scans, source);
    while (err == ERR_OK && merge_count(merge) == 0)
        err = cross_seam(scans, source);
    if (err != ERR_OK)
        return err;
    while (err == ERR_OK && merge_count(merge) > 0 && cursor->count <= count &&
           cursor->count < SOURCE_BATCH_MAX) {
        const struct merge_entry *first = merge_first(merge);
        uint32_t offset;
        cursor->positions[cursor->count++] = (uint32_t)merge_key(first->key, source->reverse);
        err = step_share(&ordered->shares[first->source], source->reverse, &offset);
        if (err == ERR_OK)
            merge_move_first(merge, merge_key(offset, source->reverse));
        else if (err == ERR_NOTFOUND)
            merge_remove_first(merge);
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    cursor->valid = err == ERR_OK; /* an error is met again when these events are done */
    return ERR_OK;
}

/* Where the position falls into damage, the merge begins before that, and so runs into it. */
static enum err find_start(struct scans *scans, struct source *source)
{
    const struct bracket *bracket = &source->bracket;
    const uint64_t position = source->at + source->reverse;
    enum err err = seek_position(scans, position, &source->bracket);
    if (err != ERR_OK)
        return err;
    remember(scans, source, source->reverse ? bracket->above : bracket->below);
    const bool from_below = seek_starts_below(bracket, position, source->reverse);
    const struct landmark *start = from_below ? &bracket->below : &bracket->above;
    uint64_t offset = (uint64_t)start->offset + from_below;
    source->cursor.i = start->part;
    if (start->position == 0 && from_below) {
        err = share_check_seam(scans, 0, source->end_unknown);
    } else if (start->position == 0) {
        source->cursor.i = scans->segments->count - 1;
        offset = OFFSET_END;
    }
    return err == ERR_OK ? begin_merge(scans, source->cursor.i, offset, source->reverse) : err;
}

/* Goes on in the next part. ERR_NOTFOUND: there is none. */
static enum err cross_seam(struct scans *scans, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const uint32_t later = cursor->i + !source->reverse;
    if (later == scans->segments->count)
        return ERR_NOTFOUND;
    const enum err err = share_check_seam(scans, later, source->end_unknown);
    if (err != ERR_OK || later == 0)
        return err == ERR_OK ? ERR_NOTFOUND : err;
    cursor->i = later - source->reverse;
    return begin_merge(scans, cursor->i, source->reverse ? OFFSET_END : 0, source->reverse);
}

/* Of the part's events from the offset on; backwards, of those before it. The index pages of all
 * partitions come in the same round trips. */
static enum err begin_merge(struct scans *scans, uint32_t part, uint64_t offset, bool reverse)
{
    struct merge *merge = &scans->ordered->merge;
    bool waits = false;
    merge_clear(merge);
    for (uint32_t slot = 0; slot < share_slot_count(scans); slot++) {
        struct share *share = &scans->ordered->shares[slot];
        uint32_t first;
        enum err err = share_find(scans, part, slot, offset, share);
        if (err == ERR_OK) {
            share->at -= !reverse;
            err = step_share(share, reverse, &first);
        }
        if (err == ERR_OK)
            merge_add(merge, slot, merge_key(first, reverse));
        if (err == ERR_OK || err == ERR_NOTFOUND) {
            scans_count_lookup(scans);
            continue;
        }
        if (err != ERR_AGAIN && !waits)
            return share_rebuilds(scans, part, err) ? ERR_CHANGED : err;
        waits = true;
        if (scans->segments->list[part].index == NULL || pager_is_full(scans->pager))
            break;
    }
    return waits ? ERR_AGAIN : ERR_OK;
}

/* ERR_NOTFOUND: it has no further event. Before its first one comes UINT32_MAX. */
static enum err step_share(struct share *share, bool reverse, uint32_t *ret_offset)
{
    share->at += reverse ? UINT32_MAX : 1;
    return share->at < share->events.count ? share_offset(share, share->at, ret_offset)
                                           : ERR_NOTFOUND;
}

enum err ordered_arrive(struct scans *scans, struct source *source, const struct event_view *event)
{
    const struct source_cursor *cursor = &source->cursor;
    source->passed++;
    scans_note_progress(scans);
    if (scans->ordered->is_old)
        return old_check(&scans->ordered->old, source, event);
    return move_to(source, landmark_of(event, cursor->i, cursor->positions[cursor->at]));
}

/* Errors as of ordered_arrive. */
static enum err move_to(struct source *source, struct landmark landmark)
{
    if (source->reverse ? landmark.position > source->at : landmark.position < source->at)
        return ERR_CORRUPT;
    if (landmark.position < POSITION_FLOOR) {
        source->at = min_u64(source->at, POSITION_OLD_END);
        source_restart(source);
        return ERR_CHANGED;
    }
    source->at = landmark.position;
    *(source->reverse ? &source->bracket.above : &source->bracket.below) = landmark;
    return source_is_over(source) ? ERR_NOTFOUND : ERR_OK;
}

enum err ordered_skip_to_names(struct scans *scans, struct source *source, const struct span *names,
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

/* The last event that is skipped is read all the same: it tells how far the source has come. */
static enum err skip_stored(struct scans *scans, struct source *source, const struct span *names,
                            uint32_t name_count)
{
    struct ordered *ordered = scans->ordered;
    struct source_cursor *cursor = &source->cursor;
    const uint32_t offset = cursor->positions[cursor->at];
    const uint64_t moves = scans->segments->moves;
    uint64_t limit;
    struct landmark last;
    enum err err = source_find_names(scans, source, names, name_count, &limit);
    if (err != ERR_OK)
        return err;
    cursor->valid = false; /* the merge is needed for the way back from the limit */
    err = begin_merge(scans, cursor->i, limit, !source->reverse);
    const struct merge_entry *first = merge_first(&ordered->merge);
    if (err == ERR_OK && first == NULL)
        err = ERR_CORRUPT;
    if (err == ERR_OK)
        err =
            seek_probe(scans, cursor->i, (uint32_t)merge_key(first->key, !source->reverse), &last);
    if (err == ERR_AGAIN)
        return err;
    if (scans->segments->moves != moves) {
        source_restart(source);
        return ERR_OK;
    }
    if (err != ERR_OK) { /* event by event, then: the range may end before the damage */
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

enum err ordered_skip(struct scans *scans, struct source *source, const struct log_place *place)
{
    struct source_cursor *cursor = &source->cursor;
    if (scans->ordered->is_old)
        return old_skip(scans, &scans->ordered->old, source, place);
    if (place == NULL) {
        source->wrapped = true;
        return ERR_OK;
    }
    for (unsigned i = cursor->at; place->part == cursor->i && i < cursor->count; i++) {
        if (source->reverse ? cursor->positions[i] <= place->offset
                            : cursor->positions[i] >= place->offset) {
            source->passed += i - cursor->at;
            cursor->at = i;
            return ERR_NOTFOUND;
        }
    }
    return jump(scans, source, *place);
}

/* The first event from the place on is read, to know how far the source has come. */
static enum err jump(struct scans *scans, struct source *source, struct log_place place)
{
    struct source_cursor *cursor = &source->cursor;
    const struct merge *merge = &scans->ordered->merge;
    const struct log_place from = source_log_place(source);
    struct landmark first;
    cursor->valid = false;
    cursor->i = place.part;
    enum err err =
        begin_merge(scans, place.part, (uint64_t)place.offset + source->reverse, source->reverse);
    while (err == ERR_OK && merge_count(merge) == 0)
        err = cross_seam(scans, source);
    if (err == ERR_OK)
        err = seek_probe(scans, cursor->i,
                         (uint32_t)merge_key(merge_first(merge)->key, source->reverse), &first);
    if (err == ERR_CORRUPT) { /* event by event, then: the range may end before the damage */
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

void ordered_leave(struct scans *scans, const struct source *source)
{
    const struct bracket *bracket = &source->bracket;
    remember(scans, source, source->reverse ? bracket->above : bracket->below);
}

/* What isn't committed may be cut. */
static void remember(struct scans *scans, const struct source *source, struct landmark landmark)
{
    if (landmark.position >= POSITION_FLOOR && landmark.position <= source->watermark &&
        source->bracket.moves == scans->segments->moves)
        seek_remember(scans, landmark);
}

void ordered_release(struct scans *scans)
{
    struct ordered *ordered = scans->ordered;
    buf_release(&scans->landmarks.list);
    if (ordered == NULL)
        return;
    old_release(&ordered->old);
    merge_release(&ordered->merge);
    free(ordered->shares);
    free(ordered);
}
