/* Tests which node a bucket's leader wakes for a consumer group's events, and when. A read with
 * GROUP_WAKE asks for *news*, a message that says to read again. The leader wakes one node at a
 * time, by turns. A node without a free consumer *passes*, and silence for 100 ms wakes twice as
 * many. Each test starts with eight nodes that have read nothing and wait; node n uses link n +
 * 2.
 *
 * A bucket is one replicated log, and a link its connection to a node. The group reads the streams
 * "order-*" (KEY). A woken node waits no longer until it reads again. A consumer holds a delivered
 * event for a lease, unless it reads with GROUP_NO_ACK. GROUP_MOVE sets the group's position. */
#include "proto/filter.h"
#include "proto/groups.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define LINKS    8U
#define LEASE_MS 5000U
#define KEY      span_str("$ce-order")
#define GROUP    span_str("workers")

/* Link 1 is that of bucket_run_append. */
static struct buf outboxes[LINKS + 2];
static struct buf *(*run_outbox)(struct env *env, uint32_t link);
static struct bucket_run *run;
static uint32_t token;

static struct buf *outbox(struct env *env, uint32_t link)
{
    return link == 1 ? run_outbox(env, link) : &outboxes[link];
}

static void send_request(uint32_t node, struct msg_group_req req)
{
    req.key = KEY;
    req.group = GROUP;
    req.token = ++token;
    req.count = 10;
    req.bytes = 1U << 20;
    bucket_on_message(run->bucket, node + 2,
                      &(struct msg){.tag = TAG_group_req, .u.group_req = req});
}

/* Returns how many events the replies to this node have. */
static unsigned replies_to(uint32_t node)
{
    struct msg msg;
    struct rec_stored_event event;
    unsigned count = 0;
    bucket_run_settle(run);
    for (struct span rest = buf_span(&outboxes[node + 2]); msg_unpack(&rest, &msg) == ERR_OK;) {
        ck_assert_int_ne(msg.tag, TAG_fail_reply);
        while (msg.tag == TAG_group_reply &&
               rec_next_stored_event(&msg.u.group_reply.found, &event) == ERR_OK)
            count++;
    }
    outboxes[node + 2].len = 0;
    return count;
}

static unsigned ask(uint32_t node, struct msg_group_req req)
{
    send_request(node, req);
    return replies_to(node);
}

/* Makes node 7 give the group a filter for events of this type, and takes one turn. */
static void send_filter(const char *type)
{
    struct buf filter = {0}, config = {0};
    filter_pack_item(&filter);
    filter_pack_item_name(&filter, span_str(type));
    rec_pack_group_config(&config, &(struct rec_group_config){.filter = buf_span(&filter)});
    send_request(7, (struct msg_group_req){.op = GROUP_CONFIGURE,
                                           .number = SETTING_FILTER,
                                           .config = buf_span(&config)});
    bucket_turn(run->bucket);
    buf_release(&filter);
    buf_release(&config);
}

static unsigned read_at(uint32_t node)
{
    return ask(node, (struct msg_group_req){
                         .op = GROUP_READ, .flags = GROUP_WAKE, .consumer = span_str("c")});
}

/* Lets `ms` pass, and returns a bit for each node that has got news by then. */
static unsigned woken_after(uint64_t ms)
{
    unsigned nodes = 0;
    struct msg msg;
    run->now_ns += ms * NS_PER_MS;
    bucket_run_settle(run);
    for (uint32_t node = 0; node < LINKS; node++) {
        for (struct span rest = buf_span(&outboxes[node + 2]); msg_unpack(&rest, &msg) == ERR_OK;)
            nodes |= (unsigned)(msg.tag == TAG_group_news) << node;
        outboxes[node + 2].len = 0;
    }
    return nodes;
}

static void setup(void)
{
    run = bucket_run_new();
    run_outbox = run->env_ops.outbox;
    run->env_ops.outbox = outbox;
    run->config.lease_ns = LEASE_MS * NS_PER_MS;
    run->config.deliveries_max = run->config.pending_max = 100;
    run->now_ns = NS_PER_MS;
    bucket_run_open(run);
    (void)ask(0, (struct msg_group_req){.op = GROUP_CREATE});
    for (uint32_t node = 0; node < LINKS; node++)
        ck_assert_uint_eq(read_at(node), 0);
}

static void teardown(void)
{
    bucket_run_free(run);
    for (size_t i = 0; i < LINKS + 2; i++)
        buf_release(&outboxes[i]);
}

