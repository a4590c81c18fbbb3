/* Asserts the invariants that scan.h and reader.h list, for the simulators. */
#include "bucketd/core/scan/reader.h"

#include "bucketd/core/scan/seek.h"
#include "common/assert.h"

static void check_cursor(const struct source *source);
static void check_gap(const struct candidates *candidates);

void scans_check_invariants(const struct scans *scans)
{
    ASSERT(scans->pager->attempt == NULL);
    seek_check_invariants(scans);
    for (const struct reader *reader = TAILQ_FIRST(&scans->pace.resting); reader != NULL;
         reader = TAILQ_NEXT(reader, in_rest))
        ASSERT(reader->resting && reader->count == 0 && !reader->wait.pending);
}

void reader_check_invariants(const struct reader *reader)
{
    const struct source *source = &reader->source;
    ASSERT(source->reverse ? source->at <= reader->began_at : source->at >= reader->began_at);
    ASSERT(reader->cost == 0 || reader->cost < reader->cost_max || reader->count == 0);
    check_cursor(source);
    if (reader->filter != NULL && reader->skips)
        check_gap(&reader->candidates);
}

static void check_cursor(const struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    ASSERT(cursor->count <= SOURCE_BATCH_MAX && cursor->later_count <= SOURCE_PARTS_MAX);
    ASSERT(cursor->at <= cursor->count);
}

static void check_gap(const struct candidates *candidates)
{
    const struct log_place low = candidates->reverse ? candidates->gap_to : candidates->gap_from;
    const struct log_place high = candidates->reverse ? candidates->gap_from : candidates->gap_to;
    if (candidates->has_gap)
        ASSERT(low.part != high.part ? low.part < high.part : low.offset <= high.offset);
}
