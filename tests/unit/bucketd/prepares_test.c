/* Tests a bucket's side of the first phase of a two-phase commit. A *prepare* checks a
 * transaction's writes (its *parts*), logs them, and locks its keys (a *hold*) until it is settled.
 * Conflicting requests get an interim `waits` reply, and join a wait queue (the *line*), which
 * keeps the order of each key and connection. So do the bucket's *own writes*: schedules, and trims
 * by age.
 *
 * The test plays netd, with small numbers for transactions, keys and event ids. WRITE(key, event,
 * stream) appends an event, and WATCH(key, stream, length) expects a stream's length. ask_settle's
 * last argument commits or aborts. `told` returns the reply so far, with tag 0 if there is none,
 * whereas the CHECK macros first let the bucket finish its work.
 *
 * netd is the process that coordinates transactions, over a *link* to the bucket (one replicated
 * log). A share with only a key just locks it. ask_commit sends the commit event, whose id is 1000
 * + the transaction's number. A prepare or commit is refused with ERR_LATE once the bucket's
 * positions in the global order have passed its deadline, by default DEADLINE. A hold is *overdue*
 * after ALLOWANCE_MS (1 s), and *stuck* 5 s later; its waiters then fail with ERR_HELD. */
#include <stdio.h>

#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

#define SMALL (64U << 10)
#define LARGE (64U << 20)

static struct msg_append_req of_connection(uint64_t connection)
{
    return (struct msg_append_req){.connection = connection};
}

static struct share large(uint32_t key, uint32_t event, const char *stream)
{
    return (struct share){.key = key, .event = event, .stream = stream, .payload_len = 9U << 20};
}

static uint64_t readable(struct bucket_run *run, uint32_t key, const char *stream)
{
    const uint64_t req_id =
        ask(run, (struct msg){.tag = TAG_scan_stream_req,
                              .u.scan_stream_req = {.partition_key = key_of(key),
                                                    .stream = span_str(stream),
                                                    .to = UINT64_MAX,
                                                    .count = 10,
                                                    .bytes = UINT64_MAX,
                                                    .watermark = UINT64_MAX}});
    CHECK_TAG(run, req_id, events_reply);
    return told(run, req_id).u.events_reply.count;
}

START_TEST(a_prepare_is_answered_when_it_is_durable_and_a_repeat_alike)
{
    struct bucket_run *run = run_begin(SMALL);
    const uint64_t first = ask_prepare(run, 1, SHARES(WRITE(1, 1, "a")), PLAIN);
    const uint64_t again = ask_prepare(run, 1, SHARES(WRITE(1, 1, "a")), PLAIN);
    ck_assert_int_eq(told(run, first).tag, 0);
    ck_assert_int_eq(told(run, again).tag, 0);
    CHECK_TAG(run, first, prepare_reply);
    CHECK_TAG(run, again, prepare_reply);
    const uint64_t position = told(run, first).u.prepare_reply.position;
    ck_assert_uint_ge(position, NOW);
    ck_assert_uint_eq(told(run, again).u.prepare_reply.position, position);
    ck_assert_uint_eq(run_stats(run).holds, 1);
    ck_assert_uint_eq(run_stats(run).events, 0);
    ck_assert_uint_gt(appended(run, ask_append(run, WRITE(2, 2, "b"), PLAIN)).position, position);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_refused_prepare_names_its_key_and_holds_nothing)
{
    struct bucket_run *run = run_begin(SMALL);
    CHECK_TAG(run, ask_append(run, WRITE(2, 9, "b"), PLAIN), append_reply);
    const struct share expects = {.key = 2, .event = 2, .stream = "b", .must_be_new = true};
    const uint64_t changed = ask_prepare(run, 1, SHARES(WRITE(1, 1, "a"), WATCH(2, "b", 0)), PLAIN);
    const uint64_t wrong =
        ask_prepare(run, 2, SHARES(WRITE(1, 1, "a"), WATCH(3, "c", 0), expects), PLAIN);
    CHECK_FAILS(run, changed, ERR_CHANGED);
    ck_assert_uint_eq(told(run, changed).u.fail_reply.key, 1);
    CHECK_FAILS(run, wrong, ERR_WRONGVER);
    ck_assert_uint_eq(told(run, wrong).u.fail_reply.key, 2);
    /* Stream "b" belongs to key 2, and event 9 is stored. */
    CHECK_FAILS(run, ask_prepare(run, 3, SHARES(WRITE(1, 1, "b")), PLAIN), ERR_INVALID);
    CHECK_FAILS(run, ask_prepare(run, 4, SHARES(WRITE(1, 9, "a")), PLAIN), ERR_EXISTS);
    ck_assert_uint_eq(run_stats(run).holds, 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_prepare_that_could_not_be_stored_is_refused)
{
    struct bucket_run *run = run_begin(SMALL);
    const struct share *const twice[] = {SHARES(WRITE(1, 1, "a"), WRITE(1, 2, "b")),
                                         SHARES(WRITE(1, 1, "a"), WRITE(2, 2, "a")),
                                         SHARES(WRITE(1, 1, "a"), WRITE(2, 1, "b")), NULL};
    for (size_t i = 0; i < 4; i++)
        CHECK_FAILS(run, ask_prepare(run, 1, twice[i], PLAIN), ERR_INVALID);
    const struct msg_append_req malformed[] = {
        {.keys = span_str("keys")}, {.acks = span_str("acks")}, {.count = 1}, {.deadline = 1},
        {.proposal = UINT64_MAX},   {.flags = APPEND_DELETES}};
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++)
        CHECK_FAILS(run, ask_prepare(run, 1, SHARES(WRITE(1, 1, "a")), malformed[i]), ERR_INVALID);
    CHECK_FAILS(run, ask_prepare(run, 1, SHARES(large(1, 1, "a")), PLAIN), ERR_MAXSIZE);
    /* The commit may not take a stream or an event id that a prepared part needs. */
    hold(run, 1, SHARES(WRITE(1, 1, "a"), {.key = 2}));
    CHECK_FAILS(run, ask_commit(run, 1, WRITE(2, 1001, "a")), ERR_INVALID);
    CHECK_FAILS(run, ask_commit(run, 1, WRITE(2, 1, "b")), ERR_INVALID);
    bucket_run_free(run);
}
END_TEST

