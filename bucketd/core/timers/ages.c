/* The marks are in an array that is sorted by point and by time alike, so one bisection serves
 * lookups by either. A fact from elsewhere, such as an earlier process, is merged, and replaces the
 * marks that it makes needless.
 *
 * A fact doesn't say how much thinning has already taken from the ages of its events. But they were
 * committed after the previous mark, so that mark's time bounds their error. The errors of
 * successive processes therefore never add up. */
#include "bucketd/core/timers/ages.h"

#include "common/assert.h"

/* Thinning may take this much from any age, however small. */
#define GRAIN_MS 50U
/* Thinning takes linear time, so it waits until the marks have doubled, and are this many. */
#define THINNED_MARKS_MIN 64U

static size_t count_below(const struct age_table *table, uint64_t point, uint64_t time_ms);
static void thin(struct buf *marks, uint64_t now_ms, uint64_t grain_ms);

static struct age_mark *marks_of(const struct age_table *table)
{
    return BUF_ITEMS(struct age_mark, &table->marks);
}

static size_t count_of(const struct age_table *table)
{
    return BUF_COUNT(struct age_mark, &table->marks);
}

void age_table_release(struct age_table *table)
{
    buf_release(&table->marks);
    table->thinned = 0;
}

void age_table_check_invariants(const struct age_table *table)
{
    const struct age_mark *marks = marks_of(table);
    for (size_t i = 1; i < count_of(table); i++)
        ASSERT(marks[i - 1].point < marks[i].point && marks[i - 1].time_ms <= marks[i].time_ms);
}

void age_table_extend(struct age_table *table, uint64_t point, uint64_t now_ms)
{
    const struct age_mark mark = {point, now_ms, now_ms};
    const size_t count = count_of(table);
    ASSERT(point > age_table_end(table));
    if (count > 0 && marks_of(table)[count - 1].time_ms == now_ms) {
        marks_of(table)[count - 1].point = point;
        return;
    }
    BUF_PUSH(struct age_mark, &table->marks, mark);
    if (count < max_u64(2 * table->thinned, THINNED_MARKS_MIN))
        return;
    thin(&table->marks, now_ms, GRAIN_MS);
    table->thinned = count_of(table);
}

/* The new mark replaces those that cover no more of the log, and aren't earlier. */
bool age_table_merge(struct age_table *table, uint64_t point, uint64_t time_ms)
{
    const struct age_mark *known = age_table_find(table, point);
    if (known != NULL && known->time_ms <= time_ms)
        return false;
    const size_t from = count_below(table, UINT64_MAX, time_ms);
    const size_t to = count_below(table, point + 1, UINT64_MAX);
    const size_t rest = count_of(table) - to;
    const struct age_mark mark = {point, time_ms, from > 0 ? marks_of(table)[from - 1].time_ms : 0};
    BUF_PUSH(struct age_mark, &table->marks, mark);
    struct age_mark *marks = marks_of(table);
    memmove(&marks[from + 1], &marks[to], rest * sizeof *marks);
    marks[from] = mark;
    table->marks.len = (from + 1 + rest) * sizeof *marks;
    return true;
}

void age_table_copy(const struct age_table *table, uint64_t now_ms, uint64_t grain_ms,
                    struct buf *out)
{
    out->len = 0;
    buf_append_span(out, buf_span(&table->marks));
    thin(out, now_ms, grain_ms);
}

const struct age_mark *age_table_find(const struct age_table *table, uint64_t point)
{
    const size_t below = count_below(table, point, UINT64_MAX);
    return below < count_of(table) ? &marks_of(table)[below] : NULL;
}

uint64_t age_table_point_at(const struct age_table *table, uint64_t time_ms)
{
    const size_t count = count_below(table, UINT64_MAX, time_ms + 1);
    return count > 0 ? marks_of(table)[count - 1].point : 0;
}

/* Counts the marks that are below both this point and this time. */
static size_t count_below(const struct age_table *table, uint64_t point, uint64_t time_ms)
{
    const struct age_mark *marks = marks_of(table);
    size_t low = 0, high = count_of(table);
    while (low < high) {
        const size_t middle = low + ((high - low) / 2);
        if (marks[middle].point < point && marks[middle].time_ms < time_ms)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* The events of a dropped mark get the time of the next one. `first_ms` bounds the error that
 * they then have. */
static void thin(struct buf *marks, uint64_t now_ms, uint64_t grain_ms)
{
    struct age_mark *list = BUF_ITEMS(struct age_mark, marks);
    size_t kept = 0;
    for (size_t i = 0; i < BUF_COUNT(struct age_mark, marks); i++) {
        struct age_mark mark = list[i];
        const uint64_t error_ms = max_u64((now_ms - mark.time_ms) / AGE_ERROR_PARTS, grain_ms);
        if (kept > 0 && mark.time_ms - list[kept - 1].first_ms <= error_ms)
            mark.first_ms = min_u64(mark.first_ms, list[--kept].first_ms);
        list[kept++] = mark;
    }
    marks->len = kept * sizeof *list;
}
