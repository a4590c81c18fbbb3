/* Tests that compaction also removes the copy of an event that lies in its *prepare*, the log entry
 * of a two-phase commit's first phase. A trimmed event leaves its prepare no later than the log,
 * without any erasure. An erasure empties all prepares that are settled, but no open one. hold()
 * prepares a transaction, WRITE(key, event, stream) is its event, and ask_settle commits or aborts
 * it.
 *
 * A trim moves a stream's first version, and an erasure demands that content leaves the disk within
 * `erase_within_ns`. A commit stores the event again, perhaps in a later segment (file of the log).
 * Nobody can find a trimmed event to erase it later, so its prepare must not outlive it.
 * ask_deletion erases a whole stream. */
#include <stdio.h>

#include "bucketd/core/bucket_internal.h"
#include "proto/deletion.h"
#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

#define SEGMENT_BYTES (64U << 10)

/* Counts a segment's events and prepared events that still have content, by their type "Tested". */
static unsigned count_content(struct bucket_run *run, unsigned segment)
{
    char path[48];
    unsigned count = 0;
    snprintf(path, sizeof path, "segments/%010u/data.evts", segment);
    const struct buf *bytes = mem_disk_bytes(run->mem, path);
    for (size_t at = 0; at + strlen("Tested") <= bytes->len; at++)
        count += memcmp(bytes->ptr + at, "Tested", strlen("Tested")) == 0;
    return count;
}

static void fill(struct bucket_run *run, const char *stream, unsigned segments)
{
    while (bucket_run_segments(run) < segments) {
        struct share share = WRITE(2, 2000 + run->appended++, stream);
        share.payload_len = 4000;
        CHECK_TAG(run, ask_append(run, share, PLAIN), append_reply);
    }
}

static void trim(struct bucket_run *run, uint32_t key, const char *stream)
{
    struct buf events = {0}, asks = {0};
    rec_pack_new_event(&events, &(struct rec_new_event){.event_id = event_of(500 + key),
                                                        .stream = span_str(DELETIONS_STREAM)});
    rec_pack_deletion_ask(&asks, &(struct rec_deletion_ask){.kind = DELETION_KEEP,
                                                            .partition_key = key_of(key),
                                                            .stream = span_str(stream)});
    const struct msg_append_req req = {.flags = APPEND_DELETES,
                                       .partition_key = deletions_key(0),
                                       .count = 1,
                                       .events = buf_span(&events),
                                       .deletes = buf_span(&asks)};
    CHECK_TAG(run, ask(run, (struct msg){.tag = TAG_append_req, .u.append_req = req}),
              append_reply);
    buf_release(&events);
    buf_release(&asks);
}

/* Segment 0 has a prepare that doesn't matter, and segment 1 the one that does. */
START_TEST(compaction_goes_back_for_the_prepare_and_no_further)
{
    const unsigned committed_in = 1 + (unsigned)_i;
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    run->config.erase_within_ns = 1000 * NS_PER_MS;
    run_restart(run);
    (void)hold(run, 1, SHARES(WRITE(3, 1, "early")));
    CHECK_TAG(run, ask_settle(run, 1, true), settle_reply);
    fill(run, "kept", 2);
    (void)hold(run, 2, SHARES(WRITE(1, 2, "person")));
    fill(run, "kept", committed_in + 1);
    CHECK_TAG(run, ask_settle(run, 2, true), settle_reply);
    fill(run, "trimmed", committed_in + 2);
    const unsigned in_first = count_content(run, 0), in_second = count_content(run, 1);
    trim(run, 1, "person");
    trim(run, 2, "trimmed");
    for (unsigned step = 0; step < 1000; step++)
        run_pass_ms(run, 2);
    /* The segment of the commit keeps only one event, the last of "kept", which began it. */
    ck_assert_uint_eq(count_content(run, committed_in), 1);
    ck_assert_uint_eq(count_content(run, 1), in_second - 1);
    ck_assert_uint_eq(count_content(run, 0), in_first);
    bucket_run_free(run);
}
END_TEST

static void erase_and_wait(struct bucket_run *run, const char *stream, uint32_t event)
{
    CHECK_TAG(run, ask_deletion(run, 2, stream, event), append_reply);
    for (unsigned step = 0; step < 500; step++)
        run_pass_ms(run, 2);
}

/* Case 0 has an intact segment, and case 1 one with a corrupt event. */
START_TEST(an_erasure_empties_a_prepare_only_when_it_is_known_to_be_settled)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    run->config.erase_within_ns = 1000 * NS_PER_MS;
    run_restart(run);
    (void)hold(run, 1, SHARES(WRITE(3, 1, "aborted")));
    CHECK_TAG(run, ask_settle(run, 1, false), settle_reply);
    (void)hold(run, 2, SHARES(WRITE(1, 2, "open")));
    fill(run, "kept", 2);
    fill(run, "erased", 3);
    mem_disk_bytes(run->mem, "segments/0000000000/data.evts")->ptr[SEGMENT_BYTES / 2] ^= _i == 1;
    const unsigned before = count_content(run, 0);
    /* `incomplete` says that corruption may hide open prepares, so none counts as settled. */
    run->bucket->holds.incomplete = true;
    erase_and_wait(run, "erased", 3);
    ck_assert_uint_eq(count_content(run, 0), before);
    ck_assert_uint_eq(run_stats(run).erasures_waiting, 1);
    run->bucket->holds.incomplete = false;
    erase_and_wait(run, "erased", 4);
    ck_assert_uint_eq(count_content(run, 0), before - 1);
    CHECK_TAG(run, ask_settle(run, 2, false), settle_reply);
    erase_and_wait(run, "erased", 5);
    ck_assert_uint_eq(count_content(run, 0), before - 2);
    ck_assert_uint_eq(run_stats(run).erasures_waiting, 0);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("trimmed_prepare");
    tcase_add_loop_test(tcase, compaction_goes_back_for_the_prepare_and_no_further, 1, 4);
    tcase_add_loop_test(tcase, an_erasure_empties_a_prepare_only_when_it_is_known_to_be_settled, 0,
                        2);
    return run_case(tcase);
}
