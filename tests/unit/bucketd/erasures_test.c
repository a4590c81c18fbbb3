/* Tests the sets of deleted events, and their bounds on memory. For each stream, a set has any
 * number of single versions, and at most one range, which widens to cover all that is added to it.
 * Members are labelled with a pass of compaction, so that the older ones can be dropped. `touched`
 * is such a set of streams with new deletions, which gives up when it grows too large.
 *
 * A member is named by its partition (1 here), stream and version. A range is {from, below}, and
 * erasures_drop_below shrinks only the range, not the single versions. */
#include "bucketd/core/deletion/deletions.h"
#include "tests/unit/run.h"

#define STREAM span_str("s")

/* `wanted` has an `x` for each version in the set. */
static void check_set(const struct erasures *set, const char *wanted)
{
    char found[16] = {0};
    for (size_t version = 0; version < strlen(wanted); version++) {
        found[version] = erasures_have(set, 1, STREAM, version) ? 'x' : '.';
        ck_assert(!erasures_have(set, 2, STREAM, version));
        ck_assert(!erasures_have(set, 1, span_str("t"), version));
    }
    ck_assert_str_eq(found, wanted);
    ck_assert(!erasures_have(set, 1, STREAM, UINT64_MAX));
}

START_TEST(a_range_grows_at_both_ends_and_shrinks_from_below)
{
    struct erasures set = {0};
    erasures_add(&set, 1, STREAM, 7);
    erasures_drop_below(&set, 1, STREAM, 9);
    erasures_add_range(&set, 1, STREAM, (struct erasure_range){3, 4});
    check_set(&set, "...x...x.");
    erasures_add_range(&set, 1, STREAM, (struct erasure_range){5, 6});
    erasures_add_range(&set, 1, STREAM, (struct erasure_range){1, 2});
    check_set(&set, ".xxxxx.x.");
    erasures_drop_below(&set, 1, STREAM, 3);
    erasures_drop_below(&set, 1, STREAM, 2);
    check_set(&set, "...xxx.x.");
    erasures_drop_below(&set, 1, STREAM, 9);
    check_set(&set, ".......x.");
    ck_assert_uint_eq(erasures_count(&set), 2);
    erasures_clear(&set);
}
END_TEST

START_TEST(a_pass_keeps_what_was_added_or_repeated_since_it_began)
{
    struct erasures set = {0}, copy = {0};
    struct erasure first;
    size_t at = 0;
    erasures_add(&set, 1, STREAM, 3);
    erasures_add(&set, 1, STREAM, 5);
    set.pass++;
    erasures_add(&set, 1, STREAM, 5);
    erasures_add_below(&set, 1, STREAM, 2);
    erasures_add_all(&copy, &set);
    erasures_drop_older(&set);
    check_set(&copy, "xx.x.x.");
    check_set(&set, "xx...x.");
    ck_assert(erasures_next(&set, &at, &first) && first.range.from == 5 && first.range.below == 6);
    erasures_clear(&set);
    erasures_clear(&copy);
}
END_TEST

START_TEST(too_many_touched_streams_are_forgotten_for_good)
{
    struct touched touched = {0};
    uint8_t name[STREAM_ID_LEN_MAX] = {0};
    uint32_t count = 0;
    for (; !touched.has_overflowed && count < 100000; count++) {
        store_u32(name, count);
        touched_add(&touched, 1, span_of(name, sizeof name), (struct erasure_range){0, 1});
    }
    ck_assert(touched.has_overflowed && count > 20000);
    touched_add(&touched, 1, STREAM, (struct erasure_range){0, 1});
    ck_assert_uint_eq(erasures_count(&touched.streams), 0);
}
END_TEST

/* The fullness is a percentage of erasures_max. It counts the waiting erasures, or their bytes in
 * units of a usual erasure if that gives more. */
START_TEST(a_long_name_takes_the_room_of_several_erasures)
{
    struct deletions deletions = {.erasures_max = 10};
    const uint8_t name[200] = {0};
    erasures_add(&deletions.waiting, 1, STREAM, 0);
    ck_assert_uint_eq(deletions_fullness(&deletions), 10);
    erasures_add(&deletions.waiting, 1, span_of(name, sizeof name), 0);
    ck_assert_uint_eq(deletions_fullness(&deletions), 40);
    deletions_release(&deletions);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("erasures");
    tcase_add_test(tcase, a_range_grows_at_both_ends_and_shrinks_from_below);
    tcase_add_test(tcase, a_pass_keeps_what_was_added_or_repeated_since_it_began);
    tcase_add_test(tcase, too_many_touched_streams_are_forgotten_for_good);
    tcase_add_test(tcase, a_long_name_takes_the_room_of_several_erasures);
    return run_case(tcase);
}