START_TEST(appends_wait_for_written_and_watched_keys_only)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a"), WATCH(2, "b", 0)));
    const uint64_t written = ask_append(run, WRITE(1, 2, "a"), PLAIN);
    const uint64_t watched = ask_append(run, WRITE(2, 3, "b"), PLAIN);
    ck_assert_int_eq(told(run, written).tag, TAG_waits);
    CHECK_TAG(run, ask_append(run, WRITE(3, 4, "c"), PLAIN), append_reply);
    CHECK_TAG(run, ask(run, (struct msg){.tag = TAG_close_req, .u.close_req.position = NOW + 9999}),
              close_reply);
    CHECK_TAG(run, written, waits);
    CHECK_TAG(run, watched, waits);
    ck_assert_uint_eq(run_stats(run).hold_waiters, 2);
    CHECK_TAG(run, ask_settle(run, 1, true), settle_reply);
    ck_assert_uint_eq(appended(run, written).version, 1);
    ck_assert_uint_eq(appended(run, watched).version, 0);
    ck_assert_uint_eq(run_stats(run).hold_waiters, 0);
    ck_assert_uint_eq(run_stats(run).hold_waits, 2);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_part_keeps_its_stream_and_its_event_id_from_other_keys)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t name = ask_append(run, WRITE(2, 2, "a"), PLAIN);
    const uint64_t id = ask_append(run, WRITE(3, 1, "c"), PLAIN);
    CHECK_TAG(run, name, waits);
    CHECK_TAG(run, id, waits);
    ask_settle(run, 1, true);
    CHECK_FAILS(run, name, ERR_INVALID);
    CHECK_FAILS(run, id, ERR_EXISTS);
    bucket_run_free(run);
}
END_TEST

