/* Events from the places of a source (reader.h). */
#include "bucketd/core/scan/reader.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/scan/ordered.h"
#include "bucketd/core/scan/pace.h"
#include "common/partition_map.h"

static enum err advance(struct scans *scans, struct reader *reader);
static enum err seek(struct scans *scans, struct reader *reader);
static enum err skip_to_names(struct scans *scans, struct reader *reader);
static enum err read_at_hand(struct scans *scans, struct reader *reader,
                             struct event_view *ret_event);
static bool is_wanted(struct reader *reader, const struct event_view *event);
static void add_cost(struct reader *reader, uint64_t cost);

void reader_begin(struct scans *scans, struct reader *reader, uint64_t count, uint64_t bytes,
                  bool gentle)
{
    reader->source.wrapped = reader->met_uncommitted = false;
    reader->count = count;
    reader->began_at = reader->source.at;
    reader->yielded = reader->skipped = reader->cost = 0;
    reader->cost_max = min_u64(bytes, UINT64_MAX / FILTER_COST_MAX) * FILTER_COST_MAX;
    if (reader->filter != NULL)
        pace_begin(scans, reader, gentle);
}

void reader_release_memory(struct reader *reader)
{
    fetcher_release(&reader->fetcher);
    pager_wait_release(&reader->wait);
}

void reader_enter(struct scans *scans, struct reader *reader)
{
    pager_enter(scans->pager, &reader->wait);
    source_restart(&reader->source);
    fetcher_restart(&reader->fetcher);
    reader->fetcher.source = &reader->source;
    reader->fetcher.no_runs = false;
    scans->lookups = 0;
}

void reader_leave(struct scans *scans, struct reader *reader, enum err err)
{
    if (reader->source.kind == SOURCE_ORDER)
        ordered_leave(scans, &reader->source);
    pager_leave(scans->pager, err == ERR_AGAIN && !reader->resting);
}

enum err reader_next(struct scans *scans, struct reader *reader, struct event_view *ret_event)
{
    struct source *source = &reader->source;
    for (;;) {
        enum err err = advance(scans, reader);
        if (err == ERR_OK)
            err = read_at_hand(scans, reader, ret_event);
        if (err == ERR_CHANGED)
            continue;
        if (err != ERR_OK)
            return err;
        const bool committed =
            source->kind == SOURCE_ORDER || ret_event->sequence < source->watermark;
        if (!committed && !source->reverse) {
            reader->met_uncommitted = true;
            return ERR_NOTFOUND;
        }
        if (committed && reader->count == 0)
            return ERR_FULL;
        source_next(source);
        pager_progress(scans->pager);
        if (committed && is_wanted(reader, ret_event)) {
            reader->count -= reader->count > 0;
            reader->yielded++;
            return ERR_OK;
        }
    }
}

/* Moves the source to the next event that must be read. */
static enum err advance(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    const struct filter *filter = reader->filter;
    for (;;) {
        if (source_is_over(source) || (source->watermark == 0 && !source->end_unknown))
            return ERR_NOTFOUND;
        reader->fetcher.count = filter != NULL ? UINT64_MAX : max_u64(reader->count, 1);
        enum err err = source_must_seek(source) ? seek(scans, reader) : ERR_OK;
        if (err != ERR_OK)
            return err;
        if (reader->count == 0 && source->kind == SOURCE_ORDER)
            return ERR_OK; /* only the event tells where the next chunk begins */
        /* Where all that the index has is committed, there is no need to look at the event. */
        if (reader->count == 0 &&
            (source->kind == SOURCE_PARTITION ||
             wal_next_seq(scans->wal, source->partition) <= source->watermark))
            return ERR_FULL;
        if (filter == NULL)
            return ERR_OK;
        if (pace_rests(scans, reader))
            return ERR_AGAIN;
        err = skip_to_names(scans, reader);
        if (err != ERR_OK)
            return err == ERR_NOTFOUND ? ERR_OK : err;
    }
}

static enum err seek(struct scans *scans, struct reader *reader)
{
    if (reader->source.kind == SOURCE_ORDER)
        return ordered_seek(scans, &reader->fetcher, &reader->source);
    const enum err err = source_seek(scans, &reader->source, reader->fetcher.count);
    if (err == ERR_OK)
        fetch_expect(scans, &reader->fetcher);
    return err;
}

