/* The loop behind every read of a bucket's events. For each event, reader_next does this:
 *
 * 1. `advance` moves the source to the next event that must be read. With a filter, it skips what
 *    the indexes rule out: by the index of event types, or by the candidates of a query.
 * 2. The source fetches the event, and checks that it is the expected one.
 * 3. An uncommitted event ends a forward scan, and a backward scan passes over it.
 * 4. The filter judges the event itself. An index only ever proposes.
 * 5. The source moves on, and the event is delivered if it is wanted.
 *
 * The source moves past an event only after 2 to 4 have succeeded. So any of them may return
 * ERR_AGAIN, and be repeated after the disk has delivered, without losing or repeating an event.
 * ERR_CHANGED means that an index was rebuilt or the source has moved, and restarts the loop.
 *
 * Each examined event and each skip adds to the chunk's cost, and so do a query's reads of files.
 * Without a filter, only hidden events do. At cost_max, `count` becomes 0, and the chunk ends with
 * ERR_FULL at the next event. */
#include "bucketd/core/scan/reader.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/scan/by_id.h"
#include "bucketd/core/scan/pace.h"
#include "bucketd/core/scan/postings.h"
#include "common/assert.h"
#include "common/partition_map.h"

/* A query reads its events one by one, until this many have followed each other without a wide
 * jump. Then it reads ahead. */
#define STREAK_MIN      4U
#define WIDE_JUMP_BYTES 4096U
/* A background reader reads this many events at a time while appends arrive, because its chunks are
 * short then. */
#define BUSY_READ_EVENTS 128U
/* Each chunk of a query begins by looking up all of its words. So that it also gets somewhere, it
 * has the usual budget once more for each so many of them. */
#define WORDS_PER_BUDGET 256U

static void begin_chunk(struct reader *reader, uint64_t count, uint64_t cost_max);
static void begin_query(struct scans *scans, struct reader *reader, uint64_t read_cost);
static void restart(struct scans *scans, struct reader *reader);
static enum err advance(struct scans *scans, struct reader *reader);
static enum err seek(struct scans *scans, struct reader *reader);
static enum err skip_to_names(struct scans *scans, struct reader *reader);
static enum err skip_to_candidate(struct scans *scans, struct reader *reader);
static enum err follow_addresses(struct scans *scans, struct reader *reader);
static enum err find_candidate(struct scans *scans, struct reader *reader,
                               struct candidate_search *search);
static enum err skip_to_address(struct scans *scans, struct reader *reader, struct log_place place);
static enum err judge_by_query(struct scans *scans, struct reader *reader,
                               const struct event_view *event, bool *ret_is_wanted);
static enum err find_deletion(struct scans *scans, struct reader *reader,
                              const struct event_view *event, bool *ret_is_deleted);
static bool is_wanted(struct reader *reader, const struct event_view *event);
static uint64_t cost_of(const struct filter *filter, const struct event_view *event);
static uint64_t take_owed(const struct scans *scans, struct reader *reader);
static void add_cost(struct reader *reader, uint64_t cost);

void reader_begin(struct scans *scans, struct reader *reader, uint64_t count, uint64_t bytes,
                  bool gentle)
{
    begin_chunk(reader, count, min_u64(bytes, UINT64_MAX / FILTER_COST_MAX) * FILTER_COST_MAX);
    if (reader->filter == NULL)
        return;
    const struct filter *filter = reader->filter;
    const uint32_t words = filter->item_count + filter->item_name_count + filter->item_tag_count;
    if (reader->cost_max <= UINT32_MAX)
        reader->cost_max *= 1 + words / WORDS_PER_BUDGET;
    reader->sees_uncommitted = false;
    begin_query(scans, reader, FILTER_COST_READ);
    pace_begin(scans, reader, gentle);
}

void reader_begin_background(struct scans *scans, struct reader *reader, bool gentle)
{
    begin_chunk(reader, UINT64_MAX, (uint64_t)SCAN_CHUNK_BYTES * FILTER_COST_MAX);
    reader->is_background = reader->fetcher.cursor.bypasses_cache = true;
    reader->skips = reader->sees_uncommitted = false;
    if (reader->filter != NULL)
        begin_query(scans, reader, FILTER_COST_READ);
    pace_begin(scans, reader, gentle);
    reader->scans_ahead = reader->rests_at == UINT64_MAX ? UINT64_MAX : BUSY_READ_EVENTS;
}

