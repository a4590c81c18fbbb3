/* The client of the benchmarks, for every server that speaks RESP. Prints one line of JSON.
 * Where there are CONNECTIONS, PORT may be a list: 9090,9091,9092. They go to its ports in turn.
 * For `streams` with load or cycle, it may also be @9090,9092,9091,9090: the port of each bucket's
 * leader. Each client then has a connection to each, and uses its stream's, as the libraries do.
 *
 *   load requests PORT FILE CONNECTIONS PIPELINE COUNT [THINK_US]
 *       Each line of FILE is a command, its words separated by spaces. The connections take the
 *       lines in turn, from the first one again after the last. COUNT: that many commands, or as
 *       many as fit into a time: 2s, 200ms. THINK_US: so long a connection rests between a reply
 *       and its next command, like a client that thinks or is far away. SIGUSR1 ends it early.
 *   load batches ...
 *       The same, but each PIPELINE counts as one request: MULTI, its commands and EXEC.
 *   load once ...
 *       As batches, but it ends with the last line of FILE at the latest.
 *   load streams PORT fill|load|cycle CONNECTIONS STREAMS COUNT SEED [APPEND [RATE]]
 *       What an event-sourced service does. fill: COUNT events, one to each stream in turn. load:
 *       XRANGE of a random stream. cycle: the same, then XADD with the version that it has seen; if
 *       another connection was faster, the cycle begins again. The SEED picks the streams; fill
 *       begins with the event of that number, counted from 1. APPEND replaces the XADD. In it, `#`
 *       stands for the stream's number, `^` for the event's version, `&` for its payload, and `%`
 *       for a number that doesn't repeat. In a cycle, further commands may follow after `;`.
 *       RATE: at most so many events a second.
 *   load orders STREAMS COUNT
 *       Prints what fill stores, as rows for PostgreSQL's COPY.
 *   load decide PORT NUMBERS CONNECTIONS COUNT READ CONDITION APPEND
 *       The command READ, and then MULTI, CONDITION, APPEND and EXEC; after a null it begins again.
 *       READ and CONDITION may be `-`. In all three, `#` stands for a random number below NUMBERS,
 *       and `@` for the last position that the connection has seen. Until it has seen one, a
 *       CONDITION with `@` is left out.
 *   load live PORT COUNT [SUBSCRIPTION [THINK_US]]
 *       From sending an append to receiving its push, one event at a time. SUBSCRIPTION: the words
 *       before FROM LATEST, if it isn't ESUB of the event's stream.
 *   load fanout PORT SUBSCRIBERS COUNT
 *       One event to all subscribers, one event at a time. */
#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/queue.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/uuid.h"
#include "tests/bench/generator.h"
#include "tests/bench/orders.h"
#include "tests/bench/reply_counter.h"
#include "tests/sim/prng.h"

#define RECEIVE_BYTES     (256u << 10)
#define PIPELINE_MAX      4096ul
#define COMMAND_BYTES_MAX (1u << 20)
#define SECONDS_MAX       3600ul
#define THINK_US_MAX      1000000ul
#define FILL_PIPELINE     100u
#define STEP_BYTES_MAX    1024u
#define LEADERS_MAX       16u
#define LOAD              UINT64_MAX
#define ORDER_APPEND      "XADD order-# ^-1 event_name ItemAdded payload &"

struct connection {
    int fd;
    int leader_fds[LEADERS_MAX]; /* by bucket; `fd` is one of them */
    unsigned buckets;            /* 0: it has only `fd` */
    struct reply_counter counter;
    unsigned outstanding; /* replies of the batch on its way */
    uint64_t sent_ns;
    uint64_t due_ns; /* it thinks until then */
    STAILQ_ENTRY(connection) next;
    uint64_t stream; /* of its cycle */
    bool appends;    /* the cycle's load is done */
    unsigned owed;   /* replies to this step of its cycle or decision */
};

STAILQ_HEAD(thinkers, connection);

