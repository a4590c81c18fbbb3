/* Tests what the router, which sends a node's requests to a bucket (a Raft group), does with slow
 * replicas, and with more calls than they can take. It waits for a replica that shows signs of
 * life, and asks slow ones last. The *credit* (scans in flight) and the size of a *frame* (batch of
 * appends) follow the latency. Queued calls are shed with ERR_BUSY, sooner if clients give up, but
 * an append that may be stored always fails with ERR_TIMEOUT.
 *
 * The test plays the three remote replicas of one bucket. world_next_of takes the router's next
 * message, and world_pass lets ms pass. Calls expire after 30 s.
 *
 * A replica without a reply for 1.5 s counts as silent, and its calls go to another. A follower's
 * word that it hears the leader extends that for 2.5 s. Leaders are named by their node + 1. A
 * call's `demand` says whether its client has given up (NONE), or waits without a pipeline
 * (ALONE). */
#include "netd/routing/internal.h"
#include "tests/unit/netd/router_world.h"
#include "tests/unit/run.h"

enum { SCANS = 40, FIRST_CREDIT = 8, TICK_MS = 50 };

static struct test_call scans[SCANS];

static const struct sent *send_one(struct test_call *call, enum msg_tag tag)
{
    world_submit(call, tag, 0);
    world_flush();
    return world_next_of(tag);
}

static void send_scans(void)
{
    for (unsigned i = 0; i < SCANS; i++)
        world_submit(&scans[i], TAG_scan_order_req, 0);
    world_flush();
}

static unsigned count_in_flight(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < SCANS; i++)
        count += scans[i].call.in_flight;
    return count;
}

/* Replies with about this many bytes, which the router doesn't parse. */
static void answer_scan(const struct sent *scan, size_t bytes)
{
    static const uint8_t junk[SCAN_CHUNK_BYTES];
    struct buf events = {0};
    rec_pack_report_problem(&events, &(struct rec_report_problem){.text = span_of(junk, bytes)});
    world_answer(scan->node, &(struct msg){.tag = TAG_events_reply,
                                           .u.events_reply = {.req_id = scan->msg.u.get_req.req_id,
                                                              .events = buf_span(&events)}});
    buf_release(&events);
    world_flush();
}

/* Lets time pass in ticks, and calls `each` before every one. */
static void pass(uint64_t ms, void (*each)(uint32_t node), uint32_t node)
{
    for (uint64_t passed = 0; passed < ms; passed += TICK_MS) {
        if (each != NULL)
            each(node);
        world_pass(TICK_MS);
    }
}

static void confirm(uint32_t node)
{
    router_confirm_leader(world.router, 0, node + 1, 1);
}

static void trickle(uint32_t node)
{
    router_on_remote_part(world.router, node, 0);
}

START_TEST(an_append_stays_with_a_leader_while_its_followers_hear_it)
{
    struct test_call append;
    router_hint(world.router, 0, world.replicas[0] + 1, 1);
    send_one(&append, TAG_append_req);
    pass(20000, confirm, world.replicas[0]);
    ck_assert_ptr_null(world_next());
    pass(3000, NULL, 0);
    ck_assert_uint_ne(world_next_of(TAG_append_req)->node, world.replicas[0]);
}
END_TEST

START_TEST(a_read_stays_while_the_bytes_of_its_reply_arrive)
{
    struct test_call read;
    const uint32_t node = send_one(&read, TAG_sequence_req)->node;
    pass(20000, trickle, node);
    ck_assert_ptr_null(world_next());
    pass(2000, NULL, 0);
    ck_assert_uint_ne(world_next_of(TAG_sequence_req)->node, node);
}
END_TEST

START_TEST(a_slow_replica_is_asked_last)
{
    struct test_call first, second;
    const uint32_t slow = world.replicas[0];
    router_hint(world.router, 0, slow + 1, 1);
    router_set_slow(world.router, slow, 0, true);
    ck_assert_uint_ne(send_one(&first, TAG_sequence_req)->node, slow);
    router_node_state(world.router, world.replicas[1], false);
    router_node_state(world.router, world.replicas[2], false);
    ck_assert_uint_eq(send_one(&second, TAG_sequence_req)->node, slow);
}
END_TEST

/* Each reply within 200 ms adds a scan, and one after 400 ms takes its size off. One read is always
 * allowed. */
