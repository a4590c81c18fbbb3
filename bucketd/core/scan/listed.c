/* Translates the numbers of a partition's or a stream's events into offsets. A part's index lists
 * the offsets of part_count numbers from part_first on, in ascending order.
 *
 * A seek finds the part with the current number, and copies the next few offsets into the source's
 * cursor, never beyond the part or the range. If the part's index files are corrupt, the index is
 * rebuilt from the segment, and the seek starts over. ERR_CORRUPT thus means corrupt data.
 *
 * The same lists tell which events are worth reading together, and turn an offset from the index of
 * event types back into a number, so that a filter can skip. */
#include "bucketd/core/scan/listed.h"

/* Events are neighbours if they lie within a page of each other on average, or within this many
 * times their size. The bytes between them are other partitions' events, likely to be read soon. */
#define DENSE_GAP_BYTES  4096U
#define DENSE_GAP_EVENTS 16U
/* The search for neighbours tolerates an excess of this many gaps, so one wide gap doesn't end
 * it. */
#define DENSE_SLACK 8U

static enum err locate(struct scans *scans, const struct listing *listing, struct fetcher *fetcher,
                       struct source *source, struct index **ret_index);

/* A part whose offsets come from a sorted run needs no index. */
static enum err open_part(struct scans *scans, const struct source *source,
                          struct index **ret_index)
{
    const struct source_cursor *cursor = &source->cursor;
    return cursor->offsets != NULL ? ERR_OK : segments_index(scans->segments, cursor->i, ret_index);
}

/* Finds the offset of the event that comes `steps` after the current one. */
static enum err offset_after(struct index *index, const struct listing *listing,
                             const struct source *source, uint32_t steps, uint32_t *ret_offset)
{
    const uint32_t i = (uint32_t)(source->at - source->cursor.part_first);
    return listing->offset_of(index, &source->cursor, source->reverse ? i - steps : i + steps,
                              ret_offset);
}

/* Returns how many events of the range the part has, from the current one on. */
static uint64_t left_in_part(const struct listing *listing, const struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    uint64_t last = cursor->part_first + cursor->part_count - 1;
    if (listing->ends_at_watermark)
        last = min_u64(last, source->watermark - 1);
    return 1 + (source->reverse ? source->at - max_u64(cursor->part_first, source->end)
                                : min_u64(last, source->end) - source->at);
}

enum err listed_seek(struct scans *scans, const struct listing *listing, struct fetcher *fetcher,
                     struct source *source, uint64_t count)
{
    struct source_cursor *cursor = &source->cursor;
    struct index *index = NULL;
    cursor->at = cursor->count = 0;
    const enum err err = locate(scans, listing, fetcher, source, &index);
    if (err != ERR_OK)
        return err;
    cursor->count = 1;
    count = min_u64(min_u64(count, SOURCE_BATCH_MAX), left_in_part(listing, source));
    /* An error here is met again when its event is the current one. */
    while (cursor->count < count && offset_after(index, listing, source, cursor->count,
                                                 &cursor->positions[cursor->count]) == ERR_OK)
        cursor->count++;
    return ERR_OK;
}

/* Puts the current event's offset into the cursor. */
static enum err locate(struct scans *scans, const struct listing *listing, struct fetcher *fetcher,
                       struct source *source, struct index **ret_index)
{
    struct segments *segments = scans->segments;
    struct source_cursor *cursor = &source->cursor;
    for (;;) {
        const uint32_t parts = segments->count;
        enum err err = listing->find_part(scans, fetcher, source);
        if (segments->count != parts) { /* A rebuilt index has split a corrupt segment. */
            source_restart(source);
            continue;
        }
        if (err == ERR_OK)
            err = open_part(scans, source, ret_index);
        if (err == ERR_OK)
            err = offset_after(*ret_index, listing, source, 0, &cursor->positions[0]);
        if (err != ERR_CORRUPT || !cursor->valid)
            return err;
        /* The part's index files can't be opened, or have a bad page. A rebuilt index stays in
         * memory, so each part is rebuilt at most once. If it fails too, the data is corrupt. */
        const struct index *used = segments->list[cursor->i].index;
        if (used != NULL && !index_in_files(used))
            return err;
        err = segments_rebuild(segments, cursor->i, &cursor->i);
        source_restart(source);
        if (err != ERR_OK)
            return err;
    }
}

uint64_t listed_last_neighbour(struct scans *scans, const struct listing *listing,
                               const struct source *source, uint64_t count, uint32_t event_bytes)
{
    const uint64_t gap = max_u64(DENSE_GAP_BYTES, (uint64_t)DENSE_GAP_EVENTS * event_bytes);
    const uint32_t start = source_place(scans, source).position;
    uint32_t end = start, offset;
    struct index *index = NULL;
    count = min_u64(count, left_in_part(listing, source));
    if (count == 1 || open_part(scans, source, &index) != ERR_OK)
        return end;
    for (uint32_t steps = 1;
         steps < count && offset_after(index, listing, source, steps, &offset) == ERR_OK; steps++) {
        const uint32_t distance = source->reverse ? start - offset : offset - start;
        if (distance > min_u64(FETCH_TOGETHER_BYTES_MAX, (steps + DENSE_SLACK) * gap))
            break;
        if (distance <= steps * gap)
            end = offset;
    }
    return end;
}

enum err listed_skip_to_names(struct scans *scans, const struct listing *listing,
                              struct source *source, const struct span *names, uint32_t name_count)
{
    uint64_t limit, at = 0;
    enum err err = source_find_names(scans, source, names, name_count, &limit);
    if (err == ERR_OK)
        err = listed_number_at(scans, listing, source, limit, &at);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? err : ERR_NOTFOUND;
    if (source->reverse) {
        at = max_u64(at, source->end);
        at -= at > 0;
    } else {
        at = min_u64(at - 1, source->end) + 1;
        at = listing->ends_at_watermark ? min_u64(at, source->watermark) : at;
    }
    if (at == source->at) /* Backwards, there is nothing before number 0. */
        return ERR_NOTFOUND;
    source->at = at;
    source->cursor.at = source->cursor.count = 0;
    return ERR_OK;
}

enum err listed_number_at(struct scans *scans, const struct listing *listing,
                          const struct source *source, uint64_t offset, uint64_t *ret_number)
{
    const struct source_cursor *cursor = &source->cursor;
    struct index *index = NULL;
    uint32_t low = 0, high = (uint32_t)cursor->part_count;
    enum err err = segments_index(scans->segments, cursor->i, &index);
    while (err == ERR_OK && low < high) {
        const uint32_t middle = low + (high - low) / 2;
        uint32_t found = 0;
        err = listing->offset_of(index, cursor, middle, &found);
        if (found < offset)
            low = middle + 1;
        else
            high = middle;
    }
    if (err == ERR_OK)
        *ret_number = cursor->part_first + low;
    return err;
}
