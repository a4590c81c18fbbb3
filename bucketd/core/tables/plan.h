/* Chooses the next merge of lookup tables, as a pure function of their ranges of segments. A
 * table's *width* is its number of segments, and a gap is a range without a table.
 *
 * Segments without a table get one, a few at a time. Adjacent tables are merged until each is
 * TABLE_RATIO times as wide as the next. So 1,300 segments have at most 5 tables, of which 2 or 3
 * are too large for a filter. */
#pragma once

#include "bucketd/core/tables/format.h"

#define TABLE_RATIO 4U
#define TABLE_TIER  8U
/* A new table takes this many segments. Only a table that closes a gap may have fewer. */
#define TABLE_BUILD_MIN 2U
#define TABLE_BUILD_MAX 4U
/* One merge takes at most this many tables. */
#define TABLE_INPUTS_MAX 16U
/* A gap of more segments than this is wide. */
#define TABLE_GAP_MAX 8U

/* The segments from..to - 1. */
struct table_range {
    uint32_t from, to;
};

static inline bool table_ranges_overlap(struct table_range a, struct table_range b)
{
    return a.from < b.to && b.from < a.to;
}

struct table_planning {
    const struct table_range *tables; /* ascending */
    uint32_t count;
    /* The merge must lie within these sealed segments, and cover at most width_max of them. No
     * table reaches across either end. */
    struct table_range within;
    uint32_t width_max;
    /* Returns true if the segment's index is in files. */
    bool (*is_indexed)(const void *ctx, uint32_t segment);
    const void *ctx;
};

struct table_plan {
    struct table_range range;
    uint32_t first, count; /* the tables to merge; count 0: the segments' indexes are read */
};

/* Returns false if there is nothing to do. */
bool table_plan_next(const struct table_planning *planning, struct table_plan *ret_plan);
