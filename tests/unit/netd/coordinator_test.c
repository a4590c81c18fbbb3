/* Tests the coordinator of two-phase commits in netd, the process that serves clients. A bucket is
 * a shard with its own log. The coordinator *prepares* (locks) the keys bucket by bucket, in
 * ascending order. It then commits by an ordinary append of the last key that has events, whose
 * bucket *decides* the transaction. At last it *settles* the prepared buckets, and *looks up* their
 * results if the settlements' replies lack them. After an unclear commit, or when a bucket reports
 * an overdue lock (*hold*), it asks the deciding bucket for the *outcome*.
 *
 * This file stands in for the router: it keeps the calls, and each test asserts and answers them in
 * their order. The teardown fails if any is left. *Tokens* are event ids that the client gave
 * (APPEND_GIVEN_ID), so the request may repeat a stored one. A *far* condition is one that netd
 * must read for, because it exceeds the leader's budget.
 *
 * A position is a number in the global order of events, about a time in nanoseconds. A try's
 * deadline is the highest position that its commit may take, and its allowance is the time until
 * then. The coordinator's clock learns each position in a reply, and each reply here is 10 above
 * it. An event's id is its key here, and 7, 22 and 33 are arbitrary sequence numbers. */
#include "netd/routing/far.h"
#include "netd/transactions/coordinator.h"
#include "tests/unit/run.h"

enum { BUCKETS = 4, CALLS_MAX = 64, KEYS_MAX = 8, DEADLINE_MS = 30000 };
#define BEGIN_POSITION UINT64_C(1797501025000000000)

static struct world {
    struct config config;
    struct log log;
    struct node_clock clock;
    struct coordinator *coordinator;
    uint64_t now_ms;
    uint8_t draws;
    bool seeks_leader, lacks_time;
    struct call *calls[CALLS_MAX];
    unsigned submitted, taken;
    struct far_reader *reader; /* NULL: no conditions are being read */
    struct far_request reading;
    struct rec_prepared_key keys[KEYS_MAX];
    struct buf events[KEYS_MAX];
    uint32_t key_count;
    struct {
        unsigned count;
        enum err error;
        uint64_t key, sequences[KEYS_MAX];
        bool duplicate;
    } done;
} world;

/* --- the router --- */

void router_submit(struct router *, uint32_t bucket, struct call *call)
{
    ck_assert_uint_lt(world.submitted, CALLS_MAX);
    call->bucket = bucket;
    world.calls[world.submitted++] = call;
}

void router_cancel(struct router *router, struct call *call)
{
    (void)router, (void)call;
}

bool router_is_unsure(const struct router *, uint32_t bucket)
{
    return world.seeks_leader && bucket == 3;
}

struct node_clock *router_clock(struct router *)
{
    return &world.clock;
}

bool router_knows_time(struct router *)
{
    return !world.lacks_time;
}

uint64_t router_next_position(struct router *)
{
    return world.clock.position + 1;
}

uint64_t router_reached(const struct router *, uint32_t bucket)
{
    return world.clock.position - bucket;
}

uint64_t router_now_ms(const struct router *)
{
    return world.now_ms;
}

void far_read(struct far_reader *reader, struct router *, const struct far_request *request)
{
    world.reader = reader;
    world.reading = *request;
}

void far_reader_release(struct far_reader *reader)
{
    buf_release(&reader->revised);
}

/* --- what the tests share --- */

static void draw(void *, uint8_t bytes[static 16])
{
    memset(bytes, ++world.draws, 16);
}

static void setup(void)
{
    world = (struct world){.clock.position = BEGIN_POSITION};
    config_init(&world.config);
    world.config.bucket.count = BUCKETS;
    world.coordinator = coordinator_new(
        &(struct coordinator_config){.config = &world.config, .log = &world.log, .random = draw});
}

static void teardown(void)
{
    struct coordinator_stats stats;
    coordinator_get_stats(world.coordinator, &stats);
    ck_assert_uint_eq(stats.active, 0);
    ck_assert_uint_eq(world.taken, world.submitted);
    coordinator_free(world.coordinator);
    for (uint32_t i = 0; i < world.key_count; i++)
        buf_release(&world.events[i]);
    config_release(&world.config);
}

/* Adds a key in this bucket. Later keys have higher values. A key without an event is only
 * watched. */
