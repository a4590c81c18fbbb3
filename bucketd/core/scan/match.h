/* The search behind an append's condition: does a partition have an event above some position that
 * passes a filter?
 *
 * The search runs within the append's checks, backwards from the end of the log, and sees
 * uncommitted events. Erased and trimmed events match nothing, even if their deletion isn't
 * committed yet. */
#pragma once

#include "bucketd/core/scan/reader.h"

/* The work that the searches of one transaction may still do, together. */
struct match_budget {
    uint64_t cost; /* The unit is that of filter_cost. */
    /* The number of reads of files, and of round trips to the disk. Each search may read one more
     * page for each lookup table of terms, so a new tag stays within the budget as the log
     * grows. */
    uint64_t reads;
};
#define MATCH_COST_USUAL   ((uint64_t)SCAN_CHUNK_BYTES * FILTER_COST_MAX)
#define MATCH_BUDGET_USUAL ((struct match_budget){MATCH_COST_USUAL, 8})
/* The budget for a condition that netd has just evaluated by a read. Only the events since then are
 * left. They are recent, so reads of files aren't counted. */
#define MATCH_BUDGET_LARGE ((struct match_budget){64 * MATCH_COST_USUAL, UINT64_MAX})

struct match_request {
    uint32_t partition;
    bool end_unknown;            /* Corruption may hide the partition's newest events. */
    const struct filter *filter; /* The filter must have a partition key. */
    uint64_t after;              /* Only events above this position count. */
    uint64_t hint;               /* 1 + the sequence of an event to look at first; 0: none */
};

/* Finds the hinted event if it matches, or else the newest one that does, and deducts the work from
 * the budget. ERR_NOTFOUND: none matches. ERR_FAR: the budget is spent, and nothing is known.
 * ERR_AGAIN: the pager must read first. Any other error means that an event that may match can't be
 * read.
 *
 * `reader` must be idle. The search uses its buffers. */
enum err match_find(struct scans *scans, struct reader *reader, const struct match_request *request,
                    struct match_budget *budget, uint64_t *ret_sequence);