/* The other transaction may wait for this one in another bucket. */
START_TEST(a_holders_commit_fails_instead_of_waiting_for_a_stream_name)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES({.key = 1}));
    hold(run, 2, SHARES(WRITE(2, 2, "a")));
    CHECK_FAILS(run, ask_commit(run, 1, WRITE(1, 1001, "a")), ERR_HELD);
    ck_assert_uint_eq(run_stats(run).hold_waits, 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_deletion_waits_but_not_that_of_another_key)
{
    struct bucket_run *run = run_begin(SMALL);
    CHECK_TAG(run, ask_append(run, WRITE(2, 2, "b"), PLAIN), append_reply);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t held = ask_deletion(run, 1, "a", 3);
    CHECK_TAG(run, ask_deletion(run, 2, "b", 4), append_reply);
    CHECK_TAG(run, held, waits);
    ask_settle(run, 1, true);
    CHECK_TAG(run, held, append_reply);
    ck_assert_uint_eq(told(run, held).u.append_reply.deleted, 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(nobody_overtakes_a_waiter_of_the_same_key_or_connection)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t both =
        ask_prepare(run, 2, SHARES(WRITE(1, 2, "a"), WRITE(2, 3, "b")), of_connection(5));
    const uint64_t same_key = ask_append(run, WRITE(2, 4, "b"), of_connection(6));
    const uint64_t same_writer = ask_append(run, WRITE(3, 5, "c"), of_connection(5));
    CHECK_TAG(run, ask_append(run, WRITE(4, 6, "d"), of_connection(7)), append_reply);
    CHECK_TAG(run, same_key, waits);
    CHECK_TAG(run, same_writer, waits);
    ask_settle(run, 1, false);
    CHECK_TAG(run, both, prepare_reply);
    CHECK_TAG(run, same_writer, append_reply);
    CHECK_TAG(run, same_key, waits);
    ask_settle(run, 2, true);
    ck_assert_uint_eq(appended(run, same_key).version, 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(the_requests_of_a_holder_pass_the_line)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t first = ask_prepare(run, 2, SHARES(WRITE(1, 2, "a"), {.key = 2}), PLAIN);
    const uint64_t other = ask_append(run, WRITE(2, 3, "b"), PLAIN);
    const uint64_t again = ask_prepare(run, 2, SHARES(WRITE(1, 2, "a"), {.key = 2}), PLAIN);
    ask_settle(run, 1, true);
    CHECK_TAG(run, first, prepare_reply);
    CHECK_TAG(run, again, prepare_reply);
    ck_assert_uint_eq(appended(run, ask_commit(run, 2, WRITE(2, 1002, "b"))).version, 0);
    CHECK_TAG(run, other, waits);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_waiter_is_checked_when_its_turn_comes)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t stale = ask_prepare(run, 2, SHARES(WATCH(1, "a", 0)), PLAIN);
    const uint64_t right = ask_prepare(run, 3, SHARES(WATCH(1, "a", 1)), PLAIN);
    ask_settle(run, 1, true);
    CHECK_FAILS(run, stale, ERR_CHANGED);
    CHECK_TAG(run, right, prepare_reply);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_late_request_waits_no_longer)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t plain = ask_append(run, WRITE(1, 2, "a"), PLAIN);
    const uint64_t commit = ask_commit(run, 2, WRITE(1, 1002, "a"));
    const uint64_t prepare = ask_prepare(run, 3, SHARES(WRITE(1, 3, "a")), PLAIN);
    CHECK_TAG(run, commit, waits);
    ask_append(run, WRITE(2, 4, "b"), (struct msg_append_req){.proposal = DEADLINE + 1});
    CHECK_FAILS(run, commit, ERR_LATE);
    ck_assert_uint_gt(told(run, commit).u.fail_reply.high, DEADLINE);
    CHECK_FAILS(run, prepare, ERR_LATE);
    CHECK_TAG(run, plain, waits);
    ask_settle(run, 1, false);
    CHECK_TAG(run, plain, append_reply);
    bucket_run_free(run);
}
END_TEST

/* A netd (`origin`) begins a new `epoch` when it resends its requests, which voids the older
 * copies. */
