/* Tests which appends a bucket's leader refuses, at the exact limits, and which count as a repeat
 * of a stored append, so that they get its reply again.
 *
 * The test plays netd, with small numbers for keys and event ids. add() collects events, and
 * send_added() sends them, by default under key 1. Each sender returns a request id, whose reply
 * the CHECK macros await; CHECK_SAYS also checks how the error's text begins. A *guard* is a
 * precondition of an append, and hold() prepares a transaction over several keys, which locks them.
 *
 * netd is the process that sends a bucket its requests. Keys and event ids embed their partition:
 * key_of and event_of give partition 0, the bucket's only one, and bucket_run_key(1) gives another.
 * WRITE(key, event, stream) is an event to append, and WATCH(key, stream, n) a guard for a length
 * of n. ask_deletion(run, key, stream, event) erases a whole stream. APPEND_LOOKS_UP stores
 * nothing, and replies ERR_NOTFOUND to a request that is valid and new. */
#include "bucketd/core/events/events.h"
#include "proto/deletion.h"
#include "proto/extensions.h"
#include "proto/groups.h"
#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

#define EVENT(...)   ((struct rec_new_event){__VA_ARGS__})
#define REQUEST(...) ((struct msg_append_req){__VA_ARGS__})

static struct bucket_run *run;
static struct buf events, list;
static uint32_t added, last_id;

static void setup(void)
{
    run = run_begin(1U << 20);
    added = 0;
    last_id = 100;
}

static void teardown(void)
{
    bucket_run_free(run);
    buf_release(&events);
    buf_release(&list);
}

static struct span letters(size_t len)
{
    static char text[1024];
    return span_of(memset(text, 'x', sizeof text), len);
}

/* Adds an event to the next request. By default it has a new id, and the stream "a". */
static void add(struct rec_new_event event)
{
    if (uuid_is_nil(&event.event_id))
        event.event_id = event_of(++last_id);
    if (event.stream.ptr == NULL)
        event.stream = span_str("a");
    rec_pack_new_event(&events, &event);
    added++;
}

static uint64_t send_added(struct msg_append_req req)
{
    req.flags |= APPEND_GIVEN_ID;
    req.partition_key = uuid_is_nil(&req.partition_key) ? key_of(1) : req.partition_key;
    req.count = req.count != 0 ? req.count : added;
    req.events = buf_span(&events);
    events.len = added = 0;
    return ask(run, (struct msg){.tag = TAG_append_req, .u.append_req = req});
}

static uint64_t send_one(struct rec_new_event event)
{
    add(event);
    return send_added(PLAIN);
}

/* Asks only for the check of a guard on the stream "a". The reply is ERR_NOTFOUND if it holds. */
static uint64_t check_guard(struct rec_guard guard)
{
    list.len = 0;
    guard.stream = span_str("a");
    rec_pack_guard(&list, &guard);
    return send_added(REQUEST(.flags = APPEND_LOOKS_UP | APPEND_CHECKS, .guards = buf_span(&list)));
}
#define GUARD(...) check_guard((struct rec_guard){__VA_ARGS__})

/* `schedule` and `command` return an event's extensions, which are valid until the next call. */
static struct span schedule(uint64_t delay_ms, const char *name)
{
    list.len = 0;
    extensions_add_schedule(&list, &(struct schedule){run->clock_ms + delay_ms, span_str(name)});
    return buf_span(&list);
}

static struct span command(uint64_t request_hash, bool is_copy)
{
    list.len = 0;
    extensions_add_command(&list, &(struct command_record){request_hash, is_copy});
    return buf_span(&list);
}

