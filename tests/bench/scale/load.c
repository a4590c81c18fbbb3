/* The clients of the benchmark tests/bench/scale. Each connection has one operation in flight,
 * until the process is killed.
 *
 * Usage: load writers|subscribers|consumers < LINES
 *
 * Each line is a connection: a port, and for a writer the numbers of its streams. Subscribers
 * follow $all, and consumers read and acknowledge in a group. What writers do can change while they
 * run: an append, a cycle (read a stream's last events, and append with the next version), a
 * transfer over two streams, or a trickle of 100 appends a second. That choice, and the counts of
 * what the clients complete, are in `page`, which is memory shared with the benchmark. */
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/epoll.h>

#include "common/buf.h"
#include "proto/resp_reply.h"
#include "tests/bench/generator.h"
#include "tests/bench/scale/page.h"
#include "tests/sim/prng.h"

#define STREAMS_EACH   4U
#define PAYLOAD_BYTES  256U
#define TRICKLE_GAP_US 10000.0
#define ACK_EVERY      250U
#define READ_BYTES     (64U << 10)
#define READY_MAX      256

enum kind { WRITERS, SUBSCRIBERS, CONSUMERS };

struct connection {
    int fd;
    unsigned long streams[STREAMS_EACH], stream;
    unsigned owed;   /* replies */
    bool is_reading; /* the reply has events: an append or an acknowledgement follows */
    double began_us;
    uint64_t pushes;
    char subscription[64];
    struct buf in;
    struct resp_end end;
};

struct load {
    enum kind kind;
    struct page *page;
    struct prng prng;
    struct buf out;
    double due_us; /* when a trickle's next append is due */
};

static struct connection *connect_next(struct load *load);
static void begin(struct load *load, struct connection *connection);
static void on_input(struct load *load, struct connection *connection);
static void on_reply(struct load *load, struct connection *connection, struct span reply);
static void on_push(struct load *load, struct connection *connection, struct span reply);
static void acknowledge(struct load *load, struct span reply);
static void put_append(struct load *load, unsigned long stream, const char *id);
static void put(struct load *load, const char *format, ...) __attribute__((format(printf, 2, 3)));
static void flush(struct load *load, struct connection *connection);

static void check(bool is_good, const char *what)
{
    if (!is_good)
        fail("%s", what);
}

static double now_us(void)
{
    return (double)now_ns() / 1e3;
}

int main(int argc, char **argv)
{
    check(argc == 2, "usage: load writers|subscribers|consumers < LINES");
    struct load load = {.kind = argv[1][0] == 'w'   ? WRITERS
                                : argv[1][0] == 's' ? SUBSCRIBERS
                                                    : CONSUMERS,
                        .page = page_map(),
                        .prng.state = (uint64_t)getpid()};
    const int epoll = epoll_create1(0);
    for (struct connection *connection; (connection = connect_next(&load)) != NULL;) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
        check(epoll_ctl(epoll, EPOLL_CTL_ADD, connection->fd, &event) == 0, "epoll_ctl failed");
        begin(&load, connection);
    }
    for (struct epoll_event ready[READY_MAX];;) {
        const int count = epoll_wait(epoll, ready, READY_MAX, -1);
        for (int i = 0; i < count; i++)
            on_input(&load, ready[i].data.ptr);
    }
}

static struct connection *connect_next(struct load *load)
{
    char line[256];
    char *at = fgets(line, sizeof line, stdin);
    if (at == NULL)
        return NULL;
    struct connection *connection = allocate(1, sizeof *connection);
    connection->fd = dial(strtoul(at, &at, 10));
    for (unsigned i = 0; load->kind == WRITERS && i < STREAMS_EACH; i++)
        connection->streams[i] = strtoul(at, &at, 10);
    return connection;
}

static void begin(struct load *load, struct connection *connection)
{
    const enum work work = (enum work)load->page->work;
    const uint64_t pick = prng_below(&load->prng, STREAMS_EACH);
    if (load->kind == WRITERS && work == WORK_TRICKLE) {
        load->due_us = fmax(load->due_us + TRICKLE_GAP_US, now_us());
        usleep((useconds_t)fmax(load->due_us - now_us(), 0));
    }
    connection->began_us = now_us();
    connection->stream = connection->streams[pick];
    connection->is_reading = load->kind == CONSUMERS || work == WORK_CYCLE;
    connection->owed = 1;
    if (load->kind == SUBSCRIBERS) {
        put(load, "ESUB $all");
    } else if (load->kind == CONSUMERS) {
        put(load, "XREADGROUP GROUP workers worker-%d COUNT 100 BLOCK 0 STREAMS $ce-order >",
            connection->fd);
    } else if (work == WORK_CYCLE) {
        put(load, "XREVRANGE order-%lu + - COUNT 10", connection->stream);
    } else if (work == WORK_TRANSFER) {
        const uint64_t other = (pick + prng_range(&load->prng, 1, STREAMS_EACH - 1)) % STREAMS_EACH;
        put(load, "MULTI");
        put_append(load, connection->stream, "*");
        put_append(load, connection->streams[other], "*");
        put(load, "EXEC");
        connection->owed = 4;
    } else {
        put_append(load, connection->stream, "*");
    }
    flush(load, connection);
}