static void add_key(uint32_t bucket, bool has_event, uint64_t flags)
{
    struct uuid key;
    uint8_t bytes[16] = {(uint8_t)world.key_count};
    do {
        memset(bytes + 2, ++bytes[1], sizeof bytes - 2);
        bytes[10] = (uint8_t)(bytes[1] << 6);
        key = uuid_random(bytes);
    } while (uuid_hash(&key) % BUCKETS != bucket);
    struct buf *events = &world.events[world.key_count];
    if (has_event)
        rec_pack_new_event(events,
                           &(struct rec_new_event){.event_id = key, .stream = span_str("s")});
    world.keys[world.key_count++] = (struct rec_prepared_key){
        .partition_key = key, .flags = flags, .count = has_event, .events = buf_span(events)};
}

static void on_done(void *, const struct transaction_outcome *outcome)
{
    world.done.count++;
    world.done.duplicate = outcome->duplicate;
    if (outcome->failure != NULL) {
        world.done.error = (enum err)outcome->failure->error;
        world.done.key = outcome->failure->key;
        return;
    }
    for (uint32_t i = 0; i < world.key_count; i++)
        world.done.sequences[i] = outcome->parts[i].first_sequence;
}

static struct coordinator_job *submit(void)
{
    return coordinator_submit(world.coordinator,
                              &(struct transaction_request){.keys = world.keys,
                                                            .key_count = world.key_count,
                                                            .deadline_ms = DEADLINE_MS,
                                                            .done = on_done});
}

/* Submits a transaction with an event in bucket 0, and one in bucket 3, which decides. */
static struct coordinator_job *submit_transfer(uint64_t flags)
{
    add_key(0, true, flags);
    add_key(3, true, flags);
    return submit();
}

static struct call *next_call(enum msg_tag tag, uint32_t bucket)
{
    ck_assert_uint_lt(world.taken, world.submitted);
    struct call *call = world.calls[world.taken++];
    ck_assert_str_eq(msg_name(call->msg.tag), msg_name(tag));
    ck_assert_uint_eq(call->bucket, bucket);
    return call;
}

/* Takes the next append. `kind` is APPEND_PREPARES, APPEND_LOOKS_UP, or 0 for the commit. */
static struct call *next_append(uint64_t kind, uint32_t bucket)
{
    struct call *call = next_call(TAG_append_req, bucket);
    ck_assert_uint_eq(call->msg.u.append_req.flags & (APPEND_PREPARES | APPEND_LOOKS_UP), kind);
    return call;
}

static void refuse(struct call *call, struct msg_fail_reply reply)
{
    call->done(call, &(struct msg){.tag = TAG_fail_reply, .u.fail_reply = reply});
}

/* Expects a prepare for this bucket and grants it. Returns the request's transaction id. */
static struct uuid prepare(uint32_t bucket)
{
    struct call *call = next_append(APPEND_PREPARES, bucket);
    const struct uuid id = call->msg.u.append_req.transaction_id;
    ck_assert_uint_eq(world.taken, world.submitted); /* one bucket after the other */
    call->done(call, &(struct msg){.tag = TAG_prepare_reply,
                                   .u.prepare_reply.position = world.clock.position + 10});
    return id;
}

/* Answers an append as stored. `by` is NULL, or the transaction that has stored it before. */
static void store(struct call *call, uint64_t sequence, const struct uuid *by)
{
    const struct uuid *id = by != NULL ? by : &call->msg.u.append_req.transaction_id;
    struct buf events = {0};
    rec_pack_appended_event(&events,
                            &(struct rec_appended_event){.position = world.clock.position + 10});
    call->done(call, &(struct msg){.tag = TAG_append_reply,
                                   .u.append_reply = {.first_sequence = sequence,
                                                      .count = 1,
                                                      .duplicate = by != NULL,
                                                      .events = buf_span(&events),
                                                      .transaction_id = *id}});
    buf_release(&events);
}

/* Expects a settlement, and answers it without the stored events, as after a recovery. */
static void settle(uint32_t bucket, struct uuid id, bool commit)
{
    struct call *call = next_call(TAG_settle_req, bucket);
    ck_assert(uuid_equal(&call->msg.u.settle_req.transaction_id, &id));
    ck_assert_int_eq(call->msg.u.settle_req.commit, commit);
    ck_assert_uint_gt(call->msg.u.settle_req.proposal, world.clock.position);
    call->done(call, &(struct msg){.tag = TAG_settle_reply});
}

static void commit_transfer(struct uuid id)
{
    store(next_append(0, 3), 33, NULL);
    settle(0, id, true);
    store(next_append(APPEND_LOOKS_UP, 0), 7, &id);
}