START_TEST(events_wake_one_node_and_the_nodes_take_turns)
{
    for (uint32_t i = 0; i < 2 * LINKS; i++) {
        const char stream[] = {'o', 'r', 'd', 'e', 'r', '-', (char)('a' + i), '\0'};
        bucket_run_append(run, 0, stream, 10);
        bucket_run_append(run, 0, stream, 10);
        ck_assert_uint_eq(woken_after(0), 1U << i % LINKS);
        const struct msg_group_req read = {
            .op = GROUP_READ, .flags = GROUP_WAKE | GROUP_NO_ACK, .consumer = span_str("c")};
        ck_assert_uint_eq(ask(i % LINKS, read), 2);
        ck_assert_uint_eq(woken_after(200), 0);
    }
}
END_TEST

START_TEST(a_pass_wakes_the_next_node_at_once_and_silence_twice_as_many)
{
    bucket_run_append(run, 0, "order-1", 10);
    ck_assert_uint_eq(woken_after(0), 0x01);
    bucket_on_message(
        run->bucket, 2,
        &(struct msg){.tag = TAG_group_pass, .u.group_pass = {.key = KEY, .group = GROUP}});
    ck_assert_uint_eq(woken_after(0), 0x02);
    ck_assert_uint_eq(woken_after(99), 0);
    ck_assert_uint_eq(woken_after(1), 0x0c);
    bucket_on_link_lost(run->bucket, 4 + 2);
    ck_assert_uint_eq(woken_after(100), 0xe0);
}
END_TEST

START_TEST(the_end_of_a_lease_is_news)
{
    bucket_run_append(run, 0, "order-1", 10);
    ck_assert_uint_eq(woken_after(0), 0x01);
    ck_assert_uint_eq(read_at(0), 1);
    ck_assert_uint_eq(woken_after(LEASE_MS - 1), 0);
    ck_assert_uint_eq(woken_after(1), 0x02);
    ck_assert_uint_eq(read_at(1), 1);
}
END_TEST

/* That read delivers nothing, but moves the group past those events. */
START_TEST(events_of_other_keys_wake_one_node_a_second_later)
{
    for (unsigned i = 0; i < 10; i++)
        bucket_run_append(run, 0, "cart-1", 10);
    ck_assert_uint_eq(woken_after(999), 0);
    ck_assert_uint_eq(woken_after(1), 0x01);
    ck_assert_uint_eq(read_at(0), 0);
    ck_assert_uint_eq(woken_after(100000), 0);
}
END_TEST

START_TEST(a_move_wakes_one_node_and_the_end_of_the_group_all)
{
    (void)ask(7, (struct msg_group_req){.op = GROUP_MOVE});
    ck_assert_uint_eq(woken_after(0), 0x01);
    ck_assert_uint_eq(read_at(0), 0);
    (void)ask(7, (struct msg_group_req){.op = GROUP_DESTROY});
    ck_assert_uint_eq(woken_after(0), 0x7f); /* node 7's news came with its reply */
}
END_TEST

START_TEST(a_new_filter_decides_what_is_news)
{
    send_filter("Paid");
    ck_assert_uint_eq(woken_after(0), 0xff);
    ck_assert_uint_eq(read_at(0), 0);
    send_filter("Refunded");
    ck_assert_uint_eq(woken_after(0), 0x01);
    ck_assert_uint_eq(read_at(0), 0);
    run->event_name = "Refunded";
    bucket_run_append(run, 0, "order-1", 10);
    ck_assert_uint_eq(woken_after(0), 0x01);
}
END_TEST

/* After the restart, the read waits for the disk, so the change overtakes it. */
START_TEST(a_read_under_way_skips_no_event_of_a_new_filter)
{
    send_filter("Paid");
    for (unsigned i = 0; i < 10; i++) {
        run->event_name = i < 7 ? "Refunded" : "Paid";
        bucket_run_append(run, 0, "order-1", 10);
    }
    while (bucket_run_segments(run) < 3)
        bucket_run_append(run, 0, "cart-1", 2000);
    bucket_run_close(run);
    bucket_run_open(run);
    (void)woken_after(0);
    run->mem->cold = true;
    send_request(0, (struct msg_group_req){.op = GROUP_READ, .consumer = span_str("c")});
    bucket_turn(run->bucket);
    ck_assert_uint_eq(outboxes[0 + 2].len, 0);
    send_filter("Refunded");
    const unsigned first = replies_to(0);
    ck_assert_uint_eq(first + read_at(0), 7);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wakeups");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, events_wake_one_node_and_the_nodes_take_turns);
    tcase_add_test(tcase, a_pass_wakes_the_next_node_at_once_and_silence_twice_as_many);
    tcase_add_test(tcase, the_end_of_a_lease_is_news);
    tcase_add_test(tcase, events_of_other_keys_wake_one_node_a_second_later);
    tcase_add_test(tcase, a_move_wakes_one_node_and_the_end_of_the_group_all);
    tcase_add_test(tcase, a_new_filter_decides_what_is_news);
    tcase_add_test(tcase, a_read_under_way_skips_no_event_of_a_new_filter);
    return run_case(tcase);
}
