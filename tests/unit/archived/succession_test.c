/* Tests which generation of the archive a restore takes after splits. A generation is a store's
 * folder in the archive, its backup in object storage. A split, which gives a store more buckets
 * (shards), continues it in a new generation, whose buckets (the children) get a consistent cut
 * only once they are in service. A restore takes the newest generation in service. It goes back to
 * the predecessor if that reaches `until`, the position to restore to (0: the end), or if some
 * children lack their first cut and the others are at most BEYOND_POSITIONS_MAX, a minute, ahead.
 * `takes_all` prevents going back. Unless there is exactly one newest generation in service, NONE
 * is chosen.
 *
 * A generation is written as {number, predecessor, the latest cut of all buckets, the highest cut
 * of any, buckets}. Cuts are positions in the global order of events at which a restore can end,
 * and 0 means none. */
#include "archived/core/succession.h"
#include "tests/unit/run.h"

#define NONE GENERATION_NONE
#define LATE (100 + BEYOND_POSITIONS_MAX + 1)

static const struct choice {
    struct generation_facts all[3];
    size_t count;
    uint64_t until;
    bool takes_all;
    uint64_t chosen;
} choices[] = {
    /* The split is still open, or was cancelled. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, 0, 2}}, 2, 0, false, 0},
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, 0, 2}}, 2, 0, true, 0},
    {{{0, NONE, 0, 0, 1}, {1, 0, 0, 0, 2}}, 2, 0, false, 0},
    {{{1, 0, 0, 0, 2}}, 1, 0, true, NONE},
    /* Only some children have their first cut. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, 110, 2}}, 2, 0, false, 0},
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, 110, 2}}, 2, 0, true, 1},
    /* A child has lost its objects long after the switch. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, LATE, 2}}, 2, 0, false, 1},
    /* The children are in service. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 110, 120, 2}}, 2, 0, false, 1},
    {{{0, NONE, 100, 100, 1}, {1, 0, 110, 120, 2}}, 2, 100, false, 0},
    {{{0, NONE, 100, 100, 1}, {1, 0, 110, 120, 2}}, 2, 101, false, 1},
    {{{0, NONE, 0, 100, 1}, {1, 0, 110, 120, 2}}, 2, 50, false, 1},
    {{{1, 0, 110, 120, 2}}, 1, 50, false, 1},
    /* A split was cancelled, before or after the one that succeeded. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, 0, 2}, {2, 0, 110, 110, 4}}, 3, 0, false, 2},
    {{{0, NONE, 100, 100, 1}, {1, 0, 110, 110, 2}, {2, 1, 0, 0, 4}}, 3, 0, false, 1},
    /* The store was split twice. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 200, 200, 2}, {2, 1, 300, 300, 4}}, 3, 0, false, 2},
    {{{0, NONE, 100, 100, 1}, {1, 0, 200, 200, 2}, {2, 1, 300, 300, 4}}, 3, 150, false, 1},
    {{{0, NONE, 100, 100, 1}, {1, 0, 200, 200, 2}, {2, 1, 300, 300, 4}}, 3, 50, false, 0},
    /* The removal of the middle generation was interrupted, and has taken its cuts. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 0, 0, 2}, {2, 1, 300, 300, 4}}, 3, 0, false, 2},
    /* A restore has made a second store. */
    {{{0, NONE, 100, 100, 1}, {1, 0, 110, 110, 2}, {2, NONE, 120, 120, 4}}, 3, 0, false, NONE},
    {{{0, NONE, 100, 100, 1}, {1, 0, 110, 110, 2}, {2, 0, 120, 120, 4}}, 3, 0, false, NONE},
};

START_TEST(a_restore_takes_the_generation_that_was_in_service)
{
    const struct choice *choice = &choices[_i];
    ck_assert_uint_eq(
        succession_choose(choice->all, choice->count, choice->until, choice->takes_all),
        choice->chosen);
}
END_TEST

/* The generation that began in this second, and a position in it. */
#define BORN(s) ((uint64_t)(s) << 24)
#define AT(s)   ((uint64_t)(s) * 1000 * POSITIONS_PER_MS)
/* The newest generation of each row, which names the missing one of the second 20. */
#define LAST(buckets) {BORN(30), BORN(20), AT(40), AT(40), buckets}

static const struct gap {
    struct generation_facts all[3];
    size_t count;
    bool is_one_store;
} gaps[] = {
    {{{0, NONE, AT(21), AT(21), 1}, LAST(4)}, 2, true},
    {{{0, NONE, AT(30), AT(30), 1}, LAST(4)}, 2, true},
    /* The first generation went on after the later split had begun, or has too many buckets. */
    {{{0, NONE, AT(21), AT(31), 1}, LAST(4)}, 2, false},
    {{{0, NONE, AT(21), AT(21), 2}, LAST(4)}, 2, false},
    /* A cancelled split, a further split, or a restore lies before the gap. */
    {{{0, NONE, AT(21), AT(21), 1}, {BORN(10), 0, 0, 0, 8}, LAST(4)}, 3, true},
    {{{0, NONE, AT(11), AT(11), 1}, {BORN(10), 0, AT(21), AT(21), 2}, LAST(8)}, 3, true},
    {{{0, NONE, AT(9), AT(9), 1}, {BORN(10), NONE, AT(21), AT(21), 1}, LAST(4)}, 3, false},
    /* The chain has two gaps. */
    {{{0, NONE, AT(6), AT(6), 1}, {BORN(10), BORN(5), AT(21), AT(21), 4}, LAST(16)}, 3, true},
    /* A store that began after the missing generation can't be its predecessor. */
    {{{BORN(25), NONE, AT(26), AT(26), 1}, LAST(4)}, 2, false},
};

START_TEST(a_gap_is_bridged_only_where_two_splits_fit)
{
    struct gap gap = gaps[_i];
    succession_bridge(gap.all, gap.count);
    ck_assert_uint_eq(succession_choose(gap.all, gap.count, 0, false),
                      gap.is_one_store ? BORN(30) : NONE);
    ck_assert(succession_descends(gap.all, gap.count, BORN(30), gap.all[0].generation) ==
              gap.is_one_store);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_succession");
    tcase_add_loop_test(tcase, a_restore_takes_the_generation_that_was_in_service, 0,
                        sizeof choices / sizeof *choices);
    tcase_add_loop_test(tcase, a_gap_is_bridged_only_where_two_splits_fit, 0,
                        sizeof gaps / sizeof *gaps);
    return run_case(tcase);
}