START_TEST(a_waiter_leaves_with_its_abort_its_epoch_or_its_link)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t aborted = ask_prepare(run, 2, SHARES(WRITE(1, 2, "a")), PLAIN);
    const uint64_t old = ask_append(run, WRITE(1, 3, "a"), (struct msg_append_req){.origin = 1});
    const uint64_t again =
        ask_append(run, WRITE(1, 3, "a"), (struct msg_append_req){.origin = 1, .epoch = 1});
    CHECK_TAG(run, ask_settle(run, 2, false), settle_reply);
    CHECK_FAILS(run, aborted, ERR_LATE);
    ask_settle(run, 1, false);
    CHECK_FAILS(run, old, ERR_ORDER);
    ck_assert_uint_eq(appended(run, again).version, 0);
    hold(run, 3, SHARES(WRITE(1, 4, "a")));
    CHECK_TAG(run, ask_append(run, WRITE(1, 5, "a"), PLAIN), waits);
    bucket_on_link_lost(run->bucket, LINK);
    CHECK_TAG(run, ask_settle(run, 3, false), settle_reply);
    ck_assert_uint_eq(run_stats(run).events, 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(what_is_queued_behind_a_waiter_leaves_with_its_link)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    CHECK_TAG(run, ask_append(run, WRITE(1, 2, "a"), of_connection(7)), waits);
    /* Ten large appends fill the segment, so the append after them waits for the next segment. */
    for (uint32_t event = 10; event < 20; event++)
        ask_append(run,
                   (struct share){.key = 2, .event = event, .stream = "b", .payload_len = 10000},
                   PLAIN);
    ck_assert_int_eq(told(run, ask_append(run, WRITE(3, 3, "c"), of_connection(7))).tag, 0);
    bucket_on_link_lost(run->bucket, LINK);
    CHECK_TAG(run, ask_settle(run, 1, false), settle_reply);
    ck_assert_uint_eq(readable(run, 1, "a"), 0);
    ck_assert_uint_eq(readable(run, 3, "c"), 0);
    bucket_run_free(run);
}
END_TEST

/* The prepared parts may have 16 MiB in all, and so may the line. Two large events exceed that. */
START_TEST(prepared_parts_and_the_line_have_bounds)
{
    struct bucket_run *run = run_begin(LARGE);
    hold(run, 1, SHARES(large(1, 1, "a")));
    CHECK_FAILS(run, ask_prepare(run, 2, SHARES(large(2, 2, "b")), PLAIN), ERR_HELD);
    hold(run, 3, SHARES(WRITE(3, 3, "c")));
    CHECK_TAG(run, ask_append(run, large(3, 4, "c"), PLAIN), waits);
    CHECK_FAILS(run, ask_append(run, large(3, 5, "c"), PLAIN), ERR_HELD);
    CHECK_TAG(run, ask_append(run, WRITE(3, 6, "c"), PLAIN), waits);
    bucket_run_free(run);
}
END_TEST

START_TEST(an_overdue_hold_is_reported_each_second_and_then_fails_its_waiters)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t first = ask_append(run, WRITE(1, 2, "a"), of_connection(5));
    const uint64_t second = ask_append(run, WRITE(1, 3, "a"), of_connection(6));
    const uint64_t behind = ask_append(run, WRITE(2, 4, "b"), of_connection(5));
    run_pass_ms(run, ALLOWANCE_MS - 1);
    ck_assert_uint_eq(count_told(run, TAG_overdue), 0);
    ck_assert_uint_eq(bucket_turn(run->bucket), run->now_ns + NS_PER_MS);
    for (uint64_t i = 1; i <= 5; i++) {
        run_pass_ms(run, i == 1 ? 1 : 1000);
        ck_assert_uint_eq(count_told(run, TAG_overdue), i);
    }
    CHECK_TAG(run, first, waits);
    run_pass_ms(run, 1000);
    CHECK_FAILS(run, first, ERR_HELD);
    CHECK_FAILS(run, second, ERR_HELD);
    CHECK_TAG(run, behind, append_reply);
    const uint64_t later = ask_append(run, WRITE(1, 5, "a"), PLAIN);
    CHECK_FAILS(run, later, ERR_HELD);
    ck_assert(span_equal(told(run, later).u.fail_reply.text,
                         span_str("a key is held by transaction 07000000-0100-0000-0000-"
                                  "000000000000, which bucket 0 decides; see sierradb "
                                  "transactions")));
    ck_assert_uint_eq(run_stats(run).oldest_hold_ms, ALLOWANCE_MS + 5000);
    bucket_run_free(run);
}
END_TEST

