/* Where the events of a partition or a stream are, by the indexes (source.h). */
#include "bucketd/core/scan/source.h"

/* A run of neighbours isn't over with one wide gap: it is looked at for so many gaps more. */
#define DENSE_SLACK 8u

static enum err locate(struct scans *scans, struct source *source, uint32_t *ret_position);
static enum err find_sequence(struct scans *scans, struct source *source);
static enum err find_sequence_below(struct scans *scans, struct source *source, uint32_t below);
static enum err find_version(struct scans *scans, struct source *source);
static enum err find_newest(struct scans *scans, struct source *source);
static bool skip_trimmed(struct scans *scans, struct source *source);
static enum err step_to_later(struct scans *scans, struct source *source);
static enum err step_to_earlier(struct scans *scans, struct source *source);
static bool is_committed(struct index *index, const struct source *source);
static enum err find_behind(struct index *index, const struct source *source, uint64_t place,
                            uint32_t *ret_i);

/* --- the part at hand --- */

static uint64_t first_of(const struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    return source->kind == SOURCE_STREAM ? cursor->stream.first_version
                                         : cursor->partition.first_seq;
}

static uint32_t count_of(const struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    return source->kind == SOURCE_STREAM ? cursor->stream.count : cursor->partition.count;
}

static bool holds_at(const struct source *source)
{
    return source->cursor.valid && source->at >= first_of(source) &&
           source->at - first_of(source) < count_of(source);
}

static enum err offset_of(struct index *index, const struct source *source, uint32_t i,
                          uint32_t *ret_position)
{
    return source->kind == SOURCE_STREAM
               ? index_stream_position(index, &source->cursor.stream, i, ret_position)
               : index_partition_position(index, &source->cursor.partition, i, ret_position);
}

/* The position of the event that comes so many after the one at hand. */
static enum err position_after(struct index *index, const struct source *source, uint32_t steps,
                               uint32_t *ret_position)
{
    const uint32_t i = (uint32_t)(source->at - first_of(source));
    return offset_of(index, source, source->reverse ? i - steps : i + steps, ret_position);
}

/* How many events of the range it has from the one at hand on. */
static uint64_t left_in_part(const struct source *source)
{
    uint64_t last = first_of(source) + count_of(source) - 1;
    if (source->kind == SOURCE_PARTITION)
        last = min_u64(last, source->watermark - 1);
    return 1 + (source->reverse ? source->at - max_u64(first_of(source), source->end)
                                : min_u64(last, source->end) - source->at);
}

/* --- seeking --- */

enum err source_seek(struct scans *scans, struct source *source, uint64_t count)
{
    struct source_cursor *cursor = &source->cursor;
    struct index *index;
    cursor->at = cursor->count = 0;
    const enum err err = locate(scans, source, &cursor->positions[0]);
    if (err != ERR_OK)
        return err;
    cursor->count = 1;
    count = min_u64(min_u64(count, SOURCE_BATCH_MAX), left_in_part(source));
    if (count == 1 || segments_index(scans->segments, cursor->i, &index) != ERR_OK)
        return ERR_OK;
    /* An error is met again when its event is at hand. */
    while (cursor->count < count && position_after(index, source, cursor->count,
                                                   &cursor->positions[cursor->count]) == ERR_OK)
        cursor->count++;
    return ERR_OK;
}

static enum err locate(struct scans *scans, struct source *source, uint32_t *ret_position)
{
    struct segments *segments = scans->segments;
    struct source_cursor *cursor = &source->cursor;
    for (;;) {
        const uint32_t parts = segments->count;
        struct index *index;
        enum err err = source->kind == SOURCE_PARTITION ? find_sequence(scans, source)
                                                        : find_version(scans, source);
        if (segments->count != parts) { /* a damaged segment has come apart on the way */
            source_restart(source);
            continue;
        }
        if (err == ERR_OK)
            err = segments_index(segments, cursor->i, &index);
        if (err == ERR_OK)
            err = position_after(index, source, 0, ret_position);
        /* Its files can't be opened, or a page of them is bad; each part is rebuilt at most once,
         * since what is in memory is right: then the hole is in the data. */
        const struct index *used = cursor->valid ? segments->list[cursor->i].index : NULL;
        if (err != ERR_CORRUPT || !cursor->valid || (used != NULL && !index_in_files(used)))
            return err;
        err = segments_rebuild(segments, cursor->i, &cursor->i);
        source_restart(source);
        if (err != ERR_OK)
            return err;
    }
}

/* Moves the cursor to the part that holds the sequence. An error with a valid cursor is that
 * part's. */
static enum err find_sequence(struct scans *scans, struct source *source)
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
    if (holds_at(source))
        return ERR_OK;
    uint32_t below;
    source->cursor.valid = false;
    enum err err = segments_below_sequence(scans->segments, source->partition, source->at, &below);
    if (err != ERR_OK)
        return err;
    err = find_sequence_below(scans, source, below);
    /* A damaged checkpoint may have led to the wrong segment. */
    if (err == ERR_CORRUPT && !source->cursor.valid && below < scans->segments->count)
        err = find_sequence_below(scans, source, scans->segments->count);
    return err;
}

