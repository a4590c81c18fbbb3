/* The ages of a bucket's committed events. The module is pure.
 *
 * An event's age is the time that replicas have measured since its commit, on their monotonic
 * clocks. The table holds *marks*, and each states a fact: the log up to this *point* was committed
 * by this time. A point is a position, or the index of an entry while the log has no positions. All
 * indexes are below all positions, so points rise along the log.
 *
 * No fact can make an event older than it is. So facts of any replica and of any earlier process
 * can be merged, and the earliest time counts. Dropping a mark only makes events younger.
 *
 * Invariants, of which age_table_check_invariants asserts the first:
 * - The points of the marks rise, and their times don't fall.
 * - *Thinning* merges marks into later ones, but only where no event loses more than a 32nd of its
 *   age, or 50 ms. That bound is on the total, however often the marks are copied and merged into
 *   another table. The number of marks grows with the logarithm of the oldest age. */
#pragma once

#include "common/buf.h"

/* Times are milliseconds of the monotonic clock, plus this offset of 70 years. The offset leaves
 * room for events that are older than the machine's boot. */
#define AGE_CLOCK_OFFSET_MS (UINT64_C(1) << 41)
/* An age is exact to this fraction of itself. */
#define AGE_ERROR_PARTS 32U

struct age_mark {
    uint64_t point, time_ms;
    uint64_t first_ms; /* No event that only this mark covers was committed before this time. */
};

/* A zeroed table is empty. */
struct age_table {
    struct buf marks; /* The items are struct age_mark. */
    size_t thinned;   /* the number of marks after the last thinning */
};

void age_table_release(struct age_table *table);
void age_table_check_invariants(const struct age_table *table);

/* Notes that the log is committed up to this point, which is above age_table_end. */
void age_table_extend(struct age_table *table, uint64_t point, uint64_t now_ms);
/* Merges a fact of any point and time. Returns whether it has made some events older. */
bool age_table_merge(struct age_table *table, uint64_t point, uint64_t time_ms);
/* Copies the marks to `out`, thinned so that an event may also become younger by `grain_ms`. */
void age_table_copy(const struct age_table *table, uint64_t now_ms, uint64_t grain_ms,
                    struct buf *out);

/* Returns the first mark that covers this point, or NULL if the point is above age_table_end. */
const struct age_mark *age_table_find(const struct age_table *table, uint64_t point);
/* Returns the highest point that was committed by this time, or 0. */
uint64_t age_table_point_at(const struct age_table *table, uint64_t time_ms);

/* Returns the highest point that the table covers, or 0. */
static inline uint64_t age_table_end(const struct age_table *table)
{
    const size_t count = BUF_COUNT(struct age_mark, &table->marks);
    return count > 0 ? BUF_ITEMS(struct age_mark, &table->marks)[count - 1].point : 0;
}
