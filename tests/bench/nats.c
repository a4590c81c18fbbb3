/* The benchmarks' client of NATS JetStream. It does what `load streams` does, at a like cost for
 * the machine, and prints the same line of JSON.
 *
 *   nats PORTS fill|cycle CONNECTIONS STREAMS COUNT SEED PARTS
 *
 * `fill` appends COUNT events to the streams in turn, in pipelines. `cycle` runs COUNT cycles, each
 * of which loads all events of a random stream, and then appends one.
 *
 * An event stream is the subject order.PART.NUMBER of the JetStream stream ORDERS-PART, which must
 * exist. A load is one batched direct get. An append names the sequence of the last event that the
 * load has seen; if another client was faster, the cycle begins again. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/bench/generator.h"
#include "tests/bench/orders.h"
#include "tests/sim/prng.h"

#define RECEIVE_BYTES     (256U << 10)
#define REQUEST_BYTES_MAX 1024U
#define FILL_PIPELINE     100U
#define PARTS_MAX         64UL

enum step { STEP_CONNECT, STEP_LOAD, STEP_APPEND };

struct connection {
    int fd;
    char inbox[48]; /* Replies come on this subject. */
    enum step step;
    unsigned owed;           /* The number of appends that aren't acknowledged yet. */
    uint64_t stream, events; /* The cycle's stream, and the events that its load has got. */
    uint64_t sequence;       /* JetStream's number of the last of those events. */
    uint64_t began_ns;
    size_t len;
    char received[RECEIVE_BYTES];
};

struct run {
    bool fills;
    uint64_t streams, parts;
    uint64_t issued, done, total;
    struct prng prng;
    struct samples samples;
};

/* --- requests --- */

static size_t encode_append(const struct run *run, const struct connection *connection,
                            uint64_t stream, uint64_t version, char *out)
{
    char headers[128], payload[ORDER_BYTES + 1];
    int len = snprintf(headers, sizeof headers, "NATS/1.0\r\nEvent-Name: ItemAdded\r\n");
    if (!run->fills)
        len +=
            snprintf(headers + len, sizeof headers - (size_t)len,
                     "Nats-Expected-Last-Subject-Sequence: %" PRIu64 "\r\n", connection->sequence);
    order_write(payload, stream, version);
    return (size_t)snprintf(out, REQUEST_BYTES_MAX,
                            "HPUB order.%" PRIu64 ".%" PRIu64 " %s %d %d\r\n%s\r\n%s\r\n",
                            stream % run->parts, stream, connection->inbox, len + 2,
                            len + 2 + (int)ORDER_BYTES, headers, payload);
}

static void send_load(const struct run *run, struct connection *connection)
{
    char query[128], request[REQUEST_BYTES_MAX];
    const uint64_t part = connection->stream % run->parts;
    const int query_len =
        snprintf(query, sizeof query,
                 "{\"seq\":1,\"batch\":1000,\"next_by_subj\":\"order.%" PRIu64 ".%" PRIu64 "\"}",
                 part, connection->stream);
    const int len = snprintf(request, sizeof request,
                             "PUB $JS.API.DIRECT.GET.ORDERS-%" PRIu64 " %s %d\r\n%s\r\n", part,
                             connection->inbox, query_len, query);
    connection->step = STEP_LOAD;
    connection->events = 0;
    send_all(connection->fd, request, (size_t)len);
}

static void send_append(const struct run *run, struct connection *connection)
{
    char request[REQUEST_BYTES_MAX];
    connection->step = STEP_APPEND;
    connection->owed = 1;
    send_all(connection->fd, request,
             encode_append(run, connection, connection->stream, connection->events, request));
}

/* Begins a cycle, or sends a pipeline of appends to each stream in turn. */
static void begin_next(struct run *run, struct connection *connection)
{
    char requests[FILL_PIPELINE * REQUEST_BYTES_MAX];
    size_t len = 0;
    if (run->issued == run->total)
        return;
    connection->began_ns = now_ns();
    if (!run->fills) {
        run->issued++;
        connection->stream = prng_below(&run->prng, run->streams);
        send_load(run, connection);
        return;
    }
    connection->step = STEP_APPEND;
    for (; connection->owed < FILL_PIPELINE && run->issued < run->total; run->issued++) {
        len += encode_append(run, connection, run->issued % run->streams,
                             run->issued / run->streams, requests + len);
        connection->owed++;
    }
    send_all(connection->fd, requests, len);
}

/* --- replies --- */

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

static void on_loaded(const struct run *run, struct connection *connection, const char *message)
{
    static const char SEQUENCE[] = "\nNats-Sequence: ";
    if (starts_with(message, "NATS/1.0 204")) { /* the end of the batch */
        send_append(run, connection);
        return;
    }
    const char *sequence = strstr(message, SEQUENCE);
    if (sequence == NULL)
        fail("the load of stream %" PRIu64 " got %s", connection->stream, message);
    connection->sequence = strtoull(sequence + strlen(SEQUENCE), NULL, 10);
    connection->events++;
}