void reader_add_cost(struct reader *reader, uint64_t cost)
{
    add_cost(reader, cost);
}

void reader_begin_search(struct scans *scans, struct reader *reader, uint64_t cost_max,
                         uint64_t read_cost)
{
    begin_chunk(reader, 1, cost_max);
    reader->sees_uncommitted = true;
    reader->rests_at = UINT64_MAX;
    begin_query(scans, reader, read_cost);
    restart(scans, reader);
}

static void begin_chunk(struct reader *reader, uint64_t count, uint64_t cost_max)
{
    reader->source.wrapped = reader->met_uncommitted = reader->resume.is_set = false;
    reader->count = count;
    reader->began_at = reader->source.at;
    reader->yielded = reader->skipped = reader->cost = 0;
    reader->cost_max = cost_max;
    reader->scans_ahead = reader->filter != NULL ? UINT64_MAX : 0;
}

static void begin_query(struct scans *scans, struct reader *reader, uint64_t read_cost)
{
    reader->skips = reader->filter->item_count > 0 && reader->source.ops->skip_to_place != NULL;
    reader->read_cost = read_cost;
    reader->owed = reader->streak = 0;
    if (reader->skips)
        candidates_begin(scans, &reader->candidates, reader->filter, reader->source.reverse,
                         read_cost);
}

void reader_release_memory(struct reader *reader)
{
    candidates_release(&reader->candidates);
    fetcher_release(&reader->fetcher);
    pager_wait_release(&reader->wait);
}

void reader_enter(struct scans *scans, struct reader *reader)
{
    ASSERT(!reader->resting);
    pager_enter(scans->pager, &reader->wait);
    restart(scans, reader);
    scans->lookups = 0;
}

static void restart(struct scans *scans, struct reader *reader)
{
    source_restart(&reader->source);
    candidates_restart(&reader->candidates);
    cursor_restart(&reader->fetcher.cursor);
    reader->fetcher.source = &reader->source;
    reader->fetcher.reads_alone = false;
    reader->reads = scans_reads(scans);
}

void reader_leave(struct scans *scans, struct reader *reader, enum err err)
{
    if (reader->source.ops->leave != NULL)
        reader->source.ops->leave(scans, &reader->source);
    if (err == ERR_AGAIN) /* Many readers may wait, each with a piece of a large event. */
        fetcher_release(&reader->fetcher);
    pager_leave(scans->pager, err == ERR_AGAIN && !reader->resting);
}

enum err reader_next(struct scans *scans, struct reader *reader, struct event_view *ret_event)
{
    struct source *source = &reader->source;
    for (;;) {
        enum err err = advance(scans, reader);
        if (err == ERR_OK) {
            ASSERT(!source_must_seek(source));
            err = source->ops->read(scans, &reader->fetcher, source, ret_event);
        }
        if (err == ERR_OK && reader->positions.is_used)
            err = positions_arrive(&reader->positions, source, ret_event);
        if (err == ERR_CHANGED)
            continue;
        if (err != ERR_OK)
            return err;
        const bool committed = ret_event->sequence < source->watermark || source->ops->spans_bucket;
        if (!committed && !source->reverse) {
            reader->met_uncommitted = true;
            return ERR_NOTFOUND;
        }
        if (committed && reader->count == 0)
            return ERR_FULL;
        bool wanted = false;
        if (committed && filter_is_query(reader->filter))
            err = judge_by_query(scans, reader, ret_event, &wanted);
        else
            wanted = committed && is_wanted(reader, ret_event);
        if (err == ERR_CHANGED)
            continue;
        if (err != ERR_OK)
            return err;
        if (wanted && scans_withhold(scans, ret_event))
            return ERR_CORRUPT;
        ASSERT(!source_is_over(source));
        source_next(source);
        pager_progress(scans->pager);
        if (wanted) {
            reader->count -= reader->count > 0;
            reader->yielded++;
            return ERR_OK;
        }
    }
}

