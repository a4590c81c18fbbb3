/* Tests two decisions of netd, the process that serves clients, about the cluster's *data format*,
 * with a stub for the other two nodes.
 *
 * A command that stores something that older versions can't read waits until the format has been
 * raised in the data directory of every live node. It is refused unless all nodes know that format.
 *
 * Positions (the global order) need such a format too. netd raises it by itself only for a new
 * store, so that an upgraded one can still be downgraded. To tell them apart, it asks all buckets
 * (shards) for their *heads* in a *round*, which shows whether they are empty. Appends wait for up
 * to 3 s.
 *
 * A node's `knows` is the newest format that its program reads, `format` that of its directory, and
 * a `boot` of 0 means that it was never heard. The supervisor process records the format in
 * meta.json: formats_take_question returns what netd asks it for, and formats_on_raised is its
 * answer. News tells waiting commands to try again. `had_log` means that the disk wasn't empty at
 * the start, and positions_admit_append returns false while an append must wait. */
#include "netd/cluster/positions.h"

#include "common/data_format.h"
#include "tests/unit/run.h"

#define WAIT_MS 1000u
#define NEWER   DATA_FORMAT_LONG_NAMES

/* Node 0 is this one. */
static struct peer_info nodes[3];
static uint64_t heard, sent, set;
static struct peers *const peers = (struct peers *)nodes;
static struct formats formats;
static struct buf error;

/* --- stubs that the linker takes in place of netd/peers --- */

uint32_t peers_count(const struct peers *unused)
{
    (void)unused;
    return 3;
}

bool peers_get_node(const struct peers *unused, uint32_t node, struct peer_info *ret_info)
{
    (void)unused;
    *ret_info = nodes[node];
    return node > 0;
}

uint64_t peers_format_heard(const struct peers *unused)
{
    (void)unused;
    return heard;
}

void peers_send_format(struct peers *unused, uint64_t format)
{
    (void)unused;
    sent = format;
}

void peers_set_format(struct peers *unused, uint64_t format)
{
    (void)unused;
    set = format;
}

static void setup(void)
{
    for (unsigned i = 1; i < 3; i++)
        nodes[i] = (struct peer_info){.alive = true,
                                      .boot = 5,
                                      .knows = DATA_FORMAT,
                                      .format = DATA_FORMAT_FIRST,
                                      .version = span_str("0.1.0")};
    formats_init(&formats, peers, DATA_FORMAT_FIRST, WAIT_MS);
}

static void teardown(void)
{
    buf_release(&error);
}

static enum format_answer ask(uint64_t now_ms)
{
    error.len = 0;
    enum format_answer answer = formats_ask(&formats, NEWER, now_ms, &error);
    buf_append_zeros(&error, 1);
    return answer;
}

static void check_refused(uint64_t now_ms, const char *text)
{
    ck_assert_int_eq(ask(now_ms), FORMAT_REFUSED);
    ck_assert_str_eq((char *)error.ptr, text);
}

START_TEST(a_command_waits_until_all_directories_say_so)
{
    ck_assert_int_eq(formats_ask(&formats, DATA_FORMAT_FIRST, 1, &error), FORMAT_READY);
    ck_assert_uint_eq(formats_take_question(&formats), 0);
    ck_assert_int_eq(ask(1), FORMAT_WAIT);
    ck_assert_uint_eq(formats_take_question(&formats), NEWER);
    ck_assert_uint_eq(formats_take_question(&formats), 0); /* the supervisor is asked once */
    ck_assert(!formats_take_news(&formats));
    formats_tick(&formats);
    ck_assert(formats_take_news(&formats) && !formats_take_news(&formats));
    formats_on_raised(&formats, NEWER);
    ck_assert_uint_eq(set, NEWER);
    ck_assert(formats_take_news(&formats));
    ck_assert_int_eq(ask(2), FORMAT_WAIT);
    nodes[1].format = NEWER;
    nodes[2].alive = false; /* node 2 learns the format when it is back */
    ck_assert_uint_eq(sent, 0);
    ck_assert_int_eq(ask(3), FORMAT_READY);
    ck_assert_uint_eq(sent, NEWER);
    nodes[2].alive = true;
    ck_assert_int_eq(ask(4), FORMAT_READY);
}
END_TEST

START_TEST(a_node_that_was_removed_and_has_left_is_not_waited_for)
{
    nodes[2].removed = true;
    nodes[2].knows = DATA_FORMAT_FIRST;
    check_refused(1, "node 2 runs 0.1.0: upgrade it first");
    nodes[2] = (struct peer_info){.removed = true};
    ck_assert_int_eq(ask(2), FORMAT_WAIT);
    ck_assert_int_eq(formats_who_knows(&formats, NEWER), KNOWN_BY_ALL);
}
END_TEST

