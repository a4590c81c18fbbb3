/* Waiting for the next event: nothing is missed between looking and waiting, and nothing else
 * wakes. */
#include "netd/subscriptions/wait.h"

#include "netd/subscriptions/tail.h"
#include "tests/unit/run.h"

#define PARTITION 3u

static struct hubs *hubs;
static struct call *asked; /* the hub's follow_req */
static unsigned woken, unfollowed;

static void commit_named(uint64_t sequence, const char *stream, const char *name);

static void submit(void *ctx, uint32_t partition, struct call *call)
{
    (void)ctx;
    ck_assert_uint_eq(partition, PARTITION);
    ck_assert_int_eq(call->msg.tag, TAG_follow_req);
    asked = call;
}

static void cancel(void *ctx, struct call *call)
{
    (void)ctx;
    ck_assert_ptr_eq(call, asked);
    asked = NULL;
}

static void unfollow(void *ctx, uint32_t partition)
{
    (void)ctx, (void)partition;
    unfollowed++;
}

static void wake(void *ctx)
{
    (void)ctx;
    woken++;
}

static void setup(void)
{
    asked = NULL;
    woken = unfollowed = 0;
    hubs =
        hubs_new(8, &(struct tail_ops){.submit = submit, .cancel = cancel, .unfollow = unfollow});
}

static void teardown(void)
{
    hubs_free(hubs);
}

/* The bucket answers: live from this sequence on. */
static void follow_from(uint64_t watermark)
{
    struct msg reply = {.tag = TAG_follow_reply, .u.follow_reply.watermark = watermark};
    ck_assert_ptr_nonnull(asked);
    asked->done(asked, &reply);
    asked = NULL;
}

static void commit(uint64_t sequence, const char *stream)
{
    commit_named(sequence, stream, "");
}

static void commit_named(uint64_t sequence, const char *stream, const char *name)
{
    struct buf events = {0};
    rec_pack_stored_event(
        &events, &(struct rec_stored_event){.partition = PARTITION,
                                            .sequence = sequence,
                                            .partition_key = uuid_partition_key(span_str(stream)),
                                            .stream = span_str(stream),
                                            .name = span_str(name)});
    hubs_on_tail(hubs, &(struct msg_tail){.partition = PARTITION,
                                          .first = sequence,
                                          .count = 1,
                                          .events = buf_span(&events)});
    buf_release(&events);
}

static struct wait *wait_for(const char *stream, uint64_t seen)
{
    struct wait_source source = {.partition = PARTITION,
                                 .stream = span_str(stream),
                                 .key = uuid_partition_key(span_str(stream)),
                                 .seen = seen};
    return wait_new(hubs, &source, 1, wake, NULL);
}

START_TEST(only_the_streams_own_event_wakes)
{
    struct wait *wait = wait_for("a", 10);
    ck_assert(wait_begin(wait));
    follow_from(10);
    commit(10, "b");
    ck_assert_uint_eq(woken, 0);
    commit(11, "a");
    ck_assert_uint_eq(woken, 1);
    ck_assert_uint_eq(wait_need(wait, 0), 12);
    commit(12, "a"); /* it knows already */
    ck_assert_uint_eq(woken, 1);
    wait_free(wait);
    ck_assert_uint_eq(unfollowed, 1);
}
END_TEST

START_TEST(an_event_between_looking_and_following_wakes)
{
    struct wait *wait = wait_for("a", 10);
    ck_assert(wait_begin(wait));
    follow_from(11); /* 10 was committed meanwhile, of whichever stream */
    ck_assert_uint_eq(woken, 1);
    wait_saw(wait, 0, 11); /* it was another one's */
    ck_assert(wait_begin(wait));
    commit(11, "a");
    ck_assert_uint_eq(woken, 2);
    wait_free(wait);
}
END_TEST