/* Commands as they go over the wire, back to back; command i is bytes[starts[i]..starts[i + 1]]. */
struct commands {
    char *bytes;
    size_t *starts;
    size_t count;
    size_t next;
};

enum work { WORK_FILE, WORK_FILL, WORK_LOAD, WORK_CYCLE, WORK_DECIDE };

/* What `requests` sends: until `total` are sent, or until `end_ns`. */
struct run {
    enum work work;
    struct commands commands;
    uint64_t streams;
    const char *read, *condition, *append; /* templates; NULL: none */
    struct prng prng;
    uint64_t unique; /* the last value of `%` */
    unsigned pipeline;
    bool as_batches;
    uint64_t issued, done, total, end_ns;
    uint64_t think_ns;
    uint64_t pace_ns, paced_ns; /* from one batch to the next; when the last one is due */
    struct thinkers thinkers;   /* in the order of their time */
};

/* What the marks in a template stand for. */
struct blanks {
    uint64_t stream, version, position, unique;
};

static struct run prepare_file(char **argv);
static struct run prepare_streams(char **argv);
static struct run prepare_decisions(char **argv);
static void print_orders(char **argv);
static void run_requests(struct run run, char **argv);
static void run_fanout(const char *port_text, const char *subscribers_text, const char *count_text,
                       const char *subscription, const char *think_text);

int main(int argc, char **argv)
{
    const char *mode = argc >= 2 ? argv[1] : "";
    const bool has_file =
        strcmp(mode, "requests") == 0 || strcmp(mode, "batches") == 0 || strcmp(mode, "once") == 0;

    if (has_file && argc >= 7 && argc <= 8) {
        run_requests(prepare_file(argv), argv);
    } else if (strcmp(mode, "streams") == 0 && argc >= 8 && argc <= 10) {
        run_requests(prepare_streams(argv), argv);
    } else if (strcmp(mode, "orders") == 0 && argc == 4) {
        print_orders(argv);
    } else if (strcmp(mode, "decide") == 0 && argc == 9) {
        run_requests(prepare_decisions(argv), argv);
    } else if (strcmp(mode, "live") == 0 && argc >= 4 && argc <= 6) {
        run_fanout(argv[2], "1", argv[3], argv[4], argc == 6 ? argv[5] : NULL);
    } else if (strcmp(mode, "fanout") == 0 && argc == 5) {
        run_fanout(argv[2], argv[3], argv[4], NULL, NULL);
    } else {
        fputs("usage: load requests|batches|once PORT FILE CONNECTIONS PIPELINE COUNT [THINK_US]\n"
              "       load streams PORT WORK CONNECTIONS STREAMS COUNT SEED [APPEND [RATE]]\n"
              "       load orders STREAMS COUNT\n"
              "       load decide PORT NUMBERS CONNECTIONS COUNT READ CONDITION APPEND\n"
              "       load live PORT COUNT [SUBSCRIPTION [THINK_US]]\n"
              "       load fanout PORT SUBSCRIBERS COUNT\n",
              stderr);
        return 2;
    }
    fflush(stdout);
    _exit(0); /* memory and sockets go with the process */
}

/* --- connections ------------------------------------------------------------------------------ */

/* Reads what is there; blocks for it where `wait`. Returns the number of replies that became whole.
 */
static uint64_t receive(struct connection *connection, bool wait)
{
    static _Thread_local char bytes[RECEIVE_BYTES];
    ssize_t got = recv(connection->fd, bytes, sizeof bytes, wait ? 0 : MSG_DONTWAIT);
    if (got < 0 && (errno == EAGAIN || errno == EINTR) && !wait)
        return 0;
    if (got <= 0)
        fail("recv: %s", got == 0 ? "closed by the server" : strerror(errno));
    uint64_t replies = reply_counter_feed(&connection->counter, bytes, (size_t)got);
    const bool lost_race = connection->appends && strstr(connection->counter.error, "top item");
    if (connection->counter.errors > 0 && !lost_race)
        fail("the server answered %s", connection->counter.error);
    return replies;
}

