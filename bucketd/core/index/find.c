/* Lookups over the indexes of all segments, newest first. */
#include "bucketd/core/index/catalog.h"

#include <stdlib.h>

#include "common/assert.h"

static uint32_t pick_part(const struct version_range *range, uint64_t version, unsigned step);
static enum err read_end(struct segments *segments, struct segment *part);
static enum err next_part(struct segments *segments, enum err err, uint32_t *left, bool *holed,
                          bool *waits);

enum err segments_find_stream(struct segments *segments, uint32_t partition, struct span stream,
                              uint32_t below, uint32_t *ret_i, struct index_stream *ret_stream,
                              bool *holed)
{
    return segments_find_stream_from(segments, 0, partition, stream, below, ret_i, ret_stream,
                                     holed);
}

/* A part whose pages must come from the disk counts as one without the key. So the search goes on
 * and finds further pages to read, but its result is void. */
enum err segments_find_stream_from(struct segments *segments, uint32_t from, uint32_t partition,
                                   struct span stream, uint32_t below, uint32_t *ret_i,
                                   struct index_stream *ret_stream, bool *holed)
{
    bool waits = false;
    while (below > from) {
        if (summaries_skip_stream(segments, partition, stream, &below, &waits))
            continue;
        struct index *index;
        enum err err = segments_index(segments, below - 1, &index);
        if (err == ERR_OK)
            err = index_find_stream(index, partition, stream, ret_stream);
        if (err == ERR_OK && !waits)
            *ret_i = below - 1;
        if (err == ERR_OK || (err = next_part(segments, err, &below, holed, &waits)) != ERR_OK)
            return waits ? ERR_AGAIN : err;
    }
    return waits ? ERR_AGAIN : holed != NULL && *holed ? ERR_CORRUPT : ERR_NOTFOUND;
}

enum err segments_find_version(struct segments *segments, uint32_t partition, struct span stream,
                               uint64_t version, const struct version_range *range, uint32_t *ret_i,
                               struct index_stream *ret_stream)
{
    struct version_range left = *range;
    for (unsigned step = 0; left.from < left.below; step++) {
        uint32_t i, count = segments->count, end = pick_part(&left, version, step) + 1;
        bool holed = false;
        enum err err = segments_find_stream_from(segments, left.from, partition, stream, end, &i,
                                                 ret_stream, &holed);
        /* An index that was made anew may have come out as more parts. */
        left.below += segments->count - count;
        end += segments->count - count;
        if (err != ERR_OK && err != ERR_NOTFOUND && err != ERR_CORRUPT)
            return err;
        if (err == ERR_OK && version < ret_stream->first_version) {
            left.below = i;
            left.below_version = ret_stream->first_version;
            continue;
        }
        if (err == ERR_OK && version - ret_stream->first_version < ret_stream->count) {
            *ret_i = i;
            return ERR_OK;
        }
        left.from = end;
        if (err == ERR_OK)
            left.from_version = ret_stream->first_version + ret_stream->count;
    }
    return ERR_CORRUPT;
}

/* In turn: where the version would be if the stream grew evenly; the newest part, which is right
 * for a stream that is in a few parts only; the middle, so that the range gets small in any case.
 */
static uint32_t pick_part(const struct version_range *range, uint64_t version, unsigned step)
{
    uint64_t parts = range->below - range->from, before = parts - 1;
    if (step % 3 == 0)
        before =
            parts * (version - range->from_version) / (range->below_version - range->from_version);
    else if (step % 3 == 2)
        before = parts / 2;
    return range->from + (uint32_t)min_u64(before, parts - 1);
}

enum err segments_below_sequence(struct segments *segments, uint32_t partition, uint64_t sequence,
                                 uint32_t *ret_below)
{
    uint32_t from = 0, below = segments->count;
    if (sequence >= wal_checkpoint_seq(segments->config.wal, partition))
        from = below - 1;
    while (below - from > 1) {
        uint32_t middle = from + (below - from) / 2;
        uint64_t next_seq;
        enum err err =
            segments_start(segments, segments->list[middle].number, partition, &next_seq);
        if (err == ERR_AGAIN)
            return err;
        if (err != ERR_OK) {
            below = segments->count;
            break;
        }
        if (next_seq <= sequence)
            from = middle;
        else
            below = middle;
    }
    *ret_below = below;
    return ERR_OK;
}