static void on_acknowledged(struct run *run, struct connection *connection, const char *message)
{
    if (strstr(message, "wrong last sequence") != NULL) {
        send_load(run, connection);
        return;
    }
    if (!starts_with(message, "{\"stream\""))
        fail("the server answered %s", message);
    samples_add(&run->samples, now_ns() - connection->began_ns);
    run->done++;
    if (--connection->owed == 0)
        begin_next(run, connection);
}

/* Handles the first operation in these bytes. Returns its length, or 0 if it is incomplete. */
static size_t take_operation(struct run *run, struct connection *connection, char *bytes,
                             size_t len)
{
    char *line_end = memchr(bytes, '\n', len);
    if (line_end == NULL)
        return 0;
    const size_t line_len = (size_t)(line_end + 1 - bytes);
    if (starts_with(bytes, "-ERR"))
        fail("the server answered %.*s", (int)line_len, bytes);
    if (starts_with(bytes, "PING"))
        send_all(connection->fd, "PONG\r\n", 6);
    if (starts_with(bytes, "PONG"))
        connection->step = STEP_LOAD;
    if (!starts_with(bytes, "MSG ") && !starts_with(bytes, "HMSG "))
        return line_len;
    const size_t message_len = strtoul(memrchr(bytes, ' ', line_len), NULL, 10);
    if (line_len + message_len + 2 > len)
        return 0;
    bytes[line_len + message_len] = '\0';
    if (connection->step == STEP_LOAD)
        on_loaded(run, connection, bytes + line_len);
    else
        on_acknowledged(run, connection, bytes + line_len);
    return line_len + message_len + 2;
}

static void receive(struct run *run, struct connection *connection)
{
    char *bytes = connection->received;
    const ssize_t got =
        recv(connection->fd, bytes + connection->len, RECEIVE_BYTES - connection->len, 0);
    if (got <= 0)
        fail("recv: %s", got == 0 ? "closed by the server" : strerror(errno));
    size_t len = connection->len + (size_t)got, taken;
    while ((taken = take_operation(run, connection, bytes, len)) > 0) {
        bytes += taken;
        len -= taken;
    }
    memmove(connection->received, bytes, len);
    connection->len = len;
}

/* --- a run --- */

static void connect_to(struct run *run, struct connection *connection, unsigned long port)
{
    char greeting[256];
    connection->fd = dial(port);
    snprintf(connection->inbox, sizeof connection->inbox, "_INBOX.%x.%x", (unsigned)getpid(),
             (unsigned)connection->fd);
    const int len = snprintf(greeting, sizeof greeting,
                             "CONNECT {\"verbose\":false,\"protocol\":1,\"headers\":true,"
                             "\"no_responders\":true}\r\nSUB %s 1\r\nPING\r\n",
                             connection->inbox);
    send_all(connection->fd, greeting, (size_t)len);
    while (connection->step == STEP_CONNECT)
        receive(run, connection);
}

int main(int argc, char **argv)
{
    if (argc != 8 || (strcmp(argv[2], "fill") != 0 && strcmp(argv[2], "cycle") != 0)) {
        fputs("usage: nats PORTS fill|cycle CONNECTIONS STREAMS COUNT SEED PARTS\n", stderr);
        return 2;
    }
    const unsigned long count = parse_number(argv[3], "connections", CONNECTIONS_MAX);
    struct run run = {.fills = strcmp(argv[2], "fill") == 0,
                      .streams = parse_number(argv[4], "streams", REQUESTS_MAX),
                      .total = parse_number(argv[5], "count", REQUESTS_MAX),
                      .prng.state = parse_number(argv[6], "seed", UINT64_MAX),
                      .parts = parse_number(argv[7], "parts", PARTS_MAX)};
    run.samples = (struct samples){allocate(run.total, sizeof(uint32_t)), 0, run.total};
    struct connection *connections = allocate(count, sizeof *connections);
    const int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (unsigned long i = 0; i < count; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &connections[i]};
        connect_to(&run, &connections[i], port_in_turn(argv[1], i));
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, connections[i].fd, &event) < 0)
            fail("epoll_ctl: %s", strerror(errno));
    }

    const uint64_t start_ns = now_ns();
    for (unsigned long i = 0; i < count; i++)
        begin_next(&run, &connections[i]);
    while (run.done < run.total) {
        struct epoll_event ready[64];
        const int ready_count = wait_events(epoll, ready, 64);
        for (int i = 0; i < ready_count; i++)
            receive(&run, ready[i].data.ptr);
    }
    print_result(&run.samples, now_ns() - start_ns, run.done, 0, 0);
    free(run.samples.us);
    free(connections);
    return 0;
}
