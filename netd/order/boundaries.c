/* Transactions may interleave, so each one spans an interval of rows, from its first event to its
 * last. A page's end is found in two steps:
 *
 * 1. The rows are sorted by transaction id, which gives each interval's end.
 * 2. A sweep over the rows keeps the farthest end among the intervals that have begun. The page may
 *    end after a row exactly if that end is reached there. */
#include "netd/order/boundaries.h"

#include <stdlib.h>

#include "common/assert.h"

struct member {
    struct uuid transaction_id;
    size_t row;
};

static void find_ends(const struct page_row *rows, size_t count, bool awaits_rest, size_t *ends);
static int compare_members(const void *a, const void *b);

size_t boundaries_find(const struct page_row *rows, size_t count, size_t wanted, bool awaits_rest)
{
    size_t *ends = calloc(count + 1, sizeof *ends);
    size_t kept = 0, open_until = 0;
    ASSERT(ends != NULL);
    find_ends(rows, count, awaits_rest, ends);
    for (size_t i = 0; i < count && (i < wanted || kept == 0); i++) {
        open_until = max_u64(open_until, ends[i]);
        if (open_until == i + 1)
            kept = i + 1;
    }
    free(ends);
    return kept;
}

/* Step 1. Sets `ends` of each transaction's first row to the index after its last row, or to
 * SIZE_MAX if further events are awaited. */
static void find_ends(const struct page_row *rows, size_t count, bool awaits_rest, size_t *ends)
{
    struct member *members = calloc(count + 1, sizeof *members);
    ASSERT(members != NULL);
    for (size_t i = 0; i < count; i++)
        members[i] = (struct member){rows[i].transaction_id, i};
    qsort(members, count, sizeof *members, compare_members);
    for (size_t first = 0, end = 0; first < count; first = end) {
        const size_t row = members[first].row;
        while (end < count && uuid_equal(&members[end].transaction_id, &rows[row].transaction_id))
            end++;
        const bool is_open = awaits_rest && end - first < rows[row].transaction_events;
        ends[row] = is_open ? SIZE_MAX : members[end - 1].row + 1;
    }
    free(members);
}

static int compare_members(const void *a, const void *b)
{
    const struct member *x = a, *y = b;
    const int order = memcmp(&x->transaction_id, &y->transaction_id, sizeof x->transaction_id);
    return order != 0 ? order : (x->row > y->row) - (x->row < y->row);
}