static void on_input(struct load *load, struct connection *connection)
{
    struct buf *in = &connection->in;
    const ssize_t got = read(connection->fd, buf_reserve(in, READ_BYTES), READ_BYTES);
    check(got > 0, "a node has closed the connection");
    in->len += (size_t)got;
    struct span rest = buf_span(in);
    while (resp_end_find(&connection->end, rest) == ERR_OK) {
        const size_t len = connection->end.at;
        connection->end = (struct resp_end){0};
        if (load->kind == SUBSCRIBERS)
            on_push(load, connection, span_of(rest.ptr, len));
        else
            on_reply(load, connection, span_of(rest.ptr, len));
        rest = span_of(rest.ptr + len, rest.len - len);
    }
    buf_consume(in, in->len - rest.len);
}

static struct resp_item take(struct span *reply)
{
    struct resp_item item;
    check(resp_item_next(reply, &item) == ERR_OK, "a reply is shorter than expected");
    return item;
}

static void skip(struct span *reply)
{
    for (uint64_t owed = 1; owed > 0; owed--)
        owed += take(reply).parts;
}

static void on_reply(struct load *load, struct connection *connection, struct span reply)
{
    const struct resp_item first = take(&reply);
    const bool has_failed = first.type == '-' || first.type == RESP_ITEM_NULL;
    if (has_failed && load->page->errors++ < 3)
        fprintf(stderr, "load: a reply is %c%.*s\n", first.type, (int)first.text.len,
                (const char *)first.text.ptr);
    if (--connection->owed > 0)
        return;
    if (!connection->is_reading || has_failed) {
        if (load->kind == WRITERS && !has_failed) {
            const double took_us = now_us() - connection->began_us;
            load->page->done++;
            load->page->latencies[(int)(LATENCY_STEPS_PER_DOUBLING * log2(took_us + 1))]++;
        }
        begin(load, connection);
        return;
    }
    (void)take(&reply); /* the first entry, or the first key, is an array */
    if (load->kind == CONSUMERS) {
        acknowledge(load, reply);
    } else {
        /* An entry's id is VERSION-1, and XADD with such an id must get that version. */
        char id[32];
        snprintf(id, sizeof id, "%lu-1",
                 strtoul((const char *)take(&reply).text.ptr, NULL, 10) + 1);
        put_append(load, connection->stream, id);
    }
    connection->is_reading = false;
    connection->owed = 1;
    flush(load, connection);
}

static void on_push(struct load *load, struct connection *connection, struct span reply)
{
    const struct resp_item first = take(&reply);
    check(first.type != '-', "the subscription is refused");
    if (connection->subscription[0] == '\0')
        snprintf(connection->subscription, sizeof connection->subscription, "%.*s",
                 (int)first.text.len, (const char *)first.text.ptr);
    if (first.type != '*' || !span_equal(take(&reply).text, span_str("message")))
        return;
    load->page->pushed++;
    if (++connection->pushes % ACK_EVERY != 0)
        return;
    /* EACK confirms a subscription's messages up to this number, which counts from 0. */
    put(load, "EACK %s %lu", connection->subscription, connection->pushes - 1);
    flush(load, connection);
}

/* Writes the XACK for a reply of XREADGROUP, of which `reply` is the rest from its key on. */
static void acknowledge(struct load *load, struct span reply)
{
    struct buf ids = {0};
    skip(&reply);
    const uint64_t count = take(&reply).parts;
    for (uint64_t i = 0; i < count; i++) {
        (void)take(&reply);
        const struct span id = take(&reply).text;
        buf_printf(&ids, " %.*s", (int)id.len, (const char *)id.ptr);
        skip(&reply);
    }
    load->page->consumed += count;
    put(load, "XACK $ce-order workers%.*s", (int)ids.len, (const char *)ids.ptr);
    buf_release(&ids);
}

static void put_append(struct load *load, unsigned long stream, const char *id)
{
    char payload[PAYLOAD_BYTES];
    prng_fill(&load->prng, payload, sizeof payload);
    for (size_t i = 0; i < sizeof payload; i++)
        payload[i] = (char)('0' + (payload[i] & 63));
    put(load, "XADD order-%lu %s event_name ItemAdded payload %.*s", stream, id,
        (int)sizeof payload, payload);
}

/* Adds a command, whose words are separated by blanks, to the output as RESP. */
static void put(struct load *load, const char *format, ...)
{
    char line[8192];
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    check(len < (int)sizeof line, "a command is too long");
    size_t words = 1;
    for (const char *at = line; (at = strchr(at, ' ')) != NULL; at++)
        words++;
    buf_printf(&load->out, "*%zu\r\n", words);
    for (char *rest = line, *word; (word = strsep(&rest, " ")) != NULL;)
        buf_printf(&load->out, "$%zu\r\n%s\r\n", strlen(word), word);
}

static void flush(struct load *load, struct connection *connection)
{
    send_all(connection->fd, (const char *)load->out.ptr, load->out.len);
    load->out.len = 0;
}