START_TEST(an_event_is_stored_at_each_limit_and_refused_beyond_it)
{
    const uint64_t latest_ms = UINT64_MAX / NS_PER_MS;
    extensions_add(&list, EXTENSION_OUTCOMES, span_str("\1"));
    const struct {
        struct rec_new_event good, bad;
        const char *text;
    } cases[] = {
        {{.expect = EXPECT_EMPTY}, {.expect = EXPECT_VERSION + 1}, "unknown kind"},
        {{.stream = letters(1)}, {.stream = letters(0)}, "stream id must be"},
        {{.stream = letters(255)}, {.stream = letters(256)}, "stream id must be"},
        {{.name = letters(255)}, {.name = letters(256)}, "event name must be"},
        {{.payload = letters(100)}, {.payload = letters(101)}, "metadata and payload are"},
        {{.payload = letters(30), .metadata = letters(60), .tags = letters(10)},
         {.payload = letters(30), .metadata = letters(60), .tags = letters(11)},
         "tags, metadata and payload are"},
        {{.timestamp_ms = latest_ms}, {.timestamp_ms = latest_ms + 1}, "invalid timestamp"},
        {{.event_id = key_of(5)}, {.event_id = bucket_run_key(1)}, "the event id must embed"},
        {{.tags = span_str("a,b")}, {.tags = span_str("a,,b")}, "an event's tags"},
        {.bad.extensions = span_str("\1\1x"), .text = "an event's extensions"},
        {.bad.extensions = buf_span(&list), .text = "an event's extensions"},
    };
    run->config.event_bytes_max = 100;
    run_restart(run);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        CHECK_TAG(run, send_one(cases[i].good), append_reply);
        CHECK_SAYS(run, send_one(cases[i].bad), ERR_INVALID, cases[i].text);
        ck_assert_uint_eq(run_stats(run).events, i + 1);
    }
}
END_TEST

/* `proposal` is the least position in the global order that the events may get, and
 * STAMPS_ASKED_MAX its limit. `events_in_all` counts a transaction's events under all of its
 * keys. */
START_TEST(a_request_must_agree_with_its_events)
{
    const struct {
        struct msg_append_req req;
        const char *text;
    } cases[] = {
        {{.count = 1}, "more events than"},
        {{.count = 3}, "fewer events than"},
        {{.count = UINT32_MAX}, "a transaction has at least one event"},
        {{.proposal = STAMPS_ASKED_MAX + 1}, "the proposed position"},
        {{.events_in_all = 1}, "a part of a transaction"},
        {{.events_in_all = UINT32_MAX + 1ULL}, "a part of a transaction"},
        {{.events_in_all = 2, .flags = APPEND_DELETES}, "a part of a transaction"},
        {{.flags = APPEND_DELETES}, "a deletion is one event"},
        {{.deletes = span_str("x")}, ""},
        {{.partition = 1}, "partition 1 "},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        add(EVENT(.expect = EXPECT_ANY));
        add(EVENT(.expect = EXPECT_ANY));
        CHECK_SAYS(run, send_added(cases[i].req), ERR_INVALID, cases[i].text);
    }
    CHECK_SAYS(run, send_added(PLAIN), ERR_INVALID, "a transaction has at least one event");
    const struct msg keyless = {.tag = TAG_append_req,
                                .u.append_req = {.count = 1, .events = letters(1)}};
    CHECK_SAYS(run, ask(run, keyless), ERR_INVALID, "the partition key doesn't belong");
    for (uint32_t count = 2; count <= 3; count++) {
        for (uint32_t i = 0; i < count; i++)
            add(EVENT(.event_id = event_of(i % (count - 1))));
        CHECK_SAYS(run, send_added(PLAIN), ERR_INVALID, "an event id occurs twice");
    }
    add(EVENT(.expect = EXPECT_EMPTY));
    CHECK_TAG(run, send_added(REQUEST(.events_in_all = UINT32_MAX, .proposal = STAMPS_ASKED_MAX)),
              append_reply);
}
END_TEST

/* A size includes the stream's name, which has one byte, and the event type, which is "Tested" in a
 * share. */
START_TEST(all_fields_and_all_keys_count_for_the_size_of_a_transaction)
{
    run->config.transaction_bytes_max = 100;
    run_restart(run);
    struct rec_new_event event = {
        .name = letters(9), .metadata = letters(20), .tags = letters(30), .payload = letters(41)};
    CHECK_SAYS(run, send_one(event), ERR_MAXSIZE, "the transaction has 101 bytes");
    event.payload.len--;
    CHECK_TAG(run, send_one(event), append_reply);
    struct share shares[] = {WRITE(1, 1, "a"), {.key = 2}, WRITE(3, 2, "c"), {0}};
    shares[0].payload_len = 101 - (2 * strlen("aTested"));
    CHECK_SAYS(run, ask_prepare(run, 1, shares, PLAIN), ERR_MAXSIZE,
               "the transaction has 101 bytes");
    shares[0].payload_len--;
    hold(run, 1, shares);
}
END_TEST

