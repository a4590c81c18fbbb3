/* Tests the encoding of consumer groups with random data. A *change* is one step of a group's state
 * as the log stores it, and a snapshot is a list of changes. Changes are read as they were written;
 * any bytes make a state that can be saved and loaded again; and a snapshot file with any flipped
 * or missing byte is refused.
 *
 * The kinds from CHANGE_NEXT on name a partition, and those from CHANGE_ADD on concern one event,
 * by its *place*: partition and number. A *holding* says which consumer has the event, and a `tag`
 * is the hash of its ordering key. assert_same compares only the fields that a kind stores. Changes
 * of one kind to consecutive events are stored as one *run*. */
#include <stdio.h>

#include "bucketd/core/groups/file.h"
#include "bucketd/core/log/segment.h"
#include "common/limits.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/mem_disk.h"
#include "tests/unit/run.h"

#define CHANGES    300u
#define PARTITIONS 4u
#define SEGMENT    3u

static const struct groups no_groups = {.bucket_count = 1, .partition_count = PARTITIONS};

/* Returns a random change. It is often the previous one for the next event, so that runs form. */
static struct change draw(struct prng *prng, struct change before)
{
    static const char *const texts[] = {"$all", "$partition-1", "order-1", "", "a"};
    before.place.number++;
    if (before.kind >= CHANGE_ADD && prng_chance(prng, 600000))
        return before;
    return (struct change){
        .kind = (enum change_kind)prng_range(prng, CHANGE_CREATE, CHANGE_DONE),
        .group = (uint32_t)prng_below(prng, 2),
        .place = {(uint32_t)prng_below(prng, PARTITIONS),
                  prng_next(prng) >> prng_range(prng, 1, 63)},
        .holding = {(uint32_t)prng_below(prng, 4), (uint32_t)prng_below(prng, 2) * 0x81020304u,
                    prng_chance(prng, 100000) ? UINT64_MAX : prng_below(prng, 3), 0},
        .tag = (uint32_t)prng_below(prng, 3) * 0x7fffffffu,
        .key = span_str(texts[prng_below(prng, 5)]),
        .name = span_str(texts[prng_below(prng, 5)])};
}

static void assert_same(const struct change *read, const struct change *written)
{
    enum change_kind kind = written->kind;
    bool holds = kind == CHANGE_ADD || kind == CHANGE_HOLD;
    ck_assert(read->kind == kind && read->group == written->group);
    ck_assert(kind < CHANGE_NEXT || read->place.partition == written->place.partition);
    ck_assert(kind < CHANGE_NEXT || kind == CHANGE_CLEAR ||
              read->place.number == written->place.number);
    ck_assert((kind != CHANGE_ADD && kind != CHANGE_WAIT) || read->tag == written->tag);
    ck_assert(!holds || read->holding.deliveries == written->holding.deliveries);
    ck_assert((!holds && kind != CHANGE_CREATE) || read->holding.token == written->holding.token);
    ck_assert((!holds && kind != CHANGE_NAME && kind != CHANGE_FORGET) ||
              read->holding.holder == written->holding.holder);
    ck_assert(kind != CHANGE_CREATE || span_equal(read->key, written->key));
    ck_assert((kind != CHANGE_CREATE && kind != CHANGE_NAME) ||
              span_equal(read->name, written->name));
}

START_TEST(changes_are_read_as_written)
{
    struct prng prng = {.state = (uint64_t)_i};
    struct change written[CHANGES];
    struct changes changes = {0};
    for (unsigned i = 0; i < CHANGES; i++) {
        written[i] = draw(&prng, i > 0 ? written[i - 1] : (struct change){0});
        changes_add(&changes, &written[i]);
    }
    struct change_reader reader = changes_read(buf_span(&changes.bytes));
    for (unsigned i = 0; i < CHANGES; i++) {
        ck_assert(changes_next(&reader));
        assert_same(&reader.change, &written[i]);
    }
    ck_assert(!changes_next(&reader) && !reader.at.bad);
    buf_release(&changes.bytes);
}
END_TEST

START_TEST(a_run_of_events_takes_a_few_bytes)
{
    struct changes changes = {0};
    struct change change = {.kind = CHANGE_DONE, .place = {0, 1000000}};
    for (unsigned i = 0; i < 1000; i++, change.place.number++)
        changes_add(&changes, &change);
    ck_assert_uint_le(changes.bytes.len, 16);
    struct change_reader reader = changes_read(buf_span(&changes.bytes));
    for (uint64_t i = 0; i < 1000; i++)
        ck_assert(changes_next(&reader) && reader.change.place.number == 1000000 + i);
    ck_assert(!changes_next(&reader));
    buf_release(&changes.bytes);
}
END_TEST

