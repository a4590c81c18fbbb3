/* Tests the choice of the next merge of lookup tables, on ranges alone. A table covers a range of
 * sealed segments, whose length is its *width*. Segments without a table get one, and neighbours
 * are merged until each is TABLE_RATIO times as wide as the next (*levelled*). The tests bound the
 * number of tables, and the sum of the widths that are written.
 *
 * A segment is one file of the log, and a lookup table finds the event ids or tags of many.
 * table_plan_next returns a range, and which tables to merge into it; with `count` 0 it is built
 * from the segments' indexes, which must be in files. A new table takes at least two segments, so
 * the last one may stay uncovered. TABLE_RATIO is 4, which gives 1,300 segments at most 5
 * tables. */
#include "bucketd/core/tables/plan.h"
#include "tests/unit/run.h"

#define TABLES_MAX 64U

struct world {
    struct table_range tables[TABLES_MAX];
    uint32_t count, sealed;
    uint32_t in_memory; /* the segment whose index has no files; UINT32_MAX: none */
    uint64_t written;   /* the sum of the widths of all merges */
    uint32_t most;      /* the most tables at any time */
};

static bool is_indexed(const void *ctx, uint32_t segment)
{
    const struct world *world = ctx;
    ck_assert_uint_lt(segment, world->sealed);
    return segment != world->in_memory;
}

static struct table_planning planning_of(const struct world *world)
{
    return (struct table_planning){.tables = world->tables,
                                   .count = world->count,
                                   .within = {0, world->sealed},
                                   .width_max = TABLE_SEGMENTS_MAX,
                                   .is_indexed = is_indexed,
                                   .ctx = world};
}

static void replace(struct world *world, uint32_t first, uint32_t count, struct table_range range)
{
    const uint32_t added = range.to > range.from;
    ck_assert_uint_lt(world->count, TABLES_MAX);
    memmove(world->tables + first + added, world->tables + first + count,
            (world->count - first - count) * sizeof range);
    if (added > 0)
        world->tables[first] = range;
    world->count = world->count - count + added;
    world->most = (uint32_t)max_u64(world->most, world->count);
    world->written += range.to - range.from;
}

/* Carries out all merges that the limits allow. */
static void settle_within(struct world *world, uint32_t from, uint32_t width_max)
{
    for (struct table_plan plan;;) {
        struct table_planning planning = planning_of(world);
        planning.within.from = from;
        planning.width_max = width_max;
        if (!table_plan_next(&planning, &plan))
            return;
        while (plan.count == 0 && plan.first < world->count &&
               world->tables[plan.first].to <= plan.range.from)
            plan.first++;
        if (plan.range.from < from || plan.range.to - plan.range.from > width_max ||
            (plan.count == 0 && plan.first < world->count &&
             world->tables[plan.first].from < plan.range.to))
            ck_abort_msg("%u..%u isn't allowed", plan.range.from, plan.range.to);
        replace(world, plan.first, plan.count, plan.range);
    }
}

static void settle(struct world *world)
{
    settle_within(world, 0, TABLE_SEGMENTS_MAX);
}

static bool is_levelled(const struct world *world)
{
    bool is = world->tables[0].from == 0 && world->tables[world->count - 1].to + 1 >= world->sealed;
    for (const struct table_range *at = world->tables + 1; at < world->tables + world->count; at++)
        is &= at[-1].to == at->from && at[-1].to - at[-1].from >= TABLE_RATIO * (at->to - at->from);
    return is;
}

START_TEST(a_growing_log_has_few_tables_and_rewrites_little)
{
    struct world world = {.in_memory = UINT32_MAX};
    for (world.sealed = 2; world.sealed <= 1300; world.sealed++) {
        settle(&world);
        ck_assert(is_levelled(&world) && world.count <= 5);
    }
    ck_assert_uint_le(world.written, 16ULL * 1300);
}
END_TEST

/* While many segments have no table, tables are merged only in tiers of TABLE_TIER of similar
 * width. Levelling would write the same entries again and again. */
START_TEST(an_old_log_is_covered_in_few_passes)
{
    struct world world = {.in_memory = UINT32_MAX, .sealed = 1300};
    settle(&world);
    ck_assert(is_levelled(&world));
    ck_assert_uint_le(world.written, 6ULL * 1300);
    ck_assert_uint_le(world.most, 3ULL * TABLE_TIER);
}
END_TEST

START_TEST(each_lost_table_is_replaced)
{
    struct world whole = {.in_memory = UINT32_MAX};
    for (whole.sealed = 2; whole.count < 4; whole.sealed++)
        settle(&whole);
    for (uint32_t i = 0; i < whole.count; i++) {
        struct world world = whole;
        replace(&world, i, 1, (struct table_range){0});
        settle(&world);
        ck_assert(is_levelled(&world));
    }
}
END_TEST

START_TEST(an_index_in_memory_holds_no_other_segment_back)
{
    struct world world = {.in_memory = 20, .sealed = 101};
    settle(&world);
    uint32_t covered = 0;
    for (uint32_t i = 0; i < world.count; i++)
        covered += world.tables[i].to - world.tables[i].from;
    ck_assert_uint_eq(covered, 100);
    world.in_memory = UINT32_MAX;
    settle(&world);
    ck_assert(is_levelled(&world));
}
END_TEST

/* The two tables stand for a running merge, so other merges are confined to later segments. */
START_TEST(new_segments_are_covered_during_a_wide_merge)
{
    struct world world = {.in_memory = UINT32_MAX, .count = 2, .tables = {{0, 800}, {800, 1000}}};
    for (world.sealed = 1002; world.sealed < 1400; world.sealed++) {
        settle_within(&world, 1000, 125);
        ck_assert(world.tables[world.count - 1].to + 1 >= world.sealed && world.count <= 10);
    }
    ck_assert_uint_eq(world.tables[0].to, 800);
}
END_TEST

START_TEST(no_table_is_wider_than_its_format_allows)
{
    struct world world = {.in_memory = UINT32_MAX, .sealed = 3 * TABLE_SEGMENTS_MAX + 7};
    for (; world.count < 3; world.count++)
        world.tables[world.count] = (struct table_range){world.count * TABLE_SEGMENTS_MAX,
                                                         (world.count + 1) * TABLE_SEGMENTS_MAX};
    settle(&world);
    ck_assert_uint_eq(world.count, 4);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("table_plan");
    tcase_add_test(tcase, a_growing_log_has_few_tables_and_rewrites_little);
    tcase_add_test(tcase, an_old_log_is_covered_in_few_passes);
    tcase_add_test(tcase, each_lost_table_is_replaced);
    tcase_add_test(tcase, an_index_in_memory_holds_no_other_segment_back);
    tcase_add_test(tcase, new_segments_are_covered_during_a_wide_merge);
    tcase_add_test(tcase, no_table_is_wider_than_its_format_allows);
    return run_case(tcase);
}
