/* Tests guards, conditions and settlements that need old data, while the disk is cold or corrupt. A
 * check waits for the disk, and one that can't read fails: it never passes, and never stores a
 * transaction's events twice.
 *
 * The test plays netd, with small numbers for transactions, keys and event ids. WRITE(key, event,
 * stream) appends an event. hold() prepares a transaction: it logs the writes for each key (its
 * *parts*), and locks the keys (a *hold*). A *settlement* then stores or drops the parts.
 *
 * netd is the process that sends a bucket (one replicated log) its requests. Each ask_ function
 * returns a request id, whose reply the CHECK macros await; CHECK_SAYS also checks how the error's
 * text begins. A *guard* expects a stream's length, or that no other request has an event id. A
 * *condition* expects that no event matches a filter. The last argument of ask_settle is true for a
 * commit. ask_outcome(run, transaction, event) asks whether that commit event is stored. */
#include <stdio.h>

#include "proto/filter.h"
#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

#define SEGMENT_BYTES (64U << 10)

static struct bucket_run *run;
static struct buf list;

static void seal_segment(void)
{
    const uint64_t before = bucket_run_segments(run);
    while (bucket_run_segments(run) == before) {
        const struct share filler = {
            .key = 9, .event = 5000 + run->appended, .stream = "filler", .payload_len = 20000};
        CHECK_TAG(run, ask_append(run, filler, PLAIN), append_reply);
    }
}

/* Commits transaction 1 with event 1001 in the stream "old" of key 1, and seals its segment. */
static void setup(void)
{
    run = run_begin(SEGMENT_BYTES);
    run->no_room_in = "segments/runs"; /* lookup tables would stand in for the indexes */
    CHECK_TAG(run, ask_commit(run, 1, WRITE(1, 1001, "old")), append_reply);
    seal_segment();
    seal_segment();
}

static void teardown(void)
{
    bucket_run_free(run);
    buf_release(&list);
}

static void lose_segment(unsigned number)
{
    static const char *const files[] = {"index.eidx", "data.evts"};
    bucket_run_close(run);
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        char path[64];
        (void)snprintf(path, sizeof path, "segments/%010u/%s", number, files[i]);
        mem_disk_resize(run->mem, path, 0);
    }
    bucket_run_open(run);
    bucket_run_settle(run);
}

static void empty_caches(void)
{
    run_restart(run);
    run->mem->cold = true;
}

/* Sends a request for key 1. One without events only has its checks run. */
static uint64_t ask_of_key(struct msg_append_req req)
{
    req.partition_key = key_of(1);
    req.flags = req.count == 0 ? APPEND_LOOKS_UP | APPEND_CHECKS : 0;
    return ask(run, (struct msg){.tag = TAG_append_req, .u.append_req = req});
}

static uint64_t by_guard(void)
{
    rec_pack_guard(&list, &(struct rec_guard){.stream = span_str("old"), .kind = GUARD_EMPTY});
    return ask_of_key((struct msg_append_req){.guards = buf_span(&list)});
}

static uint64_t by_command(void)
{
    rec_pack_guard(&list, &(struct rec_guard){.kind = GUARD_COMMAND, .event_id = event_of(1001)});
    return ask_of_key((struct msg_append_req){.guards = buf_span(&list)});
}

static uint64_t by_condition(void)
{
    const struct uuid key = key_of(1);
    struct buf filter = {0};
    filter_pack_key(&filter, &key);
    rec_pack_condition(
        &list, &(struct rec_condition){.filter = buf_span(&filter), .label = 1, .was_read = true});
    buf_release(&filter);
    return ask_of_key((struct msg_append_req){.conditions = buf_span(&list)});
}

static uint64_t by_version(void)
{
    rec_pack_new_event(&list, &(struct rec_new_event){.event_id = event_of(2),
                                                      .stream = span_str("old"),
                                                      .expect = EXPECT_EMPTY});
    return ask_of_key((struct msg_append_req){.count = 1, .events = buf_span(&list)});
}

static uint64_t by_id(void)
{
    return ask_append(run, WRITE(1, 1001, "new"), PLAIN);
}

static uint64_t by_prepare(void)
{
    return ask_prepare(run, 2, SHARES(WRITE(1, 1001, "new")), PLAIN);
}

/* The old event makes each of these requests fail with `refusal`. `if_corrupt` begins the error's
 * text when that event can't be read. */
