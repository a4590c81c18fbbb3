/* A chunk tells of one gap: from its beginning up to its first event, or to its end. */
#include "bucketd/core/events/skips.h"

#include "common/assert.h"
#include "common/partition_map.h"
#include "proto/gaps.h"

static struct gap gap_of(const struct reader *reader, struct span found, bool more);

/* Positions are final only behind the events that store none. */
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

/* Behind all that the source sees. */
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
    gap.to += PLANTED(partitions->config, PLANT_GAP_TOO_LONG) && gap.to != GAP_OPEN;
    source_skip_to(source, source->reverse ? gap.from : gap.to);
    reader->began_at = source->at;
}

void skips_end(struct partitions *partitions, const struct reader *reader, struct span found,
               bool more)
{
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

static struct gap gap_of(const struct reader *reader, struct span found, bool more)
{
    const struct source *source = &reader->source;
    const bool by_position = source->ops->spans_bucket;
    const uint64_t end = end_of(source);
    struct rec_stored_event first;
    uint64_t edge; /* the gap's other end */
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
