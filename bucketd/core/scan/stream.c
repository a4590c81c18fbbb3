/* Where the events of a stream are (stream.h). */
#include "bucketd/core/scan/stream.h"

#include "bucketd/core/scan/listed.h"

static enum err find_newest(struct scans *scans, struct source *source);
static bool skip_trimmed(struct scans *scans, struct source *source);
static enum err step_to_later(struct scans *scans, struct source *source);
static enum err step_to_earlier(struct scans *scans, struct source *source);

static bool holds_at(const struct source *source)
{
    const struct index_stream *part = &source->cursor.stream;
    return source->at >= part->first_version && source->at - part->first_version < part->count;
}

/* Moves the cursor to the part that holds the version. The way begins at the stream's newest part,
 * which alone tells who owns it and where it ends. */
static enum err find_version(struct scans *scans, struct fetcher *fetcher, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    (void)fetcher;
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
    cursor->part_first = cursor->stream.first_version;
    cursor->part_count = cursor->stream.count;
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

static enum err offset_of(struct index *index, const struct source_cursor *cursor, uint32_t i,
                          uint32_t *ret_offset)
{
    return index_stream_position(index, &cursor->stream, i, ret_offset);
}

static const struct listing listing = {.find_part = find_version, .offset_of = offset_of};

/* --- the table --- */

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
    const bool is_it = ret_event->version == source->at &&
                       span_equal(ret_event->stream, source->stream) &&
                       ret_event->partition == source->partition;
    return is_it ? ERR_OK : ERR_CORRUPT;
}

static uint64_t last_neighbour(struct scans *scans, const struct source *source, uint64_t count,
                               uint32_t event_bytes)
{
    return listed_last_neighbour(scans, &listing, source, count, event_bytes);
}

static bool is_visible(const struct scans *scans, const struct source *source)
{
    return wal_next_seq(scans->wal, source->partition) <= source->watermark;
}

/* Only what is committed may be skipped: other events may take the versions of the rest. */
static enum err skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways)
{
    struct index *index = NULL;
    struct index_partition part;
    *ret_ways = 1;
    enum err err =
        name_count > 0 ? segments_index(scans->segments, source->cursor.i, &index) : ERR_NOTFOUND;
    if (err == ERR_OK)
        err = index_find_partition(index, source->partition, &part);
    if (err != ERR_OK || part.first_seq + part.count > source->watermark)
        return err == ERR_AGAIN ? err : ERR_NOTFOUND;
    return listed_skip_to_names(scans, &listing, source, names, name_count);
}

const struct source_ops stream_source = {
    .unit = "stream version",
    .seek = seek,
    .read = read_event,
    .last_neighbour = last_neighbour,
    .is_visible = is_visible,
    .skip_to_names = skip_to_names,
};