/* The leader may have lower limits than the netd that has sent the repeat. */
START_TEST(a_repeat_is_found_under_lower_limits)
{
    const struct rec_new_event large = {.event_id = event_of(1), .payload = letters(200)};
    CHECK_TAG(run, send_one(large), append_reply);
    *(_i == 0 ? &run->config.event_bytes_max : &run->config.transaction_bytes_max) = 100;
    run_restart(run);
    ck_assert(answer(run, send_one(large)).u.append_reply.duplicate);
    CHECK_FAILS(run, send_one(EVENT(.payload = letters(200))), _i == 0 ? ERR_INVALID : ERR_MAXSIZE);
}
END_TEST

/* Sends the event as this link of a chain. */
static uint64_t send_link(uint32_t chain, uint64_t number, struct rec_new_event event)
{
    list.len = 0;
    rec_pack_guard(&list, &(struct rec_guard){
                              .kind = GUARD_CHAIN, .length = number, .event_id = event_of(chain)});
    add(event);
    return send_added(REQUEST(.flags = APPEND_CHAINED, .guards = buf_span(&list)));
}

START_TEST(a_chain_stops_at_its_first_refusal)
{
    const struct rec_new_event first = {.event_id = event_of(1)};
    const struct rec_new_event other = {.event_id = event_of(1), .payload = letters(1)};
    CHECK_TAG(run, send_link(1, 0, first), append_reply);
    CHECK_TAG(run, send_link(2, 0, EVENT(.name = letters(1))), append_reply);
    CHECK_FAILS(run, send_link(1, 1, EVENT(.expect = EXPECT_EMPTY)), ERR_WRONGVER);
    CHECK_FAILS(run, send_link(1, 2, EVENT(.name = letters(1))), ERR_CHANGED);
    /* A duplicate gets its reply, but doesn't mend the chain. */
    CHECK_TAG(run, send_link(1, 3, first), append_reply);
    CHECK_FAILS(run, send_link(1, 4, EVENT(.name = letters(1))), ERR_CHANGED);
    /* In its turn it counts as stored, unless its content differs. */
    CHECK_TAG(run, send_link(2, 1, first), append_reply);
    CHECK_TAG(run, send_link(2, 2, EVENT(.name = letters(1))), append_reply);
    CHECK_FAILS(run, send_link(2, 3, other), ERR_EXISTS);
    CHECK_FAILS(run, send_link(2, 4, EVENT(.name = letters(1))), ERR_CHANGED);
}
END_TEST

START_TEST(a_forgotten_chain_stops)
{
    for (uint32_t chain = 1; chain <= ORDER_CHAINS_MAX + 1; chain++)
        CHECK_TAG(run, send_link(chain, 0, EVENT(.name = letters(1))), append_reply);
    CHECK_FAILS(run, send_link(1, 1, EVENT(.name = letters(1))), ERR_CHANGED);
    CHECK_TAG(run, send_link(2, 1, EVENT(.name = letters(1))), append_reply);
    run_restart(run);
    CHECK_FAILS(run, send_link(2, 2, EVENT(.name = letters(1))), ERR_CHANGED);
}
END_TEST

START_TEST(a_transaction_has_at_most_100000_tags)
{
    for (unsigned i = 0; i < 1000; i++)
        buf_printf(&list, "%s%u", i > 0 ? "," : "", i);
    for (size_t more = 0; more <= 1; more++) {
        for (unsigned i = 0; i < 100; i++)
            add(EVENT(.tags = buf_span(&list)));
        add(EVENT(.tags = letters(more)));
        CHECK_FAILS(run, send_added(REQUEST(.flags = APPEND_LOOKS_UP)),
                    more == 0 ? ERR_NOTFOUND : ERR_INVALID);
    }
}
END_TEST

/* A *schedule* is a delayed event. A stream has at most one, so the last here replaces the first,
 * and needs no further timer. */
START_TEST(only_a_new_schedule_needs_a_free_timer)
{
    run->config.timers_max = 2;
    run_restart(run);
    CHECK_TAG(run, send_one(EVENT(.extensions = schedule(9000, "Due"))), append_reply);
    add(EVENT(.stream = span_str("plain")));
    CHECK_TAG(run, send_one(EVENT(.stream = span_str("b"), .extensions = schedule(9000, "Due"))),
              append_reply);
    CHECK_FAILS(run, send_one(EVENT(.stream = span_str("c"), .extensions = schedule(9000, "Due"))),
                ERR_MAXSIZE);
    CHECK_TAG(run, send_one(EVENT(.extensions = schedule(8000, "Due"))), append_reply);
}
END_TEST

