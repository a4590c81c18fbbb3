/* The router with a bucket's process on its own node, whose link comes and goes. */

#include "netd/routing/router.h"
#include "tests/unit/run.h"

static struct config config;
static struct log logger;
static struct router *router;
static struct buf outbox;
static unsigned flushes, ups, losts;
static uint64_t now_ms;

static struct buf *on_outbox(void *ctx, uint32_t bucket)
{
    ck_assert(ctx == NULL && bucket == 0);
    return &outbox;
}

static void on_flush(void *ctx, uint32_t bucket)
{
    ck_assert(ctx == NULL && bucket == 0);
    flushes++;
}

static void on_bucket_up(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
    ups++;
}

static void on_bucket_lost(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
    losts++;
}

static void setup(void)
{
    config_init(&config);
    config.bucket.count = config.partition.count = config.node.count = 1;
    config.replication.factor = 1;
    now_ms = 1000;
    router = router_new(&config, &logger, 7, 2,
                        &(struct router_callbacks){.outbox = on_outbox,
                                                   .flush = on_flush,
                                                   .on_bucket_up = on_bucket_up,
                                                   .on_bucket_lost = on_bucket_lost});
    router_flush(router, now_ms, 0);
}

static void teardown(void)
{
    router_free(router);
    buf_release(&outbox);
    config_release(&config);
}

static void on_done(struct call *call, const struct msg *reply)
{
    ck_assert_int_eq(reply->tag, TAG_append_reply);
    call->deadline_ms = 0; /* answered */
}

static void append(struct call *call)
{
    *call = (struct call){.done = on_done,
                          .deadline_ms = now_ms + 30000,
                          .bytes = 100,
                          .msg = {.tag = TAG_append_req, .u.append_req.count = 1}};
    router_submit(router, 0, call);
    router_flush(router, now_ms, 0);
}

/* The next append that has left; NULL: none. */
static const struct msg_append_req *next_sent(void)
{
    static struct msg msg;
    struct span left = buf_span(&outbox);
    if (left.len == 0)
        return NULL;
    ck_assert_int_eq(msg_unpack(&left, &msg), ERR_OK);
    ck_assert_int_eq(msg.tag, TAG_append_req);
    buf_consume(&outbox, outbox.len - left.len);
    return &msg.u.append_req;
}

static void answer(uint64_t id)
{
    router_on_local(
        router, 0,
        &(struct msg){.tag = TAG_append_reply, .u.append_reply = {.req_id = id, .count = 1}});
    router_flush(router, now_ms, 0);
}

static void set_up(bool up)
{
    router_local_state(router, 0, up);
    router_flush(router, now_ms, 0);
    ck_assert_int_eq(router_bucket_is_up(router, 0), up);
}

START_TEST(calls_outlive_the_process)
{
    struct call first, second;
    append(&first);
    ck_assert_ptr_null(next_sent());
    set_up(true);
    ck_assert_uint_eq(next_sent()->flags, 0);
    ck_assert(ups == 1 && losts == 0 && flushes > 0);
    append(&second);
    ck_assert_ptr_null(next_sent()); /* one frame at a time */
    set_up(false);
    ck_assert_uint_eq(losts, 1);
    set_up(true);
    const struct msg_append_req *sent = next_sent();
    ck_assert_uint_eq(sent->flags, APPEND_RETRY);
    answer(sent->req_id);
    ck_assert(first.deadline_ms == 0 && second.deadline_ms != 0);
    sent = next_sent();
    ck_assert_uint_eq(sent->flags, 0);
    answer(sent->req_id);
    ck_assert_uint_eq(second.deadline_ms, 0);
}
END_TEST

static struct buf *on_any_outbox(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
    return &outbox;
}

static void on_any_flush(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
}

/* With 4 buckets on 2 processors: 4 appends leave in 4 frames, and of more only 2 frames, unless
 * the frames are large. */
