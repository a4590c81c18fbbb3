/* Tests a bucket's part in a split, with two real bucket cores on disks in memory: the only bucket
 * of a single node (the parent), and one of the two that replace it (the child). The test takes
 * netd's place: it asks for the split's changes, and passes messages between the two.
 *
 * The parent's *step* is a counter that fences its log against appends while it is odd. The child
 * is a *divider*: it copies its share of the parent's entries, and *closes* a step when it has all
 * of them up to that fence.
 *
 * Each test begins with 100 events, spread evenly over 4 partitions, an open plan with the number
 * 1, step 0, and an empty child. */
#include "bucketd/core/log/format.h"
#include "common/generation.h"
#include "common/position.h"
#include "proto/groups.h"
#include "proto/lineage.h"
#include "proto/split.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define NOW             (1800000000000ULL * POSITIONS_PER_MS)
#define NEXT_GENERATION (UINT64_C(1800000000) << 24)
#define PARTITIONS      4U
#define CHILD           1U /* This child gets the odd partitions. */

static struct bucket_run *parent, *child;
static struct msg_split_progress progress;
static uint64_t step; /* the last step that the parent has reported */

/* Returns the last message with this tag, or one whose tag is 0. */
static struct msg last_of(const struct bucket_run *run, enum msg_tag tag)
{
    struct msg found = {0}, msg;
    for (struct span rest = buf_span(&run->out); msg_unpack(&rest, &msg) == ERR_OK;)
        found = msg.tag == tag ? msg : found;
    return found;
}

static void send(struct bucket_run *run, const struct msg *msg)
{
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, msg);
    bucket_run_settle(run);
    bucket_run_settle(run); /* The turn after a commit tells of it. */
}

static enum err change_plan(enum split_change change, uint64_t next_generation, uint64_t seen_step)
{
    static const uint8_t nodes[4];
    struct buf plan = {0};
    const uint64_t number = 1 + next_generation - NEXT_GENERATION;
    msg_pack_split_plan(&plan, &(struct msg_split_plan){.number = number,
                                                        .next_generation = next_generation,
                                                        .parents = 1,
                                                        .children = 2,
                                                        .replicas = 1,
                                                        .nodes = span_of(nodes, sizeof nodes)});
    send(parent, &(struct msg){.tag = TAG_split_req,
                               .u.split_req = {
                                   .plan = buf_span(&plan), .step = seen_step, .change = change}});
    buf_release(&plan);
    const struct msg told = last_of(parent, TAG_split_step);
    step = told.tag != 0 ? told.u.split_step.step : step;
    return (enum err)last_of(parent, TAG_fail_reply).u.fail_reply.error;
}

static void change(enum split_change change)
{
    ck_assert_int_eq(change_plan(change, NEXT_GENERATION, step), ERR_OK);
}

static void tell_step(struct bucket_run *run, uint64_t plan)
{
    send(run, &(struct msg){.tag = TAG_split_step, .u.split_step = {.step = step, .plan = plan}});
}

static void start(struct bucket_run *run)
{
    if (run->bucket != NULL)
        bucket_run_close(run);
    bucket_run_open(run);
    run->out.len = 0;
    bucket_on_link_up(run->bucket, 1);
    bucket_run_settle(run);
}

static void append_many(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        parent->proposal = NOW + ((uint64_t)parent->appended * POSITION_TICK);
        bucket_run_append(parent, parent->appended % PARTITIONS, "s", 500);
    }
}