/* Sends a command in inline form and waits for its reply. */
static void call(struct connection *connection, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
static void call(struct connection *connection, const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (len < 0 || (size_t)len >= sizeof line)
        fail("command too long");
    send_all(connection->fd, line, (size_t)len);
    while (receive(connection, true) == 0)
        continue;
}

static void connect_to(struct connection *connection, unsigned long port)
{
    connection->fd = dial(port);
    call(connection, "HELLO 3\r\n");
}

static void connect_and_watch(struct connection *connection, unsigned long port, int epoll)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
    connect_to(connection, port);
    if (epoll_ctl(epoll, EPOLL_CTL_ADD, connection->fd, &event) < 0)
        fail("epoll_ctl: %s", strerror(errno));
}

/* Buckets with the same leader share a connection. */
static void connect_to_leaders(struct connection *connection, const char *ports, int epoll)
{
    for (const char *at = ports; at != NULL; at = strchr(at + 1, ',')) {
        const unsigned bucket = connection->buckets++;
        unsigned first = 0;
        if (bucket == LEADERS_MAX)
            fail("more than %u leaders", LEADERS_MAX);
        while (port_in_turn(ports, first) != port_in_turn(ports, bucket))
            first++;
        if (first == bucket)
            connect_and_watch(connection, port_in_turn(ports, bucket), epoll);
        connection->leader_fds[bucket] =
            first == bucket ? connection->fd : connection->leader_fds[first];
    }
}

/* The number of partitions must be a multiple of that of the buckets. */
static void choose_leader(struct connection *connection)
{
    char name[32];
    snprintf(name, sizeof name, "order-%lu", connection->stream);
    const struct uuid key = uuid_partition_key(span_str(name));
    connection->fd = connection->leader_fds[uuid_hash(&key) % connection->buckets];
}

/* Connects `count` times and puts all into a new epoll set. */
static struct connection *connect_all(const char *ports, unsigned long count, int *ret_epoll)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = files.rlim_max;
        setrlimit(RLIMIT_NOFILE, &files);
    }
    struct connection *connections = allocate(count, sizeof *connections);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (unsigned long i = 0; i < count; i++) {
        if (ports[0] == '@')
            connect_to_leaders(&connections[i], ports + 1, epoll);
        else
            connect_and_watch(&connections[i], port_in_turn(ports, i), epoll);
    }
    *ret_epoll = epoll;
    return connections;
}

/* --- requests --------------------------------------------------------------------------------- */

static char *put_length(char *out, char type, size_t length)
{
    size_t digits = 1;
    for (size_t rest = length; rest >= 10; rest /= 10)
        digits++;
    *out++ = type;
    for (size_t i = digits; i-- > 0; length /= 10)
        out[i] = (char)('0' + length % 10);
    return stpcpy(out + digits, "\r\n");
}

/* One line of words as an array of bulk strings. Returns the end of what it wrote. */
static char *encode_line(char *out, char *line)
{
    char *words[1024];
    size_t count = 0;
    char *save;
    for (char *word = strtok_r(line, " \n", &save); word; word = strtok_r(NULL, " \n", &save)) {
        if (count == 1024)
            fail("more than 1024 words in a command");
        words[count++] = word;
    }
    if (count == 0)
        fail("an empty line among the commands");
    out = put_length(out, '*', count);
    for (size_t i = 0; i < count; i++)
        out = stpcpy(stpcpy(put_length(out, '$', strlen(words[i])), words[i]), "\r\n");
    return out;
}

