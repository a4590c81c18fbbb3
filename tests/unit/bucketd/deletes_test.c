/* Tests how a bucket's leader decides a request to delete: which events go, what the client is
 * told, what the stream `$deletions` records, and what is refused. Most cases are rows of
 * `examples`, which run both from memory and from a cold disk.
 *
 * A trim moves a stream's first version: DELETION_KEEP, the default kind, keeps the newest `number`
 * events, and DELETION_BELOW those from that version on. An erasure also removes the content from
 * the disk. A *schedule* is a delayed event, which appends a *copy* of itself when it fires. An
 * event is *pending* while a consumer group has delivered it without an acknowledgement.
 *
 * DELETION_EVENTS erases single versions, and DELETION_STREAM trims and erases all events, or with
 * BOUNDED the first `number`, which must exist. LEADING erases all versions below `number`.
 * DELETION_CONFIGURE sets a retention of `number` events and `max_age_s`, and needs a stream with
 * events or with a group. A bound from DELETION_TIME_MIN on is taken for a timestamp by mistake.
 *
 * With DEQUEUES the stream then begins after its leading erased events, and the reply has an
 * outcome for each id. DELETION_ACKED spares what a group or a schedule still needs. ACKNOWLEDGES
 * takes only events that are pending in the named group, and acknowledges them. The group "$all"
 * reads all streams, and "$ce-other" only a category that STREAM isn't in. */
#include "bucketd/core/bucket_internal.h"
#include "common/stream_name.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define STREAM "job-1"
#define XDELEX DELETION_DEQUEUES
#define ACKED  (DELETION_DEQUEUES | DELETION_ACKED)
#define ACKDEL (ACKED | DELETION_ACKNOWLEDGES)

/* An example has a stream, a request, and the result. Lists of versions have a digit for each. */
struct example {
    /* `e` is an event, `s` a schedule, and `c` the copy of the schedule before it. */
    const char *events;
    const char *erased; /* the versions that an earlier XDEL has erased */
    /* Versions below `trimmed` were trimmed before, and `corrupt` names one with a flipped bit. */
    uint64_t trimmed;
    const char *corrupt;
    /* The key of a group that has read `read` events, and acknowledged those in `acked`. */
    const char *group;
    uint64_t read;
    const char *acked;

    const char *ids; /* makes the request one of DELETION_EVENTS */
    struct rec_deletion_ask ask;

    /* The expected results follow. `deleted` leaves out events that were trimmed or erased before,
     * or only go along with another, and `pending` counts what the groups have pending
     * afterwards. */
    enum err error;
    uint64_t deleted;
    const char *outcomes; /* `-` no event, `x` erased, `n` needed */
    const char *record;   /* the record's end, after the stream's name; NULL: nothing is recorded */
    uint64_t pending;
};

/* A record lists the erased versions, the stream's new first version, and the version below which
 * all content is erased. */
#define ERASED(list)  "\"erased\":[" list "]}]}"
#define FIRST(number) "\"first\":" #number "}]}"
#define BELOW(number) "\"first\":" #number ",\"erased_below\":" #number "}]}"

