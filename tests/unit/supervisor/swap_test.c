/* Tests a split in a real data directory: what meta.json, the node's file of state, keeps of its
 * plan, and the swap with a crash before each of its renames, mkdirs and syncs. A bucket is a shard
 * with its own log, and a generation identifies one set of them. The split turns two buckets
 * (*parents*) into four (*children*), which are *staged* in next/. The *switch* records the new
 * count and generation in meta.json. The *swap* then moves the parents to previous/, and the
 * children to buckets/; a start completes it after any crash. A *hello* from another node tells of
 * a switch without the whole plan.
 *
 * This program replaces rename, mkdir and fsync, to make them fail. start(count, settings) opens
 * the directory again, with that bucket.count configured. meta_had_log tells whether a bucket's log
 * has begun on this node, so that an empty directory would be a loss. Leftovers are the directories
 * of cancelled children or of replaced parents. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/swap.h"
#include "tests/unit/run.h"

#define NEXT  UINT64_C(0x1000000)
#define OTHER UINT64_C(0x2000000)
/* The full run also crashes the second attempt, before each of its first changes. */
#define SECOND_CRASHES 8U

enum staged { STAGED_NONE, STAGED_OWN, STAGED_OTHER, STAGED_KINDS };

/* AddressSanitizer calls mkdir for its log before it is ready to check any access. */
#define BEFORE_SANITIZER __attribute__((no_sanitize_address))

/* The children's nodes, as 16-bit numbers: 0 and 1, 1 and 2, 2 and 0, 0 and 1. */
static const uint8_t nodes[] = {0, 0, 1, 0, 1, 0, 2, 0, 2, 0, 0, 0, 0, 0, 1, 0};
static const char member[] = "node: {count: 3, index: 0}\nnetwork: {peers: ['127.0.0.1:1', "
                             "'127.0.0.1:2', '127.0.0.1:3']}\ncluster: {secret: "
                             "0123456789abcdef0123456789abcdef}";
static char root[64];
static struct config config;
static struct meta *meta;
static struct buf error;
/* The number of further changes of the directory that succeed. A failed one leaves the same state
 * as a crash. */
static unsigned changes_left = UINT32_MAX;

BEFORE_SANITIZER static bool may_change(void)
{
    errno = EIO;
    if (changes_left == 0)
        return false;
    changes_left--;
    return true;
}

int rename(const char *from, const char *to)
{
    return may_change() ? renameat(AT_FDCWD, from, AT_FDCWD, to) : -1;
}

BEFORE_SANITIZER int mkdir(const char *path, mode_t mode)
{
    return may_change() ? mkdirat(AT_FDCWD, path, mode) : -1;
}

int fsync(int)
{
    return may_change() ? 0 : -1;
}