START_TEST(quick_replies_raise_the_credit_and_large_late_ones_lower_it)
{
    send_scans();
    ck_assert_uint_eq(count_in_flight(), FIRST_CREDIT);
    for (unsigned i = 0; i < 4; i++)
        answer_scan(world_next_of(TAG_scan_order_req), 100);
    const unsigned raised = count_in_flight();
    ck_assert_uint_eq(raised, FIRST_CREDIT + 4);
    world_pass(1000);
    for (unsigned i = 0; i < raised; i++)
        answer_scan(world_next_of(TAG_scan_order_req), SCAN_CHUNK_BYTES);
    ck_assert_uint_eq(count_in_flight(), 1);
}
END_TEST

/* A close_req asks the leader to promise that it stores nothing more up to a position in the global
 * order. */
START_TEST(a_promise_passes_the_reads_that_wait)
{
    struct test_call close;
    send_scans();
    world_submit(&close, TAG_close_req, 0);
    world_flush();
    ck_assert(close.call.in_flight && !scans[SCANS - 1].call.in_flight);
}
END_TEST

START_TEST(a_read_that_has_queued_for_half_its_time_is_refused)
{
    const struct test_call *last = &scans[SCANS - 1];
    send_scans();
    for (unsigned second = 1; second <= 15; second++) {
        ck_assert_uint_eq(last->done, 0);
        world_pass(999);
        answer_scan(world_next_of(TAG_scan_order_req), 100);
        world_pass(1);
        ck_assert_uint_eq(router_get_waits(world.router).reads_ms, 1000 * second);
    }
    ck_assert_uint_eq(last->reply.u.fail_reply.error, ERR_BUSY);
    ck_assert_str_eq(
        last->text,
        "bucket 0 is overloaded: too many reads are queued on this node" PER_BUCKET_ADVICE);
}
END_TEST

START_TEST(a_replica_that_answers_nothing_is_not_overloaded)
{
    send_scans();
    pass(30500, NULL, 0);
    ck_assert_uint_eq(scans[SCANS - 1].reply.u.fail_reply.error, ERR_DOWN);
}
END_TEST

static enum demand is_unwanted(struct call *)
{
    return DEMAND_NONE;
}

/* A queue is long when its oldest append has waited for a second. */
START_TEST(an_append_that_nobody_waits_for_is_dropped_only_from_a_long_queue)
{
    static struct test_call appends[4];
    world.config.network.bucket_inflight_bytes = 100; /* one in a frame */
    for (unsigned i = 0; i < 4; i++)
        world_submit(&appends[i], TAG_append_req, 0);
    appends[1].call.demand = appends[3].call.demand = is_unwanted;
    world_flush();
    world_pass(500);
    world_stored(world_next_of(TAG_append_req), 0);
    world_pass(1);
    ck_assert(appends[1].call.in_flight && appends[3].done == 0);
    world_pass(500);
    ck_assert(appends[1].done == 0 && appends[2].done == 0);
    ck_assert_str_eq(appends[3].text,
                     "bucket 0 is overloaded: too many appends are queued on this node; the limit "
                     "is per bucket, and `sierradb cluster buckets` adds buckets");
}
END_TEST

enum { APPENDS = 200, APPEND_BYTES = 1000 };
static struct test_call many[APPENDS];

/* world_submit has counted 100 bytes for each, which this corrects. */
static void submit_many(void)
{
    for (unsigned i = 0; i < APPENDS; i++) {
        world_submit(&many[i], TAG_append_req, 0);
        many[i].call.bytes = APPEND_BYTES;
        world.router->routes[0].queued_bytes += APPEND_BYTES - 100;
    }
    world_flush();
}

/* Answers the frame in flight after `ms`, and returns how many appends it had. */
static unsigned answer_frame_after(uint64_t ms)
{
    const unsigned count = world.router->routes[0].frame_pending;
    world_pass(ms);
    for (unsigned i = 0; i < count; i++)
        world_stored(world_next_of(TAG_append_req), i);
    world_flush();
    return count;
}

/* The first frame has 64 KiB. The next is sized to take 300 ms, and grows at most fourfold. */
START_TEST(frames_shrink_while_they_are_slow_and_grow_again)
{
    submit_many();
    ck_assert_uint_eq(answer_frame_after(1200), 65);
    ck_assert_uint_eq(answer_frame_after(300), 16);
    ck_assert_uint_eq(answer_frame_after(1), 16);
    ck_assert_uint_eq(answer_frame_after(1), 64);
}
END_TEST

/* The duration of a frame of the minimum size counts as a fixed cost. */
START_TEST(the_time_of_a_slow_disk_does_not_keep_frames_small)
{
    struct window window = {0};
    for (unsigned i = 0; i < 12; i++)
        window_on_frame(&window, window_bytes(&window), 2000);
    ck_assert_uint_gt(window_bytes(&window), 4U << 20);
}
END_TEST