static void ck_done(enum err err)
{
    ck_assert_uint_eq(world.done.count, 1);
    ck_assert_str_eq(err_name(world.done.error), err_name(err));
}

/* --- the tests --- */

/* The committing key (1) is locked too, without its events, because a later bucket is still to be
 * prepared. */
START_TEST(buckets_are_prepared_ascending_and_the_last_key_with_events_commits)
{
    add_key(3, false, 0);
    add_key(2, true, 0);
    add_key(0, true, 0);
    add_key(2, false, 0);
    submit();
    const struct uuid id = prepare(0);
    struct span held = world.calls[world.taken]->msg.u.append_req.keys;
    for (uint32_t i = 1; i <= 3; i += 2) {
        struct rec_prepared_key key;
        ck_assert_int_eq(rec_next_prepared_key(&held, &key), ERR_OK);
        ck_assert(uuid_equal(&key.partition_key, &world.keys[i].partition_key) && key.count == 0);
    }
    prepare(2);
    prepare(3);
    ck_assert_uint_eq(world.clock.position, BEGIN_POSITION + 30);
    struct call *commit = next_append(0, 2);
    ck_assert_uint_eq(commit->msg.u.append_req.events_in_all, 2);
    store(commit, 22, NULL);
    settle(0, id, true);
    settle(2, id, true);
    settle(3, id, true);
    ck_assert_uint_eq(world.done.count, 0);
    store(next_append(APPEND_LOOKS_UP, 0), 7, &id);
    ck_done(ERR_OK);
    ck_assert(world.done.sequences[1] == 22 && world.done.sequences[2] == 7);
}
END_TEST

/* The bucket names the second of its own keys, which is the third of the request. */
START_TEST(a_refusal_names_the_submitted_key_and_aborts_the_earlier_buckets)
{
    add_key(3, true, 0);
    add_key(1, true, 0);
    add_key(1, true, 0);
    add_key(0, true, 0);
    submit();
    const struct uuid id = prepare(0);
    refuse(next_append(APPEND_PREPARES, 1),
           (struct msg_fail_reply){.error = ERR_WRONGVER, .key = 1});
    ck_done(ERR_WRONGVER);
    ck_assert_uint_eq(world.done.key, 2);
    settle(0, id, false);
}
END_TEST

/* ERR_LATE tells the position that the bucket has passed (`high`). The next try has a new id, and
 * twice the allowance. */
START_TEST(a_late_commit_is_tried_again_above_high_until_the_time_is_up)
{
    const uint64_t high = BEGIN_POSITION + 5000 * POSITIONS_PER_MS;
    submit_transfer(0);
    const uint64_t allowance_ms = world.calls[0]->msg.u.append_req.allowance_ms;
    const struct uuid first = prepare(0);
    refuse(next_append(0, 3), (struct msg_fail_reply){.error = ERR_LATE, .high = high});
    settle(0, first, false);
    const struct uuid second = prepare(0);
    ck_assert(!uuid_equal(&first, &second));
    struct call *commit = next_append(0, 3);
    ck_assert_uint_eq(commit->msg.u.append_req.deadline,
                      high + 1 + 2 * allowance_ms * POSITIONS_PER_MS);
    world.now_ms = DEADLINE_MS;
    refuse(commit, (struct msg_fail_reply){.error = ERR_LATE});
    ck_done(ERR_LATE);
    settle(0, second, false);
}
END_TEST

enum { IS_COMMITTED, IS_ABORTED, IS_UNREADABLE, OUTCOMES };

/* `maybe` means that the router has sent an earlier copy without a reply. ERR_TIMEOUT tells the
 * client that the outcome is unknown. */
START_TEST(a_refused_commit_with_an_unanswered_copy_asks_for_the_outcome)
{
    submit_transfer(0);
    const struct uuid id = prepare(0);
    struct call *commit = next_append(0, 3);
    commit->maybe = true;
    refuse(commit, (struct msg_fail_reply){.error = ERR_WRONGVER});
    struct call *ask = next_call(TAG_outcome_req, 3);
    ck_assert(uuid_equal(&ask->msg.u.outcome_req.commit_event, &world.keys[1].partition_key));
    if (_i == IS_UNREADABLE) {
        refuse(ask, (struct msg_fail_reply){.error = ERR_READ});
        ck_done(ERR_TIMEOUT); /* and its hold stays */
        return;
    }
    ask->done(ask, &(struct msg){.tag = TAG_outcome_reply,
                                 .u.outcome_reply.committed = _i == IS_COMMITTED});
    settle(0, id, _i == IS_COMMITTED);
    if (_i == IS_COMMITTED) {
        store(next_append(APPEND_LOOKS_UP, 0), 7, &id);
        store(next_append(APPEND_LOOKS_UP, 3), 33, &id);
    }
    ck_done(_i == IS_COMMITTED ? ERR_OK : ERR_WRONGVER);
}
END_TEST