enum err segments_start(struct segments *segments, uint64_t segment, uint32_t partition,
                        uint64_t *ret_next_seq)
{
    if (segment == wal_segment(segments->config.wal)) {
        *ret_next_seq = wal_checkpoint_seq(segments->config.wal, partition);
        return ERR_OK;
    }
    if (segments->starts == NULL) {
        segments->starts = calloc(SEGMENT_STARTS, sizeof *segments->starts);
        ASSERT(segments->starts != NULL);
    }
    uint64_t hash = (segment << 16 ^ partition) * 0x9e3779b97f4a7c15u;
    struct segment_start *start = &segments->starts[(hash >> 32) % SEGMENT_STARTS];
    if (!start->known || start->segment != segment || start->partition != partition) {
        enum err err =
            wal_peek_next_seq(&segments->config.pager->disk, segment, partition,
                              wal_settings(segments->config.wal)->bucket_count, ret_next_seq);
        if (err != ERR_OK)
            return err;
        *start = (struct segment_start){
            .segment = segment, .next_seq = *ret_next_seq, .partition = partition, .known = true};
    }
    *ret_next_seq = start->next_seq;
    return ERR_OK;
}

enum err segments_guess_position(struct segments *segments, uint64_t position, uint32_t *ret_i)
{
    return segments_count_up_to(segments, max_u64(position, POSITION_FLOOR) - 1, ret_i);
}

enum err segments_edition(struct segments *segments, uint32_t i, uint64_t *ret_edition)
{
    struct segment *segment = &segments->list[i];
    if (!segment->has_edition) {
        struct format_salt salt = segments->salt;
        struct segment_header header;
        salt.segment = segment->number;
        const enum err err = wal_header_peek(&segments->config.pager->disk, &salt, &header);
        if (err != ERR_OK)
            return err;
        segment->edition = header.edition;
        segment->has_edition = true;
    }
    *ret_edition = segment->edition;
    return ERR_OK;
}

/* Most positions that are asked for lie in the open segment, so the bisection begins there. */
enum err segments_count_up_to(struct segments *segments, uint64_t position, uint32_t *ret_count)
{
    uint64_t from = 0, below = segments->list[segments->count - 1].number + 1;
    uint32_t count = 0;
    for (uint64_t middle = below - 1; from < middle; middle = from + (below - from) / 2) {
        uint32_t first = segments->count - 1;
        if (segments->list[first - 1].number >= middle)
            (void)segments_find_part(segments, middle, &first);
        struct segment *before = &segments->list[first - 1];
        if (before->ends_at == 0 && read_end(segments, before) == ERR_AGAIN)
            return ERR_AGAIN;
        if (before->ends_at > position) {
            below = middle;
        } else {
            from = middle;
            count = first;
        }
    }
    *ret_count = count;
    return ERR_OK;
}

/* Sets ends_at of a sealed segment's last part from the next segment's checkpoint. If that can't be
 * read, any position may lie in it. */
static enum err read_end(struct segments *segments, struct segment *part)
{
    const struct wal *wal = segments->config.wal;
    struct wal_start next = {.reached = wal_checkpoint_reached(wal)};
    enum err err = ERR_OK;
    if (part->number + 1 != wal_segment(wal))
        err = wal_read_start(&segments->config.pager->disk, wal_settings(wal), part->number + 1,
                             &next);
    if (err == ERR_AGAIN)
        return err;
    part->ends_at = err == ERR_OK ? max_u64(next.reached, POSITION_OLD_END) : UINT64_MAX;
    pager_progress(segments->config.pager);
    return ERR_OK;
}