static const struct example examples[] = {
    {"eee", .ids = "023", .deleted = 2, .record = ERASED("0,2")},
    {"eee", .erased = "1", .ids = "13"},
    {"eee", .trimmed = 1, .ids = "01", .deleted = 1, .record = ERASED("0,1")},
    {"eee", .ask = {DELETION_KEEP, .number = 3}},
    {"eee", .ask = {DELETION_BELOW, .number = DELETION_TIME_MIN - 1}, .deleted = 3,
     .record = FIRST(3)},
    {"eee", .ask = {DELETION_BELOW, .number = DELETION_TIME_MIN}, .error = ERR_INVALID},
    {"eee", .trimmed = 1, .ask.kind = DELETION_STREAM, .deleted = 2, .record = BELOW(3)},
    {"eee", .ask = {DELETION_STREAM, .number = 2, .flags = DELETION_BOUNDED}, .deleted = 2,
     .record = BELOW(2)},
    {"eee", .ask = {DELETION_STREAM, .number = 3, .flags = DELETION_BOUNDED}, .deleted = 3,
     .record = BELOW(3)},
    {"eee", .ask = {DELETION_STREAM, .number = 4, .flags = DELETION_BOUNDED}, .error = ERR_INVALID},
    {"eee", .trimmed = 1, .ids = "", .ask = {.number = 9, .flags = DELETION_LEADING}, .deleted = 2,
     .outcomes = "x", .record = BELOW(3)},
    {"eee", .trimmed = 2, .ids = "", .ask = {.number = 1, .flags = DELETION_LEADING},
     .outcomes = "x", .record = "\"first\":2,\"erased_below\":1}]}"},
    {"eee", .ask = {DELETION_CONFIGURE, .number = 2, .max_age_s = 7}, .deleted = 1,
     .record = "\"first\":1}],\"max_len\":2,\"max_age\":7,\"acked\":false}"},
    {"", .ask = {DELETION_CONFIGURE, .number = 2}, .error = ERR_NOTFOUND},
    {"", .group = STREAM, .ask = {DELETION_CONFIGURE, .number = 2, .flags = DELETION_ACKED},
     .record = "\"first\":0}],\"max_len\":2,\"max_age\":0,\"acked\":true}"},

    /* XDELEX moves the start over erased events, and over the schedules among them. */
    {"eee", .ids = "13", .ask.flags = XDELEX, .deleted = 1, .outcomes = "x-",
     .record = ERASED("1")},
    {"eee", .erased = "0", .ids = "0", .ask.flags = XDELEX, .outcomes = "-"},
    {"eeee", .erased = "1", .ids = "03", .ask.flags = XDELEX, .deleted = 2, .outcomes = "xx",
     .record = "\"first\":2,\"erased_below\":2," ERASED("3")},
    {"eses", .erased = "2", .ids = "0", .ask.flags = XDELEX, .deleted = 1, .outcomes = "x",
     .record = BELOW(3)},
    {"essee", .ids = "3", .ask.flags = XDELEX, .deleted = 1, .outcomes = "x",
     .record = ERASED("1,2,3")},

    /* A schedule and its copy go together. */
    {"esce", .ids = "1", .deleted = 1, .record = ERASED("1,2")},
    {"ssce", .ids = "2", .deleted = 1, .record = ERASED("1,2")},
    {"esce", .ids = "12", .deleted = 2, .record = ERASED("1,2")},
    {"sese", .ids = "03", .deleted = 2, .record = ERASED("0,3")},
    {"sss", .ids = "02", .deleted = 2, .record = ERASED("0,2")},
    {"sce", .trimmed = 1, .ids = "0", .record = ERASED("0,1")},
    {"sce", .trimmed = 1, .ids = "0", .ask.flags = XDELEX, .outcomes = "-",
     .record = ERASED("0,1")},
    {"sce", .ask = {DELETION_STREAM, .number = 1, .flags = DELETION_BOUNDED}, .deleted = 1,
     .record = BELOW(2)},
    {"sce", .trimmed = 1, .ask = {DELETION_STREAM, .number = 1, .flags = DELETION_BOUNDED},
     .record = BELOW(2)},
    {"see", .ask = {DELETION_STREAM, .number = 1, .flags = DELETION_BOUNDED}, .deleted = 1,
     .record = BELOW(1)},
    {"esc", .group = STREAM, .read = 2, .ids = "", .ask = {.number = 2, .flags = DELETION_LEADING},
     .deleted = 2, .outcomes = "x", .record = BELOW(3)},
    {"ssc", .ids = "", .ask = {.number = 1, .flags = DELETION_LEADING}, .deleted = 1,
     .outcomes = "x", .record = BELOW(1)},
    {"sce", .trimmed = 1, .ids = "1", .deleted = 1, .record = ERASED("0,1")},
    {"sce", .trimmed = 2, .ids = "0", .record = ERASED("0,1")},

    /* Corruption holds up only what depends on it. */
    {"eee", .corrupt = "1", .ids = "1", .error = ERR_READ},
    {"eee", .corrupt = "1", .ids = "2", .deleted = 1, .record = ERASED("2")},
    {"eee", .trimmed = 2, .corrupt = "1", .ids = "1", .record = ERASED("1")},
    {"eee", .corrupt = "1", .ids = "0", .ask.flags = XDELEX, .error = ERR_READ},
    {"eee", .corrupt = "0", .group = "$all", .read = 3, .ids = "0", .ask.flags = ACKED,
     .error = ERR_READ},
    {"eeee", .corrupt = "0", .group = "$all", .read = 4, .ask.flags = DELETION_ACKED,
     .error = ERR_READ},

    /* Deleted events count as acknowledged, and ACKED keeps what is pending or unread. */
    {"eee", .group = STREAM, .read = 3, .ask.number = 1, .deleted = 2, .record = FIRST(2),
     .pending = 1},
    {"eee", .group = "$all", .read = 3, .ask.number = 1, .deleted = 2, .record = FIRST(2),
     .pending = 1},
    {"eee", .group = STREAM, .read = 3, .ids = "02", .deleted = 2, .record = ERASED("0,2"),
     .pending = 1},
    {"eee", .group = "$all", .read = 3, .ids = "02", .deleted = 2, .record = ERASED("0,2"),
     .pending = 1},
    {"eeee", .group = STREAM, .read = 3, .acked = "02", .ask.flags = DELETION_ACKED, .deleted = 1,
     .record = FIRST(1), .pending = 1},
    {"eeee", .group = "$all", .read = 3, .acked = "0", .ask.flags = DELETION_ACKED, .deleted = 1,
     .record = FIRST(1), .pending = 2},
    {"eee", .group = STREAM, .read = 2, .acked = "1", .ids = "012", .ask.flags = ACKED,
     .deleted = 1, .outcomes = "nxn", .record = ERASED("1"), .pending = 1},
    {"ee", .group = "$all", .read = 2, .acked = "0", .ids = "012", .ask.flags = ACKED, .deleted = 1,
     .outcomes = "xnn", .record = BELOW(1), .pending = 1},
    {"ee", .group = "$all", .ids = "0", .ask.flags = ACKED, .outcomes = "n"},
    {"ee", .group = "$ce-other", .ask.flags = DELETION_ACKED, .deleted = 2, .record = FIRST(2)},
    {"es", .ask.flags = DELETION_ACKED, .deleted = 1, .record = FIRST(1)},
    {"es", .ids = "01", .ask.flags = ACKED, .deleted = 1, .outcomes = "xn", .record = BELOW(1)},
    {"sc", .group = STREAM, .read = 1, .ids = "0", .ask.flags = ACKED, .outcomes = "n",
     .pending = 1},
    {"eee", .group = STREAM, .read = 2, .ids = "12", .ask.flags = ACKDEL, .deleted = 1,
     .outcomes = "x-", .record = ERASED("1"), .pending = 1},
    {"e", .group = "$all", .read = 1, .ids = "0", .ask.flags = ACKDEL, .outcomes = "-",
     .pending = 1},
};

