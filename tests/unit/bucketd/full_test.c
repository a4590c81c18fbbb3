/* Tests a bucket on a disk that has no space even to overwrite existing bytes, as on a
 * copy-on-write file system. The append that meets the full disk gets no reply until there is
 * space, and later ones are refused with ERR_FULL. Reads go on, also after a restart, and appends
 * resume when there is space.
 *
 * `no_room` makes each write store half of its bytes, and fail. bucket_run_append asserts that an
 * event of so many bytes is stored, and bucket_run_scan counts a stream's events. The tag 0 means
 * no reply, and `fatal` that the bucket has asked its process to exit. */
#include <stdlib.h>

#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

static struct msg sent(struct bucket_run *run, const char *stream)
{
    run->out.len = 0;
    bucket_run_send(run, 0, stream, 100);
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    struct msg msg = {0};
    if (frame.len > 0)
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
    return msg;
}

static void check_refusal(struct bucket_run *run)
{
    struct msg msg = sent(run, "refused");
    ck_assert_int_eq(msg.tag, TAG_fail_reply);
    ck_assert_uint_eq(msg.u.fail_reply.error, ERR_FULL);
}

/* Frees the disk, and runs the bucket until it sends a reply or asks to exit. */
static void wait_for_room(struct bucket_run *run)
{
    run->no_room = false;
    run->out.len = 0;
    for (unsigned turn = 0; run->out.len == 0 && !run->mem->fatal; turn++) {
        ck_assert_uint_lt(turn, 1000);
        run->now_ns += 1000000;
        bucket_run_settle(run);
    }
}

START_TEST(a_write_without_room_is_done_later)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    bucket_run_append(run, 0, "a", 100);
    for (uint64_t time = 1; time <= 40; time++) { /* enough appends for several segments */
        run->no_room = true;
        ck_assert_int_eq(sent(run, "a").tag, 0); /* no reply, as it may be stored */
        check_refusal(run);
        check_refusal(run);
        ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 0, false, 1000).count, time);
        wait_for_room(run);
        ck_assert(!run->mem->fatal);
        ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 0, false, 1000).count, time + 1);
        bucket_run_append(run, 0, "b", 900);
    }
    ck_assert_uint_gt(bucket_run_segments(run), 2);
    bucket_run_close(run);
    bucket_run_open(run);
    ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 0, false, 1000).count, 41);
    bucket_run_free(run);
}
END_TEST

/* The process may have ended with a partly written batch. */
START_TEST(a_start_without_room_can_read)
{
    for (int torn = 0; torn < 2; torn++) {
        struct bucket_run *run = bucket_run_new();
        bucket_run_open(run);
        for (unsigned i = 0; i < 10; i++)
            bucket_run_append(run, 0, "a", 100);
        run->no_room = true;
        if (torn)
            ck_assert_int_eq(sent(run, "a").tag, 0);
        for (unsigned start = 0; start < 3; start++) {
            bucket_run_close(run);
            bucket_run_open(run);
            ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 0, false, 1000).count, 10);
            check_refusal(run);
        }
        wait_for_room(run);
        ck_assert(run->mem->fatal);
        ck_assert_int_eq(run->mem->fatal_err, ERR_OK); /* the bucket exits in order to restart */
        bucket_run_close(run);
        run->mem->fatal = false;
        bucket_run_open(run);
        bucket_run_append(run, 0, "a", 100);
        ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 0, false, 1000).count, 11);
        bucket_run_free(run);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("full");
    tcase_add_test(tcase, a_write_without_room_is_done_later);
    tcase_add_test(tcase, a_start_without_room_can_read);
    return run_case(tcase);
}