/* A valid prepare gets past the validation, and then fails on its guard or its deadline. */
START_TEST(each_number_of_a_prepare_has_its_range)
{
#define AT(field) offsetof(struct msg_append_req, field)
    static const struct {
        size_t at;
        uint64_t good, bad;
    } cases[] = {{AT(events_in_all), 1, 0},
                 {AT(events_in_all), UINT32_MAX, UINT32_MAX + 1ULL},
                 {AT(allowance_ms), UINT32_MAX, UINT32_MAX + 1ULL},
                 {AT(transaction_id), 1, 0},
                 {AT(proposal), 1, 0},
                 {AT(proposal), STAMPS_ASKED_MAX, STAMPS_ASKED_MAX + 1},
                 {AT(deadline), POSITION_FLOOR, POSITION_FLOOR - 1},
                 {AT(deadline), STAMPS_ASKED_MAX, STAMPS_ASKED_MAX + 1}};
    pack_keys(&list, SHARES(WATCH(1, "a", 5)));
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct msg msg = {.tag = TAG_append_req,
                          .u.append_req = {.flags = APPEND_PREPARES,
                                           .keys = buf_span(&list),
                                           .transaction_id = transaction_of(1),
                                           .events_in_all = IN_ALL,
                                           .proposal = NOW,
                                           .deadline = DEADLINE}};
        memcpy((char *)&msg.u.append_req + cases[i].at, &cases[i].bad, sizeof(uint64_t));
        CHECK_SAYS(run, ask(run, msg), ERR_INVALID, "a prepare");
        memcpy((char *)&msg.u.append_req + cases[i].at, &cases[i].good, sizeof(uint64_t));
        const uint64_t error = answer(run, ask(run, msg)).u.fail_reply.error;
        ck_assert(error == ERR_CHANGED || error == ERR_LATE);
    }
}
END_TEST

/* ask_commit sends the transaction's commit event, whose stream and id must not clash with those
 * that it has prepared under another key. */
START_TEST(what_a_transaction_claims_twice_is_named)
{
    CHECK_SAYS(run, ask_prepare(run, 1, SHARES({.key = 1}, {.key = 1}), PLAIN), ERR_INVALID,
               "a partition key occurs twice");
    hold(run, 1, SHARES(WRITE(1, 1, "a"), {.key = 2}));
    CHECK_SAYS(run, ask_commit(run, 1, WRITE(2, 1001, "a")), ERR_INVALID,
               "partition key must be the same");
    CHECK_SAYS(run, ask_commit(run, 1, WRITE(2, 1, "b")), ERR_INVALID, "an event id occurs twice");
}
END_TEST

START_TEST(a_repeat_has_the_same_content_but_may_be_later)
{
    const struct uuid id = event_of(1), timer = event_of(2);
    const struct rec_new_event others[] = {
        {id, .stream = letters(1)},   {id, .name = letters(1)},
        {id, .metadata = letters(1)}, {id, .payload = letters(1)},
        {id, .tags = letters(1)},     {id, .extensions = schedule(9000, "Due")}};
    CHECK_TAG(run, send_one(EVENT(id, .timestamp_ms = 5)), append_reply);
    ck_assert_uint_eq(appended(run, send_one(EVENT(id, .timestamp_ms = 6))).timestamp_ms, 5);
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        CHECK_SAYS(run, send_one(others[i]), ERR_EXISTS, "event 018bcfe5-6801-");
    add(EVENT(.event_id = id));
    CHECK_FAILS(run, send_added(REQUEST(.partition_key = key_of(2))), ERR_EXISTS);
    for (uint64_t delay_ms = 9000; delay_ms <= 9001; delay_ms++)
        ck_assert_uint_eq(
            appended(run, send_one(EVENT(timer, .extensions = schedule(delay_ms, "Due")))).version,
            1);
    CHECK_FAILS(run, send_one(EVENT(timer, .extensions = schedule(9000, "Other"))), ERR_EXISTS);
    CHECK_FAILS(run, send_one(EVENT(.event_id = timer)), ERR_EXISTS);
}
END_TEST