enum err segments_find_event(struct segments *segments, const struct uuid *event_id,
                             struct event_search *search, uint64_t *ret_segment,
                             uint32_t *ret_position)
{
    bool waits = false;
    while (search->left > search->from) {
        if (search->skip == 0 && summaries_skip_event(segments, event_id, &search->left, &waits))
            continue;
        uint32_t i = search->left - 1;
        struct index *index;
        enum err err = segments_index(segments, i, &index);
        if (err == ERR_OK)
            err = index_find_event(index, event_id, search->skip, ret_position);
        if (err == ERR_OK) {
            search->skip++;
            *ret_segment = segments->list[i].number;
            return waits ? ERR_AGAIN : ERR_OK;
        }
        search->skip = 0;
        if ((err = next_part(segments, err, &search->left, &search->holed, &waits)) != ERR_OK)
            return waits ? ERR_AGAIN : err;
    }
    return waits ? ERR_AGAIN : search->holed ? ERR_CORRUPT : ERR_NOTFOUND;
}

/* A search of the newest of the `left` parts ended without a find: rebuilds it where its index is
 * bad, to search it again, else goes on to the one before. Where a damaged stretch lies between,
 * that ends the search, unless `holed` takes note of it. */
static enum err next_part(struct segments *segments, enum err err, uint32_t *left, bool *holed,
                          bool *waits)
{
    uint32_t i = *left - 1;
    *waits |= err == ERR_AGAIN;
    if (*waits) {
        *left = i;
        return pager_is_full(segments->config.pager) ? ERR_AGAIN : ERR_OK;
    }
    if (err == ERR_CORRUPT) {
        err = segments_rebuild(segments, i, &i);
        *left = i + 1;
        return err;
    }
    if (err != ERR_NOTFOUND)
        return err;
    if (segments->list[i].hole_before && holed == NULL)
        return ERR_CORRUPT;
    if (segments->list[i].hole_before)
        *holed = true;
    *left = i;
    return ERR_OK;
}

enum err segments_find_term(struct segments *segments, uint32_t i, uint64_t term,
                            struct term_list *ret_list)
{
    if (segments->list[i].untagged)
        return ERR_NOTFOUND;
    struct index *index;
    const enum err err = segments_index(segments, i, &index);
    return err == ERR_OK ? index_find_term(index, term, ret_list) : err;
}

enum err segments_seek_term(struct segments *segments, uint32_t i, struct term_list *list,
                            uint32_t from, bool backward, uint32_t *ret_position)
{
    struct index *index;
    enum err err = segments_index(segments, i, &index);
    if (err == ERR_OK)
        err = index_seek_term(index, list, from, backward, ret_position);
    return err;
}

void segments_expect_term(const struct segments *segments, uint64_t term, uint32_t from,
                          uint32_t below)
{
    for (uint32_t i = from; i < below; i++) {
        if (segments->list[i].index != NULL)
            index_expect_term(segments->list[i].index, term);
    }
}

enum err segments_find_names(struct segments *segments, uint32_t i, const struct span *names,
                             uint32_t count, struct stretches *ret_stretches)
{
    struct index *index;
    struct stretches found = {0};
    enum err err = segments_index(segments, i, &index);
    if (err == ERR_OK && index_in_files(index)) {
        err = index_find_names(index, names, count, &found);
        if (err == ERR_NOTFOUND || err == ERR_CORRUPT)
            building_want(segments, &segments->list[i], SEGMENT_FILE_NAMES);
    }
    if (err == ERR_AGAIN)
        return err;
    *ret_stretches = found;
    return ERR_OK;
}

enum err segments_list_names(struct segments *segments, uint32_t i, struct index_names *ret_names)
{
    struct index *index;
    enum err err = segments_index(segments, i, &index);
    if (err != ERR_OK || !index_in_files(index))
        return err == ERR_AGAIN ? err : ERR_NOTFOUND;
    err = index_list_names(index, ret_names);
    if (err == ERR_NOTFOUND || err == ERR_CORRUPT)
        building_want(segments, &segments->list[i], SEGMENT_FILE_NAMES);
    if (err == ERR_AGAIN)
        return err;
    return err == ERR_OK && ret_names->count > 0 ? ERR_OK : ERR_NOTFOUND;
}
