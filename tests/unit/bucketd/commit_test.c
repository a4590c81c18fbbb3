/* Tests which links (connections from netd) get a bucket's committed events, and in which messages.
 * A link subscribes (`follow`) to one partition, or with FOLLOW_BUCKET to the whole bucket in the
 * order of positions. It then gets each event once and without a gap. A message ends once it has
 * SCAN_CHUNK_BYTES.
 *
 * A bucket is one replicated log with several partitions, and netd serves the clients. A
 * partition's events come in `tail` messages, by sequence number from the watermark of the
 * follow_reply on. The whole bucket's come in `order_tail` messages, each covering the positions in
 * the global order above `after` and up to `reached`. */
#include "common/limits.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define LINKS 5U

/* Link 1 sends the appends, and the links 2 to 4 subscribe. */
static struct bucket_run *run;
static struct buf outboxes[LINKS];
static uint64_t next_from[LINKS];

static struct buf *outbox(struct env *, uint32_t link)
{
    return link == 1 ? &run->out : &outboxes[link];
}

static void append(void)
{
    bucket_run_send(run, 0, "s", 1);
    bucket_run_settle(run);
}

static void begin(void)
{
    run = bucket_run_new();
    run->config.partition_count = 2;
    run->config.segment_bytes = 16 * SCAN_CHUNK_BYTES;
    run->env_ops.outbox = outbox;
    run->proposal = run->clock_ms * POSITIONS_PER_MS;
    bucket_run_open(run);
    append();
}

static void end(void)
{
    bucket_run_free(run);
    for (uint32_t link = 0; link < LINKS; link++)
        buf_release(&outboxes[link]);
}

static void follow(uint32_t link, uint64_t partition)
{
    bucket_on_message(run->bucket, link,
                      &(struct msg){.tag = TAG_follow_req, .u.follow_req.partition = partition});
    bucket_run_settle(run);
}

static void unfollow(uint32_t link, uint64_t partition)
{
    bucket_on_message(
        run->bucket, link,
        &(struct msg){.tag = TAG_unfollow_req, .u.unfollow_req.partition = partition});
}

/* Asserts the link's messages since the last call. `counts` has a digit for each, which is its
 * number of events. Each message must begin where the one before has ended. */
static void expect_messages(uint32_t link, const char *counts)
{
    for (struct span rest = buf_span(&outboxes[link]); rest.len > 0;) {
        struct rec_stored_event event = {0};
        struct msg msg;
        ck_assert_int_eq(msg_unpack(&rest, &msg), ERR_OK);
        if (msg.tag == TAG_follow_reply)
            next_from[link] = msg.u.follow_reply.watermark;
        if (msg.tag != TAG_tail && msg.tag != TAG_order_tail)
            continue;
        const bool is_ordered = msg.tag == TAG_order_tail;
        struct span events = is_ordered ? msg.u.order_tail.events : msg.u.tail.events;
        unsigned count = 0;
        while (rec_next_stored_event(&events, &event) == ERR_OK)
            count++;
        ck_assert_int_eq(count, *counts++ - '0');
        ck_assert_uint_eq(is_ordered ? msg.u.order_tail.after : msg.u.tail.first, next_from[link]);
        ck_assert(is_ordered ? msg.u.order_tail.reached == event.position
                             : msg.u.tail.count == count);
        next_from[link] = is_ordered ? event.position : event.sequence + 1;
    }
    ck_assert_str_eq(counts, "");
    outboxes[link].len = 0;
}

START_TEST(a_link_gets_each_event_once_until_it_unsubscribes_or_is_lost)
{
    const uint64_t subjects[] = {0, FOLLOW_BUCKET};
    begin();
    for (size_t i = 0; i < sizeof subjects / sizeof *subjects; i++) {
        for (uint32_t link = 2; link < LINKS; link++)
            follow(link, subjects[i]);
        /* A second subscription adds nothing, and ending one that the link doesn't have takes
         * nothing away, even for a partition that is 0 in its low 32 bits. */
        follow(2, subjects[i]);
        unfollow(2, 1);
        unfollow(2, 2);
        unfollow(2, UINT64_C(1) << 33);
        append();
        unfollow(3, subjects[i]);
        append();
        bucket_on_link_lost(run->bucket, 4);
        append();
        unfollow(2, subjects[i]);
        append();
        expect_messages(2, "111");
        expect_messages(3, "1");
        expect_messages(4, "11");
    }
    end();
}
END_TEST

START_TEST(a_large_commit_is_sent_in_several_messages)
{
    begin();
    follow(2, 0);
    follow(3, FOLLOW_BUCKET);
    for (int i = 0; i < 3; i++)
        bucket_run_send(run, 0, "s", SCAN_CHUNK_BYTES / 2);
    bucket_run_settle(run);
    expect_messages(2, "21");
    expect_messages(3, "21");
    end();
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("commit");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_link_gets_each_event_once_until_it_unsubscribes_or_is_lost);
    tcase_add_test(tcase, a_large_commit_is_sent_in_several_messages);
    return run_case(tcase);
}
