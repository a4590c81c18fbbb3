/* What the indexes know of a query's next event. */
#include "bucketd/core/events/locate.h"

static unsigned look_ahead(struct events *events, const struct query *query, struct cursor *cursor);
static enum err locate_in_partition(struct events *events, struct query *query,
                                    struct cursor *cursor, uint32_t *ret_position);
static enum err find_sequence(struct events *events, const struct query *query,
                              struct cursor *cursor, uint32_t below);
static enum err locate_in_stream(struct events *events, struct query *query, struct cursor *cursor,
                                 uint32_t *ret_position);
static enum err find_version(struct events *events, struct query *query, struct cursor *cursor);
static bool pass_over_trimmed(struct events *events, struct query *query,
                              const struct index_stream *newest);
static enum err read_now(struct events *events, uint64_t segment, uint32_t position,
                         struct event_view *ret_event);
static bool is_readable(struct index *index, const struct query *query);
static enum err find_behind(struct index *index, const struct query *query,
                            const struct cursor *cursor, uint64_t place, uint32_t *ret_i);
static uint64_t first_of(const struct query *query, const struct cursor *cursor);
static uint32_t count_of(const struct query *query, const struct cursor *cursor);
static enum err position_of(struct index *index, const struct query *query,
                            const struct cursor *cursor, uint32_t i, uint32_t *ret_position);

enum err locate_next(struct events *events, struct query *query, struct cursor *cursor,
                     uint32_t *ret_position)
{
    if (cursor->at == cursor->count) {
        cursor->at = cursor->count = 0;
        enum err err = locate(events, query, cursor, &cursor->positions[0]);
        if (err != ERR_OK)
            return err;
        cursor->count = look_ahead(events, query, cursor);
        fetch_expect(&events->fetch, &query->fetcher, events->segments->list[cursor->i].number,
                     cursor->positions, cursor->count);
    }
    *ret_position = cursor->positions[cursor->at++];
    return ERR_OK;
}

/* Behind the first position, which is known: those in the same part that this chunk may need.
 * Returns how many positions are known then. */
static unsigned look_ahead(struct events *events, const struct query *query, struct cursor *cursor)
{
    uint64_t first = first_of(query, cursor), last = first + count_of(query, cursor) - 1;
    if (query->kind == QUERY_PARTITION)
        last = min_u64(last, query->watermark - 1);
    uint64_t behind = query->reverse ? query->at - max_u64(first, query->end)
                                     : min_u64(last, query->end) - query->at;
    unsigned count = 1, wanted = (unsigned)min_u64(behind + 1, FETCH_TOGETHER_MAX);
    if (query->filter == NULL)
        wanted = (unsigned)min_u64(wanted, max_u64(query->count - query->found, 1));
    struct index *index;
    uint32_t i = (uint32_t)(query->at - first);
    enum err err = segments_index(events->segments, cursor->i, &index);
    for (; err == ERR_OK && count < wanted; count++) {
        i += query->reverse ? UINT32_MAX : 1;
        err = position_of(index, query, cursor, i, &cursor->positions[count]);
        if (err != ERR_OK)
            break; /* it is met again when the event is wanted */
    }
    return count;
}

enum err locate(struct events *events, struct query *query, struct cursor *cursor,
                uint32_t *ret_position)
{
    for (;;) {
        enum err err = query->kind == QUERY_PARTITION
                           ? locate_in_partition(events, query, cursor, ret_position)
                           : locate_in_stream(events, query, cursor, ret_position);
        const struct segment *segment = cursor->valid ? &events->segments->list[cursor->i] : NULL;
        /* Its files can't be opened, or a page of them is bad; each part is rebuilt at most once,
         * since what is in memory is right: then the hole is in the data. */
        if (err != ERR_CORRUPT || segment == NULL ||
            (segment->index != NULL && !index_in_files(segment->index)))
            return err;
        err = segments_rebuild(events->segments, cursor->i, &cursor->i);
        cursor->valid = false;
        if (err != ERR_OK)
            return err;
    }
}

static enum err locate_in_partition(struct events *events, struct query *query,
                                    struct cursor *cursor, uint32_t *ret_position)
{
    if (query->at >= query->watermark) {
        const struct partition *p = commit_partition(&events->partitions, query->partition);
        if (p->end_unknown && query->watermark == p->watermark) {
            cursor->valid = false;
            return ERR_CORRUPT;
        }
        if (!query->reverse)
            return ERR_NOTFOUND;
        query->at = query->watermark - 1;
        if (query->at < query->end)
            return ERR_NOTFOUND;
    }
    const struct index_partition *found = &cursor->partition;
    if (!cursor->valid || query->at < found->first_seq ||
        query->at - found->first_seq >= found->count) {
        uint32_t below = segments_below_sequence(events->segments, query->partition, query->at);
        enum err err = find_sequence(events, query, cursor, below);
        /* A damaged checkpoint may have led to the wrong segment. */
        if (err == ERR_CORRUPT && !cursor->valid && below < events->segments->count)
            err = find_sequence(events, query, cursor, events->segments->count);
        if (err != ERR_OK)
            return err;
    }
    struct index *index;
    enum err err = segments_index(events->segments, cursor->i, &index);
    if (err != ERR_OK)
        return err;
    return index_partition_position(index, found, (uint32_t)(query->at - found->first_seq),
                                    ret_position);
}

