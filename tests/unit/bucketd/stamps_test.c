/* Tests how a leader assigns *positions*, the numbers of the global order, and what it promises.
 *
 * A position is about a Unix time in ns. Numbers are cut into *ticks* of 4,096, in each of which a
 * bucket owns a *lane*. An event gets the first free number of the lane from netd's *proposal* on.
 * A *promise* (or *close*) says that no further event is stored up to a position. It outlives
 * restarts and failovers by a *bound*, a log entry that lies 250 ms further, or 1 s (a *far* bound)
 * in a quiet bucket. `reached` tells netd the last committed position.
 *
 * Further tests cover the encoding of an event's position and tags.
 *
 * A bucket is one replicated log, and netd the process that sends it appends. Readers merge all
 * buckets by position, and need the promises to know that no earlier event can follow. Stored
 * positions begin at POSITION_FLOOR, and POSITION_OLD_END is the number before it. An event of a
 * log that hasn't turned positions on is told 0. A promise's reply has in `last` the log's last
 * position, and wal_high is its highest position or bound. A `strong` promise also waits for a
 * proof of leadership. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/log/event.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/bucketd/group_world.h"
#include "tests/unit/run.h"

#define NOW_MS  1800000000000ULL
#define NOW     (NOW_MS * POSITIONS_PER_MS) /* the start of a tick */
#define SECOND  (1000 * POSITIONS_PER_MS)
#define BUCKET  1U /* one of 4 buckets; its lane is a tick's third quarter */
#define LANE    (NOW + 2048)
#define STEP_NS (10 * NS_PER_MS)

/* The messages of one frame to netd, up to its first reply. */
struct frame {
    struct msg reply; /* tag 0: none */
    unsigned told;    /* the number of `reached` messages before the reply */
    uint64_t reached;
};

static struct frame frame_of(const struct buf *bytes)
{
    struct frame frame = {0};
    for (struct span rest = buf_span(bytes); rest.len > 0 && frame.reply.tag == 0;) {
        struct msg msg;
        ck_assert_int_eq(msg_unpack(&rest, &msg), ERR_OK);
        frame.told += msg.tag == TAG_reached;
        if (msg.tag == TAG_reached)
            frame.reached = msg.u.reached.position;
        else
            frame.reply = msg;
    }
    return frame;
}

/* Builds an append of `count` events, whose bytes go into `events`. Requests with the same `id` are
 * copies of each other. */
static struct msg append_of(uint32_t partition, uint32_t id, uint64_t proposal, uint32_t count,
                            struct buf *events)
{
    const struct uuid key = bucket_run_key(partition);
    for (uint32_t i = 0; i < count; i++) {
        uint8_t random[16] = {0};
        store_u32(random + 12, id << 16 | i);
        rec_pack_new_event(events, &(struct rec_new_event){
                                       .event_id = uuid_event_id(NOW_MS, uuid_hash(&key), random),
                                       .timestamp_ms = NOW_MS,
                                       .stream = span_str("s")});
    }
    return (struct msg){.tag = TAG_append_req,
                        .u.append_req = {.flags = APPEND_RETRY,
                                         .partition = partition,
                                         .partition_key = key,
                                         .count = count,
                                         .events = buf_span(events),
                                         .proposal = proposal}};
}

static struct msg close_of(uint64_t position, bool strong)
{
    return (struct msg){.tag = TAG_close_req,
                        .u.close_req = {.position = position, .strong = strong}};
}

/* --- a single replica --- */

static struct bucket_run *open_run(uint64_t segment_bytes)
{
    struct bucket_run *run = bucket_run_new();
    run->config.bucket = BUCKET;
    run->config.bucket_count = run->config.partition_count = 4;
    run->config.segment_bytes = segment_bytes;
    bucket_run_open(run);
    bucket_run_settle(run);
    return run;
}

static void restart(struct bucket_run *run)
{
    bucket_run_close(run);
    bucket_run_open(run);
    bucket_run_settle(run);
}

static struct frame ask(struct bucket_run *run, struct msg request)
{
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &request);
    bucket_run_settle(run);
    return frame_of(&run->out);
}

static struct frame ask_append(struct bucket_run *run, uint32_t id, uint64_t proposal,
                               uint32_t count)
{
    struct buf events = {0};
    const struct frame frame = ask(run, append_of(BUCKET, id, proposal, count, &events));
    buf_release(&events);
    return frame;
}