/* Step 1. Returns as reader_next does, or ERR_CHANGED. */
static enum err advance(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    for (;;) {
        if (source_is_over(source) || (source->watermark == 0 && !source->end_unknown))
            return ERR_NOTFOUND;
        if ((source->cursor.is_addressed || reader->resume.is_set) && source_must_seek(source)) {
            if (follow_addresses(scans, reader) == ERR_AGAIN)
                return ERR_AGAIN;
            continue;
        }
        reader->fetcher.count =
            reader->scans_ahead > 0 ? reader->scans_ahead : max_u64(reader->count, 1);
        enum err err = source_must_seek(source) ? seek(scans, reader) : ERR_OK;
        if (err != ERR_OK)
            return err;
        if (reader->count == 0 && source->ops->spans_bucket)
            return ERR_OK; /* Only the event tells where the next chunk begins. */
        if (reader->count == 0 && source->ops->is_visible(scans, source))
            return ERR_FULL;
        if (reader->scans_ahead == 0)
            return ERR_OK;
        if (pace_rests(scans, reader))
            return ERR_AGAIN;
        if (reader->filter == NULL)
            return ERR_OK;
        err = reader->skips ? skip_to_candidate(scans, reader) : skip_to_names(scans, reader);
        if (err != ERR_OK)
            return err == ERR_NOTFOUND ? ERR_OK : err;
    }
}

static enum err seek(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    const enum err err = source->ops->seek(scans, &reader->fetcher, source, reader->fetcher.count);
    if (err == ERR_OK)
        fetch_expect(scans, &reader->fetcher);
    return err;
}

/* Skips by the index of names. ERR_NOTFOUND: the current event must be read. Partitions that skip
 * one by one share the cost, so that each gets its turn within a chunk. */
static enum err skip_to_names(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    const struct span *names = filter_names(reader->filter);
    const uint32_t count = reader->filter->name_count;
    uint32_t ways = 1;
    const enum err err = source->ops->skip_to_names(scans, source, names, count, &ways);
    if (err == ERR_OK)
        add_cost(reader, max_u64(FILTER_COST_PASS / ways, FILTER_COST_EVENT));
    return err;
}

/* Jumps to the query's next candidate. ERR_NOTFOUND: the current event must be read. The search's
 * cost stays owed until the source has moved, so a chunk can't end where it began. */
static enum err skip_to_candidate(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    const struct log_place from = source_log_place(source);
    struct candidate_search search = {.place = from};
    enum err err = find_candidate(scans, reader, &search);
    const struct log_place *to = search.is_exhausted ? NULL : &search.place;
    const uint32_t distance =
        source->reverse ? from.offset - search.place.offset : search.place.offset - from.offset;
    if (to == NULL || to->part != from.part || distance > WIDE_JUMP_BYTES)
        reader->streak = 0;
    const bool stays = to != NULL && to->part == from.part && distance == 0;
    if (err == ERR_OK && search.is_event && !stays) {
        const enum err skipped = skip_to_address(scans, reader, search.place);
        if (skipped != ERR_NOTFOUND)
            return skipped;
    }
    if (err == ERR_OK && stays)
        err = ERR_NOTFOUND;
    else if (err == ERR_OK)
        err = source->ops->skip_to_place(scans, source, to);
    if (err == ERR_OK) {
        const uint32_t ways = source->ops->spans_bucket ? postings_slot_count(scans) : 1;
        scans_note_progress(scans);
        add_cost(reader, (uint64_t)ways * FILTER_COST_JUMP + take_owed(scans, reader));
    } else if (err == ERR_CHANGED) {
        source_restart(source);
    } else if (err == ERR_NOTFOUND) {
        reader->fetcher.reads_alone = reader->streak < STREAK_MIN;
        reader->fetcher.count = reader->fetcher.reads_alone ? 1 : reader->fetcher.count;
        reader->streak += reader->streak < STREAK_MIN;
    }
    return err;
}