START_TEST(only_many_appends_wait_for_a_processor)
{
    static const unsigned counts[] = {4, 8, 200, 400}, frames[] = {4, 2, 2, 4};
    static struct call calls[400];
    const unsigned count = counts[_i];
    router_free(router);
    config.bucket.count = config.partition.count = 4;
    router = router_new(&config, &logger, 7, 2,
                        &(struct router_callbacks){.outbox = on_any_outbox,
                                                   .flush = on_any_flush,
                                                   .on_bucket_up = on_bucket_up,
                                                   .on_bucket_lost = on_bucket_lost});
    for (uint32_t bucket = 0; bucket < 4; bucket++)
        router_local_state(router, bucket, true);
    for (unsigned i = 0; i < count; i++) {
        calls[i] = (struct call){.deadline_ms = now_ms + 30000, .msg.tag = TAG_append_req};
        router_submit(router, i % 4, &calls[i]);
    }
    router_flush(router, now_ms, 0);
    struct router_stats stats;
    router_get_stats(router, &stats);
    ck_assert_uint_eq(stats.frames, frames[_i]);
    for (unsigned i = 0; i < count; i++)
        router_cancel(router, &calls[i]);
}
END_TEST

#define LEARNER 1U
static uint64_t learners_req_id;
static enum err failure;

static bool on_send(void *ctx, uint32_t node, uint32_t bucket, struct span bytes)
{
    struct msg msg;
    ck_assert(ctx == NULL && node == LEARNER && bucket == 0);
    ck_assert_int_eq(msg_unpack(&bytes, &msg), ERR_OK);
    learners_req_id = msg.u.append_req.req_id;
    return true;
}

static void on_outcome(struct call *call, const struct msg *reply)
{
    failure = reply->tag == TAG_fail_reply ? (enum err)reply->u.fail_reply.error : ERR_OK;
    call->deadline_ms = 0;
}

static void pass(uint64_t ms)
{
    now_ms += ms;
    router_tick(router, now_ms);
    router_flush(router, now_ms, 0);
}

static void refuse_as_learner(void)
{
    struct buf reply = {0};
    msg_pack_fail_reply(
        &reply, &(struct msg_fail_reply){.req_id = learners_req_id, .error = ERR_NO_QUORUM});
    router_on_remote(router, LEARNER, 0, buf_span(&reply));
    buf_release(&reply);
    router_flush(router, now_ms, 0);
}

/* `cluster add` restarts the buckets of a single node, while other nodes join. Bit 0: the
 * supervisor gives the process up in the end. Bit 1: the other node can't be reached yet. */
START_TEST(an_append_waits_for_the_only_voter_while_it_restarts)
{
    const bool gives_up = (_i & 1) != 0, is_reached = (_i & 2) == 0;
    router_free(router);
    router = router_new(&config, &logger, 7, 2,
                        &(struct router_callbacks){.outbox = on_outbox,
                                                   .flush = on_flush,
                                                   .send = on_send,
                                                   .on_bucket_up = on_bucket_up,
                                                   .on_bucket_lost = on_bucket_lost});
    set_up(true);
    pass(5000);
    const struct router_nodes nodes = {
        .count = 2, .list = {{.node = 0, .alive = true}, {.node = LEARNER, .alive = is_reached}}};
    router_set_nodes(router, 0, &nodes);
    router_local_state(router, 0, false);
    struct call call = {.done = on_outcome,
                        .deadline_ms = now_ms + 30000,
                        .msg = {.tag = TAG_append_req, .u.append_req.count = 1}};
    router_submit(router, 0, &call);
    for (unsigned i = 0; i < 10; i++) {
        pass(500);
        if (is_reached)
            refuse_as_learner();
        ck_assert_uint_ne(call.deadline_ms, 0);
    }
    if (gives_up) {
        router_bucket_state(router, 0, BUCKET_DOWN);
        router_flush(router, now_ms, 0);
        ck_assert_int_eq(failure, is_reached ? ERR_NO_QUORUM : ERR_DOWN);
    } else {
        set_up(true);
        answer(next_sent()->req_id);
        ck_assert(call.deadline_ms == 0 && failure == ERR_OK);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_local");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, calls_outlive_the_process);
    tcase_add_loop_test(tcase, only_many_appends_wait_for_a_processor, 0, 4);
    tcase_add_loop_test(tcase, an_append_waits_for_the_only_voter_while_it_restarts, 0, 4);
    return run_case(tcase);
}
