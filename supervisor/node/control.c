/* Serves the operator's socket. What a program can use up is bounded: requests are short, each
 * connection has one in work, and a new connection beyond CONNECTIONS_MAX closes the one that was
 * silent for longest. */
#include "supervisor/node/control.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "common/assert.h"
#include "common/limits.h"
#include "proto/client/control.h"
#include "proto/pair.h"
#include "proto/stream.h"

#define CONNECTIONS_MAX   16u
#define REQUEST_BYTES_MAX (96u << 10) /* the report of an archived with all buckets */

struct control {
    uv_poll_t poll;
    struct stream_listener *listener;
    control_fn *on_request;
    void *ctx;
    TAILQ_HEAD(connections, connection) list; /* the one that was heard last comes first */
    unsigned connections;
    uint64_t last_token;
};

struct connection {
    uv_poll_t poll;
    struct stream *stream; /* NULL: closed, and about to be freed */
    struct control *control;
    TAILQ_ENTRY(connection) in_list;
    uint64_t token; /* of the request whose answer is still to come; 0: none */
    struct pair_reader reader;
    uint8_t in[PAIR_GREETING_BYTES + PAIR_HEAD_BYTES + REQUEST_BYTES_MAX];
    size_t in_len;
    struct buf out;
    size_t out_sent;
};

static void on_acceptable(uv_poll_t *poll, int status, int events);
static void open_connection(struct control *control, struct stream *stream);
static void on_poll(uv_poll_t *poll, int status, int events);
static void receive(struct connection *connection);
static void take_requests(struct connection *connection);
static void handle(struct connection *connection, struct span message);
static void reply(struct connection *connection, struct span answer);
static void push(struct connection *connection);
static void watch(struct connection *connection);
static void close_connection(struct connection *connection);
static void free_connection(uv_handle_t *handle);

struct control *control_open(uv_loop_t *loop, const char *run_dir, control_fn *on_request,
                             void *ctx, const struct log *log)
{
    char path[IPC_PATH_LEN_MAX + 1];
    int len = snprintf(path, sizeof path, "%s/" CONTROL_SOCKET, run_dir);
    ASSERT(len > 0 && len < (int)sizeof path); /* shorter than a link's, which datadir.c checked */
    struct stream_listener *listener;
    const char *why;
    if (stream_listen(path, &listener, &why) != ERR_OK) {
        log_error(log, "control.listen_failed", "path=\"%s\" error=\"%s\"", path, why);
        return NULL;
    }
    struct control *control = calloc(1, sizeof *control);
    ASSERT(control != NULL);
    control->listener = listener;
    control->on_request = on_request;
    control->ctx = ctx;
    TAILQ_INIT(&control->list);
    ASSERT(uv_poll_init(loop, &control->poll, stream_listener_fd(listener)) == 0);
    control->poll.data = control;
    ASSERT(uv_poll_start(&control->poll, UV_READABLE, on_acceptable) == 0);
    return control;
}

void control_answer(struct control *control, uint64_t token, struct span answer)
{
    struct connection *connection = TAILQ_FIRST(&control->list);
    while (connection != NULL && connection->token != token)
        connection = TAILQ_NEXT(connection, in_list);
    if (connection == NULL)
        return;
    reply(connection, answer);
    take_requests(connection);
    watch(connection);
}

void control_tell_all(struct control *control, struct span message)
{
    struct connection *next;
    for (struct connection *at = TAILQ_FIRST(&control->list); at != NULL; at = next) {
        next = TAILQ_NEXT(at, in_list);
        reply(at, message);
    }
}

void control_refuse(struct buf *answer, const char *text)
{
    msg_pack_refusal(answer, &(struct msg_refusal){.text = span_str(text)});
}

/* --- Connections --- */

static void on_acceptable(uv_poll_t *poll, int status, int events)
{
    (void)events;
    struct control *control = poll->data;
    ASSERT(status == 0);
    struct stream *stream = stream_accept(control->listener);
    if (stream != NULL)
        open_connection(control, stream);
}

