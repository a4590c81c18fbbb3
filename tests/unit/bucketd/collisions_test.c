/* Tests that equal hashes don't stand for equal names, in the modules that once relied on them. The
 * program is linked with tests/collisions/name_hash.c, so nearly all hashes of names collide. The
 * hashes that are stored keep their bits, and the tests pick inputs that collide even so. */
#include <stdio.h>
#include <xxhash.h>

#include "bucketd/core/groups/rules.h"
#include "bucketd/core/holds/claim.h"
#include "bucketd/core/timers/table.h"
#include "common/name_set.h"
#include "tests/unit/run.h"

#define NAMES 100U

struct stream {
    uint16_t partition;
    const char *name;
};

/* With a table's seed of 0, the streams of each pair have the same 128-bit hash. */
static const struct stream twins[][2] = {
    {{24, "5-job-3"}, {20, "1-job-7"}},
    {{12, "invoice-80000001"}, {20, "invoice-00000001"}},
    {{12, "40001"}, {16, "00005"}},
};

static struct span name_of(unsigned number, char text[static 16])
{
    return span_of(text, number > 0 ? (size_t)snprintf(text, 16, "name-%u", number) : 0);
}

START_TEST(a_set_tells_names_with_one_hash_apart)
{
    struct name_set set = {0};
    uint64_t numbers[NAMES];
    char text[16];
    unsigned collisions = 0;
    for (unsigned i = 0; i < NAMES; i++) {
        ck_assert(!name_set_has(&set, name_of(i, text)));
        numbers[i] = name_set_add(&set, name_of(i, text));
        collisions += name_hash(0, name_of(i, text)) == 0;
        for (unsigned k = 0; k < i; k++)
            ck_assert_uint_ne(numbers[i], numbers[k]);
    }
    ck_assert_uint_gt(collisions, 1);
    for (unsigned i = 1; i <= NAMES + 1; i += 2)
        name_set_remove(&set, name_of(i, text));
    for (unsigned i = 0; i < NAMES; i += 2) {
        ck_assert(!name_set_has(&set, name_of(i + 1, text)));
        ck_assert_uint_eq(name_set_add(&set, name_of(i, text)), numbers[i]);
    }
    ck_assert_uint_eq(set.count, NAMES / 2);
    name_set_release(&set);
    ck_assert(set.count == 0 && !name_set_has(&set, name_of(0, text)));
}
END_TEST

START_TEST(claims_differ_in_all_that_they_lock_and_in_nothing_else)
{
    const struct span a = span_str("a"), b = span_str("b");
    const struct claim claims[] = {
        {CLAIM_KEY, .id = {{1}}},
        {CLAIM_KEY, .id = {{2}}},
        {CLAIM_STREAM, .name = a},
        {CLAIM_STREAM, .name = b},
        {CLAIM_STREAM, .name = a, .place = {1, 0}},
        {CLAIM_EVENT, .id = {{1}}},
        {CLAIM_PLACE, .name = a, .group = a},
        {CLAIM_PLACE, .name = a, .group = b},
        {CLAIM_PLACE, .name = a, .group = a, .place = {0, 1}},
        {CLAIM_PLACE, .name = b, .group = a},
        {CLAIM_PLACE, .name = a, .group = a, .place = {1, 0}},
    };
    for (size_t i = 0; i < sizeof claims / sizeof *claims; i++) {
        struct claim same = claims[i];
        same.key_index = 7;
        same.id.bytes[5] = same.kind == CLAIM_STREAM || same.kind == CLAIM_PLACE;
        same.place.number += same.kind != CLAIM_PLACE;
        ck_assert_int_eq(claim_compare(&claims[i], &same), 0);
        ck_assert_uint_eq(claim_hash(1, &claims[i]), claim_hash(1, &same));
        for (size_t k = 0; k < i; k++)
            ck_assert(claim_compare(&claims[k], &claims[i]) < 0 &&
                      claim_compare(&claims[i], &claims[k]) > 0);
    }
}
END_TEST