START_TEST(holds_are_listed_oldest_first)
{
    struct bucket_run *run = run_begin(SMALL);
    hold(run, 1, SHARES(WRITE(1, 1, "a"), WATCH(2, "b", 0), {.key = 3}));
    run_pass_ms(run, 30);
    hold(run, 2, SHARES(WRITE(4, 2, "d")));
    struct msg_holds_reply reply =
        answer(run, ask(run, (struct msg){.tag = TAG_holds_req, .u.holds_req.count = 1}))
            .u.holds_reply;
    struct rec_hold_info info;
    struct rec_stream_name name;
    ck_assert_uint_eq(reply.total, 2);
    ck_assert_int_eq(rec_next_hold_info(&reply.holds, &info), ERR_OK);
    ck_assert_uint_eq(reply.holds.len, 0);
    ck_assert(is_same_id(info.transaction_id, transaction_of(1)));
    ck_assert_uint_eq(info.age_ms, 30);
    ck_assert_uint_eq(info.keys, 3);
    for (const char *each = "ab"; *each != 0; each++) {
        ck_assert_int_eq(rec_next_stream_name(&info.streams, &name), ERR_OK);
        ck_assert(span_equal(name.stream, span_of(each, 1)));
    }
    bucket_run_free(run);
}
END_TEST

START_TEST(each_hold_lists_its_first_eight_streams)
{
    static const char names[][2] = {"a", "b", "c", "d", "e", "f", "g", "h", "i"};
    struct bucket_run *run = run_begin(SMALL);
    struct share shares[10] = {0};
    for (uint32_t i = 0; i < 9; i++)
        shares[i] = WATCH(1 + i, names[i], 0);
    hold(run, 1, shares);
    hold(run, 2, SHARES({.key = 10}, WRITE(11, 1, "z")));
    struct span holds =
        answer(run, ask(run, (struct msg){.tag = TAG_holds_req, .u.holds_req.count = 9}))
            .u.holds_reply.holds;
    struct buf listed = {0};
    for (struct rec_hold_info info; rec_next_hold_info(&holds, &info) == ERR_OK;) {
        for (struct rec_stream_name name; rec_next_stream_name(&info.streams, &name) == ERR_OK;)
            buf_append_span(&listed, name.stream);
    }
    ck_assert(span_equal(buf_span(&listed), span_str("abcdefghz")));
    buf_release(&listed);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_rule_by_age_passes_over_a_held_key_and_comes_back)
{
    struct bucket_run *run = run_begin(SMALL);
    struct span word;
    ck_assert_ptr_null(retention_parse(span_str("*=4d"), &run->config.rules, &word));
    run->config.erase_within_ns = RETENTION_DAY_MS * NS_PER_MS;
    run_restart(run);
    CHECK_TAG(run, ask_append(run, WRITE(1, 1, "a"), PLAIN), append_reply);
    CHECK_TAG(run, ask_append(run, WRITE(2, 2, "b"), PLAIN), append_reply);
    hold(run, 1, SHARES(WATCH(1, "a", 1)));
    for (unsigned hour = 0; hour < 10 * 24; hour++)
        run_pass_ms(run, RETENTION_DAY_MS / 24);
    ck_assert_uint_eq(readable(run, 1, "a"), 1);
    ck_assert_uint_eq(readable(run, 2, "b"), 0);
    CHECK_TAG(run, ask_settle(run, 1, false), settle_reply);
    for (unsigned hour = 0; hour < 24; hour++)
        run_pass_ms(run, RETENTION_DAY_MS / 24);
    ck_assert_uint_eq(readable(run, 1, "a"), 0);
    bucket_run_free(run);
}
END_TEST

/* --- the bucket's own writes --- */

enum own { SCHEDULE, MAX_AGE, RULE, OWN_KINDS };
#define DUE_MS   10000U
#define ROUND_MS 70U

static struct msg_append_req timely(const struct bucket_run *run)
{
    const uint64_t now = (run->clock_ms + (run->now_ns / NS_PER_MS)) * POSITIONS_PER_MS;
    return (struct msg_append_req){.proposal = now, .deadline = now + (60000 * POSITIONS_PER_MS)};
}

static void name_own(uint32_t i, char name[static 16])
{
    snprintf(name, 16, "own-%u", i);
}

/* Gives `count` streams of key 1 one event each. The bucket wants to write to each after about
 * DUE_MS. Returns a second before that, with the key locked by transaction 1. */
