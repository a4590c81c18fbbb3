/* Tests a bucket's side of the second phase of a transaction over several keys (two-phase commit).
 *
 * A prepare logs the transaction's writes for each key (its *parts*) and locks the keys (a *hold*).
 * The transaction is committed when its commit event is stored before its deadline. An *outcome*
 * request asks whether that has happened, and makes a "no" final. A *settlement* then stores the
 * parts exactly once, or drops them, and releases the keys. These guarantees must survive restarts,
 * full disks, corruption and changes of the leader.
 *
 * The test plays netd, with small numbers for transactions, keys and event ids. WRITE(key, event,
 * stream) appends an event, and WATCH(key, stream, length) expects a stream's length. Each ask_
 * function returns a request id. `told` returns the reply so far, with tag 0 if there is none,
 * whereas `answer` and the CHECK macros first let the bucket finish its work.
 *
 * netd is the process that coordinates transactions, and a bucket is one replicated log. A deadline
 * is a position in the global order, and the bucket *closes* it by promising to store nothing more
 * up to it. ask_settle's last argument commits or aborts, and it proposes positions from NOW +
 * POSITIONS_PER_MS on. `held` in its reply says that there was a hold. Each transaction claims
 * IN_ALL events under all its keys, and its commit event is 1000 + its number. */
#include "proto/groups.h"
#include "tests/unit/bucketd/group_world.h"
#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

#define SEGMENT_BYTES (64U << 10)

static struct share sized(uint32_t key, uint32_t event, const char *stream, size_t payload_len)
{
    return (struct share){.key = key, .event = event, .stream = stream, .payload_len = payload_len};
}

/* Takes the next part of a settlement's reply, checks its key and sequence, and returns its first
 * event. */
static struct rec_appended_event next_part(struct span *parts, uint32_t key, uint64_t sequence)
{
    struct rec_settled_part part;
    struct rec_appended_event event;
    ck_assert_int_eq(rec_next_settled_part(parts, &part), ERR_OK);
    ck_assert(is_same_id(part.partition_key, key_of(key)));
    ck_assert_uint_eq(part.first_sequence, sequence);
    ck_assert_int_eq(rec_next_appended_event(&part.events, &event), ERR_OK);
    return event;
}

static struct msg_settle_reply settled(struct bucket_run *run, uint64_t req_id)
{
    CHECK_TAG(run, req_id, settle_reply);
    return told(run, req_id).u.settle_reply;
}

static bool is_committed(struct bucket_run *run, uint32_t transaction, uint32_t event)
{
    const uint64_t req_id = ask_outcome(run, transaction, event);
    CHECK_TAG(run, req_id, outcome_reply);
    return told(run, req_id).u.outcome_reply.committed;
}

/* Asks for the reply that this append has got, without storing it. It is ERR_NOTFOUND if there was
 * none. */
static uint64_t look_up(struct bucket_run *run, struct share share, uint64_t events_in_all)
{
    return ask_append(
        run, share,
        (struct msg_append_req){.flags = APPEND_LOOKS_UP, .events_in_all = events_in_all});
}