/* The newest of the parts before `below` that begins at or before the sequence. */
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
        cursor->valid = source->at >= cursor->partition.first_seq;
    }
    /* Every sequence below the watermark was stored: one that isn't found lies in a damaged
     * stretch. */
    cursor->valid = holds_at(source);
    return cursor->valid ? ERR_OK : ERR_CORRUPT;
}

/* Moves the cursor to the part that holds the version. The way begins at the stream's newest part,
 * which alone tells who owns it and where it ends. */
static enum err find_version(struct scans *scans, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const uint32_t parts = scans->segments->count;
    enum err err = cursor->valid ? ERR_OK : find_newest(scans, source);
    cursor->valid = err == ERR_OK;
    while (err == ERR_OK && !holds_at(source) && scans->segments->count == parts)
        err = source->at < cursor->stream.first_version ? step_to_earlier(scans, source)
                                                        : step_to_later(scans, source);
    if (err == ERR_AGAIN && !source->reverse)
        segments_prefetch_stream(scans->segments, source->partition, source->stream,
                                 cursor->valid ? cursor->i : parts, source->at);
    cursor->valid = err == ERR_OK;
    return err;
}

static enum err find_newest(struct scans *scans, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const struct index_stream *found = &cursor->stream;
    bool holed = false;
    cursor->later_count = 0;
    cursor->expected_from = UINT32_MAX;
    const enum err err =
        segments_find_stream(scans->segments, source->partition, source->stream,
                             scans->segments->count, &cursor->i, &cursor->stream, &holed);
    if (err != ERR_OK)
        return err;
    if (!uuid_equal(&found->partition_key, &source->partition_key))
        return ERR_NOTFOUND;
    /* The stream may have been trimmed there. Another replica knows. */
    if (holed && scans->deletions->possible && scans->has_replicas)
        return ERR_CORRUPT;
    if (!skip_trimmed(scans, source))
        return ERR_NOTFOUND;
    const uint64_t last = found->first_version + found->count - 1;
    cursor->last_version = holed ? UINT64_MAX : last;
    if (source->at <= last)
        return ERR_OK;
    if (holed) /* a newer version may lie there */
        return ERR_CORRUPT;
    if (!source->reverse)
        return ERR_NOTFOUND;
    source->at = last;
    return last < source->end ? ERR_NOTFOUND : ERR_OK;
}

/* Narrows the range to what is left of its stream. False: nothing of the range is. A source keeps
 * what it has met first, as it does with its watermark. */
static bool skip_trimmed(struct scans *scans, struct source *source)
{
    const uint64_t first = source->cursor.stream.first;
    if (source->first == FIRST_UNKNOWN)
        source->first = first == 0 ? 0
                                   : deletions_first(scans->deletions, source->partition,
                                                     source->stream, first);
    uint64_t *low = source->reverse ? &source->end : &source->at;
    *low = max_u64(*low, source->first);
    return !source_is_over(source);
}

/* The version lies behind the part at hand: in the next one that was met on the way here, or before
 * that. */
static enum err step_to_later(struct scans *scans, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    if (cursor->later_count == 0)
        return cursor->last_version == UINT64_MAX ? ERR_CORRUPT : ERR_NOTFOUND;
    const struct stream_part *later = &cursor->later[cursor->later_count - 1];
    if (source->at >= later->found.first_version) {
        cursor->i = later->i;
        cursor->stream = later->found;
        cursor->later_count--;
        return ERR_OK;
    }
    const struct version_range range = {.from = cursor->i + 1,
                                        .below = later->i,
                                        .from_version = source->at,
                                        .below_version = later->found.first_version};
    return segments_find_version(scans->segments, source->partition, source->stream, source->at,
                                 &range, &cursor->i, &cursor->stream);
}

/* The version lies before the part at hand. If it is near, each segment on the way is asked once,
 * and the parts are remembered for a source that comes back through them. Otherwise it is searched
 * for. */
static enum err step_to_earlier(struct scans *scans, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const struct stream_part here = {cursor->i, cursor->stream};
    struct stream_part found;
    const unsigned room = SOURCE_PARTS_MAX - cursor->later_count;
    const bool is_near = room > 1 && here.found.first_version - source->at <=
                                         SOURCE_PARTS_MAX * max_u64(here.found.count, 2);
    const struct version_range range = {.below = here.i, .below_version = here.found.first_version};
    bool holed = false;
    if (is_near && !source->reverse && here.i <= cursor->expected_from) {
        cursor->expected_from = here.i - (uint32_t)min_u64(here.i, INDEX_EXPECTED_MAX);
        segments_expect_stream(scans->segments, source->partition, source->stream,
                               cursor->expected_from, here.i);
    }
    const enum err err =
        is_near ? segments_find_stream(scans->segments, source->partition, source->stream, here.i,
                                       &found.i, &found.found, &holed)
                : segments_find_version(scans->segments, source->partition, source->stream,
                                        source->at, &range, &found.i, &found.found);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    if (!source->reverse || cursor->later_count == 0)
        cursor->later[cursor->later_count++] = here;
    cursor->i = found.i;
    cursor->stream = found.found;
    return ERR_OK;
}