enum { ALL_KNOWN, NONE_KNOWN, ONE_KNOWN, OF_TWO_TRANSACTIONS, TOKEN_CASES };

/* The refusal may be caused by the request's own earlier commit. It is a repeat if one transaction
 * has stored all its events, and ERR_EXISTS if only some are stored, or by different ones. */
START_TEST(with_tokens_a_refusal_counts_only_if_the_commit_event_is_not_stored)
{
    const struct uuid earlier = uuid_random((uint8_t[16]){0xee});
    const struct uuid other = uuid_random((uint8_t[16]){0xff});
    const struct msg_fail_reply not_found = {.error = ERR_NOTFOUND};
    submit_transfer(APPEND_GIVEN_ID);
    refuse(next_append(APPEND_PREPARES, 0), (struct msg_fail_reply){.error = ERR_CHANGED});
    if (_i == NONE_KNOWN) {
        refuse(next_append(APPEND_LOOKS_UP, 3), not_found);
        ck_done(ERR_CHANGED);
        return;
    }
    store(next_append(APPEND_LOOKS_UP, 3), 33, &earlier);
    if (_i == ONE_KNOWN)
        refuse(next_append(APPEND_LOOKS_UP, 0), not_found);
    else
        store(next_append(APPEND_LOOKS_UP, 0), 7, _i == ALL_KNOWN ? &earlier : &other);
    ck_done(_i == ALL_KNOWN ? ERR_OK : ERR_EXISTS);
    ck_assert_int_eq(world.done.duplicate, _i == ALL_KNOWN);
    ck_assert(_i != ALL_KNOWN || (world.done.sequences[0] == 7 && world.done.sequences[1] == 33));
}
END_TEST

/* A strong close_req at position 0 changes nothing, but only a leader with a quorum answers it. */
START_TEST(nothing_is_held_until_the_deciding_bucket_has_a_leader)
{
    world.seeks_leader = true;
    submit_transfer(0);
    struct call *search = next_call(TAG_close_req, 3);
    ck_assert(search->msg.u.close_req.strong && search->msg.u.close_req.position == 0);
    if (_i == 0) {
        refuse(search, (struct msg_fail_reply){.error = ERR_NO_QUORUM});
        ck_done(ERR_NO_QUORUM);
        return;
    }
    search->done(search, &(struct msg){.tag = TAG_close_reply});
    commit_transfer(prepare(0));
    ck_done(ERR_OK);
}
END_TEST

START_TEST(it_goes_on_after_its_client_has_left)
{
    coordinator_forget(submit_transfer(0));
    commit_transfer(prepare(0));
    ck_assert_uint_eq(world.done.count, 0);
}
END_TEST

START_TEST(an_overdue_hold_is_settled_only_as_the_deciding_bucket_says)
{
    const struct uuid id = uuid_random((uint8_t[16]){0xee});
    add_key(3, true, 0);
    const struct msg_overdue overdue = {.transaction_id = id,
                                        .commit_event = world.keys[0].partition_key};
    coordinator_on_overdue(world.coordinator, 1, &overdue);
    coordinator_on_overdue(world.coordinator, 1, &overdue); /* a repeated report asks nothing */
    struct call *ask = next_call(TAG_outcome_req, 3);
    if (_i == IS_UNREADABLE) {
        refuse(ask, (struct msg_fail_reply){.error = ERR_READ});
        return;
    }
    ask->done(ask, &(struct msg){.tag = TAG_outcome_reply,
                                 .u.outcome_reply.committed = _i == IS_COMMITTED});
    settle(1, id, _i == IS_COMMITTED);
}
END_TEST

/* The first report is dropped, and the bucket reports again. */
START_TEST(an_overdue_commit_gets_no_positions_before_the_time_is_known)
{
    const struct uuid id = uuid_random((uint8_t[16]){0xee});
    add_key(3, true, 0);
    const struct msg_overdue overdue = {.transaction_id = id,
                                        .commit_event = world.keys[0].partition_key};
    for (unsigned report = 0; report < 2; report++) {
        world.lacks_time = report == 0;
        coordinator_on_overdue(world.coordinator, 1, &overdue);
        struct call *ask = next_call(TAG_outcome_req, 3);
        ask->done(ask, &(struct msg){.tag = TAG_outcome_reply, .u.outcome_reply.committed = true});
    }
    settle(1, id, true);
}
END_TEST

