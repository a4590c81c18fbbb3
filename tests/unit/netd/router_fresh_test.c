/* Tests how the router in netd, which sends a node's requests to the buckets (Raft groups), makes
 * reads as fresh as their consistency asks. A read gets a `need`: the watermark (next sequence)
 * that a replica must have before it answers. CONSISTENCY_NODE needs this netd's last write to the
 * stream. A linearizable read needs the watermark that the leader reports to a *question* that was
 * sent after the read had arrived; reads share these, in rounds.
 *
 * A write is *recent* for RECENT_MS, after which every replica that is in sync has it. A new netd
 * counts its own start as a write of everything. The test plays the three remote replicas of one
 * bucket: world_next_of takes the router's next message, and world_pass lets ms pass. ERR_NOT_READY
 * is the reply of a replica that can't meet a need. */
#include <stdio.h>

#include "tests/unit/netd/router_world.h"
#include "tests/unit/run.h"

enum { PARTITION = 2, RECENT_MS = 3000, TICK_MS = 50 };

static void count_done(struct call *call, const struct msg *reply)
{
    struct test_call *test = (struct test_call *)call;
    test->done++;
    test->reply = *reply;
}

static void submit(struct test_call *test, enum consistency consistency, struct msg msg)
{
    *test = (struct test_call){.call = {.done = count_done,
                                        .deadline_ms = world.now_ms + 30000,
                                        .consistency = consistency,
                                        .msg = msg}};
    router_submit(world.router, 0, &test->call);
    world_flush();
}

static void read_stream(struct test_call *test, enum consistency consistency, const char *stream)
{
    submit(test, consistency,
           (struct msg){.tag = TAG_version_req,
                        .u.version_req = {.partition = PARTITION, .stream = span_str(stream)}});
}

/* Appends an event, which gets the sequence 9. Returns the node that has acknowledged it. */
static uint32_t append(const char *stream)
{
    struct test_call test;
    struct buf events = {0};
    rec_pack_new_event(&events, &(struct rec_new_event){.stream = span_str(stream)});
    submit(&test, CONSISTENCY_ANY,
           (struct msg){
               .tag = TAG_append_req,
               .u.append_req = {.partition = PARTITION, .count = 1, .events = buf_span(&events)}});
    const struct sent *to = world_next_of(TAG_append_req);
    world_stored(to, 9);
    ck_stored(&test);
    buf_release(&events);
    return to->node;
}

static struct sent *next_question(void)
{
    struct sent *question = world_next_of(TAG_sequence_req);
    ck_assert_uint_eq(question->msg.u.sequence_req.mode, READ_STRONG);
    ck_assert_ptr_null(world_next());
    return question;
}

static void tell(const struct sent *question, uint64_t watermark)
{
    world_answer(question->node,
                 &(struct msg){.tag = TAG_number_reply,
                               .u.number_reply = {.req_id = question->msg.u.sequence_req.req_id,
                                                  .watermark = watermark}});
    world_flush();
}

static uint64_t next_need(void)
{
    return world_next_of(TAG_version_req)->msg.u.version_req.need;
}

/* Lets all writes so far, and netd's start, cease to be recent. */
static void grow_old(void)
{
    world_pass(TICK_MS);
    world_pass(RECENT_MS);
}

/* Later reads of the partition get at least an earlier read's need, or they could overtake it, and
 * a connection would see time go back. */
START_TEST(only_reads_of_the_written_stream_wait_and_those_behind_them)
{
    struct test_call reads[3];
    grow_old();
    append("written");
    read_stream(&reads[0], CONSISTENCY_NODE, "other");
    ck_assert_uint_eq(next_need(), 0);
    read_stream(&reads[1], CONSISTENCY_NODE, "written");
    ck_assert_uint_eq(next_need(), 10);
    read_stream(&reads[2], CONSISTENCY_NODE, "other");
    ck_assert_uint_eq(next_need(), 10);
}
END_TEST

/* Writes are noted in a hash table of 8192 cells, in which a collision only raises a need. */
START_TEST(write_is_still_needed_after_its_cell_went_to_other_streams)
{
    struct test_call read;
    char name[16];
    grow_old();
    append("written");
    for (unsigned i = 0; i < 10000; i++) {
        (void)snprintf(name, sizeof name, "other-%u", i);
        append(name);
        world_forget();
    }
    read_stream(&read, CONSISTENCY_NODE, "written");
    ck_assert_uint_eq(next_need(), 10);
}
END_TEST

START_TEST(write_is_given_up_only_when_it_is_old_and_a_replica_lacks_it)
{
    struct test_call read;
    grow_old();
    append("written");
    read_stream(&read, CONSISTENCY_NODE, "written");
    world_refuse(world_next_of(TAG_version_req), ERR_NOT_READY, 0, 0);
    world_flush();
    struct sent *second = world_next_of(TAG_version_req);
    ck_assert_uint_eq(second->msg.u.version_req.need, 10);
    tell(second, 10);
    grow_old();
    read_stream(&read, CONSISTENCY_NODE, "written");
    struct sent *late = world_next_of(TAG_version_req);
    ck_assert_uint_eq(late->msg.u.version_req.need, 10);
    world_refuse(late, ERR_NOT_READY, 0, 0);
    world_flush();
    ck_assert_uint_eq(next_need(), 0);
}
END_TEST

START_TEST(new_netd_asks_the_leader_once)
{
    struct test_call reads[2];
    read_stream(&reads[0], CONSISTENCY_NODE, "a");
    tell(next_question(), 7);
    ck_assert_uint_eq(next_need(), 7);
    read_stream(&reads[1], CONSISTENCY_NODE, "b");
    ck_assert_uint_eq(next_need(), 7);
}
END_TEST

