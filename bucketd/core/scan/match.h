/* The search behind a condition: has a partition an event above some position that passes a filter?
 *
 * It runs at once, backwards from the end of the log, and sees events that aren't committed. Erased
 * and trimmed events match nothing, even if their deletion isn't committed yet. */
#pragma once

#include "bucketd/core/scan/reader.h"

/* What the searches of one transaction may still take, together. */
struct match_budget {
    uint64_t cost; /* in the unit of filter_cost */
    /* Of files, and round trips to the disk. Each search may read one more page for each table of
     * terms, so a new tag stays within the budget as the log grows. */
    uint64_t reads;
};
#define MATCH_COST_USUAL   ((uint64_t)SCAN_CHUNK_BYTES * FILTER_COST_MAX)
#define MATCH_BUDGET_USUAL ((struct match_budget){MATCH_COST_USUAL, 8})
/* For the events that came during a read. They are recent, so reads of files aren't counted. */
#define MATCH_BUDGET_LARGE ((struct match_budget){64 * MATCH_COST_USUAL, UINT64_MAX})

struct match_request {
    uint32_t partition;
    bool end_unknown;            /* the partition's newest events may be lost in damage */
    const struct filter *filter; /* it has a key */
    uint64_t after;              /* a position */
    uint64_t hint;               /* 1 + the sequence of an event to look at first; 0: none */
};

/* Finds the hinted event if it matches, or else the newest one that does. Lowers the budget by what
 * it has taken. ERR_NOTFOUND: none matches. ERR_FAR: the budget is spent. ERR_AGAIN, only within an
 * attempt of the pager. Any other error: something that may match can't be read.
 *
 * reader: one that is idle, for its buffers. */
enum err match_find(struct scans *scans, struct reader *reader, const struct match_request *request,
                    struct match_budget *budget, uint64_t *ret_sequence) MUST_CHECK;