static enum err start(unsigned bucket_count, const char *more)
{
    char text[512];
    if (meta != NULL)
        meta_close(meta);
    meta = NULL;
    config_release(&config);
    config_init(&config);
    (void)snprintf(text, sizeof text, "dir: %s\nbucket: {count: %u}\n%s\n", root, bucket_count,
                   more);
    ck_assert_int_eq(config_parse(&config, span_str(text), "test", &error), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
    const enum err err = meta_open_existing(&config, &meta, &error);
    if (err != ERR_NOTFOUND)
        return err;
    meta = meta_new(&config);
    return meta_save(meta, &error);
}

static void setup(void)
{
    (void)snprintf(root, sizeof root, "/tmp/sierradb-swap-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(root));
}

static void teardown(void)
{
    ck_assert_int_eq(datadir_remove(root, &error), ERR_OK);
    if (meta != NULL)
        meta_close(meta);
    meta = NULL;
    config_release(&config);
    buf_release(&error);
}

static struct msg_split_plan plan_of(enum split_phase phase, uint64_t next_generation)
{
    return (struct msg_split_plan){.number = 7,
                                   .phase = phase,
                                   .next_generation = next_generation,
                                   .parents = 2,
                                   .children = 4,
                                   .replicas = 2,
                                   .nodes = span_of(nodes, sizeof nodes),
                                   .child_bytes = 12345,
                                   .reason = span_str(phase == SPLIT_CANCELLED ? "no room" : "")};
}

static void make(const char *name)
{
    ck_assert_int_eq(datadir_make(layout_path(root, name).text, &error), ERR_OK);
}

static bool has(const char *name)
{
    return access(layout_path(root, name).text, F_OK) == 0;
}

static void stage(uint64_t next_generation)
{
    const struct msg_split_plan plan = plan_of(SPLIT_OPEN, next_generation);
    meta_set_plan(meta, &plan);
    meta_record_next(meta);
    meta_add_staged_log(meta, 3);
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    make("next/buckets/child");
}

static void switch_now(void)
{
    const struct msg_split_plan plan = plan_of(SPLIT_SWITCHED, NEXT);
    ck_assert_int_eq(meta_switch(meta, &plan, &error), ERR_OK);
}

START_TEST(a_plan_is_read_back_as_it_was_stored)
{
    struct buf packed = {0};
    const struct msg_split_plan plan = plan_of(SPLIT_CANCELLED, NEXT);
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert(!split_has_plan(&meta->split) && !split_has_leftovers(&meta->split));
    stage(NEXT);
    meta_set_plan(meta, &plan);
    msg_pack_split_plan(&packed, &plan);
    ck_assert(!span_equal(buf_span(&meta->saved_plan), buf_span(&packed)));
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert(span_equal(buf_span(&meta->saved_plan), buf_span(&packed)));
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert(span_equal(buf_span(&meta->saved_plan), buf_span(&packed)));
    ck_assert(split_has_leftovers(&meta->split));
    ck_assert(meta_had_staged_log(meta, 3) && !meta_had_staged_log(meta, 0));
    ck_assert(!meta_had_log(meta, 3));
    buf_release(&packed);
}
END_TEST

START_TEST(a_plan_is_void_in_another_generation)
{
    ck_assert_int_eq(start(2, member), ERR_OK);
    stage(NEXT);
    meta_set_generation(meta, OTHER);
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert(!split_has_plan(&meta->split));
    ck_assert_uint_eq(meta->saved_plan.len, 0);
}
END_TEST

START_TEST(a_damaged_plan_is_refused)
{
    static const char *const values[][2] = {{"phase", "\"done\""},
                                            {"children", "3"},
                                            {"nodes", "[[0,1],[1]]"},
                                            {"nodes", "[[0,0],[0,1],[0,1],[0,1]]"},
                                            {"generation", "\"second\""},
                                            {"nodes", "[[65536],[0],[0],[0]]"},
                                            {"number", "-1"},
                                            {"reason", "null"}};
    ck_assert_int_eq(start(2, member), ERR_OK);
    stage(NEXT);
    json_object_set_new(json_object_get(json_object_get(meta->json, "split"), "plan"),
                        values[_i][0], json_loads(values[_i][1], JSON_DECODE_ANY, NULL));
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_int_eq(start(2, member), ERR_CORRUPT);
}
END_TEST

START_TEST(only_a_store_that_has_switched_accepts_a_lower_count)
{
    ck_assert_int_eq(start(2, member), ERR_OK);
    stage(NEXT);
    ck_assert_int_eq(start(1, member), ERR_CONFIG);
    ck_assert_int_eq(start(4, member), ERR_CONFIG);
    ck_assert_int_eq(start(2, member), ERR_OK);
    switch_now();
    for (unsigned count = 1; count <= 4; count *= 2) {
        ck_assert_int_eq(start(count, member), ERR_OK);
        ck_assert_uint_eq(config.bucket.count, 4);
    }
    ck_assert_int_eq(start(8, member), ERR_CONFIG);
}
END_TEST

START_TEST(the_old_processes_cannot_undo_a_switch)
{
    ck_assert_int_eq(start(2, member), ERR_OK);
    stage(NEXT);
    ck_assert_uint_eq(swap_read_count(root), 2);
    switch_now();
    ck_assert_uint_eq(swap_read_count(root), 4);
    meta_add_log(meta, 1);
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert(meta->bucket_count == 4 && !meta_had_log(meta, 1));
}
END_TEST

/* The stored plan, number 7, stays only if it is for the same new generation. */
START_TEST(a_switch_from_a_hello_keeps_the_stored_plan)
{
    const struct msg_split_plan bare = {
        .phase = SPLIT_SWITCHED, .next_generation = NEXT, .parents = 2, .children = 4};
    ck_assert_int_eq(start(2, member), ERR_OK);
    stage(_i == 0 ? NEXT : OTHER);
    ck_assert_int_eq(meta_switch(meta, &bare, &error), ERR_OK);
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert_uint_eq(meta->split.plan.number, _i == 0 ? 7 : 0);
    ck_assert_uint_eq(meta->split.plan.phase, SPLIT_SWITCHED);
}
END_TEST

/* An empty node obeys any switch, so its own generation says nothing about the parents. */
START_TEST(a_switch_from_a_hello_alone_is_not_passed_on)
{
    const struct msg_split_plan bare = {.phase = SPLIT_SWITCHED,
                                        .generation =
                                            _i == 0 ? GENERATION_INITIAL : GENERATION_NONE,
                                        .next_generation = NEXT,
                                        .parents = 2,
                                        .children = 4};
    struct msg_split_plan full = plan_of(SPLIT_SWITCHED, NEXT);
    full.generation = OTHER;
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert_int_eq(meta_switch(meta, &bare, &error), ERR_OK);
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert_int_eq(swap_complete(meta, &error), ERR_OK);
    ck_assert(meta->generation == NEXT && meta->split.parent_generation == GENERATION_NONE);
    meta_set_plan(meta, &full);
    ck_assert_uint_eq(meta->split.parent_generation, OTHER);
}
END_TEST

START_TEST(any_reason_can_be_read_back)
{
    struct msg_split_plan plan = plan_of(SPLIT_CANCELLED, NEXT);
    plan.reason = span_of("cut\0 off \xc3", 10);
    ck_assert_int_eq(start(2, member), ERR_OK);
    meta_set_plan(meta, &plan);
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_int_eq(start(2, member), ERR_OK);
    ck_assert(span_equal(meta->split.plan.reason, span_str("cut? off ?")));
}
END_TEST

START_TEST(a_single_node_expects_every_child)
{
    ck_assert_int_eq(start(2, ""), ERR_OK);
    switch_now();
    ck_assert_int_eq(start(2, ""), ERR_OK);
    for (uint32_t child = 0; child < 4; child++)
        ck_assert(meta_had_log(meta, child));
}
END_TEST

/* Returns whether the switch and the swap were both completed within so many changes. */
static bool swap_until_crash(unsigned changes)
{
    const struct msg_split_plan plan = plan_of(SPLIT_SWITCHED, NEXT);
    changes_left = changes;
    const bool is_done = (meta->bucket_count == 4 || meta_switch(meta, &plan, &error) == ERR_OK) &&
                         start(2, member) == ERR_OK && swap_complete(meta, &error) == ERR_OK &&
                         meta_save(meta, &error) == ERR_OK;
    changes_left = UINT32_MAX;
    ck_assert_int_eq(start(2, member), ERR_OK);
    return is_done;
}

/* Asserts that a reader is refused, or finds exactly the buckets that meta.json describes. */
static void check_reader(bool has_parents, enum staged staged)
{
    if (swap_check_complete(meta, &error) == ERR_AGAIN)
        return;
    ck_assert_int_eq(has("buckets/parent"), has_parents && meta->bucket_count == 2);
    ck_assert_int_eq(has("buckets/child"), staged == STAGED_OWN && meta->bucket_count == 4);
}

/* Returns whether the first attempt got through. The parents' folder in previous/ is named after
 * the new generation, whose time is second 1 of 1970. */
static bool swap_with_two_crashes(bool has_parents, enum staged staged, unsigned first,
                                  unsigned second)
{
    teardown();
    setup();
    ck_assert_int_eq(start(2, member), ERR_OK);
    meta_add_log(meta, 0);
    make("previous/older");
    if (has_parents)
        make("buckets/parent");
    if (staged != STAGED_NONE)
        stage(staged == STAGED_OWN ? NEXT : OTHER);
    const bool is_done = swap_until_crash(first);
    check_reader(has_parents, staged);
    (void)swap_until_crash(second);
    check_reader(has_parents, staged);
    ck_assert(swap_until_crash(UINT32_MAX));
    ck_assert_int_eq(swap_check_complete(meta, &error), ERR_OK);
    check_reader(has_parents, staged);
    ck_assert(meta->generation == NEXT && meta->split.parent_generation == GENERATION_INITIAL);
    ck_assert(!meta->split.is_swapping && meta->split.has_previous);
    ck_assert_int_eq(has("previous/19700101-000001-000000/parent"), has_parents);
    ck_assert_int_eq(has("next/buckets/child"), staged == STAGED_OTHER);
    ck_assert_int_eq(meta_had_log(meta, 3), staged == STAGED_OWN);
    ck_assert(!meta_had_log(meta, 0));
    return is_done;
}

START_TEST(a_start_completes_the_swap_after_any_crash)
{
    const bool has_parents = _i % 2 == 0;
    const enum staged staged = (enum staged)(_i / 2);
    unsigned first = 0;
    while (!swap_with_two_crashes(has_parents, staged, first, UINT32_MAX)) {
        for (unsigned second = 0; second < SECOND_CRASHES && !test_is_quick(); second++)
            (void)swap_with_two_crashes(has_parents, staged, first, second);
        first++;
    }
    ck_assert_uint_ge(first, 10);
}
END_TEST

/* The node runs before meta.json says that the swap has ended, so the next start looks again. */
START_TEST(buckets_that_began_after_the_swap_are_not_retired)
{
    ck_assert_int_eq(start(2, member), ERR_OK);
    make("buckets/parent");
    switch_now();
    for (unsigned i = 0; i < 2; i++) {
        ck_assert_int_eq(start(2, member), ERR_OK);
        ck_assert(meta->split.is_swapping);
        ck_assert_int_eq(swap_complete(meta, &error), ERR_OK);
        ck_assert_int_eq(has("buckets/learner"), i > 0);
        make("buckets/learner");
    }
}
END_TEST

/* The second pass finds the parents gone, as a node does that has crashed before it could record
 * their removal. */
START_TEST(only_retired_parents_are_removed)
{
    const bool has_foreign = _i == 1;
    const struct layout_path previous = layout_path(root, SPLIT_DIR_PREVIOUS);
    const struct layout_path retired = layout_path(previous.text, generation_name(NEXT).text);
    const struct layout_path foreign = layout_path(previous.text, "buckets");
    ck_assert_int_eq(datadir_make(layout_path(retired.text, "00000").text, &error), ERR_OK);
    if (has_foreign)
        ck_assert_int_eq(datadir_make(foreign.text, &error), ERR_OK);
    for (unsigned pass = 0; pass < 2; pass++) {
        ck_assert_int_eq(swap_remove_parents(root, &error), ERR_OK);
        ck_assert_int_ne(access(retired.text, F_OK), 0);
        ck_assert((access(previous.text, F_OK) == 0) == has_foreign);
        ck_assert((access(foreign.text, F_OK) == 0) == has_foreign);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("swap");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_plan_is_read_back_as_it_was_stored);
    tcase_add_test(tcase, a_plan_is_void_in_another_generation);
    tcase_add_loop_test(tcase, a_damaged_plan_is_refused, 0, 8);
    tcase_add_test(tcase, only_a_store_that_has_switched_accepts_a_lower_count);
    tcase_add_test(tcase, the_old_processes_cannot_undo_a_switch);
    tcase_add_loop_test(tcase, a_switch_from_a_hello_keeps_the_stored_plan, 0, 2);
    tcase_add_loop_test(tcase, a_switch_from_a_hello_alone_is_not_passed_on, 0, 2);
    tcase_add_test(tcase, any_reason_can_be_read_back);
    tcase_add_test(tcase, a_single_node_expects_every_child);
    tcase_add_loop_test(tcase, a_start_completes_the_swap_after_any_crash, 0, 2 * STAGED_KINDS);
    tcase_add_test(tcase, buckets_that_began_after_the_swap_are_not_retired);
    tcase_add_loop_test(tcase, only_retired_parents_are_removed, 0, 2);
    return run_case(tcase);
}