static const struct {
    uint64_t (*ask)(void);
    enum err refusal;
    const char *if_corrupt;
} refused[] = {
    {by_guard, ERR_CHANGED, "can't read the stream's version"},
    {by_command, ERR_EXISTS, "can't read"},
    {by_condition, ERR_CHANGED, "partition 0: can't check a condition"},
    {by_version, ERR_WRONGVER, "can't read the stream's version"},
    {by_id, ERR_EXISTS, "can't check whether the event ids are new"},
    {by_prepare, ERR_EXISTS, "can't check whether the event ids are new"},
};

START_TEST(a_check_waits_for_the_disk)
{
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        empty_caches();
        list.len = 0;
        CHECK_FAILS(run, refused[i].ask(), refused[i].refusal);
    }
    empty_caches();
    const uint64_t outcome = ask_outcome(run, 1, 1001);
    CHECK_TAG(run, outcome, outcome_reply);
    ck_assert(told(run, outcome).u.outcome_reply.committed);
}
END_TEST

START_TEST(a_check_that_cannot_read_never_passes)
{
    lose_segment(0);
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        list.len = 0;
        CHECK_SAYS(run, refused[i].ask(), ERR_READ, refused[i].if_corrupt);
    }
    CHECK_SAYS(run, ask_outcome(run, 1, 1001), ERR_READ,
               "bucket 0 can't decide whether a transaction is committed: stored data is corrupt");
}
END_TEST

/* Requests of one `origin` (a netd) are stored in the order of their `number`. So number 1 is
 * refused while the outcome of number 0 is unknown. */
START_TEST(a_retry_that_cannot_be_looked_up_is_in_doubt_and_is_not_overtaken)
{
    lose_segment(0);
    const struct msg_append_req retry = {.flags = APPEND_RETRY, .origin = 1},
                                next = {.origin = 1, .number = 1};
    CHECK_SAYS(run, ask_append(run, WRITE(1, 1001, "old"), retry), ERR_IO, "outcome unknown");
    CHECK_FAILS(run, ask_append(run, WRITE(2, 2, "new"), next), ERR_ORDER);
}
END_TEST

/* The queued append gets version 1 after an abort, and 2 after a commit. */
START_TEST(a_settlement_waits_for_the_disk)
{
    hold(run, 2, SHARES(WRITE(1, 2, "old")));
    empty_caches();
    const uint64_t behind = ask_append(run, WRITE(1, 3, "old"), PLAIN);
    CHECK_TAG(run, behind, waits);
    CHECK_TAG(run, ask_settle(run, 2, _i == 1), settle_reply);
    ck_assert_int_eq((int)appended(run, behind).version, 1 + _i);
}
END_TEST

START_TEST(a_part_whose_version_cannot_be_read_keeps_its_hold)
{
    hold(run, 2, SHARES(WRITE(1, 2, "old")));
    lose_segment(0);
    CHECK_SAYS(run, ask_settle(run, 2, true), ERR_READ,
               "bucket 0 can't commit transaction 07000000-0200-0000-0000-000000000000: stored "
               "data is corrupt");
    ck_assert_uint_eq(run_stats(run).holds, 1);
}
END_TEST

/* The failed commit has stored the first part, so an abort is refused later. The last prepare shows
 * that each part is stored once: WATCH(key, stream, n) expects a length of n. */
START_TEST(a_part_that_fits_no_segment_keeps_its_hold_until_they_are_larger)
{
    hold(run, 2,
         SHARES(WRITE(1, 2, "old"), {.key = 2, .event = 3, .stream = "b", .payload_len = 30000}));
    run->config.segment_bytes = SEGMENT_BYTES / 4;
    run_restart(run);
    CHECK_SAYS(run, ask_settle(run, 2, true), ERR_MAXSIZE,
               "bucket 0 can't commit transaction 07000000-0200-0000-0000-000000000000: a part is "
               "larger than a segment");
    run->config.segment_bytes = SEGMENT_BYTES;
    run_restart(run);
    seal_segment();
    empty_caches();
    CHECK_SAYS(
        run, ask_settle(run, 2, false), ERR_EXISTS,
        "bucket 0 can't abort transaction 07000000-0200-0000-0000-000000000000: it is committed");
    CHECK_TAG(run, ask_settle(run, 2, true), settle_reply);
    CHECK_TAG(run, ask_prepare(run, 3, SHARES(WATCH(1, "old", 2), WATCH(2, "b", 1)), PLAIN),
              prepare_reply);
}
END_TEST