/* Continues after an event that was reached by its address. If the next candidate has an address
 * too, or there is none, the source needn't seek the event in between. Otherwise it seeks as usual.
 * After ERR_AGAIN, the next step continues from the same place. A source that spans the bucket
 * seeks in each step instead, because all such sources share their state. */
static enum err follow_addresses(struct scans *scans, struct reader *reader)
{
    struct source *source = &reader->source;
    struct source_cursor *cursor = &source->cursor;
    struct resume_point *resume = &reader->resume;
    if (cursor->is_addressed)
        *resume =
            (struct resume_point){.is_set = cursor->count > 0,
                                  .place = {cursor->i, source->reverse ? cursor->positions[0] - 1
                                                                       : cursor->positions[0] + 1},
                                  .moves = scans->segments->moves};
    const bool follows = resume->is_set && resume->moves == scans->segments->moves;
    cursor->is_addressed = resume->is_set = false;
    if (!follows || reader->count == 0)
        return ERR_OK;
    struct candidate_search search = {.place = resume->place};
    enum err err = find_candidate(scans, reader, &search);
    if (err == ERR_OK && search.is_exhausted)
        err = source->ops->skip_to_place(scans, source, NULL);
    else if (err == ERR_OK && search.is_event)
        err = skip_to_address(scans, reader, search.place);
    resume->is_set = err == ERR_AGAIN && !source->ops->spans_bucket;
    return err == ERR_AGAIN ? err : ERR_OK;
}

/* The caller sets only search->place. Returns as candidates_find does. */
static enum err find_candidate(struct scans *scans, struct reader *reader,
                               struct candidate_search *search)
{
    const uint64_t left = reader->cost_max - min_u64(reader->cost + reader->owed, reader->cost_max);
    search->stays_in_part = reader->source.end_unknown;
    search->cost_max = max_u64(left, FILTER_COST_PASS);
    const enum err err = candidates_find(scans, &reader->candidates, search);
    reader->owed = search->cost + take_owed(scans, reader);
    return err;
}

/* Moves the source to the event at this place, which is read for its number. Its bytes stay in the
 * fetcher, so they are read only once. ERR_NOTFOUND: the source hasn't moved. */
static enum err skip_to_address(struct scans *scans, struct reader *reader, struct log_place place)
{
    struct source *source = &reader->source;
    const struct event_address address = {scans->segments->list[place.part].number, place.offset};
    struct event_view event;
    if (source->ops->skip_to_event == NULL)
        return ERR_NOTFOUND;
    reader->fetcher.reads_alone = true;
    const enum err err = fetch_event(scans, &reader->fetcher, address, &event);
    if (err != ERR_OK || !source->ops->skip_to_event(scans, source, &event, place))
        return err == ERR_AGAIN ? err : ERR_NOTFOUND;
    reader->streak = 0;
    scans_note_progress(scans);
    add_cost(reader, FILTER_COST_JUMP + take_owed(scans, reader));
    return ERR_OK;
}

/* An erased event keeps only its header (MORE_EMPTIED). */
static bool is_hidden(const struct reader *reader, const struct event_view *event)
{
    return (reader->skips_erased && (event->more & MORE_EMPTIED) != 0) ||
           (reader->skips_schedules && extensions_have_schedule(event->extensions));
}

/* Decides whether the event passes the query and isn't deleted. The errors are those of
 * find_deletion. */
static enum err judge_by_query(struct scans *scans, struct reader *reader,
                               const struct event_view *event, bool *ret_is_wanted)
{
    const struct filter *filter = reader->filter;
    const bool is_erased = (event->more & MORE_EMPTIED) != 0;
    const bool passes = filter_passes(filter, FILTER_EVENT(event));
    bool is_deleted = (is_erased && filter->has_key) || is_hidden(reader, event);
    if (passes && !is_deleted && filter->has_key) {
        const enum err err = find_deletion(scans, reader, event, &is_deleted);
        if (err != ERR_OK)
            return err;
    }
    add_cost(reader, cost_of(filter, event) + take_owed(scans, reader));
    *ret_is_wanted = passes && !is_deleted;
    reader->skipped += !*ret_is_wanted;
    return ERR_OK;
}