/* Sends an event for each digit of `ids`, which is its id. The first also names the transaction. */
static uint64_t send_ids(const char *ids)
{
    for (const char *each = ids; *each != '\0'; each++)
        add(EVENT(.event_id = event_of((uint32_t)(*each - '0'))));
    return send_added(REQUEST(.transaction_id = transaction_of((uint32_t)ids[0])));
}

START_TEST(a_repeat_has_all_events_of_one_transaction_in_their_order)
{
    static const char *const others[] = {"1", "21", "23", "19", "92", "123"};
    CHECK_TAG(run, send_ids("12"), append_reply);
    CHECK_TAG(run, send_ids("34"), append_reply);
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        CHECK_FAILS(run, send_ids(others[i]), ERR_EXISTS);
    const struct msg_append_reply again = answer(run, send_ids("34")).u.append_reply;
    ck_assert(again.duplicate && again.first_sequence == 2);
}
END_TEST

/* An event may record a client's command, with a hash of the request. GUARD_COMMAND, with such a
 * hash in `length`, holds if no other request has recorded the command of that id. An event that
 * was copied from another store counts as another request's, and one without a command is
 * ERR_EXISTS. */
START_TEST(a_command_belongs_to_the_request_that_recorded_it)
{
    const struct uuid own = event_of(1), copied = event_of(2), plain = event_of(3);
    add(EVENT(own, .extensions = command(7, false)));
    const uint64_t position = appended(run, send_added(REQUEST(.proposal = NOW))).position;
    for (unsigned i = 0; i < 2; i++)
        CHECK_TAG(run, send_one(EVENT(copied, .extensions = command(7, true))), append_reply);
    CHECK_TAG(run, send_one(EVENT(.event_id = plain)), append_reply);
    CHECK_FAILS(run, GUARD(.kind = GUARD_COMMAND, .event_id = own, .length = 7), ERR_NOTFOUND);
    CHECK_FAILS(run, GUARD(.kind = GUARD_COMMAND, .event_id = copied, .length = 7), ERR_REPEAT);
    CHECK_FAILS(run, GUARD(.kind = GUARD_COMMAND, .event_id = plain, .length = 7), ERR_EXISTS);
    for (unsigned i = 0; i < 2; i++) {
        const uint64_t other = i == 0 ? GUARD(.kind = GUARD_COMMAND, .event_id = own, .length = 8)
                                      : send_one(EVENT(own, .extensions = command(8, false)));
        CHECK_SAYS(run, other, ERR_REPEAT, "another request has recorded this command");
        ck_assert_uint_eq(told(run, other).u.fail_reply.position, position);
        ck_assert_uint_eq(told(run, other).u.fail_reply.watermark, 3);
    }
}
END_TEST

/* A *token* is the partition's watermark (its number of events) at a read. GUARD_INTACT holds if
 * the stream has had no erasure since then. The erasure here raises the watermark to 2, and the
 * last append to 3. */
START_TEST(a_token_holds_from_the_last_erasure_to_the_end_of_the_log)
{
    CHECK_TAG(run, send_ids("1"), append_reply);
    CHECK_TAG(run, ask_deletion(run, 1, "a", 2), append_reply);
    CHECK_TAG(run, send_ids("3"), append_reply);
    for (uint64_t token = 0; token <= 4; token++)
        CHECK_FAILS(run, GUARD(.kind = GUARD_INTACT, .length = token),
                    token == 2 || token == 3 ? ERR_NOTFOUND : ERR_CHANGED);
    /* Only the refusal of a guard with a label, which names it to the client, has a watermark. */
    ck_assert_uint_eq(answer(run, GUARD(.kind = GUARD_EMPTY, .label = 1)).u.fail_reply.watermark,
                      3);
    ck_assert_uint_eq(answer(run, GUARD(.kind = GUARD_EMPTY)).u.fail_reply.watermark, 0);
    ck_assert_uint_eq(answer(run, GUARD(.kind = GUARD_EMPTY)).u.fail_reply.length, 2);
    CHECK_FAILS(run, GUARD(.kind = GUARD_CHAIN + 1), ERR_INVALID);
}
END_TEST

/* EXPECT_EMPTY with `expect_version` 1 wants a stream that never had an event. A guard with `gone`
 * expects one that had events, and has none left. */