START_TEST(a_part_that_a_lost_segment_may_have_is_not_stored_again)
{
    hold(run, 2, SHARES(WRITE(2, 2, "new")));
    seal_segment();
    const uint64_t lost = bucket_run_segments(run) - 1;
    seal_segment();
    lose_segment((unsigned)lost);
    CHECK_FAILS(run, ask_settle(run, 2, true), ERR_READ);
    ck_assert_uint_eq(run_stats(run).holds, 1);
}
END_TEST

/* The first settlement stores only the first part. That part is then corrupted, but its segment's
 * index still gives the stream's version. */
START_TEST(a_corrupt_part_after_a_lost_segment_is_not_stored_again)
{
    const struct uuid id = event_of(2);
    hold(run, 2,
         SHARES(WRITE(1, 2, "old"), {.key = 2, .event = 3, .stream = "b", .payload_len = 30000}));
    seal_segment();
    const uint64_t lost = bucket_run_segments(run) - 1;
    seal_segment();
    run->config.segment_bytes = SEGMENT_BYTES / 4;
    run_restart(run);
    CHECK_FAILS(run, ask_settle(run, 2, true), ERR_MAXSIZE);
    char path[64];
    (void)snprintf(path, sizeof path, "segments/%010u/data.evts",
                   (unsigned)bucket_run_segments(run) - 1);
    run->config.segment_bytes = SEGMENT_BYTES;
    run_restart(run);
    seal_segment();
    const struct buf *file = mem_disk_bytes(run->mem, path);
    uint8_t *at = memmem(file->ptr, file->len, id.bytes, sizeof id.bytes);
    ck_assert_ptr_nonnull(at);
    *at ^= 1;
    lose_segment((unsigned)lost);
    CHECK_FAILS(run, ask_outcome(run, 3, 1003), ERR_READ); /* this search discovers the loss */

    const uint64_t before = run_stats(run).commit_idx;
    CHECK_FAILS(run, ask_settle(run, 2, true), ERR_READ);
    ck_assert_uint_eq(run_stats(run).commit_idx, before);
    ck_assert_uint_eq(run_stats(run).holds, 1);
}
END_TEST

START_TEST(a_log_that_is_corrupt_near_its_end_decides_nothing)
{
    const struct uuid id = event_of(3);
    hold(run, 2, SHARES(WRITE(1, 2, "old")));
    for (uint32_t event = 3; event < 6; event++)
        CHECK_TAG(run, ask_append(run, WRITE(2, event, "new"), PLAIN), append_reply);
    const struct buf *file = mem_disk_bytes(run->mem, "segments/0000000002/data.evts");
    uint8_t *at = memmem(file->ptr, file->len, id.bytes, sizeof id.bytes);
    ck_assert_ptr_nonnull(at);
    *at ^= 1;
    run_restart(run);
    CHECK_FAILS(run, ask_settle(run, 2, false), ERR_READONLY);
    CHECK_FAILS(run, ask_outcome(run, 3, 1003), ERR_READ);
}
END_TEST

/* The file `holds` is a sealed segment's snapshot of the open holds. */
START_TEST(a_hold_that_may_be_lost_is_not_reported_as_ended)
{
    hold(run, 2, SHARES(WRITE(2, 2, "new")));
    seal_segment();
    mem_disk_resize(run->mem, "segments/0000000002/holds", 0);
    lose_segment(2);
    CHECK_SAYS(run, ask_settle(run, 2, true), ERR_READ, "bucket 0 can't tell which keys are held");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("checks_fault");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, a_check_waits_for_the_disk);
    tcase_add_test(tcase, a_check_that_cannot_read_never_passes);
    tcase_add_test(tcase, a_retry_that_cannot_be_looked_up_is_in_doubt_and_is_not_overtaken);
    tcase_add_loop_test(tcase, a_settlement_waits_for_the_disk, 0, 2);
    tcase_add_test(tcase, a_part_whose_version_cannot_be_read_keeps_its_hold);
    tcase_add_test(tcase, a_part_that_fits_no_segment_keeps_its_hold_until_they_are_larger);
    tcase_add_test(tcase, a_part_that_a_lost_segment_may_have_is_not_stored_again);
    tcase_add_test(tcase, a_corrupt_part_after_a_lost_segment_is_not_stored_again);
    tcase_add_test(tcase, a_log_that_is_corrupt_near_its_end_decides_nothing);
    tcase_add_test(tcase, a_hold_that_may_be_lost_is_not_reported_as_ended);
    return run_case(tcase);
}