/* Partitions that skip one by one share the cost, so that each gets its turn within a chunk. */
static enum err skip_to_names(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    const struct span *names = filter_names(reader->filter);
    const uint32_t count = reader->filter->name_count;
    uint32_t ways = 1;
    const enum err err = source->kind == SOURCE_ORDER
                             ? ordered_skip_to_names(scans, source, names, count, &ways)
                             : source_skip_to_names(scans, source, names, count);
    if (err == ERR_OK)
        add_cost(reader, max_u64(FILTER_COST_PASS / ways, FILTER_COST_EVENT));
    return err;
}

/* ERR_CORRUPT also where the index has led to another event; the errors of ordered_arrive. */
static enum err read_at_hand(struct scans *scans, struct reader *reader,
                             struct event_view *ret_event)
{
    struct source *source = &reader->source;
    const enum err err =
        fetch_event(scans, &reader->fetcher, source_place(scans, source), ret_event);
    if (err == ERR_AGAIN)
        fetch_ahead(scans, &reader->fetcher);
    if (err != ERR_OK)
        return err;
    if (source->kind == SOURCE_ORDER)
        return ordered_arrive(scans, source, ret_event);
    const bool is_it =
        source->kind == SOURCE_PARTITION
            ? ret_event->sequence == source->at
            : ret_event->version == source->at && span_equal(ret_event->stream, source->stream);
    return is_it && ret_event->partition == source->partition ? ERR_OK : ERR_CORRUPT;
}

static bool is_wanted(struct reader *reader, const struct event_view *event)
{
    const struct filter *filter = reader->filter;
    bool wanted = true;
    if ((event->more & MORE_EMPTIED) != 0 && reader->skips_erased) {
        add_cost(reader, FILTER_COST_EVENT);
        wanted = false;
    } else if (filter != NULL) {
        add_cost(reader, FILTER_COST_EVENT + event->metadata.len + event->payload.len +
                             filter_cost(filter, FILTER_EVENT(event)));
        wanted = filter_passes(filter, FILTER_EVENT(event));
    }
    reader->skipped += !wanted;
    return wanted;
}

static void add_cost(struct reader *reader, uint64_t cost)
{
    reader->cost += cost;
    if (reader->cost >= reader->cost_max)
        reader->count = 0;
}

/* --- single events --- */

enum err reader_read(struct scans *scans, struct reader *reader, struct event_view *ret_event)
{
    source_restart(&reader->source);
    fetcher_restart(&reader->fetcher);
    reader->fetcher.source = &reader->source;
    reader->fetcher.count = 1;
    const enum err err = source_seek(scans, &reader->source, 1);
    return err == ERR_OK ? read_at_hand(scans, reader, ret_event) : err;
}

enum err reader_find(struct scans *scans, struct reader *reader, const struct uuid *event_id,
                     uint64_t count, struct event_view *ret_event)
{
    struct event_search search = {.left = scans->segments->count};
    struct event_address place;
    enum err err;
    while ((err = segments_find_event(scans->segments, event_id, &search, &place.segment,
                                      &place.position)) == ERR_OK) {
        err = fetch_alone(scans, &reader->fetcher, place, count, ret_event);
        if (err != ERR_OK || uuid_equal(&ret_event->event_id, event_id))
            return err;
    }
    return err;
}

enum err reader_read_edge(struct scans *scans, struct reader *reader, uint64_t segment,
                          enum segment_edge edge, struct event_view *ret_event)
{
    const struct wal_config *config = wal_settings(scans->wal);
    const bool last = edge == EDGE_LAST;
    struct event_address place = {.segment = segment};
    struct index *index;
    uint32_t i;
    if (!segments_find_part(scans->segments, segment, &i) || scans->segments->list[i].damaged)
        return ERR_CORRUPT;
    enum err err = segments_index(scans->segments, i, &index);
    for (uint32_t partition = config->bucket; err == ERR_OK && partition < config->partition_count;
         partition = partition_after(partition, config->bucket_count)) {
        struct index_partition found;
        uint32_t offset = 0;
        err = index_find_partition(index, partition, &found);
        if (err == ERR_OK)
            err = index_partition_position(index, &found, last ? found.count - 1 : 0, &offset);
        if (err == ERR_OK && (place.position == 0 || (offset > place.position) == last))
            place.position = offset;
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    if (err != ERR_OK)
        return err;
    return place.position > 0 ? fetch_alone(scans, &reader->fetcher, place, 1, ret_event)
                              : ERR_NOTFOUND;
}