static void open_connection(struct control *control, struct stream *stream)
{
    if (control->connections == CONNECTIONS_MAX)
        close_connection(TAILQ_LAST(&control->list, connections));
    struct connection *connection = calloc(1, sizeof *connection);
    ASSERT(connection != NULL);
    connection->control = control;
    connection->stream = stream;
    TAILQ_INSERT_HEAD(&control->list, connection, in_list);
    control->connections++;
    ASSERT(uv_poll_init(control->poll.loop, &connection->poll, stream_fd(stream)) == 0);
    connection->poll.data = connection;
    buf_append_span(&connection->out, pair_greeting());
    push(connection);
    watch(connection);
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    struct connection *connection = poll->data;
    if (status < 0) {
        close_connection(connection);
        return;
    }
    if ((events & UV_WRITABLE) != 0)
        push(connection);
    if ((events & UV_READABLE) != 0 && connection->stream != NULL)
        receive(connection);
    take_requests(connection);
    watch(connection);
}

static void receive(struct connection *connection)
{
    ssize_t len = stream_read(connection->stream, connection->in + connection->in_len,
                              sizeof connection->in - connection->in_len);
    if (len == 0)
        close_connection(connection);
    if (len <= 0)
        return;
    connection->in_len += (size_t)len;
    struct control *control = connection->control;
    TAILQ_REMOVE(&control->list, connection, in_list);
    TAILQ_INSERT_HEAD(&control->list, connection, in_list);
}

/* --- Requests --- */

/* One after the other: the next request is read when the last answer was sent. */
static void take_requests(struct connection *connection)
{
    while (connection->stream != NULL && connection->token == 0 && connection->out.len == 0) {
        struct span input = span_of(connection->in, connection->in_len), message;
        enum err err = pair_next(&connection->reader, &input, REQUEST_BYTES_MAX, &message);
        if (err == ERR_OK)
            handle(connection, message);
        else if (err != ERR_AGAIN)
            close_connection(connection); /* not nng's protocol, or too long */
        connection->in_len = input.len;
        memmove(connection->in, input.ptr, input.len);
        if (err != ERR_OK)
            return;
    }
}

static void handle(struct connection *connection, struct span message)
{
    struct control *control = connection->control;
    struct buf answer = {0};
    struct msg request;
    bool answered = true;
    connection->token = ++control->last_token;
    if (msg_unpack(&message, &request) != ERR_OK || message.len > 0)
        control_refuse(&answer, "expected one request of proto/messages_operator.def");
    else
        answered = control->on_request(control->ctx, &request, connection->token, &answer);
    if (answered)
        reply(connection, buf_span(&answer));
    buf_release(&answer);
}

static void reply(struct connection *connection, struct span answer)
{
    uint8_t head[PAIR_HEAD_BYTES];
    pair_head(head, answer.len);
    buf_append(&connection->out, head, sizeof head);
    buf_append_span(&connection->out, answer);
    connection->token = 0;
    push(connection);
}

static void push(struct connection *connection)
{
    while (connection->out.len > 0) {
        struct span rest = span_of(connection->out.ptr + connection->out_sent,
                                   connection->out.len - connection->out_sent);
        ssize_t len = stream_write(connection->stream, rest, span_of("", 0));
        if (len == 0)
            close_connection(connection);
        if (len <= 0)
            return;
        connection->out_sent += (size_t)len;
        if (connection->out_sent == connection->out.len) {
            buf_clear(&connection->out, 0);
            connection->out_sent = 0;
        }
    }
}

/* More is read only while there is room: further requests may wait behind one in work. */
static void watch(struct connection *connection)
{
    if (connection->stream == NULL)
        return;
    int events = connection->out.len > 0 ? UV_WRITABLE : 0;
    if (connection->in_len < sizeof connection->in)
        events |= UV_READABLE;
    ASSERT(uv_poll_start(&connection->poll, events, on_poll) == 0);
}

/* --- Ends --- */

static void close_connection(struct connection *connection)
{
    TAILQ_REMOVE(&connection->control->list, connection, in_list);
    connection->control->connections--;
    uv_close((uv_handle_t *)&connection->poll, free_connection);
    stream_close(connection->stream);
    connection->stream = NULL;
    buf_clear(&connection->out, 0);
}

static void free_connection(uv_handle_t *handle)
{
    struct connection *connection = handle->data;
    buf_release(&connection->out);
    free(connection);
}