static uint64_t position_told(const struct frame *frame, uint32_t index)
{
    struct rec_appended_event event;
    ck_assert_int_eq(frame->reply.tag, TAG_append_reply);
    struct span list = frame->reply.u.append_reply.events;
    for (uint32_t i = 0; i <= index; i++)
        ck_assert_int_eq(rec_next_appended_event(&list, &event), ERR_OK);
    return event.position;
}

static uint64_t append(struct bucket_run *run, uint64_t proposal)
{
    const struct frame frame = ask_append(run, run->appended++, proposal, 1);
    return position_told(&frame, 0);
}

static struct msg_close_reply promise(struct bucket_run *run, uint64_t position)
{
    const struct frame frame = ask(run, close_of(position, true));
    ck_assert_int_eq(frame.reply.tag, TAG_close_reply);
    ck_assert_uint_eq(frame.reached, frame.reply.u.close_reply.last);
    return frame.reply.u.close_reply;
}

static void check_refused(struct frame frame, enum err err)
{
    ck_assert_int_eq(frame.reply.tag, TAG_fail_reply);
    ck_assert_uint_eq(frame.reply.u.fail_reply.error, err);
}

static uint64_t told_at_link_up(struct bucket_run *run)
{
    run->out.len = 0;
    bucket_on_link_up(run->bucket, 1);
    const struct frame frame = frame_of(&run->out);
    ck_assert_uint_eq(frame.told, 1);
    return frame.reached;
}

START_TEST(positions_ascend_in_the_lane)
{
    struct bucket_run *run = open_run(1U << 20);
    ck_assert_uint_eq(append(run, NOW), LANE);
    ck_assert_uint_eq(append(run, NOW - SECOND), LANE + 1);
    ck_assert_uint_eq(append(run, LANE + 1020), LANE + 1020);
    /* Three numbers are left in this tick, of the lane's 1,024. A transaction that doesn't fit
     * begins in the next tick. */
    struct frame frame = ask_append(run, 100, NOW, 4);
    ck_assert_uint_eq(position_told(&frame, 0), LANE + POSITION_TICK);
    ck_assert_uint_eq(position_told(&frame, 3), LANE + POSITION_TICK + 3);
    frame = ask_append(run, 101, NOW, 1025);
    ck_assert_uint_eq(position_told(&frame, 1023), LANE + 2 * POSITION_TICK + 1023);
    ck_assert_uint_eq(position_told(&frame, 1024), LANE + 3 * POSITION_TICK);
    ck_assert_uint_eq(frame.reached, LANE + 3 * POSITION_TICK);
    bucket_run_free(run);
}
END_TEST

