/* The fixture of the tests of the commands of netd, the process that serves clients: one RESP3
 * client without a socket, on a node with four buckets (shards), at a fixed time. Commands and the
 * router, which sends their requests to the buckets, are real, and the test plays the rest.
 *
 * try_to_send starts commands from a line of text, and take_reply returns what the client has got.
 * The router's requests gather in an outbox for each bucket, from which take_question takes them,
 * and give_answer replies. The linker takes this file's coordinator of two-phase commits in place
 * of the real one: it only records the last request in run.job. The teardown fails the test if any
 * request or reply was left over. */
#include "tests/unit/netd/command_run.h"

#include "common/assert.h"
#include "tests/unit/netd/one_client.h"

struct command_run run;

static uint64_t now_ms(struct netd_env *)
{
    return NOW_MS;
}

static uint64_t now_ns(struct netd_env *env)
{
    return now_ms(env) * 1000000;
}

static void fill_random(struct netd_env *, void *to, size_t len)
{
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)to)[i] = (uint8_t)(i % 251);
}

static struct buf *on_outbox(void *, uint32_t bucket)
{
    return &run.outboxes[bucket];
}

static void on_bucket(void *ctx, uint32_t bucket)
{
    (void)ctx, (void)bucket;
}

/* Returns the lowest bucket that has a request, or BUCKETS if none has. */
static uint32_t asked_bucket(void)
{
    uint32_t bucket = 0;
    router_flush(run.services.router, NOW_MS, now_ns(NULL));
    while (bucket < BUCKETS && run.outboxes[bucket].len == 0)
        bucket++;
    return bucket;
}

void run_setup(void)
{
    static const struct netd_env_ops ops = {
        .now_ms = now_ms, .now_ns = now_ns, .wall_ns = now_ns, .random = fill_random};
    run = (struct command_run){.env.ops = &ops, .log.level = LOG_ERROR};
    config_init(&run.config);
    run.config.bucket.count = BUCKETS;
    run.config.partition.count = 32;
    run.config.node.count = run.config.replication.factor = 1;
    run.router_config = run.config;
    run.clients = (struct clients){.config = &run.config, .log = &run.log, .env = &run.env};
    run.services =
        (struct services){.env = &run.env, .config = &run.config, .clients = &run.clients};
    run.services.router = router_new(&run.router_config, &run.log, 7, 2,
                                     &(struct router_callbacks){.outbox = on_outbox,
                                                                .flush = on_bucket,
                                                                .on_bucket_up = on_bucket,
                                                                .on_bucket_lost = on_bucket});
    for (uint32_t bucket = 0; bucket < BUCKETS; bucket++)
        router_local_state(run.services.router, bucket, true);
    router_tick(run.services.router, NOW_MS);
    one_client_init(&run.client, &run.clients);
    run.client.proto = 3;
}

/* Also checks that the memory which netd counts for watched streams, and for commands with many
 * keys (wide_bytes), is given back. */
void run_teardown(void)
{
    CHECK_REPLY("");
    ck_assert_ptr_null(run.client.replies.first);
    ck_assert_uint_eq(asked_bucket(), BUCKETS);
    transaction_end(&run.client.transaction);
    ck_assert_uint_eq(run.clients.arrivals.watched_bytes, 0);
    ck_assert_uint_eq(run.services.wide_bytes, 0);
    session_release(&run.client.session);
    for (struct request *each = run.clients.requests.first; each != NULL; each = each->next)
        buf_release(&each->out);
    one_client_release(&run.client);
    router_free(run.services.router);
    for (uint32_t bucket = 0; bucket < BUCKETS; bucket++)
        buf_release(&run.outboxes[bucket]);
    buf_release(&run.services.error);
    buf_release(&run.services.entry);
    buf_release(&run.services.extensions);
    buf_release(&run.job.keys);
    buf_release(&run.frame);
    buf_release(&run.text);
    config_release(&run.config);
}

/* Commands then behave as on one node of three. The router has its own copy of the configuration,
 * and keeps all buckets local. */
void run_join_cluster(void)
{
    run.config.node.count = 3;
}

/* --- the client --- */

/* Starts the commands of this line, which are separated by semicolons, and keeps only the last
 * reply. Returns false if the last command has to wait, and must be sent again. */
bool try_to_send(const char *line)
{
    struct buf words = {0};
    bool is_started = true;
    while (*line != '\0') {
        size_t len = 0;
        while (line[len] != '\0' && line[len] != ' ' && line[len] != ';')
            len++;
        const struct resp_arg word = {
            .value = span_of(line, len), .type = RESP_STRING, .kind = "string"};
        BUF_PUSH(struct resp_arg, &words, word);
        line += len;
        if (*line != ' ') {
            ck_assert(is_started);
            run.client.replies.out.len = 0;
            is_started =
                command_start(&run.services, &run.client, BUF_ITEMS(struct resp_arg, &words),
                              (uint32_t)BUF_COUNT(struct resp_arg, &words));
            words.len = 0;
        }
        while (*line == ' ' || *line == ';')
            line++;
    }
    buf_release(&words);
    return is_started;
}