/* Moves the cursor to the newest of the parts before `below` that begins at or before the sequence.
 * An error with a valid cursor is that part's. */
static enum err find_sequence(struct events *events, const struct query *query,
                              struct cursor *cursor, uint32_t below)
{
    const struct index_partition *found = &cursor->partition;
    cursor->valid = false;
    for (uint32_t i = below; i-- > 0 && !cursor->valid;) {
        struct index *index;
        enum err err = segments_index(events->segments, i, &index);
        if (err == ERR_OK)
            err = index_find_partition(index, query->partition, &cursor->partition);
        if (err == ERR_NOTFOUND)
            continue;
        cursor->i = i;
        cursor->valid = true;
        if (err != ERR_OK)
            return err;
        cursor->valid = query->at >= found->first_seq;
    }
    /* Every sequence below the watermark was stored: one that isn't found lies in a damaged
     * stretch. */
    cursor->valid = cursor->valid && query->at - found->first_seq < found->count;
    return cursor->valid ? ERR_OK : ERR_CORRUPT;
}

static enum err locate_in_stream(struct events *events, struct query *query, struct cursor *cursor,
                                 uint32_t *ret_position)
{
    struct index_stream *found = &cursor->stream;
    if (!cursor->valid || query->at < found->first_version ||
        query->at - found->first_version >= found->count) {
        enum err err = find_version(events, query, cursor);
        cursor->valid = err == ERR_OK;
        if (err != ERR_OK)
            return err;
    }
    struct index *index;
    enum err err = segments_index(events->segments, cursor->i, &index);
    if (err != ERR_OK)
        return err;
    return index_stream_position(index, found, (uint32_t)(query->at - found->first_version),
                                 ret_position);
}

/* Moves the cursor to the part that holds the version. Only the newest part of a stream tells who
 * owns it and where it ends. */
static enum err find_version(struct events *events, struct query *query, struct cursor *cursor)
{
    struct index_stream *found = &cursor->stream;
    struct span stream = span_of(query->stream, query->stream_len);
    struct version_range range = {0};
    if (cursor->valid && query->at >= found->first_version) { /* a scan goes on behind this part */
        if (cursor->newest)
            return ERR_NOTFOUND;
        range = (struct version_range){.from = cursor->i + 1, .from_version = query->at};
    }
    if (!cursor->valid || query->at >= found->first_version) {
        bool holed = false;
        enum err err = segments_find_stream(events->segments, query->partition, stream,
                                            events->segments->count, &cursor->i, found, &holed);
        if (err != ERR_OK)
            return err;
        if (!uuid_equal(&found->partition_key, &query->partition_key))
            return ERR_NOTFOUND;
        /* The stream may have been trimmed there. Another replica knows. */
        if (holed && events->deletions->possible && !raft_is_alone(events->raft))
            return ERR_CORRUPT;
        if (!pass_over_trimmed(events, query, found))
            return ERR_NOTFOUND;
        uint64_t last = found->first_version + found->count - 1;
        if (query->at > last && holed) /* a newer version may lie there */
            return ERR_CORRUPT;
        if (query->at > last) {
            if (!query->reverse)
                return ERR_NOTFOUND;
            query->at = last;
            if (last < query->end)
                return ERR_NOTFOUND;
        }
        cursor->newest = !holed;
        cursor->last_version = holed ? UINT64_MAX : last;
        if (query->at >= found->first_version)
            return ERR_OK;
    }
    cursor->newest = false;
    range.below = cursor->i;
    range.below_version = found->first_version;
    return segments_find_version(events->segments, query->partition, stream, query->at, &range,
                                 &cursor->i, found);
}

/* Narrows the query's range to what is left of its stream. False: nothing of the range is. A query
 * keeps what it has met first, as it does with its watermark. */
static bool pass_over_trimmed(struct events *events, struct query *query,
                              const struct index_stream *newest)
{
    if (query->first == FIRST_UNKNOWN)
        query->first = newest->first == 0
                           ? 0
                           : deletions_first(events->deletions, query->partition,
                                             span_of(query->stream, query->stream_len),
                                             newest->first);
    uint64_t *low = query->reverse ? &query->end : &query->at;
    *low = max_u64(*low, query->first);
    return query->reverse ? query->at >= query->end : query->at <= query->end;
}

/* --- single events, at once --- */

