/* Tests how far back a bucket searches for an append's event ids, to recognise a retry. If netd
 * drew the ids, the request names a position (`drawn_after`) that was committed before its first
 * copy was sent, and only later segments are searched. Ids that a client gave are searched for in
 * the whole log. Each test starts with 60 events in at least 15 segments.
 *
 * A bucket is one log, in files called segments, and netd is the process that sends it appends. A
 * position is an event's place in the global order. Each segment begins with a checkpoint, whose
 * `reached` is the last position before it; the search finds its first segment by that.
 * APPEND_RETRY marks a resent request, and APPEND_LOOKS_UP one that only asks whether it is
 * stored. */
#include <stdio.h>

#include "bucketd/core/log/format.h"
#include "common/position.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define NOW_MS 1800000000000ULL
#define NOW    (NOW_MS * POSITIONS_PER_MS)
#define EVENTS 60U

static struct bucket_run *run;
/* The index files that were opened before the last reply. Background jobs open more after it. */
static uint64_t opens_until_reply;

/* Appends event n, which proposes the position NOW + n, and returns whether it was stored
 * already. */
static bool is_duplicate(uint32_t n, uint64_t flags, uint64_t drawn_after)
{
    static const uint8_t payload[1000];
    const struct uuid key = bucket_run_key(0);
    uint8_t random[16] = {0};
    struct buf events = {0};
    store_u32(random + 12, n);
    rec_pack_new_event(
        &events, &(struct rec_new_event){.event_id = uuid_event_id(NOW_MS, uuid_hash(&key), random),
                                         .stream = span_str("s"),
                                         .payload = span_of(payload, sizeof payload)});
    run->out.len = 0;
    bucket_on_message(run->bucket, 1,
                      &(struct msg){.tag = TAG_append_req,
                                    .u.append_req = {.flags = flags,
                                                     .partition_key = key,
                                                     .count = 1,
                                                     .events = buf_span(&events),
                                                     .proposal = NOW + n,
                                                     .drawn_after = drawn_after}});
    while (run->out.len == 0) {
        bucket_turn(run->bucket);
        mem_disk_settle(run->mem);
    }
    opens_until_reply = run->index_opens;
    bucket_run_settle(run);
    buf_release(&events);
    struct span frame = buf_span(&run->out);
    struct msg reply = {0};
    while (reply.tag != TAG_append_reply)
        ck_assert_int_eq(msg_unpack(&frame, &reply), ERR_OK);
    return reply.u.append_reply.duplicate;
}

static void restart(void)
{
    bucket_run_close(run);
    bucket_run_open(run);
    bucket_run_settle(run);
    run->index_opens = 0;
}

static void setup(void)
{
    run = bucket_run_new();
    run->config.segment_bytes = 4096;
    run->config.compression = false;
    run->no_room_in = "segments/runs"; /* lookup tables would spare the indexes in any case */
    bucket_run_open(run);
    for (uint32_t n = 0; n < EVENTS; n++)
        ck_assert(!is_duplicate(n, 0, 0));
    ck_assert_uint_ge(bucket_run_segments(run), 15);
}

static void teardown(void)
{
    bucket_run_free(run);
}

/* Corrupts so many of the two copies of each older segment's checkpoint. If such a copy were
 * believed, it would say that no position was stored before its segment. */
static void corrupt_checkpoints(unsigned copies)
{
    for (uint64_t segment = 1; segment + 2 < bucket_run_segments(run); segment++) {
        char path[48];
        snprintf(path, sizeof path, "segments/%010lu/data.evts", segment);
        for (size_t copy = 1; copy <= copies; copy++)
            store_u64(mem_disk_bytes(run->mem, path)->ptr + (copy * FORMAT_BLOCK) +
                          offsetof(struct checkpoint, reached),
                      POSITION_OLD_END);
    }
}

/* Case 0 runs without a restart. The cases 1 to 3 restart, and corrupt none, one or both copies. */
START_TEST(a_copy_is_found_from_the_last_position_before_it)
{
    if (_i > 0) {
        restart();
        corrupt_checkpoints((unsigned)_i - 1);
    }
    for (uint32_t n = EVENTS; n-- > 0;)
        ck_assert(is_duplicate(n, APPEND_RETRY, NOW + n - 1));
}
END_TEST

START_TEST(only_later_segments_are_opened_even_after_a_restart)
{
    restart();
    ck_assert(!is_duplicate(EVENTS, APPEND_RETRY, NOW + EVENTS - 10));
    const uint64_t near = opens_until_reply;
    restart();
    ck_assert(!is_duplicate(EVENTS + 1, APPEND_RETRY, 0));
    ck_assert_uint_lt(2 * near, opens_until_reply);
}
END_TEST

START_TEST(given_ids_are_searched_for_everywhere)
{
    ck_assert(is_duplicate(0, APPEND_GIVEN_ID, NOW + EVENTS - 1));
    ck_assert(is_duplicate(0, APPEND_LOOKS_UP, NOW + EVENTS - 1));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("duplicates");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_loop_test(tcase, a_copy_is_found_from_the_last_position_before_it, 0, 4);
    tcase_add_test(tcase, only_later_segments_are_opened_even_after_a_restart);
    tcase_add_test(tcase, given_ids_are_searched_for_everywhere);
    return run_case(tcase);
}