/* --- density --- */

uint32_t source_dense_end(struct scans *scans, const struct source *source, uint64_t count,
                          uint32_t gap, uint32_t bytes)
{
    const uint32_t start = source_place(scans, source).position;
    uint32_t end = start, position;
    struct index *index;
    count = min_u64(count, left_in_part(source));
    if (count == 1 || segments_index(scans->segments, source->cursor.i, &index) != ERR_OK)
        return end;
    for (uint32_t steps = 1;
         steps < count && position_after(index, source, steps, &position) == ERR_OK; steps++) {
        const uint32_t distance = source->reverse ? start - position : position - start;
        if (distance > min_u64(bytes, (uint64_t)(steps + DENSE_SLACK) * gap))
            break;
        if (distance <= (uint64_t)steps * gap)
            end = position;
    }
    return end;
}

/* --- with names of events --- */

enum err source_find_names(struct scans *scans, struct source *source, const struct span *names,
                           uint32_t name_count, uint64_t *ret_limit)
{
    struct source_cursor *cursor = &source->cursor;
    const struct event_address place = source_place(scans, source);
    if (name_count == 0)
        return ERR_NOTFOUND;
    if (cursor->named != place.segment + 1) {
        if (segments_find_names(scans->segments, cursor->i, names, name_count,
                                &cursor->stretches) == ERR_AGAIN)
            return ERR_AGAIN;
        cursor->named = place.segment + 1;
    }
    if (stretches_have(&cursor->stretches, place.position))
        return ERR_NOTFOUND;
    *ret_limit = stretches_next(&cursor->stretches, place.position, source->reverse);
    return ERR_OK;
}

enum err source_skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count)
{
    struct source_cursor *cursor = &source->cursor;
    struct index *index;
    uint64_t limit;
    uint32_t i = 0;
    enum err err = source_find_names(scans, source, names, name_count, &limit);
    if (err == ERR_OK)
        err = segments_index(scans->segments, cursor->i, &index);
    if (err == ERR_OK)
        err = is_committed(index, source) ? ERR_OK : ERR_NOTFOUND;
    if (err == ERR_OK)
        err = find_behind(index, source, limit, &i);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? err : ERR_NOTFOUND;
    uint64_t at = first_of(source) + i;
    if (source->reverse) {
        at = max_u64(at, source->end);
        at -= at > 0;
    } else {
        at = min_u64(at - 1, source->end) + 1;
        at = source->kind == SOURCE_PARTITION ? min_u64(at, source->watermark) : at;
    }
    if (at == source->at) /* the very first one, backwards */
        return ERR_NOTFOUND;
    source->at = at;
    cursor->at = cursor->count = 0;
    return ERR_OK;
}

enum err source_skip_within(struct scans *scans, struct source *source, uint32_t offset)
{
    struct index *index;
    uint32_t i = 0;
    enum err err = segments_index(scans->segments, source->cursor.i, &index);
    if (err == ERR_OK)
        err = find_behind(index, source, (uint64_t)offset + source->reverse, &i);
    if (err == ERR_OK)
        source_skip_to(source, first_of(source) + i);
    return err;
}

void source_skip_to(struct source *source, uint64_t sequence)
{
    if (source->reverse) {
        sequence = max_u64(sequence, source->end);
        source->wrapped = sequence == 0;
        source->at = sequence - (sequence > 0);
    } else {
        source->at = min_u64(min_u64(sequence, source->watermark) - 1, source->end) + 1;
    }
    source->cursor.at = source->cursor.count = 0;
}

/* Of a stream only what is committed may be skipped: other events may take the versions of the
 * rest. (Sequences say themselves whether they are below the watermark.) */
static bool is_committed(struct index *index, const struct source *source)
{
    struct index_partition part;
    return source->kind == SOURCE_PARTITION ||
           (index_find_partition(index, source->partition, &part) == ERR_OK &&
            part.first_seq + part.count <= source->watermark);
}

/* The first event of the partition or the stream in this part that stands at or behind a place;
 * their number where there is none. */
static enum err find_behind(struct index *index, const struct source *source, uint64_t place,
                            uint32_t *ret_i)
{
    uint32_t low = 0, high = count_of(source);
    while (low < high) {
        uint32_t middle = low + (high - low) / 2, position;
        enum err err = offset_of(index, source, middle, &position);
        if (err != ERR_OK)
            return err;
        if (position < place)
            low = middle + 1;
        else
            high = middle;
    }
    *ret_i = low;
    return ERR_OK;
}