/* Trims a stream in one of the child's partitions. */
static void trim_in_parent(const char *stream, uint64_t below)
{
    const struct rec_deletion_ask trim = {.kind = DELETION_BELOW,
                                          .partition_key = bucket_run_key(CHILD),
                                          .stream = span_str(stream),
                                          .number = below};
    const struct msg reply =
        store(parent, deletions_key(CHILD), parent->appended++,
              (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &trim);
    ck_assert_uint_eq(reply.u.append_reply.deleted, 1);
}

/* Sends one append, and returns whether it was answered. One that meets a fence keeps waiting. */
static bool takes_append(struct bucket_run *run, uint32_t partition)
{
    run->out.len = 0;
    bucket_run_send(run, partition, "s", 1);
    for (unsigned i = 0; i < 4; i++) {
        bucket_turn(run->bucket);
        mem_disk_settle(run->mem);
    }
    return last_of(run, TAG_append_reply).tag != 0;
}

/* Passes the divider's next request to the parent, and the reply back. */
static void copy_once(void)
{
    struct msg request = {0};
    for (unsigned i = 0; i < 4 && request.tag == 0; i++) {
        child->out.len = 0;
        child->now_ns += 20000 * NS_PER_MS;
        bucket_run_settle(child);
        request = last_of(child, TAG_split_entries_req);
    }
    ck_assert_int_eq(request.tag, TAG_split_entries_req);
    send(parent, &request);
    const struct msg reply = last_of(parent, TAG_split_entries_reply);
    ck_assert_int_eq(reply.tag, TAG_split_entries_reply);
    child->out.len = 0;
    bucket_on_message(child->bucket, 1, &reply);
    for (unsigned i = 0; i < 100; i++) /* Each full segment ends a run of entries. */
        bucket_run_settle(child);
    const struct msg told = last_of(child, TAG_split_progress);
    progress = told.tag != 0 ? told.u.split_progress : progress;
}

static void copy_all(void)
{
    for (uint64_t i = 0; i <= bucket_run_segments(parent); i++)
        copy_once();
}

static uint64_t events_of(const struct bucket_run *run)
{
    struct bucket_stats stats;
    bucket_get_stats(run->bucket, &stats);
    return stats.events;
}

static void setup(void)
{
    parent = bucket_run_new();
    child = bucket_run_new();
    parent->config.partition_count = child->config.partition_count = PARTITIONS;
    child->config.erase_within_ns = WITHIN_NS;
    child->config.bucket = CHILD;
    child->config.bucket_count = 2;
    child->config.staged_plan = 1;
    progress = (struct msg_split_progress){0};
    step = 0;
    start(parent);
    start(child);
    append_many(100);
    change(SPLIT_PLAN);
    tell_step(parent, 1);
}

static void teardown(void)
{
    bucket_stop(parent->bucket);
    bucket_run_free(parent);
    bucket_run_free(child);
}

START_TEST(a_fence_holds_appends_until_it_is_lifted)
{
    change(SPLIT_FENCE);
    ck_assert_uint_eq(step, 1);
    start(parent);
    ck_assert(!takes_append(parent, 0));
    change(SPLIT_RESUME);
    ck_assert_uint_eq(step, 2);
    ck_assert_int_eq(last_of(parent, TAG_append_reply).tag, TAG_append_reply);
}
END_TEST

/* The appends fill the segment with the steps, so recovery finds the step only in the checkpoint at
 * the start of a later one. */
START_TEST(a_checkpoint_keeps_the_step)
{
    change(SPLIT_FENCE);
    change(SPLIT_RESUME);
    append_many(100);
    start(parent);
    ck_assert_uint_eq(last_of(parent, TAG_split_step).u.split_step.step, 2);
}
END_TEST

START_TEST(a_change_for_another_step_or_plan_does_nothing)
{
    change(SPLIT_SWITCH);
    ck_assert_int_eq(change_plan(SPLIT_FENCE, NEXT_GENERATION + 1, 0), ERR_OK);
    ck_assert_uint_eq(step, 0);
    for (unsigned round = 0; round < 3; round++)
        change(round % 2 == 0 ? SPLIT_FENCE : SPLIT_RESUME);
    ck_assert_int_eq(change_plan(SPLIT_SWITCH, NEXT_GENERATION, 1), ERR_OK);
    ck_assert_int_eq(change_plan(SPLIT_RESUME, NEXT_GENERATION, 1), ERR_OK);
    ck_assert_uint_eq(step, 3);
}
END_TEST

/* The first iteration switches, and the second one resumes and cancels. */
START_TEST(a_cancel_and_the_switch_exclude_each_other)
{
    change(SPLIT_FENCE);
    ck_assert_int_eq(change_plan(SPLIT_CANCEL, NEXT_GENERATION, step), ERR_BUSY);
    change(_i == 0 ? SPLIT_SWITCH : SPLIT_RESUME);
    ck_assert_int_eq(change_plan(SPLIT_CANCEL, NEXT_GENERATION, step),
                     _i == 0 ? ERR_INVALID : ERR_OK);
    change(SPLIT_FENCE);
    change(SPLIT_RESUME);
    start(parent);
    ck_assert_uint_eq(last_of(parent, TAG_split_plan).u.split_plan.phase,
                      _i == 0 ? SPLIT_SWITCHED : SPLIT_CANCELLED);
    ck_assert_uint_eq(step, _i == 0 ? SPLIT_STEP_SWITCHED : 2);
    ck_assert(takes_append(parent, 0) == (_i == 1));
}
END_TEST

START_TEST(only_one_plan_is_open)
{
    ck_assert_int_eq(change_plan(SPLIT_PLAN, NEXT_GENERATION + 1, 0), ERR_INVALID);
    change(SPLIT_PLAN); /* a repetition */
    change(SPLIT_CANCEL);
    ck_assert_int_eq(change_plan(SPLIT_PLAN, NEXT_GENERATION + 1, 0), ERR_OK);
    ck_assert_uint_eq(last_of(parent, TAG_split_plan).u.split_plan.number, 2);
}
END_TEST

START_TEST(a_late_request_reopens_no_cancelled_plan)
{
    change(SPLIT_CANCEL);
    change(SPLIT_PLAN);
    ck_assert_int_eq(change_plan(SPLIT_PLAN, NEXT_GENERATION + 1, 0), ERR_OK);
    ck_assert_int_eq(change_plan(SPLIT_CANCEL, NEXT_GENERATION + 1, 0), ERR_OK);
    ck_assert_int_eq(change_plan(SPLIT_PLAN, NEXT_GENERATION, 0), ERR_INVALID);
    start(parent);
    ck_assert_uint_eq(last_of(parent, TAG_split_plan).u.split_plan.phase, SPLIT_CANCELLED);
}
END_TEST

START_TEST(a_parent_lends_only_for_the_stored_plan)
{
    tell_step(parent, 0);
    send(parent, &(struct msg){.tag = TAG_split_entries_req,
                               .u.split_entries_req = {.plan = 1, .child = CHILD, .children = 2}});
    ck_assert_uint_eq(last_of(parent, TAG_fail_reply).u.fail_reply.error, ERR_NOT_READY);
}
END_TEST

START_TEST(a_divider_goes_on_after_each_restart)
{
    for (unsigned round = 0; round < 3; round++) {
        copy_once();
        start(child);
        append_many(40);
    }
    copy_all();
    ck_assert_uint_eq(events_of(child), events_of(parent) / 2);
    ck_assert_uint_eq(progress.stage, STAGE_READY);
    ck_assert_uint_eq(progress.closed_step, 0);
    ck_assert_uint_eq(bucket_run_scan(child, 3, NULL, 0, false, 10).count, 10);
    ck_assert(!takes_append(child, CHILD));
    bucket_stop(child->bucket);
}
END_TEST

/* At one byte a second, the child's merges rest for longer after their first piece than the test
 * takes. Its few segments are far from the backlog at which merges count as behind. */
START_TEST(a_child_is_ready_only_when_its_copy_is_merged)
{
    const bool is_slow = _i == 1;
    child->config.run_content = RUN_CONTENT_EVENTS;
    child->config.merge_bytes_per_s = is_slow ? 1 : 0;
    start(child);
    append_many(300);
    copy_all();
    send(child, &(struct msg){.tag = TAG_split_step, .u.split_step = {.plan = 1, .is_near = true}});
    copy_once();
    struct bucket_stats stats;
    bucket_get_stats(child->bucket, &stats);
    ck_assert(is_slow ? stats.uncovered_segments > 1 : stats.uncovered_segments <= 1);
    ck_assert_int_eq(bucket_merge_lag(child->bucket), MERGE_LAG_NONE);
    ck_assert_uint_eq(progress.stage, is_slow ? STAGE_NEAR : STAGE_READY);
    bucket_stop(child->bucket);
}
END_TEST

/* The child's merges never end, as in the test above, and each trim brings a compaction. */
START_TEST(steady_compaction_ends_the_wait_for_merges)
{
    child->config.run_content = RUN_CONTENT_EVENTS;
    child->config.merge_bytes_per_s = 1;
    start(child);
    append_many(300);
    copy_all();
    send(child, &(struct msg){.tag = TAG_split_step, .u.split_step = {.plan = 1, .is_near = true}});
    for (uint64_t round = 0; round < 2; round++) {
        copy_once();
        ck_assert_uint_eq(progress.stage, STAGE_NEAR);
        trim_in_parent("s", round + 1);
        copy_once();
        let_pass(child, WITHIN_NS);
    }
    copy_once();
    ck_assert_uint_eq(progress.stage, STAGE_READY);
    bucket_stop(child->bucket);
}
END_TEST

static uint64_t erased_idx_of(const struct bucket_run *run)
{
    struct replica_state state;
    bucket_get_replica_state(run->bucket, &state);
    return state.erased_idx;
}

/* The trimmed event is one of many in its segment, so only a round that erases takes it. The child
 * gets no erasure, and has compacted while it was staged. */
START_TEST(a_child_erases_once_after_the_switch)
{
    char text[MARK_LEN];
    const struct rec_new_event tagged = {.stream = span_str("t"),
                                         .name = span_str("e"),
                                         .payload = mark_of(1000, text),
                                         .tags = span_str("customer:42")};
    ck_assert_int_eq(store(parent, bucket_run_key(CHILD), 1000, tagged, NULL).tag,
                     TAG_append_reply);
    append_many(20);
    trim_in_parent("t", 1);
    copy_all();
    start(child);
    let_pass(child, WITHIN_NS);
    ck_assert(is_on_disk(child, 1000) && erased_idx_of(child) > 0);

    child->config.staged_plan = 0;
    start(child);
    ck_assert_uint_eq(erased_idx_of(child), 0);
    let_pass(child, WITHIN_NS);
    ck_assert(!is_on_disk(child, 1000) && erased_idx_of(child) > 0);
    start(child);
    ck_assert_uint_gt(erased_idx_of(child), 0);
}
END_TEST

/* The parent's last event belongs to the other child, so only the bound that closes the step makes
 * this child assign higher positions. The child has 51 of the 103 events, and one of its own. */
START_TEST(a_child_is_closed_at_the_fence_above_all_positions)
{
    copy_all();
    append_many(3);
    const uint64_t last_position = parent->proposal;
    change(SPLIT_FENCE);
    tell_step(child, 1);
    ck_assert_uint_eq(progress.closed_step, 0);
    copy_all();
    ck_assert_uint_eq(progress.closed_step, 1);

    child->config.staged_plan = 0;
    start(child);
    child->proposal = NOW;
    child->appended = parent->appended;
    ck_assert(takes_append(child, CHILD));
    struct bucket_stats stats;
    bucket_get_stats(child->bucket, &stats);
    ck_assert_uint_gt(stats.reached, last_position);
    ck_assert_uint_eq(stats.events, 52);
}
END_TEST

/* A reader's checkpoint names a history of the store. The plan adds the children's history, so the
 * checkpoint stays valid when a restore from their backup begins yet another. */
START_TEST(a_checkpoint_outlasts_a_restore_of_the_children)
{
    send(parent,
         &(struct msg){.tag = TAG_group_req,
                       .u.group_req = {.op = GROUP_LINEAGE, .key = span_str("$all"), .token = 1}});
    struct buf lineage = {0};
    ck_assert(lineage_extend(&lineage, last_of(parent, TAG_group_reply).u.group_reply.found));
    const struct reader_checkpoint checkpoint = lineage_checkpoint(buf_span(&lineage), NOW);
    ck_assert_uint_ne(checkpoint.history, 0);
    rec_pack_history(&lineage, &(struct rec_history){.id = NEXT_GENERATION + 1,
                                                     .parent = NEXT_GENERATION,
                                                     .shared = NOW + 1});
    ck_assert_uint_eq(lineage_shared(buf_span(&lineage), checkpoint), NOW);
    buf_release(&lineage);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("split");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, a_fence_holds_appends_until_it_is_lifted);
    tcase_add_test(tcase, a_checkpoint_keeps_the_step);
    tcase_add_test(tcase, a_change_for_another_step_or_plan_does_nothing);
    tcase_add_loop_test(tcase, a_cancel_and_the_switch_exclude_each_other, 0, 2);
    tcase_add_test(tcase, only_one_plan_is_open);
    tcase_add_test(tcase, a_late_request_reopens_no_cancelled_plan);
    tcase_add_test(tcase, a_parent_lends_only_for_the_stored_plan);
    tcase_add_test(tcase, a_divider_goes_on_after_each_restart);
    tcase_add_loop_test(tcase, a_child_is_ready_only_when_its_copy_is_merged, 0, 2);
    tcase_add_test(tcase, steady_compaction_ends_the_wait_for_merges);
    tcase_add_test(tcase, a_child_erases_once_after_the_switch);
    tcase_add_test(tcase, a_child_is_closed_at_the_fence_above_all_positions);
    tcase_add_test(tcase, a_checkpoint_outlasts_a_restore_of_the_children);
    return run_case(tcase);
}