static enum demand is_alone(struct call *)
{
    return DEMAND_ALONE;
}

START_TEST(where_writers_give_up_appends_are_refused_sooner_but_not_out_of_a_pipeline)
{
    submit_many();
    for (unsigned i = APPENDS - 100; i < APPENDS - 2; i++)
        many[i].call.demand = is_unwanted;
    many[APPENDS - 2].call.demand = is_alone;
    (void)answer_frame_after(1200);
    pass(600, NULL, 0);
    ck_assert_uint_eq(many[APPENDS - 2].reply.u.fail_reply.error, ERR_BUSY);
    ck_assert_uint_eq(many[APPENDS - 1].done, 0);
}
END_TEST

/* A replica that lags is asked last for 3 s. */
START_TEST(a_replica_that_keeps_a_read_in_vain_is_asked_last_for_a_while)
{
    static struct test_call reads[3];
    const struct sent *first = send_one(&reads[0], TAG_get_req);
    const uint32_t behind = first->node;
    world_pass(1000);
    world_answer(behind, &(struct msg){.tag = TAG_fail_reply,
                                       .u.fail_reply = {.req_id = first->msg.u.get_req.req_id,
                                                        .error = ERR_NOT_READY}});
    world_flush();
    answer_scan(world_next_of(TAG_get_req), 1);
    world_pass(1000);
    const struct sent *second = send_one(&reads[1], TAG_get_req);
    ck_assert_uint_ne(second->node, behind);
    answer_scan(second, 1);
    world_pass(3000);
    ck_assert_uint_eq(send_one(&reads[2], TAG_get_req)->node, behind);
}
END_TEST

static void lose_reply(const struct sent *sent)
{
    router_node_state(world.router, sent->node, false);
}

static void refuse(const struct sent *sent)
{
    world_refuse(sent, ERR_BUSY, 0, 0);
}

static void keep_in_flight(const struct sent *)
{
}

static const struct {
    void (*fates[2])(const struct sent *sent); /* the outcome of each attempt to send */
    enum err told;
} histories[] = {
    {{NULL}, ERR_BUSY},
    {{refuse}, ERR_BUSY},
    {{keep_in_flight}, ERR_TIMEOUT},
    {{lose_reply}, ERR_TIMEOUT},
    {{refuse, keep_in_flight}, ERR_TIMEOUT},
    {{lose_reply, refuse}, ERR_TIMEOUT},
};

START_TEST(whoever_fails_an_append_cannot_call_it_not_stored_while_a_copy_is_unanswered)
{
    struct test_call append;
    world_submit(&append, TAG_append_req, 0);
    for (unsigned copy = 0; copy < 2 && histories[_i].fates[copy] != NULL; copy++) {
        world_pass(TICK_MS);
        histories[_i].fates[copy](world_next_of(TAG_append_req));
    }
    route_fail(&world.router->routes[0], &append.call, ERR_BUSY, "overloaded");
    ck_failed(&append, histories[_i].told);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_overload");
    tcase_add_checked_fixture(tcase, world_setup, world_teardown);
    tcase_add_test(tcase, an_append_stays_with_a_leader_while_its_followers_hear_it);
    tcase_add_test(tcase, a_read_stays_while_the_bytes_of_its_reply_arrive);
    tcase_add_test(tcase, a_slow_replica_is_asked_last);
    tcase_add_test(tcase, quick_replies_raise_the_credit_and_large_late_ones_lower_it);
    tcase_add_test(tcase, a_promise_passes_the_reads_that_wait);
    tcase_add_test(tcase, a_read_that_has_queued_for_half_its_time_is_refused);
    tcase_add_test(tcase, a_replica_that_answers_nothing_is_not_overloaded);
    tcase_add_test(tcase, an_append_that_nobody_waits_for_is_dropped_only_from_a_long_queue);
    tcase_add_test(tcase, frames_shrink_while_they_are_slow_and_grow_again);
    tcase_add_test(tcase, the_time_of_a_slow_disk_does_not_keep_frames_small);
    tcase_add_test(tcase,
                   where_writers_give_up_appends_are_refused_sooner_but_not_out_of_a_pipeline);
    tcase_add_test(tcase, a_replica_that_keeps_a_read_in_vain_is_asked_last_for_a_while);
    tcase_add_loop_test(
        tcase, whoever_fails_an_append_cannot_call_it_not_stored_while_a_copy_is_unanswered, 0,
        sizeof histories / sizeof *histories);
    return run_case(tcase);
}
