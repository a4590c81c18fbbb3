/* Finds a stream's events. Each part's index lists the stream's offsets in it, and the sorted runs,
 * which cover the older segments, have records of it.
 *
 * To find a version:
 * 1. Find the stream's newest part, or else its newest stream record. Only that tells the stream's
 *    partition key, its last version, and where it is trimmed.
 * 2. Walk back through the segments that no run covers. The parts on the way are remembered, so
 *    that a forward scan returns through them without searching again.
 * 3. Below those segments, take the stream record's item. If there is none, search the run's
 *    segments.
 *
 * Runs are derived data. If one fails, or an item leads to another event, the source sets
 * avoids_runs, and starts over with the indexes alone.
 *
 * The runs cover the first search->covered segments, and in them the versions below
 * `covered_versions`. */
#include "bucketd/core/scan/stream.h"

#include "bucketd/core/scan/listed.h"
#include "common/assert.h"
#include "proto/deletion.h"

/* The following functions return ERR_CHANGED if the runs can't be used. */
static enum err find_part(struct scans *scans, struct run_search *search, struct source *source);
static enum err find_newest(struct scans *scans, struct run_search *search, struct source *source);
static enum err find_newest_in_runs(struct scans *scans, struct run_search *search,
                                    struct source *source);
static bool skip_trimmed(struct scans *scans, struct source *source);
static enum err step_to_later(struct scans *scans, uint32_t covered, struct source *source);
static enum err step_to_earlier(struct scans *scans, struct run_search *search,
                                struct source *source);
static enum err find_covered(struct scans *scans, struct run_search *search, struct source *source);
static enum err take_items(struct scans *scans, struct run_search *search,
                           const struct run_hit *hit, struct source *source);

static bool holds_at(const struct source *source)
{
    const struct index_stream *part = &source->cursor.stream;
    return source->at >= part->first_version && source->at - part->first_version < part->count;
}

static enum err find_in(struct scans *scans, struct source *source,
                        const struct version_range *range)
{
    return segments_find_version(scans->segments, source->partition, source->stream, source->at,
                                 range, &source->cursor.i, &source->cursor.stream);
}

/* Moves the cursor to the part that holds the current version, if necessary without the runs. */
static enum err find_version(struct scans *scans, struct fetcher *fetcher, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    struct run_search *search = &fetcher->records;
    enum err err = find_part(scans, search, source);
    if (err == ERR_CHANGED || (err != ERR_AGAIN && search->covered > 0 && scans->segments->holed)) {
        source->avoids_runs = true;
        cursor->valid = false;
        err = find_part(scans, search, source);
    }
    cursor->valid = err == ERR_OK;
    cursor->part_first = cursor->stream.first_version;
    cursor->part_count = cursor->stream.count;
    return err;
}

static enum err find_part(struct scans *scans, struct run_search *search, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const uint32_t parts = scans->segments->count;
    enum err err = cursor->valid ? ERR_OK : find_newest(scans, search, source);
    while (err == ERR_OK && !holds_at(source) && scans->segments->count == parts) {
        cursor->offsets = NULL;
        cursor->copies = NULL;
        if (source->at < cursor->covered_versions)
            return find_covered(scans, search, source);
        err = source->at < cursor->stream.first_version
                  ? step_to_earlier(scans, search, source)
                  : step_to_later(scans, search->covered, source);
    }
    return err;
}

/* Step 1. ERR_NOTFOUND: the range has no event, or the stream belongs to another partition key. */
static enum err find_newest(struct scans *scans, struct run_search *search, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const struct index_stream *found = &cursor->stream;
    const struct run_hit *hit;
    bool holed = false;
    cursor->covered_versions = cursor->later_count = 0;
    cursor->is_indexed = false;
    cursor->offsets = NULL;
    cursor->copies = NULL;
    /* Runs aren't used until all segments are checked after a start, because a run may have content
     * that they have lost. */
    runs_begin_search(scans->runs, search, source->partition, source->stream,
                      !source->avoids_runs && scans->segments->unchecked == 0);
    enum err err = segments_find_stream_from(scans->segments, search->covered, source->partition,
                                             source->stream, scans->segments->count, &cursor->i,
                                             &cursor->stream, &holed);
    /* A load of the whole stream requests its stream records in the same round trip. */
    if (err == ERR_AGAIN && source->at == 0 && runs_search(scans->runs, search, 0, &hit) != ERR_OK)
        return err;
    if (err == ERR_NOTFOUND && search->covered > 0)
        err = find_newest_in_runs(scans, search, source);
    if (err != ERR_OK)
        return err;
    if (!uuid_equal(&found->partition_key, &source->partition_key))
        return ERR_NOTFOUND;
    /* A corrupt stretch may hide a trim of any stream but `$deletions`. */
    if (holed && scans_suspect_holes(scans) &&
        (scans->has_replicas || !is_deletions(&source->partition_key, source->stream)))
        return ERR_CORRUPT;
    if (!skip_trimmed(scans, source))
        return ERR_NOTFOUND;
    const uint64_t last = found->first_version + found->count - 1;
    cursor->last_version = holed ? UINT64_MAX : last;
    if (source->at <= last)
        return ERR_OK;
    if (holed) /* A corrupt stretch may hide a newer version. */
        return ERR_CORRUPT;
    if (!source->reverse)
        return ERR_NOTFOUND;
    source->at = last;
    return last < source->end ? ERR_NOTFOUND : ERR_OK;
}