enum err locate_read(struct events *events, uint32_t partition, const struct uuid *key,
                     struct span stream, uint64_t number, struct event_view *ret_event)
{
    struct query query = {.kind = stream.len > 0 ? QUERY_STREAM : QUERY_PARTITION,
                          .partition = partition,
                          .stream_len = (uint8_t)stream.len,
                          .at = number,
                          .end = number,
                          .watermark = wal_next_seq(events->wal, partition)};
    struct cursor cursor = {0};
    uint32_t position;
    if (stream.len > 0) {
        query.partition_key = *key;
        memcpy(query.stream, stream.ptr, stream.len);
    }
    enum err err = locate(events, &query, &cursor, &position);
    if (err == ERR_OK)
        err = read_now(events, events->segments->list[cursor.i].number, position, ret_event);
    if (err == ERR_OK && (stream.len > 0 ? ret_event->version : ret_event->sequence) != number)
        return ERR_CORRUPT;
    return err;
}

enum err locate_last(struct events *events, uint64_t segment, struct event_view *ret_event)
{
    uint32_t i, last = 0;
    struct index *index;
    if (!segments_find_part(events->segments, segment, &i) || events->segments->list[i].damaged)
        return ERR_CORRUPT;
    enum err err = segments_index(events->segments, i, &index);
    for (uint32_t partition = events->config->bucket;
         err == ERR_OK && partition < events->config->partition_count;
         partition += events->config->bucket_count) {
        struct index_partition found;
        uint32_t position = 0;
        err = index_find_partition(index, partition, &found);
        if (err == ERR_OK)
            err = index_partition_position(index, &found, found.count - 1, &position);
        last = (uint32_t)max_u64(last, position);
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    if (err != ERR_OK)
        return err;
    return last > 0 ? read_now(events, segment, last, ret_event) : ERR_NOTFOUND;
}

static enum err read_now(struct events *events, uint64_t segment, uint32_t position,
                         struct event_view *ret_event)
{
    struct fetcher *fetcher = &events->append.fetcher;
    fetcher->synchronous = true;
    fetcher->ahead = CACHE_BLOCK_BYTES;
    fetcher->range.len = fetcher->range.bytes.len = 0;
    return fetch_event(&events->fetch, fetcher, segment, position, ret_event);
}

/* --- with names of events --- */

bool locate_pass_over(struct events *events, struct query *query, struct cursor *cursor,
                      uint32_t position)
{
    const struct filter *filter = query->filter;
    const uint64_t segment = events->segments->list[cursor->i].number;
    if (filter->name_count == 0)
        return false;
    if (cursor->named != segment + 1) {
        cursor->named = segment + 1;
        cursor->stretches = segments_find_names(events->segments, cursor->i, filter_names(filter),
                                                filter->name_count);
    }
    struct index *index;
    uint32_t i;
    if (stretches_have(&cursor->stretches, position) ||
        segments_index(events->segments, cursor->i, &index) != ERR_OK ||
        !is_readable(index, query) ||
        find_behind(index, query, cursor,
                    stretches_next(&cursor->stretches, position, query->reverse), &i) != ERR_OK)
        return false;
    uint64_t at = first_of(query, cursor) + i;
    if (query->reverse) {
        at = max_u64(at, query->end);
        at -= at > 0;
    } else {
        at = min_u64(at - 1, query->end) + 1;
        at = query->kind == QUERY_PARTITION ? min_u64(at, query->watermark) : at;
    }
    if (at == query->at) /* the very first one, backwards */
        return false;
    query->at = at;
    query_add_cost(query, FILTER_COST_PASS);
    cursor->at = cursor->count = 0;
    return true;
}

/* Of a stream only what is committed may be passed over: other events may take the versions of the
 * rest. (Sequences say themselves whether they are below the watermark.) */
static bool is_readable(struct index *index, const struct query *query)
{
    struct index_partition part;
    return query->kind == QUERY_PARTITION ||
           (index_find_partition(index, query->partition, &part) == ERR_OK &&
            part.first_seq + part.count <= query->watermark);
}

/* The first event of the partition or the stream in this part that stands at or behind a place;
 * their number where there is none. */
static enum err find_behind(struct index *index, const struct query *query,
                            const struct cursor *cursor, uint64_t place, uint32_t *ret_i)
{
    uint32_t low = 0, high = count_of(query, cursor);
    while (low < high) {
        uint32_t middle = low + (high - low) / 2, position;
        enum err err = position_of(index, query, cursor, middle, &position);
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

static uint64_t first_of(const struct query *query, const struct cursor *cursor)
{
    return query->kind == QUERY_STREAM ? cursor->stream.first_version : cursor->partition.first_seq;
}

static uint32_t count_of(const struct query *query, const struct cursor *cursor)
{
    return query->kind == QUERY_STREAM ? cursor->stream.count : cursor->partition.count;
}

static enum err position_of(struct index *index, const struct query *query,
                            const struct cursor *cursor, uint32_t i, uint32_t *ret_position)
{
    return query->kind == QUERY_STREAM
               ? index_stream_position(index, &cursor->stream, i, ret_position)
               : index_partition_position(index, &cursor->partition, i, ret_position);
}
