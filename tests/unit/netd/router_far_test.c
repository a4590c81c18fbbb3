/* Tests what the router, which sends a node's requests to the buckets (Raft groups), does with an
 * append whose conditions are too *far*. A condition holds if no event after a position, a number
 * in the global order, matches its query, and the leader replies ERR_FAR if that search exceeds its
 * budget. The router then runs the queries as ordinary reads, and sends the append again. Without a
 * match, a condition's `after` moves up to what was read, and `was_read` gives the leader a larger
 * budget for the rest. With a match, `after` moves to just below it, `match` is its sequence number
 * plus 1, and later conditions stay unread. Only the leader decides, even if the read has found a
 * match.
 *
 * The test plays the three remote replicas of one bucket. world_next_of takes the router's next
 * message, world_stored and world_refuse answer it, and world_pass lets ms pass. Calls expire after
 * 30 s.
 *
 * An append is a retry (APPEND_RETRY) once a copy's outcome is unknown. From then on, an error that
 * only says that this copy wasn't stored reaches the caller as ERR_TIMEOUT, "outcome unknown". */
#include "tests/unit/netd/router_world.h"
#include "tests/unit/run.h"

#define AFTER     (POSITION_FLOOR + 100)
#define WATERMARK 40U

static struct buf conditions;

static void setup(void)
{
    world_setup();
    for (unsigned i = 0; i < 3; i++)
        node_clock_hear(router_clock(world.router), world.replicas[i], WORLD_WALL_NS, 0);
    router_begin_positions(world.router);
}

static void teardown(void)
{
    world_teardown();
    buf_release(&conditions);
}

static const struct sent *next_of(enum msg_tag tag)
{
    world_flush();
    return world_next_of(tag);
}

/* world_submit builds and submits a plain append to partition 5, so it is cancelled and submitted
 * again with conditions. `drawn_after` is a position that the bucket had reached before the first
 * copy was sent, above which it looks for duplicates. */
static const struct sent *send_with_conditions(struct test_call *append, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        rec_pack_condition(
            &conditions, &(struct rec_condition){.after = AFTER + i, .filter = span_str("query")});
    world_submit(append, TAG_append_req, 5);
    router_cancel(world.router, &append->call);
    append->call.msg.u.append_req.conditions = buf_span(&conditions);
    append->call.msg.u.append_req.drawn_after = AFTER;
    router_submit(world.router, 0, &append->call);
    return next_of(TAG_append_req);
}

static void refuse_as_far(const struct sent *to)
{
    world_answer(to->node, &(struct msg){.tag = TAG_fail_reply,
                                         .u.fail_reply = {.req_id = to->msg.u.append_req.req_id,
                                                          .error = ERR_FAR,
                                                          .watermark = WATERMARK}});
}

static const struct sent *next_read(void)
{
    return next_of(TAG_scan_partition_req);
}

/* Asserts that the read goes on after this position, and answers it. The read must `need` the
 * refusal's watermark, the partition's length at the leader, so that a follower waits until it has
 * as much. */
static void answer_read(const struct sent *sent, uint64_t after, struct msg_events_reply reply)
{
    const struct msg_scan_partition_req *req = &sent->msg.u.scan_partition_req;
    ck_assert(req->partition == 5 && req->by_position == 1 && req->count == 1 && !req->reverse);
    ck_assert_uint_eq(req->need, WATERMARK);
    ck_assert_uint_eq(req->from, after + 1);
    ck_assert(span_equal(req->filter, span_str("query")));
    reply.req_id = req->req_id;
    world_answer(sent->node, &(struct msg){.tag = TAG_events_reply, .u.events_reply = reply});
}

static void ck_condition(struct span *list, struct rec_condition expected)
{
    struct rec_condition condition;
    ck_assert_int_eq(rec_next_condition(list, &condition), ERR_OK);
    ck_assert_uint_eq(condition.after, expected.after);
    ck_assert_int_eq(condition.was_read, expected.was_read);
    ck_assert_uint_eq(condition.match, expected.match);
}

/* Appends are numbered from 0 within an epoch, so the second copy is number 2, after the other
 * append. Its proposed position is new, too. */
START_TEST(it_is_sent_again_behind_what_was_read_and_others_go_on_meanwhile)
{
    struct test_call append, other;
    const struct sent *first = send_with_conditions(&append, 2);
    refuse_as_far(first);
    answer_read(next_read(), AFTER,
                (struct msg_events_reply){.more = true, .position = AFTER + 10});
    answer_read(next_read(), AFTER + 10, (struct msg_events_reply){.position = AFTER + 20});
    const struct sent *last_read = next_read();
    world_submit(&other, TAG_append_req, 5);
    const struct sent *between = next_of(TAG_append_req);
    world_stored(between, 0);
    ck_stored(&other);
    answer_read(last_read, AFTER + 1, (struct msg_events_reply){0});
    const struct sent *again = next_of(TAG_append_req);
    const struct msg_append_req *req = &again->msg.u.append_req;
    ck_assert(req->epoch == first->msg.u.append_req.epoch && req->number == 2 && req->flags == 0);
    ck_assert_uint_gt(req->proposal, between->msg.u.append_req.proposal);
    struct span list = req->conditions;
    ck_condition(&list, (struct rec_condition){.after = AFTER + 20, .was_read = true});
    ck_condition(&list, (struct rec_condition){.after = AFTER + 1, .was_read = true});
    ck_assert_uint_eq(append.done, 0);
    world_stored(again, 1);
    ck_stored(&append);
    ck_assert_ptr_eq(append.call.msg.u.append_req.conditions.ptr, conditions.ptr);
}
END_TEST