/* Leaves the cursor at a part without events, just after the versions that the runs cover. */
static enum err find_newest_in_runs(struct scans *scans, struct run_search *search,
                                    struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const struct run_hit *hit;
    const enum err err = runs_search(scans->runs, search, source->at, &hit);
    if (err != ERR_OK && (err != ERR_NOTFOUND || search->hits.len == 0))
        return err;
    cursor->i = search->covered - 1;
    cursor->stream = runs_stream_of(&BUF_ITEMS(struct run_hit, &search->hits)->record);
    cursor->covered_versions = cursor->stream.first_version;
    return ERR_OK;
}

/* Narrows the range to the versions that aren't trimmed. Returns false if none is left. A source
 * keeps the first answer, as it keeps its watermark, so that one chunk sees one state. */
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

/* Moves to a version after the current part. It lies in the next remembered part, or between the
 * two. */
static enum err step_to_later(struct scans *scans, uint32_t covered, struct source *source)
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
    return find_in(scans, source,
                   &(struct version_range){.from = (uint32_t)max_u64(cursor->i + 1, covered),
                                           .below = later->i,
                                           .from_version = source->at,
                                           .below_version = later->found.first_version});
}

/* Step 2, for a version before the current part. If it is near, each segment on the way is asked
 * once, and the parts are remembered. Otherwise it is searched for. If the walk reaches the runs,
 * the cursor stays, and covered_versions says which versions they have. */
static enum err step_to_earlier(struct scans *scans, struct run_search *search,
                                struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const struct stream_part here = {cursor->i, cursor->stream};
    const unsigned room = SOURCE_PARTS_MAX - cursor->later_count;
    const bool is_near = room > 1 && here.found.first_version - source->at <=
                                         SOURCE_PARTS_MAX * max_u64(here.found.count, 2);
    const struct run_hit *hit = NULL;
    bool holed = false;
    enum err err;
    if (is_near) {
        err =
            segments_find_stream_from(scans->segments, search->covered, source->partition,
                                      source->stream, here.i, &cursor->i, &cursor->stream, &holed);
        if (err == ERR_NOTFOUND && search->covered > 0) {
            cursor->stream = here.found;
            cursor->covered_versions = here.found.first_version;
            err = ERR_OK;
        }
    } else {
        err = runs_search(scans->runs, search, UINT64_MAX, &hit);
        cursor->covered_versions = err == ERR_OK ? hit->record.next : 0;
        if (err == ERR_NOTFOUND || (err == ERR_OK && source->at >= cursor->covered_versions))
            err = find_in(scans, source,
                          &(struct version_range){search->covered, here.i, cursor->covered_versions,
                                                  here.found.first_version});
    }
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    if (!source->reverse || cursor->later_count == 0) {
        ASSERT(cursor->later_count < SOURCE_PARTS_MAX);
        cursor->later[cursor->later_count++] = here;
    }
    return ERR_OK;
}

/* Step 3. The stream record has an item for the version, or bounds the segments and versions to
 * search. */
static enum err find_covered(struct scans *scans, struct run_search *search, struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    const struct run_hit *hit = NULL;
    const enum err err = runs_search(scans->runs, search, source->at, &hit);
    if (err != ERR_OK || source->at >= hit->record.next)
        return err == ERR_AGAIN ? err : ERR_CHANGED;
    if (source->at >= hit->record.next - hit->record.count)
        return take_items(scans, search, hit, source);
    struct version_range range = {(uint32_t)hit->run->from, (uint32_t)hit->run->to,
                                  hit->record.begin, hit->record.next};
    /* If the cursor has just left a segment of this run, that narrows the search. */
    const struct index_stream *left = &cursor->stream;
    const bool is_inside = cursor->is_indexed && cursor->i >= range.from && cursor->i < range.below;
    if (is_inside && source->at < left->first_version) {
        range.below = cursor->i;
        range.below_version = left->first_version;
    } else if (is_inside) {
        range.from = cursor->i + 1;
        range.from_version = left->first_version + left->count;
    }
    source->cursor.is_indexed = true;
    return find_in(scans, source, &range);
}