static struct commands load_commands(const char *path)
{
    struct commands commands = {0};
    size_t line_size = 0, max = 0;
    char *line = NULL;
    FILE *file = fopen(path, "re");
    struct stat info;
    if (!file || fstat(fileno(file), &info) != 0)
        fail("%s: %s", path, strerror(errno));
    /* A line of one letter becomes 11 bytes. What isn't written to takes no memory. */
    char *out = commands.bytes = allocate((size_t)info.st_size + 2, 6);
    while (getline(&line, &line_size, file) > 0) {
        if (commands.count + 1 >= max) {
            max = max ? max * 2 : 1024;
            commands.starts = reallocarray(commands.starts, max, sizeof *commands.starts);
            if (!commands.starts)
                fail("out of memory");
        }
        commands.starts[commands.count++] = (size_t)(out - commands.bytes);
        out = encode_line(out, line);
    }
    if (commands.count == 0)
        fail("%s holds no command", path);
    commands.starts[commands.count] = (size_t)(out - commands.bytes);
    fclose(file);
    free(line);
    return commands;
}

/* The commands of a template. Returns the end of what it wrote. */
static char *encode_template(char *out, const char *text, struct blanks blanks)
{
    char line[STEP_BYTES_MAX + ORDER_BYTES + 1], *to = line;
    for (; *text != '\0' && *text != ';'; text++) {
        if (to >= line + STEP_BYTES_MAX)
            fail("a command of more than %u bytes", STEP_BYTES_MAX);
        const uint64_t *number = *text == '#'   ? &blanks.stream
                                 : *text == '^' ? &blanks.version
                                 : *text == '@' ? &blanks.position
                                 : *text == '%' ? &blanks.unique
                                                : NULL;
        if (number != NULL) {
            to += snprintf(to, 32, "%lu", *number);
        } else if (*text == '&') {
            order_write(to, blanks.stream, blanks.version);
            to += ORDER_BYTES;
        } else {
            *to++ = *text;
        }
    }
    *to = '\0';
    out = encode_line(out, line);
    return *text == ';' ? encode_template(out, text + 1, blanks) : out;
}

/* One command about a stream: an append of this version, or with LOAD a load. Returns its length.
 */
static size_t encode_for_stream(struct run *run, uint64_t stream, uint64_t version, char *out)
{
    const struct blanks blanks = {.stream = stream, .version = version, .unique = ++run->unique};
    const char *text = version == LOAD ? "XRANGE order-# - +" : run->append;
    return (size_t)(encode_template(out, text, blanks) - out);
}

static void send_for_stream(struct run *run, struct connection *connection, uint64_t version)
{
    char command[8 * STEP_BYTES_MAX];
    connection->appends = version != LOAD;
    connection->owed = 1;
    for (const char *at = run->append; connection->appends && *at != '\0'; at++)
        connection->owed += *at == ';';
    send_all(connection->fd, command, encode_for_stream(run, connection->stream, version, command));
}

/* Replies have come. False: the cycle goes on. */
static bool cycle_is_over(struct run *run, struct connection *connection, uint64_t replies)
{
    struct reply_counter *counter = &connection->counter;
    connection->owed -= (unsigned)replies;
    if (connection->owed > 0)
        return false;
    if (!connection->appends && counter->length == 0)
        fail("order-%lu has no events", connection->stream);
    if (run->work == WORK_LOAD || (connection->appends && counter->errors == 0))
        return true;
    send_for_stream(run, connection, counter->errors == 0 ? counter->length : LOAD);
    counter->errors = 0;
    counter->error[0] = '\0';
    return false;
}

/* One command of a decision, with its numbers filled in. Returns the end of what it wrote. */
static char *encode_step(struct connection *connection, const char *text, char *out)
{
    connection->owed++;
    return encode_template(
        out, text,
        (struct blanks){.stream = connection->stream, .position = connection->counter.position});
}

static void send_decision(const struct run *run, struct connection *connection, bool has_read)
{
    char commands[16 * STEP_BYTES_MAX], *end = commands;
    connection->appends = has_read || run->read == NULL;
    if (connection->appends) {
        end = encode_step(connection, "MULTI", end);
        if (run->condition != NULL &&
            (connection->counter.position != 0 || has_read || strchr(run->condition, '@') == NULL))
            end = encode_step(connection, run->condition, end);
        end = encode_step(connection, "EXEC", encode_step(connection, run->append, end));
    } else {
        end = encode_step(connection, run->read, end);
    }
    send_all(connection->fd, commands, (size_t)(end - commands));
}

