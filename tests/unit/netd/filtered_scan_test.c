/* Tests how netd, the process that serves clients, carries out EPSCAN with a filter. That command
 * reads a partition's events in a range of sequence numbers, and MATCH selects streams by a
 * pattern. The test plays the client and the one bucket, the process that stores the events. netd
 * goes on through chunks without matches until it has enough events, but replies after about a
 * second in any case. */
#include <uv.h>

#include "netd/clients/client.h"
#include "netd/commands/command.h"
#include "netd/env/posix.h"
#include "tests/unit/netd/one_client.h"
#include "tests/unit/run.h"

static uv_loop_t loop;
static struct netd_env_posix env;
static struct config config;
static struct log logger;
static struct clients clients;
static struct services services;
static struct client client;
static struct buf outbox;
static struct msg_scan_partition_req asked; /* the last request to the bucket */

static struct buf *on_outbox(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
    return &outbox;
}

static void on_bucket(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
}

static void setup(void)
{
    ck_assert_int_eq(uv_loop_init(&loop), 0);
    netd_env_posix_init(&env, &loop);
    config_init(&config);
    config.bucket.count = config.partition.count = config.node.count = 1;
    config.replication.factor = 1;
    clients = (struct clients){.config = &config};
    services = (struct services){.env = &env.env, .config = &config, .clients = &clients};
    services.router = router_new(&config, &logger, 7, 2,
                                 &(struct router_callbacks){.outbox = on_outbox,
                                                            .flush = on_bucket,
                                                            .on_bucket_up = on_bucket,
                                                            .on_bucket_lost = on_bucket});
    router_local_state(services.router, 0, true);
    one_client_init(&client, &clients);
}

static void teardown(void)
{
    one_client_release(&client);
    router_free(services.router);
    buf_release(&services.error);
    buf_release(&services.entry);
    buf_release(&services.extensions);
    buf_release(&outbox);
    config_release(&config);
    uv_loop_close(&loop);
}

/* Starts the command EPSCAN 0 5 + COUNT 2 MATCH cart-*. */
static void scan(void)
{
    static const char *const words[] = {"EPSCAN", "0", "5", "+", "COUNT", "2", "MATCH", "cart-*"};
    struct resp_arg args[8];
    for (unsigned i = 0; i < 8; i++)
        args[i] =
            (struct resp_arg){.value = span_str(words[i]), .type = RESP_STRING, .kind = "string"};
    ck_assert(command_start(&services, &client, args, 8));
}

/* Takes the one request that the bucket has been sent into `asked`. */
static void take_question(void)
{
    struct msg msg;
    router_flush(services.router, uv_now(&loop), uv_hrtime());
    struct span left = buf_span(&outbox);
    ck_assert_int_eq(msg_unpack(&left, &msg), ERR_OK);
    ck_assert_int_eq(msg.tag, TAG_scan_partition_req);
    ck_assert_uint_eq(left.len, 0);
    ck_assert_uint_gt(msg.u.scan_partition_req.filter.len, 0);
    asked = msg.u.scan_partition_req;
    outbox.len = 0;
}

/* Replies with an event of this stream, or none for NULL, and says that the scan goes on at
 * `next`. */
static void answer(const char *stream, uint64_t next)
{
    struct buf events = {0};
    if (stream != NULL)
        rec_pack_stored_event(
            &events, &(struct rec_stored_event){.sequence = next - 1, .stream = span_str(stream)});
    struct msg msg = {.tag = TAG_events_reply,
                      .u.events_reply = {.req_id = asked.req_id,
                                         .count = stream != NULL,
                                         .more = true,
                                         .next = next,
                                         .watermark = 1000,
                                         .events = buf_span(&events)}};
    router_on_local(services.router, 0, &msg);
    buf_release(&events);
}

static void expect(const char *text)
{
    buf_append(&client.replies.out, "", 1);
    const char *got = (const char *)client.replies.out.ptr;
    ck_assert_msg(strncmp(got, text, strlen(text)) == 0, "%s", got);
}

/* Later chunks carry the first one's watermark, the partition's length then, so that the scan ends
 * there. */
START_TEST(it_goes_on_until_enough_have_passed)
{
    scan();
    take_question();
    ck_assert(asked.from == 5 && asked.count == 2);
    answer(NULL, 300);
    take_question();
    ck_assert(asked.from == 300 && asked.count == 2 && asked.watermark == 1000);
    answer("cart-1", 400);
    take_question();
    ck_assert(asked.from == 400 && asked.count == 1);
    ck_assert_uint_eq(client.replies.out.len, 0);
    answer("cart-2", 500);
    expect("*6\r\n$8\r\nhas_more\r\n:1\r\n$4\r\nnext\r\n:500\r\n$6\r\nevents\r\n*2\r\n");
}
END_TEST

START_TEST(an_answer_comes_in_time)
{
    scan();
    for (unsigned i = 0; i < 3; i++) {
        ck_assert_uint_eq(client.replies.out.len, 0);
        take_question();
        ck_assert_uint_eq(asked.from, 5 + i);
        loop.time += 400;
        answer(NULL, 6 + i);
    }
    expect("*6\r\n$8\r\nhas_more\r\n:1\r\n$4\r\nnext\r\n:8\r\n$6\r\nevents\r\n*0\r\n");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("filtered_scan");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, it_goes_on_until_enough_have_passed);
    tcase_add_test(tcase, an_answer_comes_in_time);
    return run_case(tcase);
}