/* Returns true for two copies, or for two addresses in one edition of a segment. Only an address
 * has 0 in `zero`. */
static bool are_alike(const struct run_address *a, const struct run_address *b)
{
    return a->zero != 0 ? b->zero != 0
                        : b->zero == 0 && a->segment == b->segment && a->edition == b->edition;
}

/* Makes the version's item and its like neighbours the cursor's part. If their segment was
 * rewritten since, the addresses are void, and its index is asked instead. */
static enum err take_items(struct scans *scans, struct run_search *search,
                           const struct run_hit *hit, struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const uint64_t oldest = hit->record.next - hit->record.count;
    enum err err = runs_unpack(scans->runs, search, hit);
    if (err != ERR_OK)
        return err;
    const struct run_address *all = BUF_ITEMS(struct run_address, &search->addresses);
    const struct run_address *item = all + (source->at - oldest), *from = item, *to = item + 1;
    while (from > all && are_alike(item, from - 1))
        from--;
    while (to < all + hit->record.count && are_alike(item, to))
        to++;
    const bool is_copy = item->zero != 0;
    uint64_t edition = 0;
    if (!is_copy && (item->segment < hit->run->from || item->segment >= hit->run->to))
        return ERR_CHANGED;
    cursor->i = is_copy ? (uint32_t)hit->run->to - 1 : item->segment;
    cursor->is_indexed = false;
    err = is_copy ? ERR_OK : segments_edition(scans->segments, cursor->i, &edition);
    if (err == ERR_AGAIN)
        return err;
    if (!is_copy && (err != ERR_OK || (uint32_t)edition != item->edition)) {
        runs_on_void_address(scans->runs, hit->run);
        return find_in(scans, source,
                       &(struct version_range){cursor->i, cursor->i + 1, 0, hit->record.next});
    }
    cursor->stream.first_version = oldest + (uint64_t)(from - all);
    cursor->stream.count = (uint32_t)(to - from);
    cursor->offsets = BUF_ITEMS(uint32_t, &search->offsets) + (from - all);
    cursor->copies = is_copy ? search->items.ptr : NULL;
    return ERR_OK;
}

static enum err offset_of(struct index *index, const struct source_cursor *cursor, uint32_t i,
                          uint32_t *ret_offset)
{
    if (cursor->offsets == NULL)
        return index_stream_position(index, &cursor->stream, i, ret_offset);
    *ret_offset = cursor->offsets[i];
    return ERR_OK;
}

static const struct listing listing = {.find_part = find_version, .offset_of = offset_of};

/* --- struct source_ops (source.h) --- */

static enum err seek(struct scans *scans, struct fetcher *fetcher, struct source *source,
                     uint64_t count)
{
    return listed_seek(scans, &listing, fetcher, source, count);
}

/* If a stream record's item doesn't lead to the event, the segments' indexes decide. */
static enum err read_event(struct scans *scans, struct fetcher *fetcher, struct source *source,
                           struct event_view *ret_event)
{
    const struct source_cursor *cursor = &source->cursor;
    const uint8_t *copy =
        cursor->copies != NULL ? cursor->copies + cursor->positions[cursor->at] : NULL;
    enum err err = copy != NULL
                       ? fetch_copy(scans, fetcher, span_of(copy, load_u32(copy)), ret_event)
                       : listed_fetch(scans, fetcher, source, ret_event);
    if (err == ERR_OK &&
        (ret_event->version != source->at || !span_equal(ret_event->stream, source->stream) ||
         ret_event->partition != source->partition))
        err = ERR_CORRUPT;
    if (err != ERR_CORRUPT || cursor->offsets == NULL)
        return err;
    source->avoids_runs = true;
    source_restart(source);
    return ERR_CHANGED;
}

static uint64_t last_neighbour(struct scans *scans, const struct source *source, uint64_t count,
                               uint32_t event_bytes)
{
    return listed_last_neighbour(scans, &listing, source, count, event_bytes);
}

/* A version doesn't tell whether its event is committed, so that is sure only if all of the
 * partition's events are, up to the `watermark`. */
static bool is_visible(const struct scans *scans, const struct source *source)
{
    return wal_next_seq(scans->wal, source->partition) <= source->watermark;
}

/* Skips only within a part whose events are all committed. After a truncation, other events could
 * take the versions of uncommitted ones. */
static enum err skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways)
{
    struct index *index = NULL;
    struct index_partition part;
    *ret_ways = 1;
    if (name_count == 0 || source->cursor.offsets != NULL)
        return ERR_NOTFOUND;
    enum err err = segments_index(scans->segments, source->cursor.i, &index);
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