/* Replies have come. False: the decision goes on. */
static bool decision_is_over(const struct run *run, struct connection *connection, uint64_t replies)
{
    const bool is_refused = connection->counter.nulls > 0;
    connection->owed -= (unsigned)replies;
    if (connection->owed > 0 || (connection->appends && !is_refused))
        return connection->owed == 0;
    if (is_refused && run->read == NULL)
        fail("a condition has failed, and there is no READ");
    connection->counter.nulls = 0;
    send_decision(run, connection, !is_refused);
    return false;
}

static volatile sig_atomic_t ends_early;

static void on_signal(int number)
{
    (void)number;
    ends_early = 1;
}

/* Sends the next commands: a whole pipeline, unless the end is near. */
static void send_batch(struct run *run, struct connection *connection)
{
    static char batch[COMMAND_BYTES_MAX];
    struct commands *commands = &run->commands;
    uint64_t left = run->total - run->issued;
    size_t len = 0;

    connection->sent_ns = now_ns();
    if (connection->sent_ns >= run->end_ns || ends_early)
        return;
    connection->outstanding = left < run->pipeline ? (unsigned)left : run->pipeline;
    run->issued += connection->outstanding;
    if (run->work >= WORK_LOAD) {
        connection->stream = prng_below(&run->prng, run->streams);
        if (connection->buckets > 0)
            choose_leader(connection);
        if (run->work == WORK_DECIDE)
            send_decision(run, connection, false);
        else
            send_for_stream(run, connection, LOAD);
        return;
    }
    for (unsigned i = 0; i < connection->outstanding && run->work == WORK_FILL; i++) {
        const uint64_t number = commands->next++;
        len += encode_for_stream(run, number % run->streams, number / run->streams, batch + len);
    }
    for (unsigned i = 0; i < connection->outstanding && run->work == WORK_FILE; i++) {
        size_t start = commands->starts[commands->next];
        size_t size = commands->starts[commands->next + 1] - start;
        commands->next = (commands->next + 1) % commands->count;
        if (size > sizeof batch)
            fail("a command of %zu bytes", size);
        if (len + size > sizeof batch) {
            send_all(connection->fd, batch, len);
            len = 0;
        }
        memcpy(batch + len, commands->bytes + start, size);
        len += size;
    }
    send_all(connection->fd, batch, len);
}

/* A number, or a time. */
static void set_count(struct run *run, char *count)
{
    char *unit = strchr(count, 's');
    run->end_ns = UINT64_MAX;
    if (unit && unit[1] == '\0') {
        bool in_ms = unit > count && unit[-1] == 'm';
        unit[in_ms ? -1 : 0] = '\0';
        run->total = REQUESTS_MAX;
        run->end_ns = in_ms ? parse_number(count, "milliseconds", SECONDS_MAX * 1000ull) * 1000000u
                            : parse_number(count, "seconds", SECONDS_MAX) * 1000000000u;
    } else {
        run->total = parse_number(count, "count", REQUESTS_MAX);
    }
}

static struct run prepare_file(char **argv)
{
    struct run run = {.commands = load_commands(argv[3]),
                      .as_batches = strcmp(argv[1], "requests") != 0,
                      .pipeline = (unsigned)parse_number(argv[5], "pipeline", PIPELINE_MAX)};
    set_count(&run, argv[6]);
    if (strcmp(argv[1], "once") == 0 && run.total > run.commands.count)
        run.total = run.commands.count;
    if (argv[7])
        run.think_ns = parse_number(argv[7], "time to think", THINK_US_MAX) * 1000;
    return run;
}