START_TEST(a_refusal_says_what_to_do)
{
    nodes[2].boot = 0;
    check_refused(1, "node 2 hasn't been reachable since this one was started: this needs 0.2.0 or "
                     "newer on all nodes");
    nodes[1].knows = DATA_FORMAT_FIRST;
    check_refused(1, "node 1 runs 0.1.0: upgrade it first");
    ck_assert_uint_eq(formats_take_question(&formats), 0);
    setup();
    ck_assert_int_eq(ask(1), FORMAT_WAIT);
    ck_assert_int_eq(ask(1 + WAIT_MS), FORMAT_WAIT);
    check_refused(2 + WAIT_MS, "this node can't write its meta.json: its log says why");
    formats_on_raised(&formats, NEWER);
    nodes[1].format = NEWER;
    check_refused(3 + WAIT_MS, "node 2 can't write its meta.json: its log says why");
}
END_TEST

/* The first command's client has left, so nobody has asked in between. */
START_TEST(a_wait_that_was_given_up_does_not_count)
{
    ck_assert_int_eq(ask(1), FORMAT_WAIT);
    ck_assert_int_eq(ask(100 * WAIT_MS), FORMAT_WAIT);
}
END_TEST

/* This program could never start again on a directory of a format that it doesn't know. */
START_TEST(only_known_formats_are_asked_for)
{
    heard = NEWER;
    ck_assert_uint_eq(formats_take_question(&formats), NEWER);
    heard = DATA_FORMAT_END + 5;
    ck_assert_uint_eq(formats_take_question(&formats), DATA_FORMAT);
    ck_assert_uint_eq(formats_take_question(&formats), 0);
}
END_TEST

/* Filters are only sent, never stored. So it is enough that all nodes that can be asked know
 * them. */
START_TEST(what_travels_must_be_known)
{
    ck_assert(formats_are_known(&formats, DATA_FORMAT_FILTERS, &error));
    ck_assert_uint_eq(formats_take_question(&formats), 0);
    nodes[2].knows = DATA_FORMAT_FILTERS - 1;
    nodes[2].alive = false;
    ck_assert(!formats_are_known(&formats, DATA_FORMAT_FILTERS, &error));
    buf_append_zeros(&error, 1);
    ck_assert_str_eq((char *)error.ptr, "node 2 runs 0.1.0: upgrade it first");
    nodes[2].boot = nodes[2].knows = 0; /* never heard: nothing is sent to it */
    ck_assert(formats_are_known(&formats, DATA_FORMAT_FILTERS, &error));
    formats.peers = NULL;
    ck_assert(formats_are_known(&formats, DATA_FORMAT_FILTERS, &error));
}
END_TEST

/* --- When positions begin --- */

static struct config config;
static struct log logger;
static struct router *router;
static struct positions positions;
static unsigned rounds;

static void ask_heads(void *ctx)
{
    (void)ctx;
    rounds++;
}

static struct clock_reading read_clocks(void *ctx)
{
    (void)ctx;
    return (struct clock_reading){.wall_ns = POSITION_FLOOR};
}

static void begin(bool had_log)
{
    config_init(&config);
    config.node.count = config.replication.factor = 1;
    router =
        router_new(&config, &logger, 7, 2, &(struct router_callbacks){.read_clocks = read_clocks});
    positions_init(
        &positions,
        &(struct positions_config){
            .formats = &formats, .router = router, .had_log = had_log, .ask_heads = ask_heads},
        1);
}

static void end(void)
{
    router_free(router);
    config_release(&config);
}

/* Tells whether the router gives an append a position. */
static bool proposes(void)
{
    struct call call = {.msg = {.tag = TAG_append_req, .u.append_req.count = 1}};
    router_submit(router, 0, &call);
    router_cancel(router, &call);
    return call.msg.u.append_req.proposal != 0;
}

static void check_off(uint64_t now_ms)
{
    ck_assert(positions_admit_append(&positions, now_ms));
    ck_assert(!positions_are_on(&positions) && !proposes());
    ck_assert_uint_eq(formats_take_question(&formats), 0);
}