START_TEST(new_netd_without_a_leader_reads_when_its_start_is_old)
{
    struct test_call read;
    read_stream(&read, CONSISTENCY_NODE, "a");
    (void)next_question();
    grow_old();
    struct sent *sent = world_next();
    while (sent != NULL && sent->msg.tag != TAG_version_req)
        sent = world_next();
    ck_assert_ptr_nonnull(sent);
}
END_TEST

START_TEST(linearizable_reads_share_the_next_round_not_the_one_under_way)
{
    struct test_call reads[3];
    read_stream(&reads[0], CONSISTENCY_LINEARIZABLE, "a");
    const struct sent *first = next_question();
    read_stream(&reads[1], CONSISTENCY_LINEARIZABLE, "b");
    read_stream(&reads[2], CONSISTENCY_LINEARIZABLE, "c");
    ck_assert_ptr_null(world_next());
    tell(first, 5);
    ck_assert_uint_eq(next_need(), 5);
    tell(next_question(), 8);
    ck_assert_uint_eq(next_need(), 8);
    ck_assert_uint_eq(next_need(), 8);
}
END_TEST

/* `held` means that the leader has prepared a two-phase commit. A follower may have the watermark,
 * and still lack that prepare. Each replica leads once. */
START_TEST(linearizable_read_goes_to_the_leader_while_it_has_prepared_parts)
{
    struct test_call read;
    router_hint(world.router, 0, world.replicas[_i] + 1, 1);
    read_stream(&read, CONSISTENCY_LINEARIZABLE, "a");
    const struct sent *question = next_question();
    ck_assert_uint_eq(question->node, world.replicas[_i]);
    world_answer(question->node,
                 &(struct msg){
                     .tag = TAG_number_reply,
                     .u.number_reply = {.req_id = question->msg.u.sequence_req.req_id, .held = 1}});
    world_flush();
    ck_assert_uint_eq(world_next_of(TAG_version_req)->node, question->node);
}
END_TEST

START_TEST(linearizable_read_fails_without_a_quorum)
{
    struct test_call read;
    read_stream(&read, CONSISTENCY_LINEARIZABLE, "a");
    for (unsigned i = 0; i < 3; i++) {
        world_refuse(next_question(), ERR_NO_QUORUM, 0, 0);
        world_flush();
    }
    world_pass(TICK_MS);
    ck_failed(&read, ERR_NO_QUORUM);
}
END_TEST

/* A list of streams spans all partitions, and has no `need`. So it goes to the replica that has
 * answered the last question as the leader. */
START_TEST(list_goes_to_the_leader_while_a_write_is_recent)
{
    struct test_call lists[3];
    grow_old();
    const uint32_t leader = append("written");
    submit(&lists[0], CONSISTENCY_NODE, (struct msg){.tag = TAG_streams_req});
    tell(next_question(), 10);
    ck_assert_uint_eq(world_next_of(TAG_streams_req)->node, leader);
    router_node_state(world.router, leader, false);
    world_flush();
    const struct sent *question = next_question();
    tell(question, 10);
    ck_assert_uint_eq(world_next_of(TAG_streams_req)->node, question->node);
    submit(&lists[1], CONSISTENCY_NODE, (struct msg){.tag = TAG_streams_req});
    ck_assert_uint_eq(world_next_of(TAG_streams_req)->node, question->node);
    router_cancel(world.router, &lists[0].call);
    router_cancel(world.router, &lists[1].call);
    grow_old();
    router_node_state(world.router, question->node, false);
    submit(&lists[2], CONSISTENCY_NODE, (struct msg){.tag = TAG_streams_req});
    (void)world_next_of(TAG_streams_req);
}
END_TEST

/* Cancels the next call from a callback, as XREAD does with its other keys. */
static void cancel_next(struct call *call, const struct msg *reply)
{
    struct test_call *next = (struct test_call *)call + 1;
    count_done(call, reply);
    router_cancel(world.router, &next->call);
}

START_TEST(call_that_expires_may_cancel_the_next_one)
{
    struct test_call reads[3];
    for (unsigned i = 0; i < 3; i++)
        read_stream(&reads[i], CONSISTENCY_ANY, "a");
    reads[0].call.done = cancel_next;
    world_pass(30000);
    ck_failed(&reads[0], ERR_DOWN);
    ck_assert_uint_eq(reads[1].done, 0);
    ck_failed(&reads[2], ERR_DOWN);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_fresh");
    tcase_add_checked_fixture(tcase, world_setup, world_teardown);
    tcase_add_test(tcase, only_reads_of_the_written_stream_wait_and_those_behind_them);
    tcase_add_test(tcase, write_is_still_needed_after_its_cell_went_to_other_streams);
    tcase_add_test(tcase, write_is_given_up_only_when_it_is_old_and_a_replica_lacks_it);
    tcase_add_test(tcase, new_netd_asks_the_leader_once);
    tcase_add_test(tcase, new_netd_without_a_leader_reads_when_its_start_is_old);
    tcase_add_test(tcase, linearizable_reads_share_the_next_round_not_the_one_under_way);
    tcase_add_loop_test(tcase, linearizable_read_goes_to_the_leader_while_it_has_prepared_parts, 0,
                        3);
    tcase_add_test(tcase, linearizable_read_fails_without_a_quorum);
    tcase_add_test(tcase, list_goes_to_the_leader_while_a_write_is_recent);
    tcase_add_test(tcase, call_that_expires_may_cancel_the_next_one);
    return run_case(tcase);
}
