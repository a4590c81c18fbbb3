/* A client of the supervisor's control socket. A reply's tag is its request's plus one, and
 * anything else counts as a refusal. */
#include "proto/client/control.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/assert.h"
#include "common/limits.h"
#include "proto/pair.h"
#include "proto/stream.h"

#define READ_BYTES 65536u

struct control_client {
    char path[IPC_PATH_LEN_MAX + 1];
    struct stream *stream;
    struct pair_reader reader;
    struct buf in;
    size_t in_used;
    unsigned answer_ms_max;
};

static bool send_all(struct control_client *client, struct span bytes);
static bool receive(struct control_client *client, uint64_t until_ms, struct span *ret_message);
static bool wait_for(const struct control_client *client, short event, uint64_t until_ms);
static uint64_t now_ms(void);

enum err control_client_dial(const struct config *config, unsigned answer_ms_max,
                             struct control_client **ret_client, struct buf *error)
{
    struct control_client *client = calloc(1, sizeof *client);
    ASSERT(client != NULL);
    client->answer_ms_max = answer_ms_max;
    int len = snprintf(client->path, sizeof client->path, "%s/" CONTROL_SOCKET, config->run_dir);
    if (len >= (int)sizeof client->path) {
        buf_printf(error, "run_dir is too long: %s\n", config->run_dir);
        free(client);
        return ERR_CONFIG;
    }
    const char *why;
    enum err err = stream_dial(client->path, &client->stream, &why);
    if (err != ERR_OK) {
        buf_printf(error, "%s: %s\n", client->path, why);
        free(client);
        return err;
    }
    send_all(client, pair_greeting()); /* a node that has just ended doesn't answer, either */
    *ret_client = client;
    return ERR_OK;
}

enum err control_client_redial(struct control_client *client)
{
    struct stream *again;
    const char *why;
    const enum err err = stream_dial(client->path, &again, &why);
    if (err != ERR_OK)
        return err;
    stream_close(client->stream);
    client->stream = again;
    client->reader = (struct pair_reader){0};
    client->in.len = client->in_used = 0;
    send_all(client, pair_greeting());
    return ERR_OK;
}

void control_client_close(struct control_client *client)
{
    stream_close(client->stream);
    buf_release(&client->in);
    free(client);
}

void control_client_set_timeout(struct control_client *client, unsigned answer_ms_max)
{
    client->answer_ms_max = answer_ms_max;
}

bool control_client_ask(struct control_client *client, const struct msg *request,
                        struct msg *ret_answer)
{
    struct span refusal;
    bool answered = control_client_try(client, request, ret_answer, &refusal);
    if (!answered)
        fprintf(stderr, "sierradb: %.*s\n", (int)refusal.len, (const char *)refusal.ptr);
    return answered;
}

bool control_client_try(struct control_client *client, const struct msg *request,
                        struct msg *ret_answer, struct span *ret_refusal)
{
    struct buf out = {0};
    struct span message;
    buf_append_zeros(&out, PAIR_HEAD_BYTES);
    msg_pack(&out, request);
    pair_head(out.ptr, out.len - PAIR_HEAD_BYTES);
    bool answered = send_all(client, buf_span(&out)) &&
                    receive(client, now_ms() + client->answer_ms_max, &message) &&
                    msg_unpack(&message, ret_answer) == ERR_OK;
    buf_release(&out);
    if (answered && ret_answer->tag == request->tag + 1)
        return true;
    *ret_refusal = answered && ret_answer->tag == TAG_refusal
                       ? ret_answer->u.refusal.text
                       : span_str("the node didn't answer: see its log");
    return false;
}

static uint64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static bool send_all(struct control_client *client, struct span bytes)
{
    uint64_t until_ms = now_ms() + client->answer_ms_max;
    while (bytes.len > 0) {
        ssize_t len = stream_write(client->stream, bytes, span_of("", 0));
        if (len == 0 || (len == -EAGAIN && !wait_for(client, POLLOUT, until_ms)))
            return false;
        if (len > 0)
            bytes = span_of(bytes.ptr + len, bytes.len - (size_t)len);
    }
    return true;
}

/* Waits for the next whole message, and returns a view into client->in. */
static bool receive(struct control_client *client, uint64_t until_ms, struct span *ret_message)
{
    buf_consume(&client->in, client->in_used);
    client->in_used = 0;
    for (;;) {
        struct span input =
            span_of(client->in.ptr + client->in_used, client->in.len - client->in_used);
        enum err err = pair_next(&client->reader, &input, LINK_MESSAGE_BYTES_MAX, ret_message);
        client->in_used = client->in.len - input.len;
        if (err != ERR_AGAIN)
            return err == ERR_OK;
        ssize_t len = stream_read(client->stream, buf_reserve(&client->in, READ_BYTES), READ_BYTES);
        if (len == 0 || (len == -EAGAIN && !wait_for(client, POLLIN, until_ms)))
            return false;
        if (len > 0)
            client->in.len += (size_t)len;
    }
}

static bool wait_for(const struct control_client *client, short event, uint64_t until_ms)
{
    struct pollfd poll_fd = {.fd = stream_fd(client->stream), .events = event};
    uint64_t now = now_ms();
    return now < until_ms && poll(&poll_fd, 1, (int)(until_ms - now)) > 0;
}

/* A closed connection isn't enough: a node that serves many operators closes some too. */
bool control_client_wait_end(struct control_client *client, uint64_t timeout_ms,
                             struct buf *warning)
{
    uint64_t until_ms = now_ms() + timeout_ms;
    while (now_ms() < until_ms) {
        struct span message;
        struct msg msg;
        while (receive(client, until_ms, &message)) {
            if (msg_unpack(&message, &msg) == ERR_OK && msg.tag == TAG_archive_incomplete)
                buf_append_span(warning, msg.u.archive_incomplete.text);
        }
        const enum err err = control_client_redial(client);
        if (err == ERR_DOWN)
            return true;
        if (err != ERR_OK)
            (void)poll(NULL, 0, CONTROL_REDIAL_MS);
    }
    return false;
}
