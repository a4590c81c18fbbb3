/* Tests the table of events' ages, and the encoding of its *record* in the log. The table has
 * *marks*, each of which says that the log up to a *point* was committed by a time. A process that
 * restarts goes on from the marks in the last record. */
#include "bucketd/core/timers/ages.h"

#include "bucketd/core/groups/changes.h"
#include "common/position.h"
#include "common/retention.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

/* A record of ages shares its encoding with the changes of consumer groups, such as CHANGE_HOLD. A
 * change leaves out its *holding* (who has the event) if the previous one had the same, and a
 * record between two must not spoil that. */
START_TEST(a_holding_behind_a_record_is_stated_again)
{
    const struct change hold = {.kind = CHANGE_HOLD, .holding = {HOLDER_FIRST, 7, 1, 0}};
    const struct recorded_age ages[] = {{1, 1}, {POSITION_MAX, UINT32_MAX}};
    struct buf list = {0};
    struct changes changes = {0};
    for (size_t i = 0; i < 2; i++)
        recorded_age_add(&list, ages[i]);
    changes_add(&changes, &hold);
    changes_add(&changes, &(struct change){.kind = CHANGE_AGES, .ages = buf_span(&list)});
    changes_add(&changes, &hold);
    struct change_reader reader = changes_read(buf_span(&changes.bytes));
    ck_assert(changes_next(&reader) && changes_next(&reader) && reader.change.kind == CHANGE_AGES);
    struct span rest = reader.change.ages;
    struct recorded_age age;
    for (size_t i = 0; i < 2; i++) {
        ck_assert(recorded_age_next(&rest, &age));
        ck_assert(age.point == ages[i].point && age.age_s == ages[i].age_s);
    }
    ck_assert(!recorded_age_next(&rest, &age));
    ck_assert(changes_next(&reader) && reader.change.kind == CHANGE_HOLD);
    ck_assert_mem_eq(&reader.change.holding, &hold.holding, sizeof hold.holding);
    ck_assert(!changes_next(&reader) && !reader.at.bad);
    buf_release(&changes.bytes);
    buf_release(&list);
}
END_TEST

#define POINTS 20000U

/* Bursts alternate with pauses, of up to 19 hours in the last case. The table joins marks and keeps
 * the later time, which may make an event younger by a 32nd of its age, or by 50 ms. `first_ms` is
 * the time of the earliest joined mark. */
START_TEST(the_table_stays_small_and_is_never_early_nor_much_late)
{
    struct prng prng = {.state = (uint64_t)_i};
    struct age_table table = {0};
    uint64_t *times = calloc(POINTS, sizeof *times), now_ms = AGE_CLOCK_OFFSET_MS;
    for (uint64_t point = 1; point < POINTS; point++) {
        now_ms += prng_below(&prng, UINT64_C(1) << prng_below(&prng, 7 + (10 * (unsigned)_i)));
        age_table_extend(&table, point, times[point] = now_ms);
    }
    age_table_check_invariants(&table);
    ck_assert_uint_le(BUF_COUNT(struct age_mark, &table.marks), 1500);
    for (uint64_t point = 1; point < POINTS; point++) {
        const uint64_t known_ms = age_table_find(&table, point)->time_ms;
        ck_assert(known_ms >= times[point] &&
                  known_ms <= times[point] + max_u64((now_ms - times[point]) / 32, 50) &&
                  age_table_find(&table, point)->first_ms <= times[point] &&
                  age_table_point_at(&table, known_ms) >= point &&
                  age_table_point_at(&table, known_ms - 1) < point);
    }
    ck_assert_ptr_null(age_table_find(&table, POINTS));
    age_table_release(&table);
    free(times);
}
END_TEST

static void read_record(struct age_table *table, const struct buf *record)
{
    for (size_t i = 0; i < BUF_COUNT(struct age_mark, record); i++) {
        const struct age_mark *mark = &BUF_ITEMS(struct age_mark, record)[i];
        (void)age_table_merge(table, mark->point, mark->time_ms);
    }
    age_table_check_invariants(table);
}

