/* The moves that all kinds of sources share. A move never goes against the source's direction. It
 * leaves the cursor empty, or with the one offset that the caller knows, so that no stale offset is
 * read. */
#include "bucketd/core/scan/source.h"

#include "common/assert.h"

void source_skip_to(struct source *source, uint64_t number)
{
    if (source->reverse) {
        number = max_u64(number, source->end);
        source->wrapped = number == 0;
        source->at = number - (number > 0);
    } else if (source->ops->spans_bucket) {
        source->at = min_u64(number, source->end + 1);
    } else {
        source->at = min_u64(min_u64(number, source->watermark) - 1, source->end) + 1;
    }
    source->cursor.at = source->cursor.count = 0;
}

void source_set_event(struct source *source, uint64_t number, struct log_place place)
{
    struct source_cursor *cursor = &source->cursor;
    ASSERT(source_has_left(source, number));
    source_restart(source);
    source->at = cursor->part_first = number;
    cursor->part_count = cursor->count = 1;
    cursor->i = place.part;
    cursor->positions[0] = place.offset;
    cursor->is_addressed = true;
}

enum err source_find_names(struct scans *scans, struct source *source, const struct span *names,
                           uint32_t name_count, uint64_t *ret_limit)
{
    struct source_cursor *cursor = &source->cursor;
    const struct event_address place = source_place(scans, source);
    if (name_count == 0)
        return ERR_NOTFOUND;
    /* The index is asked once for each segment. Without an index of names, the stretches include
     * every offset, so nothing is skipped. */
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