/* Sends `head`, followed by `count` copies of `part`, in which # becomes the copy's number. */
void send_many(const char *head, const char *part, uint32_t count)
{
    struct buf line = {0};
    const int before = (int)strcspn(part, "#");
    buf_printf(&line, "%s", head);
    for (uint32_t i = 0; i < count; i++) {
        buf_printf(&line, "%.*s", before, part);
        if (part[before] == '#')
            buf_printf(&line, "%u%s", i, part + before + 1);
    }
    buf_append_zeros(&line, 1);
    SEND((const char *)line.ptr);
    buf_release(&line);
}

/* Takes what the client has got: RESP's lines with spaces between them, without the lengths of bulk
 * strings. */
const char *take_reply(void)
{
    struct buf *out = &run.client.replies.out;
    char *rest = NULL;
    run.text.len = 0;
    buf_append_zeros(out, 1);
    for (const char *line = strtok_r((char *)out->ptr, "\r\n", &rest); line != NULL;
         line = strtok_r(NULL, "\r\n", &rest)) {
        if (line[0] != '$')
            buf_printf(&run.text, "%s%s", run.text.len > 0 ? " " : "", line);
    }
    out->len = 0;
    buf_append_zeros(&run.text, 1);
    return (const char *)run.text.ptr;
}

void hang_up(void)
{
    replies_abandon(&run.client.replies);
}

/* --- the buckets --- */

/* Every request and reply begins with its req_id, so any member of the union can set or read it. */
struct msg take_question(enum msg_tag tag)
{
    struct msg msg;
    run.bucket = asked_bucket();
    if (run.bucket == BUCKETS)
        ck_abort_msg("no bucket is asked; the reply: %s", take_reply());
    run.frame.len = 0;
    buf_append_span(&run.frame, buf_span(&run.outboxes[run.bucket]));
    struct span rest = buf_span(&run.frame);
    if (msg_unpack(&rest, &msg) != ERR_OK || msg.tag != tag)
        ck_abort_msg("bucket %u is asked for something else", run.bucket);
    buf_consume(&run.outboxes[run.bucket], run.frame.len - rest.len);
    run.req_id = msg.u.waits.req_id;
    return msg;
}

void give_answer(struct msg msg)
{
    msg.u.waits.req_id = run.req_id;
    router_on_local(run.services.router, run.bucket, &msg);
}

/* --- the coordinator --- */

struct rec_prepared_key submitted_key(uint32_t index)
{
    struct span keys = buf_span(&run.job.keys);
    struct rec_prepared_key key;
    for (uint32_t i = 0; i <= index; i++)
        ck_assert_int_eq(rec_next_prepared_key(&keys, &key), ERR_OK);
    return key;
}

void end_transaction(struct transaction_outcome outcome)
{
    ck_assert_int_eq(run.job.kind, JOB_TRANSACTION);
    run.job.kind = JOB_NONE;
    run.job.transaction.done(run.job.transaction.ctx, &outcome);
}

bool coordinator_has_room(const struct coordinator *)
{
    return !run.is_coordinator_full;
}

struct coordinator_job *coordinator_submit(struct coordinator *,
                                           const struct transaction_request *request)
{
    run.job.kind = JOB_TRANSACTION;
    run.job.transaction = *request;
    run.job.keys.len = 0;
    for (uint32_t i = 0; i < request->key_count; i++)
        rec_pack_prepared_key(&run.job.keys, &request->keys[i]);
    return &run.job;
}

/* Holds are the locks of prepared transactions, and to settle one is to commit or abort it. */
struct coordinator_job *coordinator_list_holds(struct coordinator *, uint64_t count,
                                               const struct holds_request *request)
{
    run.job.kind = JOB_LIST;
    run.job.count = count;
    run.job.holds = *request;
    return &run.job;
}

struct coordinator_job *coordinator_settle(struct coordinator *, const struct uuid *transaction_id,
                                           bool commit, const struct holds_request *request)
{
    run.job.kind = commit ? JOB_COMMIT : JOB_ABORT;
    run.job.transaction_id = *transaction_id;
    run.job.holds = *request;
    return &run.job;
}

void coordinator_forget(struct coordinator_job *job)
{
    ASSERT(job->kind != JOB_NONE);
    job->kind = JOB_FORGOTTEN;
}