static void check_raises(uint64_t now_ms)
{
    ck_assert_uint_eq(formats_take_question(&formats), DATA_FORMAT_ORDER);
    ck_assert(!positions_admit_append(&positions, now_ms));
    formats_on_raised(&formats, DATA_FORMAT_ORDER);
    nodes[1].format = nodes[2].format = DATA_FORMAT_ORDER;
    ck_assert(positions_admit_append(&positions, now_ms));
    ck_assert(positions_are_on(&positions) && proposes());
}

START_TEST(a_new_single_node_asks_no_bucket)
{
    formats.peers = NULL;
    begin(false);
    check_raises(1);
    ck_assert_uint_eq(rounds, 0);
    end();
}
END_TEST

/* Appends that wait in vain for a node or a leader don't make the cluster count as an upgraded one.
 * After the wait, an append is refused if its bucket has never had a leader, which router_hint
 * reports. A failed round is repeated after 250 ms. */
START_TEST(a_new_cluster_begins_when_it_is_complete)
{
    nodes[2].boot = 0;
    begin(false);
    ck_assert(!positions_admit_append(&positions, 1));
    positions_tick(&positions, 3000);
    ck_assert(positions_take_news(&positions) && !positions_admit_append(&positions, 3000));
    check_off(3001);
    ck_assert(positions_refuse_append(&positions, 0));
    router_hint(router, 0, 1, 1);
    ck_assert(!positions_refuse_append(&positions, 0));
    ck_assert_uint_eq(rounds, 0);
    nodes[2].boot = 5;
    positions_tick(&positions, 4000);
    ck_assert(!positions_admit_append(&positions, 4050));
    positions_on_heads(&positions, HEADS_FAILED, 4060);
    positions_tick(&positions, 4100);
    ck_assert_uint_eq(rounds, 1);
    positions_tick(&positions, 5000);
    ck_assert_uint_eq(rounds, 2);
    positions_on_heads(&positions, HEADS_EMPTY, 5001);
    check_raises(5001);
    end();
}
END_TEST

/* _i is what the round finds. */
START_TEST(a_disk_with_logs_finds_out_at_its_first_append)
{
    begin(true);
    positions_tick(&positions, 1);
    ck_assert_uint_eq(rounds, 0);
    ck_assert(!positions_admit_append(&positions, 2));
    ck_assert_uint_eq(rounds, 1);
    positions_on_heads(&positions, (enum heads_found)_i, 3);
    ck_assert(positions_take_news(&positions));
    if (_i == HEADS_EMPTY)
        check_raises(3);
    else
        check_off(3);
    end();
}
END_TEST

/* Case 0 has an empty disk beside an older node. Case 1 has a disk with logs, and a node that is
 * unreachable. */
START_TEST(nothing_waits_for_a_store_that_is_likely_old)
{
    if (_i == 0)
        nodes[2].knows = DATA_FORMAT_ORDER - 1;
    else
        nodes[2].boot = 0;
    begin(_i == 1);
    check_off(1);
    ck_assert_uint_eq(rounds, 0);
    end();
}
END_TEST

/* Node 2 never records the new format. A position that netd learns shows that some node has found
 * the format ready. */
START_TEST(a_format_that_another_node_has_raised_holds_appends_briefly)
{
    begin(true);
    nodes[1].format = DATA_FORMAT_ORDER;
    formats_on_raised(&formats, DATA_FORMAT_ORDER);
    ck_assert(!positions_admit_append(&positions, 1));
    ck_assert(positions_admit_append(&positions, 3001) && !proposes());
    node_clock_learn(router_clock(router), POSITION_FLOOR);
    ck_assert(positions_admit_append(&positions, 3002) && proposes());
    end();
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("formats");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, a_command_waits_until_all_directories_say_so);
    tcase_add_test(tcase, a_node_that_was_removed_and_has_left_is_not_waited_for);
    tcase_add_test(tcase, a_refusal_says_what_to_do);
    tcase_add_test(tcase, a_wait_that_was_given_up_does_not_count);
    tcase_add_test(tcase, only_known_formats_are_asked_for);
    tcase_add_test(tcase, what_travels_must_be_known);
    tcase_add_test(tcase, a_new_single_node_asks_no_bucket);
    tcase_add_test(tcase, a_new_cluster_begins_when_it_is_complete);
    tcase_add_loop_test(tcase, a_disk_with_logs_finds_out_at_its_first_append, HEADS_EMPTY,
                        HEADS_FAILED + 1);
    tcase_add_loop_test(tcase, nothing_waits_for_a_store_that_is_likely_old, 0, 2);
    tcase_add_test(tcase, a_format_that_another_node_has_raised_holds_appends_briefly);
    return run_case(tcase);
}
