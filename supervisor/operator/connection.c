/* Finds the node's port, connects and logs in. */
#include "supervisor/operator/connection.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "common/censor.h"
#include "common/operator_key.h"
#include "proto/client/commands.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/interrupt.h"
#include "supervisor/operator/remote.h"

#define STEP_MS_MAX 10000u
/* netd may be starting just now; or start again, perhaps with the whole node. */
#define OPEN_MS_MAX  3000u
#define RENEW_MS_MAX 30000u
#define PAUSE_MS     50u
#define NOTICE_MS    1000u

static bool find_node(struct connection *connection);
static bool connect_within(struct connection *connection, unsigned ms_max);
static uint64_t now_ms(void);
static enum err log_in(struct connection *connection, struct buf *why);
static enum err log_in_here(struct connection *connection, unsigned ms_max, struct buf *why);
static void take_hello(struct connection *connection, struct span hello);

bool connection_open(const struct options *options, struct connection *ret_connection)
{
    *ret_connection =
        (struct connection){.client.fd = -1, .options = options, .step_ms_max = STEP_MS_MAX};
    if (options_get(options, "connect") != NULL) {
        if (remote_find_password(options, &ret_connection->config) &&
            connect_within(ret_connection, 0))
            return true;
    } else if (options_load_config(options, &ret_connection->config) == ERR_OK &&
               find_node(ret_connection) && connect_within(ret_connection, OPEN_MS_MAX)) {
        return true;
    }
    config_release(&ret_connection->config);
    return false;
}

enum err connection_probe(struct connection *connection, struct buf *why)
{
    resp_client_close(&connection->client);
    return log_in(connection, why);
}

bool connection_renew(struct connection *connection)
{
    resp_client_close(&connection->client);
    return connect_within(connection, RENEW_MS_MAX);
}

bool connection_inquire(struct connection *connection, bool of_cluster, struct msg *ret_answer,
                        struct span *ret_refusal)
{
    const struct span words[] = {span_str("ESTATUS"), span_str(of_cluster ? "CLUSTER" : "NODE")};
    struct span reply;
    struct resp_item item;
    resp_client_limit(&connection->client, connection->step_ms_max);
    const bool is_answered = client_ask(&connection->client, words, 2, &reply);
    resp_client_limit(&connection->client, 0);
    connection->is_denied = is_answered && client_error_is(reply, "NOPERM");
    if (!is_answered || resp_item_next(&reply, &item) != ERR_OK)
        *ret_refusal = span_str("the node didn't answer: see its log");
    else if (item.type == '-')
        *ret_refusal = item.text;
    else if (msg_unpack(&item.text, ret_answer) != ERR_OK)
        *ret_refusal = span_str("the node's answer can't be read: use the program of its version");
    else if (ret_answer->tag == (of_cluster ? TAG_cluster_reply : TAG_status_reply))
        return true;
    else
        *ret_refusal = ret_answer->tag == TAG_refusal ? ret_answer->u.refusal.text
                                                      : span_str("the node's answer is no status");
    return false;
}

void connection_close(struct connection *connection)
{
    resp_client_close(&connection->client);
    config_release(&connection->config);
}

bool connection_peek(const struct config *config, struct span address, unsigned ms_max,
                     struct resp_client *ret_client)
{
    struct connection connection = {.config.run_dir = config->run_dir};
    struct buf why = {0};
    snprintf(connection.address, sizeof connection.address, "%.*s", (int)address.len,
             (const char *)address.ptr);
    const bool is_open = log_in_here(&connection, ms_max, &why) == ERR_OK;
    buf_release(&why);
    if (is_open) {
        resp_client_limit(&connection.client, ms_max);
        *ret_client = connection.client;
    }
    return is_open;
}

/* The node itself knows where it listens: its command line may have said so. */
static bool find_node(struct connection *connection)
{
    struct control_client *control;
    struct msg status;
    interrupt_defer(); /* The threads that this starts must never take a deferred signal. */
    const enum err err = control_client_open(&connection->config, &control);
    interrupt_allow();
    if (err != ERR_OK)
        return false;
    bool answered = control_client_ask(control, &(struct msg){.tag = TAG_status_req}, &status);
    if (answered) {
        struct span address = status.u.status_reply.client_address;
        snprintf(connection->address, sizeof connection->address, "%.*s", (int)address.len,
                 (const char *)address.ptr);
    }
    control_client_close(control);
    return answered;
}

static bool connect_within(struct connection *connection, unsigned ms_max)
{
    struct buf why = {0};
    const char *remote = options_get(connection->options, "connect");
    enum err err = ERR_DOWN;
    for (unsigned waited_ms = 0; err == ERR_DOWN && waited_ms <= ms_max; waited_ms += PAUSE_MS) {
        if (waited_ms > 0)
            usleep(PAUSE_MS * 1000);
        if (waited_ms == NOTICE_MS)
            fprintf(stderr, "sierradb: waiting for the node\n");
        buf_clear(&why, SIZE_MAX);
        /* While netd can't start, each login waits for STEP_MS_MAX. */
        const uint64_t before_ms = now_ms();
        err = log_in(connection, &why);
        ms_max -= (unsigned)min_u64(ms_max, now_ms() - before_ms);
        if (interrupt_is_pending())
            break;
    }
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: %.*s\n",
                remote != NULL ? censor_value(remote).text : connection->address, (int)why.len,
                (char *)why.ptr);
    buf_release(&why);
    return err == ERR_OK;
}

static uint64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* ERR_DOWN: it may work later. */
static enum err log_in(struct connection *connection, struct buf *why)
{
    struct span hello;
    if (options_get(connection->options, "connect") == NULL)
        return log_in_here(connection, connection->step_ms_max, why);
    enum err err = remote_log_in(connection->options, &connection->config, connection->step_ms_max,
                                 &connection->client, &hello, why);
    if (err != ERR_OK)
        return err;
    take_hello(connection, hello);
    resp_client_limit(&connection->client, 0);
    return ERR_OK;
}

static enum err log_in_here(struct connection *connection, unsigned ms_max, struct buf *why)
{
    struct resp_client *client = &connection->client;
    char key[OPERATOR_KEY_LEN + 1] = "";
    bool has_key = operator_key_read(connection->config.run_dir, key);
    struct span reply;
    int error = resp_client_open(client, connection->address);
    if (error != 0) {
        buf_printf(why, "%s", strerror(error));
        return ERR_DOWN;
    }
    resp_client_limit(client, ms_max);
    bool answered = client_log_in(
        client, 3, (struct client_login){has_key ? OPERATOR_USER : NULL, key}, &reply);
    if (answered && reply.ptr[0] == '%') {
        take_hello(connection, reply);
        resp_client_limit(client, 0);
        return ERR_OK;
    }
    if (answered)
        buf_printf(why, "%.*s", (int)reply.len - 3, (const char *)reply.ptr + 1); /* -text\r\n */
    else
        buf_printf(why, "the node doesn't answer");
    resp_client_close(client);
    return ERR_DOWN;
}

static void take_hello(struct connection *connection, struct span hello)
{
    struct resp_item value;
    if (client_field_of(hello, "num_partitions", &value))
        connection->partition_count = (uint32_t)resp_text_number(value.text);
}