START_TEST(a_deleted_stream_is_empty_but_keeps_its_version)
{
    CHECK_FAILS(run, send_one(EVENT(.expect = EXPECT_VERSION, .expect_version = UINT64_MAX)),
                ERR_WRONGVER);
    CHECK_TAG(run, send_ids("1"), append_reply);
    CHECK_TAG(run, ask_deletion(run, 1, "a", 2), append_reply);
    CHECK_SAYS(run, send_one(EVENT(.expect = EXPECT_EXISTS)), ERR_WRONGVER,
               "current stream version is empty but expected exists");
    CHECK_SAYS(run, send_one(EVENT(.expect = EXPECT_EMPTY, .expect_version = 1)), ERR_WRONGVER,
               "current stream version is 0 but expected empty");
    CHECK_FAILS(run, GUARD(.length = 1), ERR_CHANGED);
    CHECK_FAILS(run, GUARD(.length = 1, .gone = 1), ERR_NOTFOUND);
    ck_assert_uint_eq(appended(run, send_one(EVENT(.expect = EXPECT_EMPTY))).version, 1);
}
END_TEST

/* `$deletions` logs a partition's deletions, and has a key of its own. A copy of a store keeps the
 * numbering by appending a placeholder, of the type of erased events, for each record. */
START_TEST(a_client_writes_only_a_placeholder_to_the_stream_of_deletions)
{
    const struct span stream = span_str(DELETIONS_STREAM), erased = span_str(ERASED_NAME);
    const struct msg_append_req of_bucket = {.partition_key = deletions_key(0)};
    CHECK_SAYS(run, send_one(EVENT(.stream = stream, .name = erased)), ERR_INVALID,
               "only deletions write");
    for (uint64_t version = 0; version < 2; version++) {
        add(EVENT(.stream = stream, .name = span_str("Deleted")));
        CHECK_SAYS(run, send_added(of_bucket), ERR_INVALID, "only deletions write");
        add(EVENT(.stream = stream, .name = erased));
        ck_assert_uint_eq(appended(run, send_added(of_bucket)).version, version);
    }
}
END_TEST

static void count_warning(void *count, enum log_level level, const char *line)
{
    *(unsigned *)count +=
        level == LOG_WARN && strstr(line, "schedule.cancelled stream=\"a\"") != NULL;
}

/* A queue is a stream with a consumer group, and any later event of a stream cancels its schedule.
 * The job is cancelled by its own transaction, or by the next. */
START_TEST(the_log_warns_once_when_a_queue_loses_a_delayed_job)
{
    static unsigned warnings;
    const struct uuid key = key_of(1);
    char name[] = "{00000000-0000-0000-0000-000000000000}a";
    uuid_format(&key, name + 1);
    warnings = 0;
    run->mem->log = (struct log){.sink = count_warning, .sink_ctx = &warnings};
    add(EVENT(.extensions = schedule(9000, "Due")));
    CHECK_TAG(run, send_ids("1"), append_reply);
    const struct msg_group_req create = {
        .op = GROUP_CREATE, .key = span_str(name), .group = span_str("g"), .token = 1};
    CHECK_TAG(run, ask(run, (struct msg){.tag = TAG_group_req, .u.group_req = create}),
              group_reply);
    add(EVENT(.stream = span_str("b"), .extensions = schedule(9000, "Due")));
    CHECK_TAG(run, send_ids("2"), append_reply);
    CHECK_TAG(run, send_ids("34"), append_reply);
    CHECK_TAG(run, send_one(EVENT(.stream = span_str("b"))), append_reply);
    ck_assert_uint_eq(warnings, 0);
    for (unsigned i = 0; i < 2; i++) {
        add(EVENT(.extensions = schedule(9000, "Due")));
        if (_i == 1)
            CHECK_TAG(run, send_added(PLAIN), append_reply);
        CHECK_TAG(run, send_one(EVENT(.expect = EXPECT_ANY)), append_reply);
        ck_assert_uint_eq(warnings, 1);
    }
}
END_TEST

START_TEST(a_stream_keeps_its_key)
{
    CHECK_TAG(run, send_ids("1"), append_reply);
    CHECK_SAYS(run, ask_append(run, WRITE(2, 2, "a"), PLAIN), ERR_INVALID,
               "partition key must be the same for all events in a stream: expected "
               "01000000-0000-0000-8000-000000000000, got 02000000-0000-0000-8000-000000000000");
}
END_TEST