START_TEST(a_match_is_left_to_the_leader_who_may_find_it_erased)
{
    struct test_call append;
    struct buf match = {0};
    rec_pack_stored_event(&match, &(struct rec_stored_event){.sequence = 7, .position = AFTER + 9});
    refuse_as_far(send_with_conditions(&append, 2));
    answer_read(
        next_read(), AFTER,
        (struct msg_events_reply){.count = 1, .events = buf_span(&match), .position = AFTER + 9});
    const struct sent *again = next_of(TAG_append_req);
    struct span list = again->msg.u.append_req.conditions;
    ck_condition(&list, (struct rec_condition){.after = AFTER + 8, .match = 8});
    ck_condition(&list, (struct rec_condition){.after = AFTER + 1});
    refuse_as_far(again);
    answer_read(next_read(), AFTER + 8, (struct msg_events_reply){.position = AFTER + 20});
    answer_read(next_read(), AFTER + 1, (struct msg_events_reply){.position = AFTER + 20});
    again = next_of(TAG_append_req);
    list = again->msg.u.append_req.conditions;
    ck_condition(&list, (struct rec_condition){.after = AFTER + 20, .was_read = true});
    world_refuse(again, ERR_CHANGED, 0, 0);
    ck_failed(&append, ERR_CHANGED);
    buf_release(&match);
}
END_TEST

/* Sends an append whose first copy has an unknown outcome, and returns its second copy. The refusal
 * names another leader, by its node + 1, in term 2. */
static const struct sent *send_twice(struct test_call *append)
{
    const struct sent *lost = send_with_conditions(append, 1);
    world_refuse(lost, ERR_UNKNOWN, world_other(lost->node) + 1, 2);
    return next_of(TAG_append_req);
}

/* The bucket reports a higher position, but `drawn_after` must stay, since the first copy may lie
 * below that. ERR_HELD says that a key is locked. */
START_TEST(a_retry_stays_one)
{
    struct test_call append;
    const struct sent *second = send_twice(&append);
    world_answer(second->node, &(struct msg){.tag = TAG_reached, .u.reached.position = AFTER + 5});
    ck_assert_uint_eq(router_reached(world.router, 0), AFTER + 5);
    refuse_as_far(second);
    answer_read(next_read(), AFTER, (struct msg_events_reply){0});
    const struct sent *again = next_of(TAG_append_req);
    ck_assert_uint_eq(again->msg.u.append_req.drawn_after, AFTER);
    ck_assert_uint_eq(again->msg.u.append_req.flags, APPEND_RETRY);
    world_refuse(again, ERR_HELD, 0, 0);
    ck_failed(&append, ERR_TIMEOUT);
}
END_TEST

START_TEST(at_the_deadline_it_gives_advice_unless_a_copy_may_be_stored)
{
    struct test_call append;
    refuse_as_far(_i ? send_twice(&append) : send_with_conditions(&append, 1));
    world_pass(29999);
    ck_assert_uint_eq(append.done, 0);
    world_pass(1);
    ck_failed(&append, _i ? ERR_TIMEOUT : ERR_FAR);
    ck_assert_ptr_nonnull(strstr(append.text, _i ? "outcome unknown" : "needed a read"));
}
END_TEST

/* Each of the three replicas is asked once. */
START_TEST(what_no_replica_can_read_is_no_proof)
{
    struct test_call append;
    refuse_as_far(send_with_conditions(&append, 1));
    for (unsigned i = 0; i < 3; i++)
        world_refuse(next_read(), ERR_READ, 0, 0);
    ck_failed(&append, ERR_READ);
}
END_TEST

START_TEST(its_read_ends_with_it_or_with_the_router)
{
    struct test_call append;
    refuse_as_far(send_with_conditions(&append, 1));
    if (_i == 0)
        return; /* The teardown frees the router with this read, or the sanitizer reports a leak. */
    const struct sent *read = next_read();
    router_cancel(world.router, &append.call);
    world_answer(read->node,
                 &(struct msg){.tag = TAG_events_reply,
                               .u.events_reply.req_id = read->msg.u.scan_partition_req.req_id});
    world_pass(30000);
    ck_assert(world_next() == NULL && append.done == 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_far");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, it_is_sent_again_behind_what_was_read_and_others_go_on_meanwhile);
    tcase_add_test(tcase, a_match_is_left_to_the_leader_who_may_find_it_erased);
    tcase_add_test(tcase, a_retry_stays_one);
    tcase_add_loop_test(tcase, at_the_deadline_it_gives_advice_unless_a_copy_may_be_stored, 0, 2);
    tcase_add_test(tcase, what_no_replica_can_read_is_no_proof);
    tcase_add_loop_test(tcase, its_read_ends_with_it_or_with_the_router, 0, 2);
    return run_case(tcase);
}