START_TEST(a_commit_stores_the_parts_above_its_position_and_only_once)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    CHECK_TAG(run, ask_append(run, WRITE(3, 9, "c"), PLAIN), append_reply);
    hold(run, 1, SHARES(WRITE(1, 1, "a"), WATCH(2, "b", 0), WRITE(3, 2, "c")));
    const uint64_t first = ask_settle(run, 1, true), again = ask_settle(run, 1, true);
    ck_assert_int_eq(told(run, first).tag, 0);
    ck_assert_int_eq(told(run, again).tag, 0);
    struct msg_settle_reply reply = settled(run, first);
    const struct rec_appended_event a = next_part(&reply.parts, 1, 1);
    const struct rec_appended_event c = next_part(&reply.parts, 3, 2);
    ck_assert(reply.held && reply.parts.len == 0 && a.version == 0 && c.version == 1);
    ck_assert(a.position >= NOW + POSITIONS_PER_MS && c.position > a.position);
    ck_assert(!settled(run, again).held);
    ck_assert(run_stats(run).events == 3 && run_stats(run).holds == 0);
    const uint64_t repeated =
        ask_prepare(run, 2, SHARES(WATCH(3, "c", 1), WRITE(1, 1, "a")), PLAIN);
    CHECK_TAG(run, repeated, prepare_reply);
    /* `stored` says that a part's events are in the log already, so nothing is locked. */
    ck_assert(told(run, repeated).u.prepare_reply.stored && run_stats(run).holds == 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(an_abort_stores_nothing_and_frees_the_keys)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const struct msg_settle_reply reply = settled(run, ask_settle(run, 1, false));
    ck_assert(reply.held && reply.parts.len == 0);
    ck_assert(!settled(run, ask_settle(run, 1, true)).held);
    run_restart(run);
    ck_assert_uint_eq(appended(run, ask_append(run, WRITE(2, 1, "a"), PLAIN)).version, 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_look_up_waits_for_the_hold_and_stores_nothing)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    CHECK_FAILS(run, look_up(run, WRITE(1, 1, "a"), IN_ALL), ERR_NOTFOUND);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t req_id = look_up(run, WRITE(1, 1, "a"), IN_ALL);
    CHECK_TAG(run, req_id, waits);
    struct span parts = settled(run, ask_settle(run, 1, true)).parts;
    const uint64_t position = next_part(&parts, 1, 0).position;
    ck_assert_uint_eq(appended(run, req_id).position, position);
    const struct msg_append_reply reply = told(run, req_id).u.append_reply;
    ck_assert(reply.duplicate);
    ck_assert(is_same_id(reply.transaction_id, transaction_of(1)));
    CHECK_FAILS(run, look_up(run, WRITE(1, 1, "a"), IN_ALL + 1), ERR_EXISTS);
    ck_assert_uint_eq(run_stats(run).events, 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_committed_part_is_stored_whatever_the_limits_are_now)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    hold(run, 1, SHARES(sized(1, 1, "a", 5000)));
    run->config.event_bytes_max = run->config.transaction_bytes_max = 100;
    run_restart(run);
    CHECK_TAG(run, ask_append(run, WRITE(1, 2, "a"), PLAIN), waits);
    ck_assert(settled(run, ask_settle(run, 1, true)).held);
    ck_assert_uint_eq(run_stats(run).events, 2);
    CHECK_TAG(run, look_up(run, sized(1, 1, "a", 5000), IN_ALL), append_reply);
    CHECK_FAILS(run, look_up(run, sized(1, 3, "a", 5000), IN_ALL), ERR_NOTFOUND);
    bucket_run_free(run);
}
END_TEST

/* The first part still fits into the prepare's segment, and the second one needs a new file. */
static struct bucket_run *run_half_settled(uint64_t *ret_req_id)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = SEGMENT_BYTES;
    run->no_room_in = "segments/0000000001";
    bucket_run_open(run);
    hold(run, 1, SHARES(WRITE(1, 1, "a"), sized(2, 2, "b", 30000)));
    *ret_req_id = ask_settle(run, 1, true);
    ck_assert_int_eq(answer(run, *ret_req_id).tag, 0);
    ck_assert(run_stats(run).events == 1 && run_stats(run).holds == 1);
    return run;
}

