/* Tests which positions (numbers in the global order) `sierradb verify` accepts in a log. They must
 * ascend, and lie in the *lane* of the log's bucket (shard), its share of each *tick* of 4,096
 * numbers. They must also exceed the *bounds* of earlier terms: entries that record how far a
 * leader may have promised to store nothing more. Once a log has positions, every event needs one,
 * and 0 means none. Positions begin at POSITION_FLOOR. A bound of POSITION_OLD_END, just below
 * that, marks a term whose events were inherited from a divided bucket, and may lie in any lane. */
#include "supervisor/files/verify_positions.h"
#include "tests/unit/run.h"

/* Bucket 1 of 4 has the third quarter of each tick. */
#define FIRST (POSITION_FLOOR + POSITION_TICK / 2)
#define WIDTH (POSITION_TICK / 4)
#define LATER (FIRST + POSITION_TICK)

struct step {
    uint64_t term, bound, position; /* a BOUND entry if `bound` isn't 0, or else an event */
};

/* Only the last step may be wrong. `wrong` is a part of the expected complaint. */
static const struct {
    struct step steps[4];
    const char *wrong;
} cases[] = {
    {{{1, 0, 0}, {1, 0, FIRST}, {2, 0, FIRST + WIDTH - 1}, {2, 0, LATER}}, NULL},
    {{{1, LATER, 0}, {1, 0, FIRST}, {2, 0, LATER + 1}}, NULL},
    {{{1, LATER, 0}, {2, 0, LATER}}, "bounds of earlier terms"},
    {{{1, 0, FIRST}, {1, 0, FIRST}}, "the event before"},
    {{{1, 0, LATER}, {1, 0, FIRST}}, "the event before"},
    {{{1, 0, FIRST - 1}}, "lane"},
    {{{1, 0, FIRST + WIDTH}}, "lane"},
    {{{1, 0, FIRST - POSITION_TICK}}, "lane"},
    {{{1, POSITION_OLD_END, 0}, {1, 0, FIRST - 1}, {1, 0, FIRST + WIDTH}}, NULL},
    {{{1, POSITION_OLD_END, 0}, {1, 0, FIRST - 1}, {2, 0, FIRST + WIDTH}}, "lane"},
    /* A split's copy has restarted after a bound. Only the inherited events may lie below it. */
    {{{1, LATER, 0}, {2, POSITION_OLD_END, 0}, {2, 0, FIRST}}, NULL},
    {{{1, LATER, 0}, {2, POSITION_OLD_END, 0}, {3, 0, FIRST}}, "bounds of earlier terms"},
    {{{1, 0, LATER}, {2, POSITION_OLD_END, 0}, {2, 0, FIRST}}, "the event before"},
    {{{1, LATER, 0}, {1, 0, FIRST - 1}}, "lane"},
    {{{1, 0, FIRST}, {1, 0, 0}}, "no position"},
    {{{1, POSITION_OLD_END, 0}, {1, 0, 0}}, "no position"},
};

START_TEST(positions_ascend_in_the_lane_and_above_older_bounds)
{
    struct verify_positions positions = {.lane = position_lane(1, 4)};
    const char *wrong = NULL;
    for (unsigned i = 0; i < 4 && cases[_i].steps[i].term != 0; i++) {
        const struct step *step = &cases[_i].steps[i];
        ck_assert_ptr_null(wrong);
        verify_positions_on_entry(&positions, step->term, step->bound);
        if (step->bound == 0)
            wrong = verify_positions_on_event(&positions, step->position);
    }
    if (cases[_i].wrong == NULL)
        ck_assert_ptr_null(wrong);
    else
        ck_assert(wrong != NULL && strstr(wrong, cases[_i].wrong) != NULL);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("verify_positions");
    tcase_add_loop_test(tcase, positions_ascend_in_the_lane_and_above_older_bounds, 0,
                        sizeof cases / sizeof *cases);
    return run_case(tcase);
}