START_TEST(each_of_many_streams_in_a_transaction_counts_its_own_versions)
{
    for (size_t i = 0; i < 200; i++)
        add(EVENT(.stream = letters(1 + (i % 100)),
                  .expect = i < 100 ? EXPECT_EMPTY : EXPECT_VERSION));
    CHECK_TAG(run, send_added(PLAIN), append_reply);
}
END_TEST

/* The request erases the versions 0 and 7, of which only the first exists. The reply has an outcome
 * for each. */
START_TEST(a_repeated_deletion_gets_its_first_results)
{
    static const uint8_t versions[16] = {[8] = 7};
    struct msg_append_reply replies[2];
    uint8_t outcomes[2][2];
    CHECK_TAG(run, send_ids("12"), append_reply);
    rec_pack_deletion_ask(
        &list, &(struct rec_deletion_ask){.kind = DELETION_EVENTS,
                                          .flags = DELETION_DEQUEUES,
                                          .partition_key = key_of(1),
                                          .stream = span_str("a"),
                                          .versions = span_of(versions, sizeof versions)});
    for (size_t i = 0; i < 2; i++) {
        add(EVENT(event_of(3), .stream = span_str(DELETIONS_STREAM)));
        const uint64_t req_id =
            send_added(REQUEST(.flags = APPEND_DELETES, .partition_key = deletions_key(0),
                               .deletes = buf_span(&list)));
        CHECK_TAG(run, req_id, append_reply);
        replies[i] = told(run, req_id).u.append_reply;
        ck_assert(replies[i].deleted == 1 && replies[i].outcomes.len == 2);
        memcpy(outcomes[i], replies[i].outcomes.ptr, 2);
    }
    ck_assert(replies[1].duplicate && replies[1].entry == replies[0].entry);
    ck_assert_mem_eq(outcomes[0], outcomes[1], 2);
}
END_TEST

START_TEST(a_stream_name_is_held_only_in_its_partition)
{
    const struct bucket_config config = run->config;
    bucket_run_free(run);
    run = bucket_run_new();
    run->config = config;
    run->config.partition_count = 2;
    bucket_run_open(run);
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    add(EVENT(.event_id = bucket_run_key(1)));
    CHECK_TAG(run, send_added(REQUEST(.partition = 1, .partition_key = bucket_run_key(1))),
              append_reply);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("checks");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, an_event_is_stored_at_each_limit_and_refused_beyond_it);
    tcase_add_test(tcase, a_request_must_agree_with_its_events);
    tcase_add_test(tcase, all_fields_and_all_keys_count_for_the_size_of_a_transaction);
    tcase_add_loop_test(tcase, a_repeat_is_found_under_lower_limits, 0, 2);
    tcase_add_test(tcase, a_chain_stops_at_its_first_refusal);
    tcase_add_test(tcase, a_forgotten_chain_stops);
    tcase_add_test(tcase, a_transaction_has_at_most_100000_tags);
    tcase_add_test(tcase, only_a_new_schedule_needs_a_free_timer);
    tcase_add_test(tcase, each_number_of_a_prepare_has_its_range);
    tcase_add_test(tcase, what_a_transaction_claims_twice_is_named);
    tcase_add_test(tcase, a_repeat_has_the_same_content_but_may_be_later);
    tcase_add_test(tcase, a_repeat_has_all_events_of_one_transaction_in_their_order);
    tcase_add_test(tcase, a_command_belongs_to_the_request_that_recorded_it);
    tcase_add_test(tcase, a_token_holds_from_the_last_erasure_to_the_end_of_the_log);
    tcase_add_test(tcase, a_deleted_stream_is_empty_but_keeps_its_version);
    tcase_add_test(tcase, a_client_writes_only_a_placeholder_to_the_stream_of_deletions);
    tcase_add_loop_test(tcase, the_log_warns_once_when_a_queue_loses_a_delayed_job, 0, 2);
    tcase_add_test(tcase, a_stream_keeps_its_key);
    tcase_add_test(tcase, each_of_many_streams_in_a_transaction_counts_its_own_versions);
    tcase_add_test(tcase, a_repeated_deletion_gets_its_first_results);
    tcase_add_test(tcase, a_stream_name_is_held_only_in_its_partition);
    return run_case(tcase);
}