START_TEST(a_settlement_waits_for_room_on_a_full_disk)
{
    uint64_t req_id;
    struct bucket_run *run = run_half_settled(&req_id);
    const uint64_t behind = ask_append(run, WRITE(1, 3, "a"), PLAIN);
    run_pass_ms(run, 500);
    ck_assert_int_eq(told(run, req_id).tag, 0);
    CHECK_TAG(run, behind, waits);
    run->no_room_in = NULL;
    run_pass_ms(run, 500);
    run_pass_ms(run, 500);
    struct span parts = settled(run, req_id).parts;
    next_part(&parts, 1, 0);
    next_part(&parts, 2, 1);
    ck_assert_uint_eq(appended(run, behind).version, 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(at_most_65536_settlements_wait)
{
    uint64_t req_id;
    struct bucket_run *run = run_half_settled(&req_id);
    for (uint32_t waiting = 1; waiting < 65536; waiting++)
        req_id = ask_settle(run, 2, false);
    ck_assert_int_eq(told(run, req_id).tag, 0);
    CHECK_FAILS(run, ask_settle(run, 2, false), ERR_BUSY);
    bucket_run_free(run);
}
END_TEST

START_TEST(the_next_leader_skips_stored_parts_and_refuses_an_abort)
{
    uint64_t req_id;
    struct bucket_run *run = run_half_settled(&req_id);
    run->no_room_in = NULL;
    run_restart(run);
    CHECK_FAILS(run, ask_settle(run, 1, false), ERR_EXISTS);
    struct span parts = settled(run, ask_settle(run, 1, true)).parts;
    ck_assert_uint_eq(next_part(&parts, 1, 0).version, 0);
    ck_assert_uint_eq(next_part(&parts, 2, 1).version, 0);
    ck_assert(run_stats(run).events == 2 && run_stats(run).holds == 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(an_abort_closes_the_deadline_durably)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    const uint64_t req_id = ask_outcome(run, 1, 1001);
    ck_assert_int_eq(told(run, req_id).tag, 0);
    CHECK_FAILS(run, ask_commit(run, 1, WRITE(1, 1001, "a")), ERR_LATE);
    CHECK_TAG(run, req_id, outcome_reply);
    ck_assert(!told(run, req_id).u.outcome_reply.committed);
    run_restart(run);
    CHECK_FAILS(run, ask_commit(run, 1, WRITE(1, 1001, "a")), ERR_LATE);
    ck_assert_uint_eq(run_stats(run).events, 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(only_its_own_event_commits_a_transaction_even_if_it_is_deleted)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    const uint64_t commit = ask_commit(run, 1, WRITE(1, 1001, "a"));
    const uint64_t outcome = ask_outcome(run, 1, 1001);
    ck_assert_int_eq(told(run, outcome).tag, 0);
    const uint64_t position = appended(run, commit).position;
    ck_assert(told(run, outcome).u.outcome_reply.committed);
    ck_assert_uint_eq(told(run, outcome).u.outcome_reply.position, position);
    ck_assert(!is_committed(run, 2, 1001));
    /* The deadline is closed now, but duplicates come first. */
    ck_assert_uint_eq(appended(run, ask_commit(run, 1, WRITE(1, 1001, "a"))).position, position);
    CHECK_TAG(run, ask_deletion(run, 1, "a", 2), append_reply);
    ck_assert(is_committed(run, 1, 1001));
    bucket_run_free(run);
}
END_TEST

/* Flips a bit of this event's id in the first segment, and starts again. */
static void corrupt(struct bucket_run *run, uint32_t event)
{
    const struct uuid id = event_of(event);
    for (uint32_t i = 100; bucket_run_segments(run) < 3; i++)
        CHECK_TAG(run, ask_append(run, sized(9, i, "filler", 20000), PLAIN), append_reply);
    const struct buf *file = mem_disk_bytes(run->mem, "segments/0000000000/data.evts");
    uint8_t *at = memmem(file->ptr, file->len, id.bytes, sizeof id.bytes);
    ck_assert_ptr_nonnull(at);
    at[sizeof id.bytes - 1] ^= 1;
    run_restart(run);
}

START_TEST(what_cannot_be_read_is_no_abort)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    CHECK_TAG(run, ask_commit(run, 1, WRITE(1, 1001, "a")), append_reply);
    corrupt(run, 1001);
    CHECK_FAILS(run, ask_outcome(run, 1, 1001), ERR_READ);
    bucket_run_free(run);
}
END_TEST

START_TEST(older_corruption_does_not_keep_a_part_from_being_stored)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    CHECK_TAG(run, ask_append(run, WRITE(8, 50, "old"), PLAIN), append_reply);
    for (uint32_t i = 60; bucket_run_segments(run) < 2; i++)
        CHECK_TAG(run, ask_append(run, sized(9, i, "filler", 20000), PLAIN), append_reply);
    CHECK_TAG(run, ask_append(run, WRITE(1, 1, "a"), PLAIN), append_reply);
    hold(run, 1, SHARES(WRITE(1, 2, "a")));
    const char *const lost[] = {"segments/0000000000/index.eidx", "segments/0000000000/data.evts"};
    for (size_t i = 0; i < 2; i++)
        mem_disk_resize(run->mem, lost[i], 0);
    run_restart(run);
    CHECK_FAILS(run, ask_append(run, WRITE(9, 3, "filler"), PLAIN), ERR_READ);
    struct msg_settle_reply reply = settled(run, ask_settle(run, 1, true));
    ck_assert(reply.held && reply.parts.len > 0 && run_stats(run).holds == 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_corrupt_prepare_stops_appends_until_it_is_aborted)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    corrupt(run, 1);
    CHECK_FAILS(run, ask_append(run, WRITE(9, 2, "filler"), PLAIN), ERR_READ);
    CHECK_FAILS(run, ask_settle(run, 1, true), ERR_READ);
    run_pass_ms(run, ALLOWANCE_MS);
    ck_assert_uint_gt(count_told(run, TAG_overdue), 0);
    CHECK_TAG(run, ask(run, (struct msg){.tag = TAG_holds_req}), holds_reply);
    ck_assert(settled(run, ask_settle(run, 1, false)).held);
    CHECK_TAG(run, ask_append(run, WRITE(9, 2, "filler"), PLAIN), append_reply);
    bucket_run_free(run);
}
END_TEST

/* The corrupt prepare may have locked any key, including that of the schedule. */
START_TEST(a_corrupt_prepare_stops_schedules_until_it_is_aborted)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    for (uint32_t i = 60; bucket_run_segments(run) < 3; i++)
        CHECK_TAG(run, ask_append(run, sized(9, i, "filler", 20000), PLAIN), append_reply);
    const struct share timer = {
        .key = 2, .event = 2, .stream = "b", .due_ms = run->clock_ms + 1000};
    CHECK_TAG(run, ask_append(run, timer, PLAIN), append_reply);
    corrupt(run, 1);
    const uint64_t events = run_stats(run).events;
    for (unsigned i = 0; i < 10; i++)
        run_pass_ms(run, 500);
    ck_assert_uint_eq(run_stats(run).events, events);
    ck_assert(settled(run, ask_settle(run, 1, false)).held);
    for (unsigned i = 0; i < 10; i++)
        run_pass_ms(run, 500);
    ck_assert_uint_eq(run_stats(run).events, events + 1);
    bucket_run_free(run);
}
END_TEST

/* Reads wait for such a hold, and their error sends the operator to the list. */
START_TEST(a_hold_is_listed_until_its_settlement_is_committed)
{
    const struct msg list = {.tag = TAG_holds_req, .u.holds_req.count = 9};
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    run_pass_ms(run, 30);
    const uint64_t settlement = ask_settle(run, 1, false);
    bucket_turn(run->bucket); /* The turn writes the entry, whose sync doesn't end yet. */
    ck_assert_int_eq(told(run, settlement).tag, 0);
    struct msg_holds_reply reply = told(run, ask(run, list)).u.holds_reply;
    ck_assert(reply.total == 1 && reply.holds.len > 0);
    ck_assert(run_stats(run).holds == 1 && run_stats(run).oldest_hold_ms == 30);
    ck_assert(settled(run, settlement).held);
    reply = answer(run, ask(run, list)).u.holds_reply;
    ck_assert(reply.total == 0 && reply.holds.len == 0);
    ck_assert(run_stats(run).holds == 0 && run_stats(run).oldest_hold_ms == 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_follower_answers_no_question_about_transactions)
{
    struct group_world *group = group_new(NS_PER_MS);
    struct bucket_run at = {.bucket = group->nodes[(group_leader(group) + 1) % GROUP_NODES].bucket};
    const enum msg_tag tags[] = {TAG_settle_req, TAG_outcome_req, TAG_holds_req};
    for (size_t i = 0; i < 3; i++) {
        ask(&at, (struct msg){.tag = tags[i]});
        group_run(group, NS_PER_MS, NS_PER_MS);
        ck_assert(group->refused == i + 1 && group->last_error == ERR_NOT_LEADER);
    }
    group_free(group);
}
END_TEST

START_TEST(a_deposed_leader_sends_waiting_requests_to_the_next_one)
{
    struct group_world *group = group_new(NS_PER_MS);
    const uint32_t old = group_leader(group);
    struct bucket_run at = {.bucket = group->nodes[old].bucket};
    bucket_transfer(at.bucket, (old + 1) % GROUP_NODES);
    ask_settle(&at, 1, true);
    ask_outcome(&at, 1, 1001);
    group_run(group, 200 * NS_PER_MS, NS_PER_MS);
    ck_assert(group->refused == 2 && group->last_error == ERR_NOT_LEADER);
    group_free(group);
}
END_TEST

/* A newer leader may know better, unless the refusal rests on an event that is committed. The proof
 * is a round trip of heartbeats, which takes 10 ms here. */
START_TEST(a_refusal_waits_for_a_proof_of_leadership)
{
    const struct {
        struct share share;
        uint64_t deadline;
        enum err error;
    } cases[] = {
        {{.key = 1, .event = 2, .stream = "a", .must_be_new = true}, DEADLINE, ERR_WRONGVER},
        {WATCH(1, "a", 0), DEADLINE, ERR_CHANGED},
        {WRITE(2, 2, "a"), DEADLINE, ERR_INVALID},
        {WRITE(1, 2, "a"), POSITION_FLOOR, ERR_LATE},
        {WRITE(1, 1, "b"), DEADLINE, ERR_EXISTS}};
    struct group_world *group = group_new(5 * NS_PER_MS);
    struct bucket_run at = {.bucket = group->nodes[group_leader(group)].bucket};
    ask_append(&at, WRITE(1, 1, "a"), PLAIN);
    group_run(group, 100 * NS_PER_MS, NS_PER_MS);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        ask_prepare(&at, 1, SHARES(cases[i].share),
                    (struct msg_append_req){.deadline = cases[i].deadline});
        group_run(group, 5 * NS_PER_MS, NS_PER_MS);
        ck_assert_uint_eq(group->refused, i + (cases[i].error == ERR_EXISTS));
        group_run(group, 100 * NS_PER_MS, NS_PER_MS);
        ck_assert(group->refused == i + 1 && group->last_error == cases[i].error);
    }
    group_free(group);
}
END_TEST

/* A hold fails its waiters 6 s after the prepare, but a new leader first has a second to get it
 * settled. */
START_TEST(a_new_leader_keeps_the_hold_and_lets_requests_wait_for_a_second)
{
    struct group_world *group = group_new(NS_PER_MS);
    const uint32_t old = group_leader(group), next = (old + 1) % GROUP_NODES;
    struct bucket_run at = {.bucket = group->nodes[old].bucket};
    ask_prepare(&at, 1, SHARES(WRITE(1, 1, "a")), PLAIN);
    ask_append(&at, WRITE(1, 2, "a"), PLAIN);
    group_run(group, 5900 * NS_PER_MS, NS_PER_MS);
    ck_assert(group->refused == 0 && run_stats(&at).hold_waiters == 1);
    bucket_transfer(at.bucket, next);
    group_run(group, 200 * NS_PER_MS, NS_PER_MS);
    ck_assert_uint_eq(group_leader(group), next);
    ck_assert(group->refused == 1 && group->last_error == ERR_NOT_LEADER);
    ck_assert_uint_eq(run_stats(&at).hold_waiters, 0);
    at.bucket = group->nodes[next].bucket;
    ask_append(&at, WRITE(1, 2, "a"), PLAIN);
    group_run(group, 700 * NS_PER_MS, NS_PER_MS);
    ck_assert(group->refused == 1 && run_stats(&at).hold_waiters == 1);
    group_run(group, 400 * NS_PER_MS, NS_PER_MS);
    ck_assert(group->refused == 2 && group->last_error == ERR_HELD);
    ask_settle(&at, 1, true);
    group_run(group, 200 * NS_PER_MS, NS_PER_MS);
    for (uint32_t i = 0; i < GROUP_NODES; i++) {
        at.bucket = group->nodes[i].bucket;
        ck_assert(run_stats(&at).events == 1 && run_stats(&at).holds == 0);
    }
    group_free(group);
}
END_TEST

START_TEST(malformed_questions_are_refused)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    CHECK_FAILS(run, ask(run, (struct msg){.tag = TAG_outcome_req}), ERR_INVALID);
    CHECK_FAILS(
        run, ask(run, (struct msg){.tag = TAG_outcome_req, .u.outcome_req.deadline = UINT64_MAX}),
        ERR_INVALID);
    CHECK_FAILS(run,
                ask(run, (struct msg){.tag = TAG_settle_req, .u.settle_req.proposal = UINT64_MAX}),
                ERR_INVALID);
    CHECK_FAILS(run,
                ask_append(run, WRITE(1, 1, "a"), (struct msg_append_req){.deadline = DEADLINE}),
                ERR_INVALID);
    bucket_run_free(run);
}
END_TEST

