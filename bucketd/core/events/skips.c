/* Uses and records the gaps of filtered scans. A gap counts sequences in a partition, or positions
 * in the whole bucket. For each chunk of a scan:
 *
 * 1. If the chunk begins inside a known gap, its source moves to the far end of that gap.
 * 2. The chunk is read.
 * 3. The range from its beginning to its first event is a gap. Without an event, the gap reaches to
 *    where the scan stopped. Ranges between its events aren't recorded.
 * 4. A gap that reaches the end of the committed log is open, and grows with later events.
 * 5. The gap is stored if the chunk was costly. Otherwise it only extends a known one.
 *
 * Invariants:
 * 1. A gap has only committed events, so no truncation makes it wrong.
 * 2. The filter has rejected each event in a gap. So a chunk records nothing if it has dropped
 *    events for their positions alone, or if corruption may hide the end of the log.
 * 3. Only scans with the same filter and the same treatment of erased events share a gap. */
#include "bucketd/core/events/skips.h"

#include "common/assert.h"
#include "common/partition_map.h"
#include "proto/gaps.h"

static struct gap gap_of(const struct reader *reader, struct span found, bool more);

/* Returns true if this scan may use and record gaps. Events of old formats have computed positions,
 * so a scan of the bucket must see past them: only then are its positions final. */
static bool has_gaps(const struct reader *reader)
{
    const struct source *source = &reader->source;
    return source->ops->skip_to_place != NULL && !source->end_unknown &&
           source->watermark > (source->ops->spans_bucket ? POSITION_OLD_END : 0);
}

static struct gap_reader gap_reader_of(const struct reader *reader)
{
    return (struct gap_reader){.filters = {reader->filter}, .skips_erased = reader->skips_erased};
}

static uint32_t partition_of(const struct source *source)
{
    return source->ops->spans_bucket ? GAP_OF_ORDER : source->partition;
}

/* Returns the first sequence or position that the source doesn't see. A partition's watermark is
 * exclusive, and that of the bucket is inclusive. */
static uint64_t end_of(const struct source *source)
{
    return source->watermark + source->ops->spans_bucket;
}

void skips_begin(struct partitions *partitions, struct reader *reader)
{
    struct source *source = &reader->source;
    const struct gap_reader whose = gap_reader_of(reader);
    const uint64_t at = min_u64(source->at, end_of(source) - 1);
    struct gap gap;
    if (!has_gaps(reader) || source_is_over(source) || (!source->reverse && at < source->at) ||
        !gaps_find(&partitions->gaps, &whose, partition_of(source), at, &gap))
        return;
    source_skip_to(source, source->reverse ? gap.from : gap.to);
    reader->began_at = source->at;
}

void skips_end(struct partitions *partitions, const struct reader *reader, struct span found,
               bool more)
{
    /* `has_strayed` says that events were dropped for their positions (invariant 2). */
    if (!has_gaps(reader) || (reader->positions.is_used && reader->positions.has_strayed))
        return;
    const struct gap_reader whose = gap_reader_of(reader);
    struct gap gap = gap_of(reader, found, more);
    if (gap.from < gap.to && gap.to == commit_end(partitions, gap.partition))
        gap.to = GAP_OPEN;
    gaps_add(&partitions->gaps, &whose, gap,
             reader->cost >= partitions->skips_cost * (reader->yielded + 1));
}

void skips_open_for_group(struct partitions *partitions, struct span words)
{
    struct filter *filter;
    const enum err err = filter_new(words, &filter);
    ASSERT(err == ERR_OK);
    const struct gap_reader whose = {.filters = {filter}, .skips_erased = true};
    for (uint32_t i = 0; filter != NULL && i < partitions->count; i++) {
        const uint32_t partition = partition_at(partitions->bucket, i, partitions->bucket_count);
        gaps_add(&partitions->gaps, &whose,
                 (struct gap){partition, partitions->list[i].watermark, GAP_OPEN}, true);
    }
    filter_free(filter);
}

/* Step 3. The result is [from, to) in either direction, so a reverse scan adds 1 to both ends. It
 * may be empty. */
static struct gap gap_of(const struct reader *reader, struct span found, bool more)
{
    const struct source *source = &reader->source;
    const bool by_position = source->ops->spans_bucket;
    const uint64_t end = end_of(source);
    struct rec_stored_event first;
    uint64_t edge; /* The gap lies between began_at and this number. */
    if (rec_next_stored_event(&found, &first) == ERR_OK)
        edge = (by_position ? stored_event_position(&first) : first.sequence) + source->reverse;
    else if (by_position && !more)
        edge = source->end + !source->reverse;
    else if (source->reverse)
        edge = source->wrapped ? 0 : min_u64(source->at, end - 1) + 1;
    else
        edge = min_u64(source->at, end);
    if (source->reverse)
        return (struct gap){partition_of(source), edge, min_u64(reader->began_at, end - 1) + 1};
    return (struct gap){partition_of(source), reader->began_at, edge};
}
