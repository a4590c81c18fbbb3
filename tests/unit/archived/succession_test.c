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
 * of any}. Cuts are positions in the global order of events at which a restore can end, and 0 means
 * none. */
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
    {{{0, NONE, 100, 100}, {1, 0, 0, 0}}, 2, 0, false, 0},
    {{{0, NONE, 100, 100}, {1, 0, 0, 0}}, 2, 0, true, 0},
    {{{0, NONE, 0, 0}, {1, 0, 0, 0}}, 2, 0, false, 0},
    {{{1, 0, 0, 0}}, 1, 0, true, NONE},
    /* Only some children have their first cut. */
    {{{0, NONE, 100, 100}, {1, 0, 0, 110}}, 2, 0, false, 0},
    {{{0, NONE, 100, 100}, {1, 0, 0, 110}}, 2, 0, true, 1},
    /* A child has lost its objects long after the switch. */
    {{{0, NONE, 100, 100}, {1, 0, 0, LATE}}, 2, 0, false, 1},
    /* The children are in service. */
    {{{0, NONE, 100, 100}, {1, 0, 110, 120}}, 2, 0, false, 1},
    {{{0, NONE, 100, 100}, {1, 0, 110, 120}}, 2, 100, false, 0},
    {{{0, NONE, 100, 100}, {1, 0, 110, 120}}, 2, 101, false, 1},
    {{{0, NONE, 0, 100}, {1, 0, 110, 120}}, 2, 50, false, 1},
    {{{1, 0, 110, 120}}, 1, 50, false, 1},
    /* A split was cancelled, before or after the one that succeeded. */
    {{{0, NONE, 100, 100}, {1, 0, 0, 0}, {2, 0, 110, 110}}, 3, 0, false, 2},
    {{{0, NONE, 100, 100}, {1, 0, 110, 110}, {2, 1, 0, 0}}, 3, 0, false, 1},
    /* The store was split twice. */
    {{{0, NONE, 100, 100}, {1, 0, 200, 200}, {2, 1, 300, 300}}, 3, 0, false, 2},
    {{{0, NONE, 100, 100}, {1, 0, 200, 200}, {2, 1, 300, 300}}, 3, 150, false, 1},
    {{{0, NONE, 100, 100}, {1, 0, 200, 200}, {2, 1, 300, 300}}, 3, 50, false, 0},
    /* A restore has made a second store. */
    {{{0, NONE, 100, 100}, {1, 0, 110, 110}, {2, NONE, 120, 120}}, 3, 0, false, NONE},
    {{{0, NONE, 100, 100}, {1, 0, 110, 110}, {2, 0, 120, 120}}, 3, 0, false, NONE},
};

START_TEST(a_restore_takes_the_generation_that_was_in_service)
{
    const struct choice *choice = &choices[_i];
    ck_assert_uint_eq(
        succession_choose(choice->all, choice->count, choice->until, choice->takes_all),
        choice->chosen);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_succession");
    tcase_add_loop_test(tcase, a_restore_takes_the_generation_that_was_in_service, 0,
                        sizeof choices / sizeof *choices);
    return run_case(tcase);
}