static struct run prepare_streams(char **argv)
{
    static const char *const names[] = {
        [WORK_FILL] = "fill", [WORK_LOAD] = "load", [WORK_CYCLE] = "cycle"};
    struct run run = {.work = WORK_FILL,
                      .streams = parse_number(argv[5], "streams", REQUESTS_MAX),
                      .append = argv[8] != NULL ? argv[8] : ORDER_APPEND,
                      .prng = {.state = parse_number(argv[7], "seed", UINT64_MAX)},
                      .unique = now_ns()};
    for (; strcmp(argv[3], names[run.work]) != 0; run.work++) {
        if (run.work == WORK_CYCLE)
            fail("fill, load or cycle, not '%s'", argv[3]);
    }
    run.pipeline = run.work == WORK_FILL ? FILL_PIPELINE : 1;
    run.commands.next = run.prng.state - 1;
    if (argv[8] != NULL && argv[9] != NULL)
        run.pace_ns = run.pipeline * 1000000000ull / parse_number(argv[9], "rate", REQUESTS_MAX);
    set_count(&run, argv[6]);
    return run;
}

static void print_orders(char **argv)
{
    const uint64_t streams = parse_number(argv[2], "streams", REQUESTS_MAX);
    const uint64_t count = parse_number(argv[3], "count", REQUESTS_MAX);
    char payload[ORDER_BYTES + 1];
    for (uint64_t i = 0; i < count; i++) {
        order_write(payload, i % streams, i / streams);
        printf("order-%lu\t%lu\tItemAdded\t%s\n", i % streams, i / streams, payload);
    }
}

static struct run prepare_decisions(char **argv)
{
    struct run run = {.work = WORK_DECIDE,
                      .streams = parse_number(argv[3], "numbers", UINT64_MAX),
                      .read = strcmp(argv[6], "-") != 0 ? argv[6] : NULL,
                      .condition = strcmp(argv[7], "-") != 0 ? argv[7] : NULL,
                      .append = argv[8],
                      .prng = {.state = now_ns()},
                      .pipeline = 1};
    set_count(&run, argv[5]);
    return run;
}

/* How many requests these replies have completed. */
static uint64_t take_replies(struct run *run, struct connection *connection)
{
    const uint64_t replies = receive(connection, false);
    if (replies == 0 || run->work < WORK_LOAD)
        return replies;
    return run->work == WORK_DECIDE ? decision_is_over(run, connection, replies)
                                    : cycle_is_over(run, connection, replies);
}

/* Its replies are there. */
static void go_on(struct run *run, struct connection *connection)
{
    if (run->think_ns == 0 && run->pace_ns == 0) {
        send_batch(run, connection);
        return;
    }
    run->paced_ns += run->pace_ns;
    connection->due_ns = run->pace_ns != 0 ? run->paced_ns : now_ns() + run->think_ns;
    STAILQ_INSERT_TAIL(&run->thinkers, connection, next);
}

/* Waits until there are replies, or somebody has thought long enough, who then sends. */
static int wait_replies(struct run *run, int epoll, struct epoll_event *events, int max)
{
    struct connection *first = STAILQ_FIRST(&run->thinkers);
    if (!first)
        return wait_events(epoll, events, max);
    uint64_t now = now_ns(), ns = first->due_ns > now ? first->due_ns - now : 0;
    struct timespec left = {.tv_sec = (time_t)(ns / 1000000000u),
                            .tv_nsec = (long)(ns % 1000000000u)};
    int count = epoll_pwait2(epoll, events, max, &left, NULL);
    for (now = now_ns(); first && first->due_ns <= now; first = STAILQ_FIRST(&run->thinkers)) {
        STAILQ_REMOVE_HEAD(&run->thinkers, next);
        send_batch(run, first);
    }
    return count < 0 ? 0 : count;
}