START_TEST(positions_begin_with_the_first_proposal_or_promise)
{
    struct bucket_run *run = open_run(1U << 20);
    ck_assert(promise(run, 0).empty);
    ck_assert_uint_eq(told_at_link_up(run), 0);
    const struct frame old = ask_append(run, 100, 0, 1);
    ck_assert_uint_eq(position_told(&old, 0), 0);
    ck_assert_uint_eq(old.told, 0); /* the netd may be of an older version */
    ck_assert(!promise(run, 0).empty);
    ck_assert_uint_eq(promise(run, 0).last, 0);
    if (_i == 0)
        ck_assert_uint_eq(append(run, NOW), LANE);
    else
        ck_assert_uint_eq(promise(run, POSITION_OLD_END).last, POSITION_OLD_END);
    run->clock_ms = 0; /* the clock can't supply a position */
    ck_assert_uint_eq(append(run, 0), _i == 0 ? LANE + 1 : POSITION_FLOOR + 2048);
    restart(run);
    ck_assert_uint_ge(append(run, 0), POSITION_FLOOR);
    const struct frame again = ask_append(run, 100, NOW, 1);
    ck_assert_uint_eq(position_told(&again, 0), 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_repeated_append_is_told_its_first_positions)
{
    struct bucket_run *run = open_run(1U << 20);
    (void)ask_append(run, 100, NOW, 2);
    restart(run);
    const struct frame frame = ask_append(run, 100, NOW + SECOND, 2);
    ck_assert(frame.reply.u.append_reply.duplicate);
    ck_assert_uint_eq(position_told(&frame, 0), LANE);
    ck_assert_uint_eq(position_told(&frame, 1), LANE + 1);
    ck_assert_uint_eq(append(run, 0), LANE + 2);
    bucket_run_free(run);
}
END_TEST

START_TEST(most_promises_write_nothing)
{
    struct bucket_run *run = open_run(1U << 20);
    ck_assert_uint_eq(append(run, NOW), LANE);
    const uint64_t idx = wal_last_idx(run->bucket->wal);
    ck_assert_uint_eq(promise(run, LANE).last, LANE);
    ck_assert_uint_eq(wal_last_idx(run->bucket->wal), idx);
    ck_assert_uint_eq(promise(run, LANE + 5).last, LANE);
    ck_assert_uint_eq(append(run, NOW), LANE + 6); /* lies between the promise and its bound */
    const uint64_t bound = LANE + 5 + POSITION_BOUND_AHEAD;
    /* The two new entries are the bound and the event. Only a promise beyond the bound writes
     * another. */
    ck_assert_uint_eq(promise(run, bound).last, LANE + 6);
    ck_assert_uint_eq(wal_last_idx(run->bucket->wal), idx + 2);
    ck_assert_uint_eq(promise(run, bound + 1).last, LANE + 6);
    ck_assert_uint_eq(wal_last_idx(run->bucket->wal), idx + 3);
    bucket_run_free(run);
}
END_TEST

/* Simulates 10 s in which a reader asks for a promise every 10 ms, and the bucket has an append
 * every append_ms. Returns how many of the promises have written to the log. */
static unsigned follow(struct bucket_run *run, unsigned append_ms)
{
    unsigned writes = 0;
    for (unsigned ms = 0; ms < 10000; ms += 10) {
        run->now_ns += STEP_NS;
        if (ms % append_ms == 0)
            (void)append(run, NOW + ms * POSITIONS_PER_MS);
        const uint64_t idx = wal_last_idx(run->bucket->wal);
        (void)promise(run, NOW + (ms + 5) * POSITIONS_PER_MS);
        writes += wal_last_idx(run->bucket->wal) > idx;
    }
    return writes;
}

START_TEST(bounds_share_the_syncs_of_appends_or_come_once_a_second)
{
    static const struct {
        unsigned append_ms, writes_max;
        uint64_t ahead;
    } cases[] = {{10, 1, POSITION_BOUND_AHEAD},
                 {400, 2, POSITION_BOUND_AHEAD_QUIET},
                 {10000, 11, POSITION_BOUND_AHEAD_QUIET}};
    struct bucket_run *run = open_run(1U << 20);
    ck_assert_uint_le(follow(run, cases[_i].append_ms), cases[_i].writes_max);
    ck_assert_uint_le(wal_high(run->bucket->wal), NOW + 10 * SECOND + cases[_i].ahead);
    /* The reader has left. */
    (void)append(run, NOW + 12 * SECOND);
    const uint64_t idx = wal_last_idx(run->bucket->wal);
    (void)append(run, NOW + 13 * SECOND);
    ck_assert_uint_eq(wal_last_idx(run->bucket->wal), idx + 1);
    bucket_run_free(run);
}
END_TEST

/* A far bound would add to the jump at the next failover. */
START_TEST(a_jump_of_positions_gets_no_far_bound)
{
    struct bucket_run *run = open_run(1U << 20);
    (void)follow(run, 10000);
    (void)promise(run, NOW + 12 * SECOND);
    ck_assert_uint_eq(wal_high(run->bucket->wal), NOW + 12 * SECOND + POSITION_BOUND_AHEAD);
    bucket_run_free(run);
}
END_TEST

static void set_clock(struct bucket_run *run, uint64_t time)
{
    run->clock_ms = (time / POSITIONS_PER_MS) - (run->now_ns / NS_PER_MS);
}

/* Only the appends of a cluster's netd have an `origin`. */
static struct frame ask_from_cluster(struct bucket_run *run, uint64_t proposal)
{
    struct buf events = {0};
    struct msg request = append_of(BUCKET, run->appended++, proposal, 1, &events);
    request.u.append_req.origin = 1;
    const struct frame frame = ask(run, request);
    buf_release(&events);
    return frame;
}

enum after_far_bound { WAITS, SINGLE_NODE, CLOCK_IS_BEHIND, AFTER_FAR_BOUND };

/* An event above the bound would be ordered after its own effects on other nodes, so appends are
 * refused until the clock gets there. That isn't needed on a single node, and is of no use if the
 * clock is far behind. */
START_TEST(a_new_leader_waits_out_a_far_bound)
{
    struct bucket_run *run = open_run(1U << 20);
    (void)follow(run, 10000);
    const uint64_t bound = wal_high(run->bucket->wal);
    restart(run);
    set_clock(run, bound - (_i == CLOCK_IS_BEHIND ? 3600 * SECOND : SECOND / 2));
    if (_i == WAITS) {
        check_refused(ask_from_cluster(run, bound - (SECOND / 2)), ERR_BUSY);
        ck_assert_uint_gt(promise(run, bound - (SECOND / 2)).last, 0);
        run->now_ns += 499 * NS_PER_MS;
        check_refused(ask_from_cluster(run, bound - (SECOND / 2)), ERR_BUSY);
        run->now_ns += 2 * NS_PER_MS;
    }
    const struct frame frame =
        _i == SINGLE_NODE ? ask_append(run, run->appended++, NOW, 1) : ask_from_cluster(run, NOW);
    ck_assert_uint_gt(position_told(&frame, 0), bound);
    bucket_run_free(run);
}
END_TEST

/* Such a write gets a position a little before the time, so that appends in flight keep theirs. */
START_TEST(what_has_no_proposal_is_placed_near_the_time)
{
    struct bucket_run *run = open_run(1U << 20);
    (void)append(run, NOW);
    set_clock(run, NOW + (60 * SECOND));
    const uint64_t position = append(run, 0);
    ck_assert(position > NOW + (59 * SECOND) && position < NOW + (60 * SECOND));
    bucket_run_free(run);
}
END_TEST

START_TEST(segments_with_only_bounds_lose_nothing)
{
    struct bucket_run *run = open_run(16U << 10);
    uint64_t promised = append(run, NOW);
    while (bucket_run_segments(run) < 3)
        (void)promise(run, promised += SECOND);
    /* The last bound stands in the newest segment, or only in its checkpoint. */
    while (_i == 1 && bucket_run_segments(run) < 4)
        restart(run);
    restart(run);
    ck_assert_uint_eq(told_at_link_up(run), LANE);
    ck_assert_uint_eq(promise(run, promised).last, LANE);
    ck_assert_uint_gt(append(run, NOW), promised + POSITION_BOUND_AHEAD);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_full_disk_refuses_only_a_new_bound)
{
    struct bucket_run *run = open_run(16U << 10);
    uint64_t promised = append(run, NOW);
    run->no_room_in = "segments/";
    struct frame frame;
    while ((frame = ask(run, close_of(promised + SECOND, false))).reply.tag == TAG_close_reply)
        promised += SECOND;
    check_refused(frame, ERR_FULL);
    ck_assert_uint_eq(promise(run, promised + POSITION_BOUND_AHEAD).last, LANE);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_damaged_log_promises_nothing)
{
    struct bucket_run *run = open_run(1U << 20);
    (void)append(run, NOW);
    const struct lsn end = wal_durable(run->bucket->wal);
    (void)append(run, NOW);
    bucket_run_close(run);
    mem_disk_bytes(run->mem, "segments/0000000000/data.evts")->ptr[end.offset - 1] ^= 1;
    bucket_run_open(run);
    check_refused(ask(run, close_of(0, true)), ERR_READONLY);
    bucket_run_free(run);
}
END_TEST

START_TEST(numbers_that_are_no_positions_are_refused)
{
    struct bucket_run *run = open_run(1U << 20);
    check_refused(ask(run, close_of(POSITION_OLD_END - 1, false)), ERR_INVALID);
    check_refused(ask(run, close_of(POSITION_MAX, false)), ERR_INVALID);
    check_refused(ask_append(run, 0, UINT64_MAX, 1), ERR_INVALID);
    ck_assert_uint_eq(append(run, 0), 0);
    bucket_run_free(run);
}
END_TEST

static struct frame ask_tagged(struct bucket_run *run, struct span tags, uint32_t count)
{
    struct buf plain = {0}, tagged = {0};
    struct msg request = append_of(BUCKET, run->appended++, NOW, count, &plain);
    struct rec_new_event event;
    for (struct span rest = buf_span(&plain); rec_next_new_event(&rest, &event) == ERR_OK;) {
        event.tags = tags;
        rec_pack_new_event(&tagged, &event);
    }
    request.u.append_req.events = buf_span(&tagged);
    const struct frame frame = ask(run, request);
    buf_release(&plain);
    buf_release(&tagged);
    return frame;
}

START_TEST(the_bucket_checks_tags_itself)
{
    struct bucket_run *run = open_run(1U << 20);
    struct buf most = {0};
    for (unsigned i = 0; i < EVENT_TAGS_MAX; i++)
        buf_printf(&most, i == 0 ? "a" : ",a");
    check_refused(ask_tagged(run, span_str("a,,b"), 1), ERR_INVALID);
    check_refused(ask_tagged(run, buf_span(&most), TRANSACTION_TAGS_MAX / EVENT_TAGS_MAX + 1),
                  ERR_INVALID);
    ck_assert_int_eq(ask_tagged(run, buf_span(&most), 2).reply.tag, TAG_append_reply);
    buf_release(&most);
    bucket_run_free(run);
}
END_TEST

START_TEST(reached_is_told_in_each_frame_and_where_it_moves)
{
    const struct msg read = {.tag = TAG_sequence_req, .u.sequence_req.partition = BUCKET};
    struct bucket_run *run = open_run(1U << 20);
    struct buf events = {0};
    (void)append(run, NOW);
    for (unsigned time = 0; time < 2; time++)
        ck_assert_uint_eq(ask(run, read).reached, LANE);
    const struct msg write = append_of(BUCKET, 100, NOW, 1, &events);
    bucket_on_message(run->bucket, 1, &write);
    bucket_on_message(run->bucket, 1, &read);
    bucket_run_settle(run);
    const unsigned tags[] = {TAG_reached, TAG_number_reply, TAG_number_reply, TAG_reached,
                             TAG_append_reply};
    struct span rest = buf_span(&run->out);
    for (unsigned i = 0; i < sizeof tags / sizeof tags[0]; i++) {
        struct msg msg;
        ck_assert_int_eq(msg_unpack(&rest, &msg), ERR_OK);
        ck_assert_uint_eq(msg.tag, tags[i]);
        ck_assert(msg.tag != TAG_reached || msg.u.reached.position == LANE + (i > 0));
    }
    ck_assert_uint_eq(rest.len, 0);
    buf_release(&events);
    bucket_run_free(run);
}
END_TEST

/* A position is stored as its distance from the timestamp. The test covers each length of that
 * distance, in both directions, because some have a fast path. Case 1 writes the event as
 * compaction leaves it (*emptied*), with its hash chain. */
START_TEST(a_position_is_read_as_it_was_written)
{
    const uint64_t chain = 1;
    for (unsigned i = 0; i < 4 * 60; i++) {
        const uint64_t distance = (UINT64_C(1) << i / 4) - i % 2;
        const struct wal_event event = {.timestamp_ms = NOW_MS,
                                        .position = i & 2 ? NOW + distance : NOW - distance,
                                        .stream = span_str("s")};
        const struct event_place place = {.count = 1, .chain = _i == 1 ? &chain : NULL};
        uint8_t bytes[EVENT_BYTES_BOUND + 1] = {0};
        const struct span record = span_of(bytes, event_write(bytes, &place, &event, NULL));
        struct event_read read;
        ck_assert(event_read(record, &read));
        ck_assert_uint_eq(read.view.position, event.position);
        ck_assert_uint_eq(read.view.more, _i == 1 ? MORE_EMPTIED : 0);
        ck_assert_int_eq(event_has_more(record), _i == 1);
        ck_assert(span_equal(read.view.stream, event.stream));
    }
}
END_TEST

/* Tags stand between the event's other optional fields. The cases have and lack each of those. */
START_TEST(tags_are_read_as_they_were_written)
{
    const struct wal_event event = {.timestamp_ms = NOW_MS,
                                    .position = _i & 1 ? NOW : 0,
                                    .events_in_all = _i & 2 ? 5 : 0,
                                    .acks = span_str(_i & 4 ? "acks" : ""),
                                    .stream = span_str("s"),
                                    .payload = span_str("text"),
                                    .tags = span_str("a,bc")};
    uint8_t bytes[2 * EVENT_BYTES_BOUND] = {0};
    const size_t len = event_write(bytes, &(struct event_place){.count = 1}, &event, NULL);
    struct event_read read;
    ck_assert(event_has_more(span_of(bytes, len)) && event_read(span_of(bytes, len), &read));
    ck_assert(span_equal(read.view.tags, event.tags) && span_equal(read.acks, event.acks));
    ck_assert(span_equal(read.data, event.payload));
    ck_assert_uint_eq(read.view.position, event.position);
    ck_assert_uint_eq(read.view.events_in_all, event.events_in_all);
    event_show_emptied(&read.view);
    ck_assert(read.view.tags.len == 0 && (read.view.more & MORE_TAGS) == 0);
}
END_TEST

/* --- three replicas --- */

static void send_append(struct group_world *group, uint32_t node, uint32_t id, uint64_t proposal)
{
    struct buf events = {0};
    const struct msg request = append_of(0, id, proposal, 1, &events);
    group_ask(group, node, &request);
    buf_release(&events);
}

static void send_close(struct group_world *group, uint32_t node, uint64_t position, bool strong)
{
    const struct msg request = close_of(position, strong);
    group_ask(group, node, &request);
}

static bool is_answered(const struct group_world *group, uint32_t node)
{
    return frame_of(&group->nodes[node].out).reply.tag != 0;
}

START_TEST(an_answer_waits_for_the_commit_and_for_the_proof)
{
    struct group_world *group = group_new(NS_PER_MS);
    const uint32_t leader = group_leader(group);
    send_close(group, leader, NOW, false);
    ck_assert(!is_answered(group, leader)); /* the reply waits for the bound's commit */
    group_run(group, 10 * STEP_NS, STEP_NS);
    send_append(group, leader, 0, NOW + 1);
    send_close(group, leader, NOW + 1, false);
    ck_assert(!is_answered(group, leader)); /* the reply waits for the event's commit */
    group_run(group, 10 * STEP_NS, STEP_NS);
    send_close(group, leader, 0, true);
    ck_assert(!is_answered(group, leader)); /* the reply waits for a proof of leadership */
    send_close(group, leader, NOW + 2, false);
    ck_assert_uint_eq(frame_of(&group->nodes[leader].out).reply.u.close_reply.last, NOW + 1);
    send_close(group, (leader + 1) % GROUP_NODES, NOW, false);
    ck_assert_int_eq(frame_of(&group->nodes[(leader + 1) % GROUP_NODES].out).reply.tag,
                     TAG_fail_reply);
    group_free(group);
}
END_TEST

START_TEST(the_next_leader_keeps_a_promise)
{
    struct group_world *group = group_new(NS_PER_MS);
    const uint32_t first = group_leader(group), next = (first + 1) % GROUP_NODES;
    send_close(group, first, NOW, false);
    group_run(group, 30 * STEP_NS, STEP_NS);
    for (uint32_t node = 0; node < GROUP_NODES; node++)
        ck_assert_uint_eq(group->nodes[node].bucket->events.partitions.reached, POSITION_OLD_END);
    bucket_transfer(group->nodes[first].bucket, next);
    group_run(group, 30 * STEP_NS, STEP_NS);
    ck_assert_uint_eq(group_leader(group), next);
    send_append(group, next, 0, NOW - SECOND);
    group_run(group, 30 * STEP_NS, STEP_NS);
    for (uint32_t node = 0; node < GROUP_NODES; node++)
        ck_assert_uint_eq(group->nodes[node].bucket->events.partitions.reached,
                          NOW + POSITION_BOUND_AHEAD + 1);
    group_free(group);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("stamps");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, positions_ascend_in_the_lane);
    tcase_add_loop_test(tcase, positions_begin_with_the_first_proposal_or_promise, 0, 2);
    tcase_add_test(tcase, a_repeated_append_is_told_its_first_positions);
    tcase_add_test(tcase, most_promises_write_nothing);
    tcase_add_loop_test(tcase, bounds_share_the_syncs_of_appends_or_come_once_a_second, 0, 3);
    tcase_add_test(tcase, a_jump_of_positions_gets_no_far_bound);
    tcase_add_loop_test(tcase, a_new_leader_waits_out_a_far_bound, 0, AFTER_FAR_BOUND);
    tcase_add_test(tcase, what_has_no_proposal_is_placed_near_the_time);
    tcase_add_loop_test(tcase, segments_with_only_bounds_lose_nothing, 0, 2);
    tcase_add_test(tcase, a_full_disk_refuses_only_a_new_bound);
    tcase_add_test(tcase, a_damaged_log_promises_nothing);
    tcase_add_test(tcase, numbers_that_are_no_positions_are_refused);
    tcase_add_test(tcase, reached_is_told_in_each_frame_and_where_it_moves);
    tcase_add_loop_test(tcase, a_position_is_read_as_it_was_written, 0, 2);
    tcase_add_test(tcase, the_bucket_checks_tags_itself);
    tcase_add_loop_test(tcase, tags_are_read_as_they_were_written, 0, 8);
    tcase_add_test(tcase, an_answer_waits_for_the_commit_and_for_the_proof);
    tcase_add_test(tcase, the_next_leader_keeps_a_promise);
    return run_case(tcase);
}