/* --- acknowledgements --- */

static struct msg_group_reply ask_group(struct bucket_run *run, struct msg_group_req req)
{
    req.key = span_str("$all");
    req.group = span_str("workers");
    req.consumer = span_str("one");
    req.token = run->appended + 1;
    req.count = 10;
    req.bytes = 1U << 20;
    const uint64_t req_id = ask(run, (struct msg){.tag = TAG_group_req, .u.group_req = req});
    CHECK_TAG(run, req_id, group_reply);
    return told(run, req_id).u.group_reply;
}

/* Events 0 and 2 are of one key, and 1 of another. All are pending: a consumer group has delivered
 * them, and nobody has acknowledged them. */
static struct bucket_run *run_with_pending(void)
{
    struct bucket_run *run = run_begin(SEGMENT_BYTES);
    for (uint32_t i = 0; i < 3; i++)
        CHECK_TAG(run, ask_append(run, WRITE(8 + i % 2, 100 + i, i == 1 ? "y" : "x"), PLAIN),
                  append_reply);
    ask_group(run, (struct msg_group_req){.op = GROUP_CREATE});
    ask_group(run, (struct msg_group_req){.op = GROUP_READ});
    return run;
}

/* Packs the places of events in partition 0. Each digit of `sequences` is one event. */
static void pack_places(struct buf *places, const char *sequences)
{
    for (; *sequences != 0; sequences++)
        place_pack(places, (struct group_place){0, (uint64_t)(*sequences - '0')});
}

