/* Searches for an event above the position `after` that passes a filter. Other appends wait for the
 * search, so it has a budget, and never pauses in their favour.
 *
 * 1. If the request names an event as a hint, and that event matches, the search is done.
 * 2. find_floor probes the partition backwards from its end, for an event at or below `after`. That
 *    event bounds the search.
 * 3. A reader goes backwards from the partition's end, uncommitted events included, and jumps from
 *    candidate to candidate. It stops at the first match, or at the first event at or below
 *    `after`.
 *
 * ERR_NOTFOUND lets the append pass, so it is returned only if the whole range was ruled out. A
 * spent budget gives ERR_FAR, and netd then reads the range itself. A corrupt event, or a corrupt
 * end of the log, gives an error. */
#include "bucketd/core/scan/match.h"

#include "bucketd/core/scan/partition.h"
#include "common/assert.h"

/* Each probe of step 2 lies this many times as far from the end as the one before. */
#define PROBE_FACTOR 4U

struct match {
    struct scans *scans;
    struct reader *reader;
    const struct match_request *request;
    uint64_t end; /* the partition's next sequence */
    uint64_t cost_max, read_cost;
    uint64_t cost;
    /* The events from the sequence `first` on may be above `after`. The one before lies at
     * `floor`. */
    uint64_t first;
    struct log_place floor;
};

static enum err judge_hint(struct match *match, uint64_t *ret_sequence);
static enum err find(struct match *match, uint64_t *ret_sequence);
static enum err find_floor(struct match *match);
static enum err is_above(struct match *match, uint64_t sequence, bool *ret_is_above);
static void begin(struct match *match, uint64_t from, uint64_t to, uint64_t cost_max);
static enum err take_next(struct match *match, uint64_t *ret_sequence);

enum err match_find(struct scans *scans, struct reader *reader, const struct match_request *request,
                    struct match_budget *budget, uint64_t *ret_sequence)
{
    ASSERT(request->filter->has_key);
    const uint64_t reads = scans_reads(scans);
    const bool counts_reads = budget->reads != UINT64_MAX;
    const uint64_t table_reads = scans->terms->count;
    struct match match = {
        .scans = scans,
        .reader = reader,
        .request = request,
        .end = wal_next_seq(scans->wal, request->partition),
        .cost_max = budget->cost,
        .read_cost = counts_reads ? budget->cost / max_u64(budget->reads + table_reads, 1) : 0};
    const uint32_t trips = pager_begin_repeated(scans->pager);
    enum err err = judge_hint(&match, ret_sequence);
    if (err == ERR_NOTFOUND) {
        err = find(&match, ret_sequence);
        /* Other appends wait for each round trip to the disk, so these never add up. */
        if (err == ERR_AGAIN && counts_reads &&
            trips >= min_u64(budget->reads, MATCH_BUDGET_USUAL.reads))
            err = ERR_FAR;
    }
    pager_end_repeated(scans->pager);
    reader->filter = NULL;
    reader->fetcher.reads_alone = false;
    budget->cost -= min_u64(budget->cost, match.cost);
    if (counts_reads && scans_reads(scans) - reads > table_reads)
        budget->reads -= min_u64(budget->reads, scans_reads(scans) - reads - table_reads);
    return err;
}

/* Step 1. It has no budget, because the requester has no other way to prove a match. */
static enum err judge_hint(struct match *match, uint64_t *ret_sequence)
{
    const uint64_t hint = match->request->hint;
    if (hint == 0 || hint > match->end)
        return ERR_NOTFOUND;
    begin(match, hint - 1, hint - 1, UINT64_MAX);
    match->reader->skips = false;
    return take_next(match, ret_sequence);
}

/* Steps 2 and 3. */
static enum err find(struct match *match, uint64_t *ret_sequence)
{
    const struct match_request *request = match->request;
    const uint64_t reached = max_u64(wal_reached(match->scans->wal), POSITION_OLD_END);
    const uint64_t moves = match->scans->segments->moves;
    if (request->end_unknown)
        return ERR_CORRUPT;
    if (match->end == 0 || request->after >= reached)
        return ERR_NOTFOUND;
    match->cost = FILTER_COST_EVENT;
    enum err err = request->after >= POSITION_OLD_FIRST ? find_floor(match) : ERR_OK;
    if (err != ERR_OK || match->first == match->end)
        return err == ERR_OK ? ERR_NOTFOUND : err;
    if (match->cost >= match->cost_max)
        return ERR_FAR;
    /* The segments' checkpoints give the lower bound if step 2 has found none, or if a rebuilt
     * index has invalidated it. */
    if (match->first == 0 || match->scans->segments->moves != moves) {
        match->floor = (struct log_place){0};
        if (request->after >= POSITION_OLD_END)
            err = segments_count_up_to(match->scans->segments, request->after, &match->floor.part);
        if (err != ERR_OK)
            return err;
    }
    begin(match, match->end - 1, match->first, match->cost_max - match->cost);
    candidates_set_bound(&match->reader->candidates, match->floor);
    err = take_next(match, ret_sequence);
    match->cost += match->reader->cost + match->reader->owed;
    return err;
}

/* Step 2. The probes' distances grow, so a recent `after` costs the same in a log of any size. They
 * may take half of the budget. Without a floor, step 3 ends at the first candidate at or below
 * `after`, or at the first segment that is known to be. */
static enum err find_floor(struct match *match)
{
    for (uint64_t distance = 1; distance <= match->end; distance *= PROBE_FACTOR) {
        const uint64_t reads = scans_reads(match->scans);
        bool above = false;
        const enum err err = is_above(match, match->end - distance, &above);
        match->cost += FILTER_COST_EVENT + (scans_reads(match->scans) - reads) * match->read_cost;
        if (err == ERR_AGAIN)
            return err;
        if (err == ERR_OK && !above) {
            match->first = match->end - distance + 1;
            match->floor = source_log_place(&match->reader->source);
            break;
        }
        if (match->cost >= match->cost_max / 2)
            break;
    }
    return ERR_OK;
}

static enum err is_above(struct match *match, uint64_t sequence, bool *ret_is_above)
{
    struct event_view event;
    match->reader->source = source_of_sequence(match->request->partition, sequence);
    match->reader->fetcher.reads_alone = true;
    const enum err err = reader_read(match->scans, match->reader, &event);
    if (err == ERR_OK)
        *ret_is_above =
            position_of(event.position, event.partition, event.sequence) > match->request->after;
    return err;
}

/* Starts the reader on the sequences from `from` down to `to`, above the position `after`. */
static void begin(struct match *match, uint64_t from, uint64_t to, uint64_t cost_max)
{
    struct reader *reader = match->reader;
    reader->source = (struct source){.ops = &partition_source,
                                     .partition = match->request->partition,
                                     .reverse = true,
                                     .at = from,
                                     .end = to,
                                     .watermark = match->end};
    reader->positions = (struct position_range){
        .is_used = true, .has_begun = true, .from = UINT64_MAX, .to = match->request->after + 1};
    reader->filter = match->request->filter;
    reader_begin_search(match->scans, reader, cost_max, match->read_cost);
}

static enum err take_next(struct match *match, uint64_t *ret_sequence)
{
    struct event_view event;
    const enum err err = reader_next(match->scans, match->reader, &event);
    if (err == ERR_OK)
        *ret_sequence = event.sequence;
    return err == ERR_FULL ? ERR_FAR : err;
}