/* Returns the schedule as the snapshots of all releases have it. */
static struct stored_schedule schedule_of(const struct stream *stream, uint64_t due_ms)
{
    const XXH128_hash_t hash =
        XXH3_128bits_withSeed(stream->name, strlen(stream->name), stream->partition);
    return (struct stored_schedule){{hash.low64, hash.high64}, due_ms, 0, stream->partition};
}

/* Returns when the stream's schedule is due, or 0 if it has none. */
static uint64_t due_ms_of(const struct timer_table *table, const struct stream *stream)
{
    const struct schedule_timer *schedule =
        timer_table_schedule(table, stream->partition, span_str(stream->name));
    return schedule != NULL ? schedule->due_ms : 0;
}

START_TEST(streams_with_one_hash_keep_their_own_schedules)
{
    const struct stream *one = &twins[_i][0], *other = &twins[_i][1];
    const struct stored_schedule stored[] = {schedule_of(one, 1000), schedule_of(other, 2000)};
    ck_assert_mem_eq(stored[0].hash, stored[1].hash, sizeof stored->hash);
    struct timer_table table = {0};
    struct buf snapshot = {0}, saved = {0};
    BUF_PUSH(uint64_t, &snapshot, 2);
    buf_append(&snapshot, stored, sizeof stored);
    ck_assert(timer_table_load(&table, buf_span(&snapshot)));
    ck_assert(due_ms_of(&table, one) == 1000 && due_ms_of(&table, other) == 2000);

    timer_table_on_append(&table, 1, other->partition, span_str(other->name));
    ck_assert(due_ms_of(&table, one) == 1000 && due_ms_of(&table, other) == 0);
    timer_table_on_cut(&table, 1);
    timer_table_check_invariants(&table);
    timer_table_save(&table, &saved);
    ck_assert(span_equal(buf_span(&saved), buf_span(&snapshot)));
    timer_table_clear(&table);
    buf_release(&snapshot);
    buf_release(&saved);
}
END_TEST

/* The event in one of two partitions has the tag of the transaction's key, but not that key. */
START_TEST(an_equal_tag_in_another_partition_is_another_key)
{
    const struct uuid key = uuid_partition_key(span_str("order-1"));
    const struct group_place place = {(uint32_t)_i, 0};
    struct groups groups = {.bucket_count = 1, .partition_count = 2};
    struct changes changes = {0};
    struct buf places = {0};
    chains_begin(&groups, 0);
    changes_add(
        &changes,
        &(struct change){.kind = CHANGE_CREATE, .key = span_str("$all"), .name = span_str("g")});
    changes_add(&changes, &(struct change){.kind = CHANGE_NAME,
                                           .holding.holder = HOLDER_FIRST,
                                           .name = span_str("ann")});
    changes_add(&changes, &(struct change){.kind = CHANGE_ADD,
                                           .place = place,
                                           .tag = tag_of(&key),
                                           .holding = {.holder = HOLDER_FIRST, .deliveries = 1}});
    ck_assert(groups_apply(&groups, buf_span(&changes.bytes), 0));
    struct decision decision = {.groups = &groups, .group = groups_by_number(&groups, 0)};
    place_pack(&places, place);
    ck_assert_int_eq(rules_commit(&decision, buf_span(&places), &key),
                     place.partition == uuid_hash(&key) % 2U ? ERR_OK : ERR_CROSSSLOT);
    decision_release(&decision);
    groups_clear(&groups);
    buf_release(&changes.bytes);
    buf_release(&places);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("collisions");
    tcase_add_test(tcase, a_set_tells_names_with_one_hash_apart);
    tcase_add_test(tcase, claims_differ_in_all_that_they_lock_and_in_nothing_else);
    tcase_add_loop_test(tcase, streams_with_one_hash_keep_their_own_schedules, 0,
                        sizeof twins / sizeof *twins);
    tcase_add_loop_test(tcase, an_equal_tag_in_another_partition_is_another_key, 0, 2);
    return run_case(tcase);
}