/* Asserts that these conditions are being read, and ends the read with the revised ones. */
static void end_read(const char *conditions, const char *revised)
{
    struct far_reader *reader = world.reader;
    ck_assert(reader != NULL && span_equal(world.reading.conditions, span_str(conditions)));
    ck_assert_uint_eq(world.taken, world.submitted);
    world.reader = NULL;
    buf_append_span(&reader->revised, span_str(revised));
    world.reading.done(reader, NULL);
}

START_TEST(far_conditions_are_read_while_nothing_is_held)
{
    add_key(0, true, 0);
    add_key(3, true, 0);
    world.keys[0].conditions = span_str("first");
    world.keys[1].conditions = span_str("last");
    submit();
    const struct uuid id = prepare(0);
    refuse(next_append(0, 3), (struct msg_fail_reply){.error = ERR_FAR});
    settle(0, id, false);
    end_read("first", "first, read");
    if (_i == 1) {
        world.reading.done(world.reader,
                           &(struct msg){.tag = TAG_fail_reply, .u.fail_reply.error = ERR_READ});
        ck_done(ERR_READ);
        return;
    }
    end_read("last", "last, read");
    struct span held = world.calls[world.taken]->msg.u.append_req.keys;
    struct rec_prepared_key key;
    ck_assert_int_eq(rec_next_prepared_key(&held, &key), ERR_OK);
    ck_assert(span_equal(key.conditions, span_str("first, read")));
    ck_assert(span_equal(key.events, world.keys[0].events));
    const struct uuid again = prepare(0);
    ck_assert(
        span_equal(world.calls[world.taken]->msg.u.append_req.conditions, span_str("last, read")));
    commit_transfer(again);
    ck_done(ERR_OK);
}
END_TEST

static uint64_t next_drawn_after(void)
{
    return world.calls[world.taken]->msg.u.append_req.drawn_after;
}

/* `drawn_after` is a position that the bucket had reached before any copy was sent, so it looks for
 * duplicates only above it. The stub's value is the clock minus the bucket's number. 0 means
 * anywhere. */
START_TEST(each_try_names_the_positions_from_before_the_first_unless_an_id_is_given)
{
    add_key(0, true, 0);
    add_key(3, true, _i ? APPEND_GIVEN_ID : 0);
    submit();
    const struct uuid late = prepare(0);
    refuse(next_append(0, 3), (struct msg_fail_reply){.error = ERR_LATE});
    settle(0, late, false);
    ck_assert_uint_eq(next_drawn_after(), _i ? 0 : BEGIN_POSITION);
    const struct uuid id = prepare(0);
    ck_assert_uint_eq(next_drawn_after(), _i ? 0 : BEGIN_POSITION - 3);
    commit_transfer(id);
    ck_done(ERR_OK);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("coordinator");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, buckets_are_prepared_ascending_and_the_last_key_with_events_commits);
    tcase_add_test(tcase, a_refusal_names_the_submitted_key_and_aborts_the_earlier_buckets);
    tcase_add_test(tcase, a_late_commit_is_tried_again_above_high_until_the_time_is_up);
    tcase_add_loop_test(tcase, a_refused_commit_with_an_unanswered_copy_asks_for_the_outcome, 0,
                        OUTCOMES);
    tcase_add_loop_test(tcase, with_tokens_a_refusal_counts_only_if_the_commit_event_is_not_stored,
                        0, TOKEN_CASES);
    tcase_add_loop_test(tcase, nothing_is_held_until_the_deciding_bucket_has_a_leader, 0, 2);
    tcase_add_test(tcase, it_goes_on_after_its_client_has_left);
    tcase_add_loop_test(tcase, an_overdue_hold_is_settled_only_as_the_deciding_bucket_says, 0,
                        OUTCOMES);
    tcase_add_loop_test(tcase, far_conditions_are_read_while_nothing_is_held, 0, 2);
    tcase_add_test(tcase, an_overdue_commit_gets_no_positions_before_the_time_is_known);
    tcase_add_loop_test(
        tcase, each_try_names_the_positions_from_before_the_first_unless_an_id_is_given, 0, 2);
    return run_case(tcase);
}