START_TEST(who_comes_later_is_told_at_once)
{
    struct wait *first = wait_for("a", 5);
    ck_assert(wait_begin(first));
    follow_from(5);
    commit(5, "b");
    struct wait *late = wait_for("b", 5);
    ck_assert(!wait_begin(late)); /* looks again */
    wait_saw(late, 0, 6);
    ck_assert(wait_begin(late));
    ck_assert_uint_eq(woken, 0);
    wait_free(first);
    wait_free(late);
}
END_TEST

START_TEST(only_what_passes_a_filter_wakes)
{
    struct buf words = {0};
    struct filter *filter;
    rec_pack_filter_word(&words, &(struct rec_filter_word){.text = span_str("cart-*")});
    rec_pack_filter_word(&words,
                         &(struct rec_filter_word){.is_name = true, .text = span_str("Paid")});
    ck_assert_int_eq(filter_new(buf_span(&words), &filter), ERR_OK);
    buf_release(&words);
    struct wait_source source = {.partition = PARTITION, .seen = 5, .filter = filter};
    struct wait *wait = wait_new(hubs, &source, 1, wake, NULL);
    ck_assert(wait_begin(wait));
    follow_from(5);
    commit_named(5, "cart-1", "Sent");
    commit_named(6, "order-1", "Paid");
    ck_assert_uint_eq(woken, 0);
    ck_assert_uint_eq(wait_seen(wait, 0), 7); /* the position moves on */
    commit_named(7, "cart-1", "Paid");
    ck_assert_uint_eq(woken, 1);
    ck_assert_uint_eq(wait_seen(wait, 0), 7);
    ck_assert_uint_eq(wait_need(wait, 0), 8);
    wait_free(wait);
    filter_free(filter);
}
END_TEST

START_TEST(a_lost_bucket_is_followed_again)
{
    struct wait *wait = wait_for("", 0); /* any event of the partition */
    ck_assert(wait_begin(wait));
    follow_from(0);
    hubs_on_bucket_lost(hubs, PARTITION % 4, 4);
    hubs_on_bucket_up(hubs, PARTITION % 4, 4);
    follow_from(0);
    ck_assert_uint_eq(woken, 0);
    hubs_on_bucket_lost(hubs, PARTITION % 4, 4);
    hubs_on_bucket_up(hubs, PARTITION % 4, 4);
    follow_from(1);
    ck_assert_uint_eq(woken, 1);
    wait_free(wait);
}
END_TEST

START_TEST(an_event_is_shown_only_to_whom_it_concerns)
{
    struct wait *waits[] = {wait_for("a", 5), wait_for("b", 5), wait_for("c", 5)};
    follow_from(5);
    commit(5, "b");
    ck_assert_uint_eq(BUF_COUNT(struct follower *, &hubs->concerned), 1);
    commit(6, "d");
    ck_assert_uint_eq(hubs->concerned.len, 0);
    ck_assert(wait_seen(waits[0], 0) == 7 && wait_seen(waits[1], 0) == 5);
    for (unsigned i = 0; i < 3; i++)
        wait_free(waits[i]);
}
END_TEST

START_TEST(events_that_are_missing_from_the_tail_wake)
{
    struct wait *wait = wait_for("a", 5);
    follow_from(5);
    ck_assert(wait_begin(wait));
    commit(5, "b");
    commit(7, "b");
    ck_assert(woken == 1 && wait_seen(wait, 0) == 6);
    wait_free(wait);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wait");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, only_the_streams_own_event_wakes);
    tcase_add_test(tcase, an_event_between_looking_and_following_wakes);
    tcase_add_test(tcase, who_comes_later_is_told_at_once);
    tcase_add_test(tcase, only_what_passes_a_filter_wakes);
    tcase_add_test(tcase, a_lost_bucket_is_followed_again);
    tcase_add_test(tcase, an_event_is_shown_only_to_whom_it_concerns);
    tcase_add_test(tcase, events_that_are_missing_from_the_tail_wake);
    return run_case(tcase);
}