static struct bucket_run *begin_own(enum own kind, uint32_t count)
{
    struct bucket_run *run = run_begin(1U << 20);
    struct span word;
    char name[16];
    ck_assert_ptr_null(
        retention_parse(span_str(kind == RULE ? "own-*=1d" : ""), &run->config.rules, &word));
    run->config.rules.list[0].age_ms = DUE_MS;
    run->config.erase_within_ns = RETENTION_DAY_MS * NS_PER_MS;
    run_restart(run);
    for (uint32_t i = 0; i < count; i++) {
        struct share share = WRITE(1, (2 * i) + 2000, name);
        name_own(i, name);
        share.due_ms = kind == SCHEDULE ? run->clock_ms + DUE_MS : 0;
        ask_append(run, share, (struct msg_append_req){.proposal = timely(run).proposal});
        if (kind == MAX_AGE)
            ask_max_age(run, 1, name, (2 * i) + 2001, DUE_MS / 1000);
    }
    for (uint32_t ms = 0; ms < DUE_MS - 1000; ms += 500)
        run_pass_ms(run, 500);
    CHECK_TAG(run, ask_prepare(run, 1, SHARES({.key = 1}), timely(run)), prepare_reply);
    return run;
}

/* Counts the streams to which the bucket has written. A schedule adds a copy of its event when it
 * is due, and a trim by age removes the event. */
static uint32_t count_written(struct bucket_run *run, uint32_t count)
{
    uint32_t written = 0;
    char name[16];
    for (uint32_t i = 0; i < count; i++) {
        name_own(i, name);
        run->out.len = 0;
        const uint64_t events = readable(run, 1, name);
        ck_assert_uint_le(events, 2);
        written += events != 1;
    }
    return written;
}

/* The next transaction is always waiting already. In the second half of the cases, the own writes
 * are more than the 1,024 that the wait queue takes. */