/* Finds out whether an event that still has its content is trimmed, or about to be deleted.
 * ERR_CHANGED: an index was rebuilt, and the source must seek again. */
static enum err find_deletion(struct scans *scans, struct reader *reader,
                              const struct event_view *event, bool *ret_is_deleted)
{
    const struct deletions *deletions = scans->deletions;
    struct segments *segments = scans->segments;
    const uint64_t moves = segments->moves;
    struct index_stream stream;
    bool holed = false;
    uint32_t part;
    const enum err err =
        runs_find_stream(scans->runs, event->partition, event->stream, &part, &stream, &holed);
    if (err != ERR_AGAIN && segments->moves != moves) {
        source_restart(&reader->source);
        return ERR_CHANGED;
    }
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    /* The event's deletion may lie in a corrupt stretch. */
    if ((holed && scans_suspect_holes(scans)) || (deletions->incomplete && scans->has_replicas))
        return ERR_CORRUPT;
    /* The merge of all partitions points into an index that the lookup may have closed. */
    reader->source.cursor.valid &= !reader->source.ops->spans_bucket;
    if (reader->sees_uncommitted)
        *ret_is_deleted =
            event->version < stream.first ||
            deletions_will_take(deletions, event->partition, event->stream, event->version);
    else
        *ret_is_deleted = event->version <
                          deletions_first(deletions, event->partition, event->stream, stream.first);
    return ERR_OK;
}

static bool is_wanted(struct reader *reader, const struct event_view *event)
{
    const struct filter *filter = reader->filter;
    bool wanted = true;
    if (is_hidden(reader, event)) {
        add_cost(reader, FILTER_COST_EVENT);
        wanted = false;
    } else if (filter != NULL) {
        add_cost(reader, cost_of(filter, event));
        wanted = filter_passes(filter, FILTER_EVENT(event));
    }
    reader->skipped += !wanted;
    return wanted;
}

static uint64_t cost_of(const struct filter *filter, const struct event_view *event)
{
    return FILTER_COST_EVENT + event->metadata.len + event->payload.len + event->tags.len +
           filter_cost(filter, FILTER_EVENT(event));
}

/* Returns the cost that is owed, including that of the reads of files since the last call. */
static uint64_t take_owed(const struct scans *scans, struct reader *reader)
{
    const uint64_t reads = scans_reads(scans) - reader->reads;
    const uint64_t owed = reader->owed + reads * reader->read_cost;
    reader->reads += reads;
    reader->owed = 0;
    return owed;
}

/* Adds the cost of a move. Ends the chunk if the budget is spent. */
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
    cursor_restart(&reader->fetcher.cursor);
    reader->fetcher.source = &reader->source;
    reader->fetcher.count = 1;
    enum err err = ERR_CHANGED;
    while (err == ERR_CHANGED) {
        err = reader->source.ops->seek(scans, &reader->fetcher, &reader->source, 1);
        if (err == ERR_OK)
            err = reader->source.ops->read(scans, &reader->fetcher, &reader->source, ret_event);
    }
    return err;
}

enum err reader_find(struct scans *scans, struct reader *reader, const struct uuid *event_id,
                     uint64_t after, uint64_t count, struct event_view *ret_event)
{
    struct id_query query = {.event_id = event_id, .count = count};
    const enum err err =
        after != 0 ? segments_count_up_to(scans->segments, after, &query.from) : ERR_OK;
    return err == ERR_OK ? by_id_find(scans, &reader->fetcher, query, ret_event) : err;
}

enum err reader_read_first(struct scans *scans, struct reader *reader, uint64_t segment,
                           struct event_view *ret_event)
{
    const struct wal_config *config = wal_settings(scans->wal);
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
            err = index_partition_position(index, &found, 0, &offset);
        if (err == ERR_OK && (place.position == 0 || offset < place.position))
            place.position = offset;
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    if (err != ERR_OK)
        return err;
    return place.position > 0 ? fetch_alone(scans, &reader->fetcher, place, 1, ret_event)
                              : ERR_NOTFOUND;
}