/* Applies random changes, some with a flipped bit. Those that don't fit the state are ignored. */
static void make_groups(struct prng *prng, struct groups *groups)
{
    struct change change = {0};
    for (unsigned i = 0; i < CHANGES || groups->pending == 0; i++) {
        struct changes one = {0};
        change = draw(prng, change);
        if (change.kind != CHANGE_DESTROY || prng_chance(prng, 100000))
            changes_add(&one, &change);
        if (one.bytes.len > 0 && prng_chance(prng, 100000))
            one.bytes.ptr[prng_below(prng, one.bytes.len)] ^= (uint8_t)(1u << prng_below(prng, 8));
        (void)!groups_apply(groups, buf_span(&one.bytes), 0);
        buf_release(&one.bytes);
    }
}

static void assert_same_groups(const struct groups *a, const struct groups *b)
{
    struct changes of_a = {0}, of_b = {0};
    groups_save(a, &of_a);
    groups_save(b, &of_b);
    ck_assert(span_equal(buf_span(&of_a.bytes), buf_span(&of_b.bytes)));
    ck_assert(a->pending == b->pending && a->consumers == b->consumers && a->parts == b->parts);
    buf_release(&of_a.bytes);
    buf_release(&of_b.bytes);
}

START_TEST(any_state_is_made_again_from_its_changes)
{
    struct prng prng = {.state = (uint64_t)_i};
    struct groups groups = no_groups, copy = no_groups;
    struct changes saved = {0};
    make_groups(&prng, &groups);
    groups_save(&groups, &saved);
    ck_assert(groups_apply(&copy, buf_span(&saved.bytes), 0));
    assert_same_groups(&groups, &copy);
    buf_release(&saved.bytes);
    groups_clear(&groups);
    groups_clear(&copy);
}
END_TEST

/* A snapshot belongs to one segment of the log. Its `salt` identifies that segment and its bucket,
 * and `end` has the index and chain hash of the segment's last entry. */
START_TEST(a_file_with_any_fault_is_refused)
{
    struct prng prng = {.state = 1};
    struct mem_disk *mem = mem_disk_new();
    struct disk *disk = &mem->disk;
    struct format_salt salt = {.segment = SEGMENT}, foreign = {.segment = SEGMENT, .bucket = 1};
    struct groups groups = no_groups, copy = no_groups;
    struct wal_point end;
    struct buf bytes = {0};
    char dir[32], path[48];
    snprintf(path, sizeof path, "%s/" GROUPS_FILE, wal_segment_dir(SEGMENT, dir));
    ck_assert(disk->ops->mkdir(disk, "segments") == ERR_OK &&
              disk->ops->mkdir(disk, dir) == ERR_OK);
    ck_assert_int_eq(groups_file_read(disk, &salt, &copy, &(struct timer_table){0}, &end),
                     ERR_NOTFOUND);

    make_groups(&prng, &groups);
    groups_file_make(&groups, (struct span){0}, &salt, &(struct wal_point){.idx = 7, .chain = 8},
                     &bytes);
    ck_assert_int_eq(groups_file_write(disk, SEGMENT, buf_span(&bytes)), ERR_OK);
    ck_assert_int_eq(groups_file_read(disk, &salt, &copy, &(struct timer_table){0}, &end), ERR_OK);
    ck_assert(end.idx == 7 && end.chain == 8);
    assert_same_groups(&groups, &copy);
    groups_clear(&copy);

    ck_assert_int_eq(groups_file_read(disk, &foreign, &copy, &(struct timer_table){0}, &end),
                     ERR_CORRUPT);
    for (size_t len = bytes.len; len-- > 0;) {
        mem_disk_bytes(mem, path)->ptr[len] ^= 4;
        ck_assert_int_eq(groups_file_read(disk, &salt, &copy, &(struct timer_table){0}, &end),
                         ERR_CORRUPT);
        mem_disk_bytes(mem, path)->ptr[len] ^= 4;
    }
    for (size_t len = bytes.len; len-- > 0;) {
        mem_disk_resize(mem, path, len);
        ck_assert_int_eq(groups_file_read(disk, &salt, &copy, &(struct timer_table){0}, &end),
                         ERR_CORRUPT);
    }
    ck_assert_uint_eq(groups_count(&copy), 0);
    buf_release(&bytes);
    groups_clear(&groups);
    mem_disk_free(mem);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("changes");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, changes_are_read_as_written, 0, 20);
    tcase_add_test(tcase, a_run_of_events_takes_a_few_bytes);
    tcase_add_loop_test(tcase, any_state_is_made_again_from_its_changes, 0, 40);
    tcase_add_test(tcase, a_file_with_any_fault_is_refused);
    return run_case(tcase);
}