START_TEST(own_writes_get_their_turn_on_a_key_that_is_never_free)
{
    const uint32_t count = _i < OWN_KINDS ? 3 : 1500;
    struct bucket_run *run = begin_own((enum own)(_i % OWN_KINDS), count);
    for (uint32_t round = 1; round < 6000 / ROUND_MS; round++) {
        const uint64_t next = ask_prepare(run, round + 1, SHARES({.key = 1}), timely(run));
        CHECK_TAG(run, next, waits);
        run_pass_ms(run, ROUND_MS);
        ck_assert_uint_le(run_stats(run).hold_waiters, min_u64(count, 1024) + 1);
        ask_settle(run, round, false);
        CHECK_TAG(run, next, prepare_reply);
        run->out.len = 0;
    }
    ck_assert_uint_eq(count_written(run, count), count);
    ck_assert_uint_eq(run_stats(run).hold_waiters, 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(an_own_write_outlasts_a_stuck_hold_and_is_named_meanwhile)
{
    struct bucket_run *run = begin_own((enum own)_i, 1);
    for (unsigned i = 0; i < 40; i++)
        run_pass_ms(run, 500);
    const struct bucket_stats stats = run_stats(run);
    ck_assert_ptr_nonnull(stats.own_wait.what);
    ck_assert(span_equal(stats.own_wait.stream, span_str("own-0")));
    ck_assert_uint_ge(stats.own_wait.ms, 14000);
    ck_assert_uint_eq(stats.hold_waiters, 0);
    ck_assert_uint_eq(count_written(run, 1), 0);
    CHECK_TAG(run, ask_settle(run, 1, false), settle_reply);
    for (unsigned i = 0; i < 20; i++)
        run_pass_ms(run, 50);
    ck_assert_uint_eq(count_written(run, 1), 1);
    ck_assert_ptr_null(run_stats(run).own_wait.what);
    bucket_run_free(run);
}
END_TEST

/* An append that cancels the schedule, or a change of the setting, joins the wait queue before the
 * own write or after it. If it comes before, the own write is dropped: the stream then lacks the
 * schedule's copy, or keeps its event. */
START_TEST(an_own_write_is_checked_when_its_turn_comes)
{
    const enum own kind = _i % 2 == 0 ? SCHEDULE : MAX_AGE;
    const bool is_earlier = _i < 2;
    struct bucket_run *run = begin_own(kind, 1);
    for (unsigned i = 0; i < 3 && !is_earlier; i++)
        run_pass_ms(run, 700);
    const uint64_t ends = kind == SCHEDULE ? ask_append(run, WRITE(1, 1, "own-0"), PLAIN)
                                           : ask_max_age(run, 1, "own-0", 1, 0);
    for (unsigned i = 0; i < 3; i++)
        run_pass_ms(run, 700);
    ck_assert_uint_eq(run_stats(run).hold_waiters, 2);
    ask_settle(run, 1, false);
    CHECK_TAG(run, ends, append_reply);
    run_pass_ms(run, 5000);
    ck_assert_uint_eq(readable(run, 1, "own-0"), kind == SCHEDULE ? 3 - is_earlier : is_earlier);
    ck_assert_ptr_null(run_stats(run).own_wait.what);
    bucket_run_free(run);
}
END_TEST

/* Each bit of a prepare's keys is flipped in turn. The prepare may be refused, but a commit
 * never. */
START_TEST(whatever_is_prepared_can_be_committed)
{
    struct bucket_run *run = run_begin(LARGE);
    unsigned prepared = 0, refused = 0;
    /* Otherwise the first flipped key would own a stream, and all later prepares be refused. */
    CHECK_TAG(run, ask_append(run, WRITE(1, 60001, "a"), PLAIN), append_reply);
    CHECK_TAG(run, ask_append(run, WRITE(3, 60002, "c"), PLAIN), append_reply);
    for (uint32_t bit = 0, bits = 1; bit < bits; bit++) {
        struct buf keys = {0};
        pack_keys(&keys,
                  SHARES(WRITE(1, 2 * bit + 1, "a"), WATCH(2, "b", 0), WRITE(3, 2 * bit + 2, "c")));
        bits = 8 * (uint32_t)keys.len;
        keys.ptr[bit / 8] ^= (uint8_t)(1U << bit % 8);
        run->out.len = 0;
        const struct msg reply = answer(
            run, ask_prepare(run, 1 + bit, NULL, (struct msg_append_req){.keys = buf_span(&keys)}));
        refused += reply.tag == TAG_fail_reply;
        prepared += reply.tag == TAG_prepare_reply;
        CHECK_TAG(run, ask_settle(run, 1 + bit, true), settle_reply);
        ck_assert_uint_eq(run_stats(run).holds, 0);
        ck_assert_uint_eq(prepared + refused, bit + 1);
        buf_release(&keys);
    }
    ck_assert_uint_gt(prepared, 100);
    ck_assert_uint_gt(refused, 100);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("prepares");
    tcase_add_test(tcase, a_prepare_is_answered_when_it_is_durable_and_a_repeat_alike);
    tcase_add_test(tcase, a_refused_prepare_names_its_key_and_holds_nothing);
    tcase_add_test(tcase, a_prepare_that_could_not_be_stored_is_refused);
    tcase_add_test(tcase, appends_wait_for_written_and_watched_keys_only);
    tcase_add_test(tcase, a_part_keeps_its_stream_and_its_event_id_from_other_keys);
    tcase_add_test(tcase, a_holders_commit_fails_instead_of_waiting_for_a_stream_name);
    tcase_add_test(tcase, a_deletion_waits_but_not_that_of_another_key);
    tcase_add_test(tcase, nobody_overtakes_a_waiter_of_the_same_key_or_connection);
    tcase_add_test(tcase, the_requests_of_a_holder_pass_the_line);
    tcase_add_test(tcase, a_waiter_is_checked_when_its_turn_comes);
    tcase_add_test(tcase, a_late_request_waits_no_longer);
    tcase_add_test(tcase, a_waiter_leaves_with_its_abort_its_epoch_or_its_link);
    tcase_add_test(tcase, what_is_queued_behind_a_waiter_leaves_with_its_link);
    tcase_add_test(tcase, prepared_parts_and_the_line_have_bounds);
    tcase_add_test(tcase, an_overdue_hold_is_reported_each_second_and_then_fails_its_waiters);
    tcase_add_test(tcase, holds_are_listed_oldest_first);
    tcase_add_test(tcase, a_rule_by_age_passes_over_a_held_key_and_comes_back);
    tcase_add_loop_test(tcase, own_writes_get_their_turn_on_a_key_that_is_never_free, 0,
                        2 * OWN_KINDS);
    tcase_add_loop_test(tcase, an_own_write_outlasts_a_stuck_hold_and_is_named_meanwhile, 0,
                        OWN_KINDS);
    tcase_add_loop_test(tcase, an_own_write_is_checked_when_its_turn_comes, 0, 4);
    tcase_add_test(tcase, whatever_is_prepared_can_be_committed);
    tcase_add_test(tcase, each_hold_lists_its_first_eight_streams);
    return run_case(tcase);
}