/* One to three replicas see the same commits, and take turns at leading. In each round one of them
 * restarts, about hourly, daily or weekly, and keeps only the points and times of a record. The
 * error after hundreds of restarts must be that of a table that was never copied. */
START_TEST(the_error_of_an_age_does_not_grow_with_restarts)
{
    enum { RESTARTS = 400, COMMITS_MAX = 8 };
    static const uint64_t periods_ms[] = {3600000, RETENTION_DAY_MS, 7 * RETENTION_DAY_MS};
    struct prng prng = {.state = (uint64_t)_i};
    const unsigned replicas = 1 + ((unsigned)_i / 3 % 3);
    struct age_table tables[3] = {0};
    struct buf record = {0};
    uint64_t times[(RESTARTS * COMMITS_MAX) + 1], end = 0, now_ms = AGE_CLOCK_OFFSET_MS;
    for (unsigned round = 0; round < RESTARTS; round++) {
        for (uint64_t left = 1 + prng_below(&prng, COMMITS_MAX); left > 0; left--) {
            now_ms += prng_below(&prng, periods_ms[_i % 3] >> prng_below(&prng, 12));
            times[++end] = now_ms;
            for (unsigned i = 0; i < replicas; i++)
                age_table_extend(&tables[i], end, now_ms);
        }
        age_table_copy(&tables[prng_below(&prng, replicas)], now_ms, 1000, &record);
        ck_assert_uint_le(BUF_COUNT(struct age_mark, &record), 600);
        struct age_table *restarted = &tables[prng_below(&prng, replicas)];
        age_table_release(restarted);
        age_table_extend(restarted, end, now_ms);
        for (unsigned i = 0; i < replicas; i++)
            read_record(&tables[i], &record);
        for (uint64_t point = 1 + (round % 16); point <= end; point += 16) {
            const uint64_t known_ms = age_table_find(restarted, point)->time_ms;
            if (known_ms < times[point] ||
                known_ms > times[point] + max_u64((now_ms - times[point]) / 32, 1000))
                ck_abort_msg("restart %u: an age of %lu ms counts as %lu", round,
                             now_ms - times[point], now_ms - known_ms);
        }
    }
    for (unsigned i = 0; i < replicas; i++)
        age_table_release(&tables[i]);
    buf_release(&record);
}
END_TEST

/* age_table_merge returns whether the fact has made some events older. */
START_TEST(merged_facts_give_each_point_its_earliest_time)
{
    enum { FEW = 30 };
    struct prng prng = {.state = (uint64_t)_i};
    struct age_table table = {0};
    uint64_t earliest[FEW + 1] = {0};
    for (unsigned i = 0; i < 40; i++) {
        const uint64_t point = 1 + prng_below(&prng, FEW);
        const struct age_mark mark = {.point = point, .time_ms = point + prng_below(&prng, 10)};
        ck_assert(age_table_merge(&table, point, mark.time_ms) ==
                  (earliest[point] == 0 || mark.time_ms < earliest[point]));
        age_table_check_invariants(&table);
        for (uint64_t each = 1; each <= FEW; each++) {
            if (each <= point && (earliest[each] == 0 || mark.time_ms < earliest[each]))
                earliest[each] = mark.time_ms;
            const struct age_mark *found = age_table_find(&table, each);
            ck_assert((found != NULL ? found->time_ms : 0) == earliest[each]);
        }
    }
    age_table_release(&table);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("ages");
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, a_holding_behind_a_record_is_stated_again);
    tcase_add_loop_test(tcase, the_table_stays_small_and_is_never_early_nor_much_late, 0, 3);
    tcase_add_loop_test(tcase, the_error_of_an_age_does_not_grow_with_restarts, 0, 3);
    SLOW(tcase_add_loop_test(tcase, the_error_of_an_age_does_not_grow_with_restarts, 3, 90));
    tcase_add_loop_test(tcase, merged_facts_give_each_point_its_earliest_time, 0, 5);
    return run_case(tcase);
}