static const char *or_empty(const char *text)
{
    return text != NULL ? text : "";
}

static struct bucket_run *open_with_groups(void)
{
    struct bucket_run *run = bucket_run_new();
    run->config.lease_ns = HOUR_NS;
    run->config.deliveries_max = run->config.pending_max = 10000;
    bucket_run_open(run);
    return run;
}

static void ask_group(struct bucket_run *run, const char *key, struct msg_group_req req)
{
    const struct uuid partition_key = bucket_run_key(0);
    struct buf text = {0};
    if (key[0] == '$')
        buf_printf(&text, "%s", key);
    else
        stream_name_print(&text, &partition_key, span_str(key));
    req.key = buf_span(&text);
    req.group = span_str("g");
    req.consumer = span_str("ann");
    req.token = ++run->appended;
    req.bytes = 1U << 20;
    ck_assert_int_eq(ask(run, &(struct msg){.tag = TAG_group_req, .u.group_req = req}).tag,
                     TAG_group_reply);
    buf_release(&text);
}

static struct msg ask_to_delete(struct bucket_run *run, struct rec_deletion_ask wanted,
                                const char *ids)
{
    uint64_t versions[10];
    for (size_t i = 0; i < strlen(or_empty(ids)); i++)
        versions[i] = (uint64_t)(ids[i] - '0');
    wanted.kind = ids != NULL ? DELETION_EVENTS : wanted.kind;
    wanted.partition_key = bucket_run_key(0);
    wanted.stream = span_str(STREAM);
    wanted.group = span_str("g");
    wanted.versions = span_of(versions, strlen(or_empty(ids)) * sizeof *versions);
    return store(run, deletions_key(0), run->appended++,
                 (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
}

/* Adds the event for a letter of `events`. Each lies in a page of its own, and its id is its
 * version. */
static void add_event(struct bucket_run *run, const char *stream, char letter)
{
    char payload[4200] = {0};
    struct buf extensions = {0};
    const uint32_t id = run->appended++;
    if (letter == 'c') {
        let_pass(run, 2 * WITHIN_NS);
        return;
    }
    (void)mark_of(id, payload);
    const struct schedule schedule = {run->clock_ms + ((run->now_ns + WITHIN_NS) / NS_PER_MS),
                                      span_str("e")};
    if (letter == 's')
        extensions_add_schedule(&extensions, &schedule);
    const struct rec_new_event event = {.stream = span_str(stream),
                                        .name = span_str(letter == 's' ? SCHEDULED_NAME : "e"),
                                        .payload = span_of(payload, sizeof payload),
                                        .extensions = buf_span(&extensions)};
    run->event_ms = schedule.due_ms; /* only content tells an event from a fired schedule's copy */
    ck_assert_int_eq(store(run, bucket_run_key(0), id, event, NULL).tag, TAG_append_reply);
    buf_release(&extensions);
}

static struct bucket_run *open_example(const struct example *example)
{
    struct bucket_run *run = open_with_groups();
    struct buf places = {0};
    run->config.segment_bytes = 48U << 10;
    restart(run);
    for (const char *letter = example->events; *letter != '\0'; letter++)
        add_event(run, STREAM, *letter);
    if (example->group != NULL)
        ask_group(run, example->group,
                  (struct msg_group_req){.op = GROUP_CREATE, .flags = GROUP_MAKE_STREAM});
    if (example->read > 0)
        ask_group(run, example->group,
                  (struct msg_group_req){.op = GROUP_READ, .count = example->read});
    for (const char *digit = or_empty(example->acked); *digit != '\0'; digit++)
        place_pack(&places, (struct group_place){0, (uint64_t)(*digit - '0')});
    if (places.len > 0)
        ask_group(run, example->group,
                  (struct msg_group_req){.op = GROUP_ACK, .places = buf_span(&places)});
    buf_release(&places);
    ask_to_delete(run, (struct rec_deletion_ask){0}, or_empty(example->erased));
    delete_in(run, STREAM, DELETION_BELOW, example->trimmed);
    return run;
}

/* Moves the events so far into a sealed segment, and out of all caches. */
static void make_cold(struct bucket_run *run)
{
    while (bucket_run_segments(run) < 3)
        bucket_run_append(run, 0, "filler", 24U << 10);
    restart(run);
    run->mem->cold = true;
}

static void check_record(struct bucket_run *run, uint64_t idx, const char *ending)
{
    const struct uuid key = bucket_run_key(0);
    const struct span found = last_deletion(run).metadata;
    struct buf wanted = {0};
    buf_printf(&wanted, "{\"entry\":%lu,\"streams\":[{\"stream\":\"", idx);
    stream_name_print(&wanted, &key, span_str(STREAM));
    buf_printf(&wanted, "\",%s", ending);
    ck_assert_msg(span_equal(found, buf_span(&wanted)), "%.*s instead of %.*s", (int)found.len,
                  found.ptr, (int)wanted.len, wanted.ptr);
    buf_release(&wanted);
}

static void check_example(struct bucket_run *run, const struct example *example)
{
    const uint64_t events = stats_of(run).events;
    const struct msg reply = ask_to_delete(run, example->ask, example->ids);
    char outcomes[10] = {0};
    ck_assert_uint_eq(reply.tag == TAG_fail_reply ? reply.u.fail_reply.error : 0, example->error);
    ck_assert_uint_eq(stats_of(run).events - events, example->record != NULL);
    if (example->error != ERR_OK)
        return;
    for (size_t i = 0; i < reply.u.append_reply.outcomes.len; i++)
        outcomes[i] = "-xn"[reply.u.append_reply.outcomes.ptr[i]];
    ck_assert_str_eq(outcomes, or_empty(example->outcomes));
    ck_assert_uint_eq(reply.u.append_reply.deleted, example->deleted);
    ck_assert_uint_eq(run->bucket->ledger.committed.pending, example->pending);
    if (example->record == NULL)
        return;
    /* The deletion's entry is the last: no other was needed for the acknowledgements, and
     * `acknowledging` then has its id. */
    ck_assert_uint_eq(reply.u.append_reply.entry, stats_of(run).commit_idx);
    ck_assert(!uuid_is_nil(&run->bucket->consumers.acknowledging));
    check_record(run, stats_of(run).commit_idx, example->record);

    run->appended--; /* the same request again */
    const struct msg_append_reply again =
        ask_to_delete(run, example->ask, example->ids).u.append_reply;
    ck_assert(again.duplicate && again.deleted == example->deleted);
    ck_assert_uint_eq(again.outcomes.len, strlen(outcomes));
}

START_TEST(a_deletion_takes_the_same_events_from_memory_and_from_the_disk)
{
    const struct example *example = &examples[_i];
    for (unsigned is_cold = example->corrupt != NULL; is_cold < 2; is_cold++) {
        struct bucket_run *run = open_example(example);
        if (is_cold)
            make_cold(run);
        if (example->corrupt != NULL)
            flip_payload(run, 0, (uint32_t)(example->corrupt[0] - '0'));
        check_example(run, example);
        bucket_run_free(run);
    }
}
END_TEST

START_TEST(xackdel_acknowledges_an_event_that_another_group_needs)
{
    const struct example example = {"ee",        .group = STREAM,     .read = 2,
                                    .ids = "0",  .ask.flags = ACKDEL, .outcomes = "n",
                                    .pending = 1};
    struct bucket_run *run = open_example(&example);
    ask_group(run, "$all", (struct msg_group_req){.op = GROUP_CREATE});
    check_example(run, &example);
    ck_assert_uint_eq(run->bucket->ledger.newest.pending, 1);
    check_stream(run, STREAM, 0, "ee");
    bucket_run_free(run);
}
END_TEST

/* Every other event is pending, so their acknowledgements form no range. */
START_TEST(a_deletion_leaves_the_acknowledgements_that_do_not_fit_to_later_entries)
{
    enum { PENDING = 400 };
    const char *key = _i % 2 == 0 ? STREAM : "$all";
    struct bucket_run *run = open_with_groups();
    const struct groups *groups = &run->bucket->ledger.committed;
    uint64_t versions[PENDING];
    struct buf others = {0};
    for (uint64_t i = 0; i < PENDING; i++) {
        versions[i] = 2 * i;
        place_pack(&others, (struct group_place){0, (2 * i) + 1});
        bucket_run_send(run, 0, STREAM, 1);
        bucket_run_send(run, 0, STREAM, 1);
    }
    bucket_run_settle(run);
    ask_group(run, key, (struct msg_group_req){.op = GROUP_CREATE});
    ask_group(run, key, (struct msg_group_req){.op = GROUP_READ, .count = GROUP_EVENTS_MAX});
    ask_group(run, key, (struct msg_group_req){.op = GROUP_ACK, .places = buf_span(&others)});
    buf_release(&others);
    ck_assert_uint_eq(groups->pending, PENDING);
    const struct rec_deletion_ask wanted = {.kind = _i < 2 ? DELETION_KEEP : DELETION_EVENTS,
                                            .partition_key = bucket_run_key(0),
                                            .stream = span_str(STREAM),
                                            .versions = span_of(versions, sizeof versions)};
    const struct msg reply =
        store(run, deletions_key(0), run->appended++,
              (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_gt(stats_of(run).commit_idx, reply.u.append_reply.entry);
    ck_assert_uint_eq(groups->pending, 0);
    bucket_run_free(run);
}
END_TEST

/* A *lost* ledger means that corruption hides the groups' state. */
START_TEST(acked_deletes_nothing_while_the_groups_are_lost)
{
    struct bucket_run *run = open_example(&(struct example){"ee", .group = STREAM});
    restart(run);
    run->bucket->ledger.lost = true;
    /* A trim that would take no event needn't know the groups. */
    check_example(run, &(struct example){.ask = {.number = 2, .flags = DELETION_ACKED}});
    check_example(run, &(struct example){.ask.flags = DELETION_ACKED, .error = ERR_READ});
    check_example(run, &(struct example){.ids = "0", .ask.flags = ACKED, .error = ERR_READ});
    check_example(run, &(struct example){.ids = "0", .deleted = 1, .record = ERASED("0")});
    bucket_run_free(run);
}
END_TEST

/* A start loads `timers_per_turn` schedules at a time, and keeps the rest in a backlog. */
START_TEST(acked_keeps_a_schedule_that_is_not_loaded_yet)
{
    const struct example example = {"es", .ask.flags = DELETION_ACKED, .deleted = 1,
                                    .record = FIRST(1)};
    struct bucket_run *run = open_with_groups();
    run->config.timers_per_turn = 1;
    add_event(run, "earlier", 's');
    add_event(run, STREAM, 'e');
    add_event(run, STREAM, 's');
    add_event(run, "later", 's');
    restart(run);
    ck_assert_uint_gt(timer_table_backlog(&run->bucket->ledger.timers), 0);
    check_example(run, &example);
    bucket_run_free(run);
}
END_TEST

/* EERASE has the same id whenever it is sent. */
static struct msg_append_reply erase_again(struct bucket_run *run, const char *ids)
{
    const struct rec_deletion_ask wanted = {DELETION_STREAM, .number = 1,
                                            .flags = DELETION_BOUNDED};
    const uint32_t appended = run->appended;
    run->appended = UINT16_MAX;
    const struct msg reply = ask_to_delete(run, wanted, ids);
    run->appended = appended;
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    return reply.u.append_reply;
}

/* The first erasure can't read the schedule, so it takes only one of the pair. The disk is cold. */
START_TEST(a_repeat_is_new_only_if_it_erases_more)
{
    const char *ids = _i == 0 ? "1" : NULL;
    struct bucket_run *run = open_example(&(struct example){.events = "sce"});
    run->config.erase_within_ns = HOUR_NS;
    make_cold(run);
    flip_payload(run, 0, 0);
    const struct msg_append_reply first = erase_again(run, ids);
    ck_assert_uint_eq(first.deleted, 1);
    flip_payload(run, 0, 0);

    make_cold(run);
    const struct msg_append_reply second = erase_again(run, ids);
    ck_assert(!second.duplicate && second.deleted == 0 && second.entry > first.entry);
    check_stream(run, STREAM, ids != NULL ? 0 : 2, ids != NULL ? "xxe" : "e");
    make_cold(run);
    const struct msg_append_reply third = erase_again(run, ids);
    ck_assert(third.duplicate && third.deleted == 0 && third.entry == second.entry);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_bound_beyond_the_stream_is_named_in_the_refusal)
{
    struct bucket_run *run = open_example(&(struct example){.events = "ee"});
    const struct rec_deletion_ask wanted = {DELETION_STREAM, .number = 5,
                                            .flags = DELETION_BOUNDED};
    ck_assert(span_equal(
        ask_to_delete(run, wanted, NULL).u.fail_reply.text,
        span_str("nothing was erased: the stream has had 2 events, so none has version 4")));
    bucket_run_free(run);
}
END_TEST

/* --- trims that come with an append --- */

static struct msg append_trimming(struct bucket_run *run, struct rec_deletion_ask wanted)
{
    const struct rec_new_event event = {
        .stream = span_str(STREAM), .name = span_str("e"), .payload = span_str("p")};
    return store(run, bucket_run_key(0), run->appended++, event, &wanted);
}

/* `approximate` is XADD's `~`, with which the event is appended even if the trim is refused.
 * check_stream takes a stream's first version, and an `e` for each event. */
START_TEST(a_minid_that_is_a_time_is_refused_or_ignored_with_one_warning)
{
    struct bucket_run *run = open_with_groups();
    struct log_count warnings = {.text = "stream=\"" STREAM "\" reason=\"MINID 1000000000 is"};
    struct rec_deletion_ask wanted = {DELETION_BELOW, .number = DELETION_TIME_MIN};
    log_count_begin(run, &warnings);
    ck_assert(span_equal(append_trimming(run, wanted).u.fail_reply.text,
                         span_str("1000000000" DELETION_TIME_TEXT)));
    wanted.approximate = 1;
    append_trimming(run, wanted);
    append_trimming(run, wanted);
    check_stream(run, STREAM, 0, "ee");
    ck_assert_uint_eq(warnings.lines, 1);
    wanted.number = 1;
    append_trimming(run, wanted);
    check_stream(run, STREAM, 1, "ee");
    bucket_run_free(run);
}
END_TEST

/* The append trims by its own MAXLEN, or, in case 1, by the stream's setting. */
START_TEST(an_append_waits_for_the_disk_to_tell_what_a_group_needs)
{
    struct bucket_run *run =
        open_example(&(struct example){"eeee", .group = "$all", .read = 4, .acked = "0"});
    struct rec_deletion_ask wanted = {DELETION_CONFIGURE, .number = 4, .flags = DELETION_ACKED};
    if (_i == 1)
        ask_to_delete(run, wanted, NULL);
    make_cold(run);
    wanted.kind = DELETION_KEEP;
    wanted.number = _i == 1 ? 9 : 4;
    append_trimming(run, wanted);
    check_stream(run, STREAM, 1, "eeee");
    append_trimming(run, wanted);
    check_stream(run, STREAM, 1, "eeeee");
    bucket_run_free(run);
}
END_TEST

/* --- refusals --- */

static bool is_accepted(struct msg_append_req req, struct rec_deletion_ask wanted, unsigned times)
{
    struct buf asks = {0};
    for (unsigned i = 0; i < times; i++)
        rec_pack_deletion_ask(&asks, &wanted);
    req.deletes = buf_span(&asks);
    const char *problem =
        deletes_problem(&req, &(struct rec_new_event){.stream = span_str(DELETIONS_STREAM)});
    buf_release(&asks);
    return problem == NULL;
}

START_TEST(malformed_requests_are_refused)
{
    static uint64_t numbers[DELETION_VERSIONS_MAX + 1];
    const uint64_t twice[] = {1, 2, 2};
    const struct span name = span_str(STREAM);
    const struct uuid key = deletions_key(0);
    for (size_t i = 0; i <= DELETION_VERSIONS_MAX; i++)
        numbers[i] = i;
    const struct msg_append_req req = {.flags = APPEND_DELETES, .partition_key = key, .count = 1};
    const struct rec_deletion_ask largest = {.kind = DELETION_CONFIGURE,
                                             .stream = span_of(numbers, STREAM_ID_LEN_MAX),
                                             .versions =
                                                 span_of(numbers, sizeof numbers - sizeof *numbers),
                                             .max_age_s = RETENTION_AGE_S_MAX};
    const struct rec_deletion_ask asks[] = {
        {.stream = span_str("")},
        {.stream = span_of(numbers, STREAM_ID_LEN_MAX + 1)},
        {.stream = span_str(DELETIONS_STREAM), .partition_key = key},
        {.stream = name, .kind = DELETION_CONFIGURE + 1},
        {.stream = name, .max_age_s = RETENTION_AGE_S_MAX + 1},
        {.stream = name, .versions = span_of(numbers, sizeof numbers)},
        {.stream = name, .versions = span_of(numbers, 9)},
        {.stream = name, .versions = span_of(twice, sizeof twice)},
    };
    const struct msg_append_req reqs[] = {
        {.flags = APPEND_DELETES, .count = 1},
        {.flags = APPEND_DELETES, .partition_key = key, .count = 2},
        {.flags = APPEND_DELETES, .partition_key = key, .count = 1, .acks = name},
        {.flags = APPEND_DELETES | APPEND_NAMES_KEY, .partition_key = key, .count = 1},
    };
    for (unsigned times = 0; times < 3; times++)
        ck_assert(is_accepted(req, largest, times) == (times == 1));
    for (size_t i = 0; i < sizeof asks / sizeof *asks; i++)
        ck_assert_msg(!is_accepted(req, asks[i], 1), "ask %zu", i);
    for (size_t i = 0; i < sizeof reqs / sizeof *reqs; i++)
        ck_assert_msg(!is_accepted(reqs[i], largest, 1), "request %zu", i);

    const struct msg_append_req two = {.count = 2};
    ck_assert(is_accepted(two, (struct rec_deletion_ask){DELETION_BELOW, .event = 1}, 2));
    ck_assert(!is_accepted(two, (struct rec_deletion_ask){DELETION_BELOW, .event = 2}, 1));
    ck_assert(!is_accepted(two, (struct rec_deletion_ask){.kind = DELETION_STREAM}, 1));
}
END_TEST

/* --- for the guard INTACT --- */

static uint64_t last_erasure(const struct bucket_run *run, const char *stream)
{
    return last_erasures_find(&run->bucket->deletions.last, 0, span_str(stream));
}

/* The guard INTACT asks whether a stream or a partition key has lost content since a read. The
 * answer is the partition's number of events just after its last erasure. open_filled stores 30,
 * and each deletion adds its record. A restart forgets the names and the kinds of deletions. */
START_TEST(after_a_start_any_stream_may_have_been_erased_up_to_the_last_deletion)
{
    struct bucket_run *run = open_filled();
    restart(run);
    ck_assert_uint_eq(last_erasure(run, "a"), 0);
    delete_in(run, "a", DELETION_EVENTS, 0);
    delete_in(run, "b", DELETION_KEEP, 0);
    ck_assert_uint_eq(last_erasure(run, "a"), 31);
    ck_assert_uint_eq(last_erasure(run, "b"), 0);
    const struct uuid key = bucket_run_key(0);
    ck_assert_uint_eq(
        last_erasures_find(&run->bucket->deletions.last, 0, span_of(&key, sizeof key)), 31);
    append(run, "c");
    restart(run);
    ck_assert_uint_eq(last_erasure(run, "c"), 32);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("deletes");
    tcase_add_loop_test(tcase, a_deletion_takes_the_same_events_from_memory_and_from_the_disk, 0,
                        sizeof examples / sizeof *examples);
    tcase_add_test(tcase, xackdel_acknowledges_an_event_that_another_group_needs);
    tcase_add_test(tcase, a_minid_that_is_a_time_is_refused_or_ignored_with_one_warning);
    tcase_add_loop_test(tcase, an_append_waits_for_the_disk_to_tell_what_a_group_needs, 0, 2);
    tcase_add_test(tcase, malformed_requests_are_refused);
    tcase_add_test(tcase, after_a_start_any_stream_may_have_been_erased_up_to_the_last_deletion);
    tcase_add_loop_test(
        tcase, a_deletion_leaves_the_acknowledgements_that_do_not_fit_to_later_entries, 0, 3);
    tcase_add_test(tcase, acked_deletes_nothing_while_the_groups_are_lost);
    tcase_add_test(tcase, acked_keeps_a_schedule_that_is_not_loaded_yet);
    tcase_add_test(tcase, a_bound_beyond_the_stream_is_named_in_the_refusal);
    tcase_add_loop_test(tcase, a_repeat_is_new_only_if_it_erases_more, 0, 2);
    return run_case(tcase);
}