static uint64_t prepare_acks(struct bucket_run *run, uint32_t transaction, const char *sequences)
{
    struct buf places = {0}, acks = {0};
    pack_places(&places, sequences);
    rec_pack_group_acks(&acks, &(struct rec_group_acks){.key = span_str("$all"),
                                                        .group = span_str("workers"),
                                                        .places = buf_span(&places)});
    const uint64_t req_id =
        ask_prepare(run, transaction, NULL, (struct msg_append_req){.acks = buf_span(&acks)});
    buf_release(&places);
    buf_release(&acks);
    return req_id;
}

/* Acknowledges the events, and returns how many of them were pending. */
static uint64_t acknowledge(struct bucket_run *run, const char *sequences)
{
    struct buf places = {0};
    pack_places(&places, sequences);
    const uint64_t count =
        ask_group(run, (struct msg_group_req){.op = GROUP_ACK, .places = buf_span(&places)}).count;
    buf_release(&places);
    return count;
}

/* A transaction may acknowledge only pending events, in ascending order, and none whose predecessor
 * of the same key would stay pending. Its prepare locks them like keys. */
START_TEST(a_pending_event_is_acknowledged_by_one_transaction_only)
{
    struct bucket_run *run = run_with_pending();
    CHECK_FAILS(run, prepare_acks(run, 1, "2"), ERR_CHANGED);
    CHECK_FAILS(run, prepare_acks(run, 1, "3"), ERR_CHANGED);
    CHECK_FAILS(run, prepare_acks(run, 1, "10"), ERR_INVALID);
    CHECK_TAG(run, prepare_acks(run, 1, "012"), prepare_reply);
    const uint64_t second = prepare_acks(run, 2, "0"), third = prepare_acks(run, 3, "0");
    CHECK_TAG(run, second, waits);
    ask_settle(run, 1, false);
    CHECK_TAG(run, second, prepare_reply);
    CHECK_TAG(run, third, waits);
    ask_settle(run, 2, true);
    CHECK_FAILS(run, third, ERR_CHANGED);
    ck_assert_uint_gt(appended(run, ask_append(run, WRITE(1, 1, "a"), PLAIN)).position,
                      NOW + POSITIONS_PER_MS);
    run_restart(run);
    ck_assert_uint_eq(acknowledge(run, "0"), 0);
    ck_assert_uint_eq(acknowledge(run, "12"), 2);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_settlement_acknowledges_what_is_still_pending)
{
    struct bucket_run *run = run_with_pending();
    CHECK_TAG(run, prepare_acks(run, 1, "01"), prepare_reply);
    CHECK_TAG(run, prepare_acks(run, 2, "012"), waits);
    ck_assert_uint_eq(acknowledge(run, "0"), 1);
    ck_assert(settled(run, ask_settle(run, 1, true)).held);
    ck_assert_uint_eq(acknowledge(run, "1"), 0);
    CHECK_TAG(run, prepare_acks(run, 3, "2"), prepare_reply);
    ask_group(run, (struct msg_group_req){.op = GROUP_DESTROY});
    ck_assert(settled(run, ask_settle(run, 3, true)).held);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("settling");
    tcase_add_test(tcase, a_commit_stores_the_parts_above_its_position_and_only_once);
    tcase_add_test(tcase, an_abort_stores_nothing_and_frees_the_keys);
    tcase_add_test(tcase, a_look_up_waits_for_the_hold_and_stores_nothing);
    tcase_add_test(tcase, a_committed_part_is_stored_whatever_the_limits_are_now);
    tcase_add_test(tcase, a_settlement_waits_for_room_on_a_full_disk);
    tcase_add_test(tcase, the_next_leader_skips_stored_parts_and_refuses_an_abort);
    tcase_add_test(tcase, an_abort_closes_the_deadline_durably);
    tcase_add_test(tcase, only_its_own_event_commits_a_transaction_even_if_it_is_deleted);
    tcase_add_test(tcase, what_cannot_be_read_is_no_abort);
    tcase_add_test(tcase, malformed_questions_are_refused);
    tcase_add_test(tcase, a_pending_event_is_acknowledged_by_one_transaction_only);
    tcase_add_test(tcase, a_settlement_acknowledges_what_is_still_pending);
    tcase_add_test(tcase, older_corruption_does_not_keep_a_part_from_being_stored);
    tcase_add_test(tcase, a_corrupt_prepare_stops_appends_until_it_is_aborted);
    tcase_add_test(tcase, a_new_leader_keeps_the_hold_and_lets_requests_wait_for_a_second);
    tcase_add_test(tcase, a_corrupt_prepare_stops_schedules_until_it_is_aborted);
    tcase_add_test(tcase, a_hold_is_listed_until_its_settlement_is_committed);
    tcase_add_test(tcase, a_follower_answers_no_question_about_transactions);
    tcase_add_test(tcase, at_most_65536_settlements_wait);
    tcase_add_test(tcase, a_deposed_leader_sends_waiting_requests_to_the_next_one);
    tcase_add_test(tcase, a_refusal_waits_for_a_proof_of_leadership);
    return run_case(tcase);
}