static void run_requests(struct run run, char **argv)
{
    unsigned long count = parse_number(argv[4], "connections", CONNECTIONS_MAX);
    struct samples samples = {allocate(run.total, sizeof(uint32_t)), 0, run.total};
    struct epoll_event ready[64];
    uint64_t events = 0, nulls = 0;
    int epoll;
    struct connection *connections = connect_all(argv[2], count, &epoll);

    STAILQ_INIT(&run.thinkers);
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_RESTART}, NULL);
    uint64_t start = run.paced_ns = now_ns();
    if (run.end_ns != UINT64_MAX)
        run.end_ns += start;
    for (unsigned long i = 0; i < count && run.issued < run.total; i++)
        send_batch(&run, &connections[i]);
    while (run.done < run.issued || !STAILQ_EMPTY(&run.thinkers)) {
        int n = wait_replies(&run, epoll, ready, 64);
        for (int i = 0; i < n; i++) {
            struct connection *connection = ready[i].data.ptr;
            uint64_t replies = take_replies(&run, connection);
            if (replies == 0)
                continue;
            uint64_t took = now_ns() - connection->sent_ns;
            run.done += replies;
            connection->outstanding -= (unsigned)replies;
            for (uint64_t j = run.as_batches ? connection->outstanding == 0 : replies; j > 0; j--)
                samples_add(&samples, took);
            if (connection->outstanding == 0 && run.issued < run.total)
                go_on(&run, connection);
        }
    }
    uint64_t took = now_ns() - start;
    for (unsigned long i = 0; i < count; i++) {
        events += connections[i].counter.events;
        nulls += connections[i].counter.nulls;
    }
    print_result(&samples, took, run.as_batches ? samples.count : run.done, events, nulls);
}

/* --- live and fan-out ------------------------------------------------------------------------- */

/* Sends version `version` of the stream, expecting the one before. */
static void send_append(struct connection *writer, const char *stream, unsigned long version)
{
    char line[256];
    int len = version == 0
                  ? snprintf(line, sizeof line,
                             "EAPPEND %s Ev EXPECTED_VERSION empty PAYLOAD x\r\n", stream)
                  : snprintf(line, sizeof line, "EAPPEND %s Ev EXPECTED_VERSION %lu PAYLOAD x\r\n",
                             stream, version - 1);
    send_all(writer->fd, line, (size_t)len);
}

/* Each event is sent when all subscribers have the one before; a sample is the time until the
 * last one has it. */
static void run_fanout(const char *port_text, const char *subscribers_text, const char *count_text,
                       const char *subscription, const char *think_text)
{
    unsigned long port = parse_number(port_text, "port", 65535);
    unsigned long think_us =
        think_text ? parse_number(think_text, "time to think", THINK_US_MAX) : 0;
    unsigned long subscribers = parse_number(subscribers_text, "subscribers", CONNECTIONS_MAX);
    unsigned long count = parse_number(count_text, "count", 10000000ul);
    struct samples samples = {allocate(count, sizeof(uint32_t)), 0, count};
    struct epoll_event ready[64];
    struct connection writer = {0};
    char stream[64];
    int epoll;

    snprintf(stream, sizeof stream, "bench-%lx-%x", (unsigned long)now_ns(), (unsigned)getpid());
    connect_to(&writer, port);
    struct connection *connections = connect_all(port_text, subscribers, &epoll);
    for (unsigned long i = 0; i < subscribers; i++)
        call(&connections[i], "%s%s FROM LATEST WINDOW 10000000\r\n", subscription ? "" : "ESUB ",
             subscription ? subscription : stream);
    uint64_t start = now_ns();
    uint64_t got = 0;
    for (unsigned long i = 0; i < count; i++) {
        uint64_t sent = now_ns();
        send_append(&writer, stream, i);
        while (got < (i + 1) * subscribers) {
            int n = wait_events(epoll, ready, 64);
            for (int j = 0; j < n; j++) {
                struct connection *connection = ready[j].data.ptr;
                uint64_t before = connection->counter.messages;
                receive(connection, false);
                got += connection->counter.messages - before;
            }
        }
        samples_add(&samples, now_ns() - sent);
        while (writer.counter.replies < i + 2) /* HELLO's and the appends' */
            receive(&writer, true);
        if (think_us > 0)
            usleep((useconds_t)think_us);
    }
    print_result(&samples, now_ns() - start, count, got, 0);
}
