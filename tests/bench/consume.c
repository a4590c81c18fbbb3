/* Consumers of one group, for the benchmarks: each reads events, acknowledges them, and reads
 * again, with one command in flight. A consumer ends when the time is over or no event is left.
 * Prints one line of JSON.
 *
 *   consume PORT KEY GROUP CONSUMERS COUNT SECONDS */
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <sys/epoll.h>

#include "tests/bench/generator.h"

#define CONSUMERS_MAX 1000
#define COUNT_MAX     1000

struct consumer {
    redisContext *connection;
    long number;
};

struct run {
    const char *key, *group;
    long count;
    uint64_t end_ns;
    long working;
    long long acknowledged;
    struct consumer consumers[CONSUMERS_MAX];
};

static void check(bool good, const char *what);
static void ask(const struct run *run, struct consumer *consumer);
static void receive(struct run *run, struct consumer *consumer);
static void acknowledge(const struct run *run, struct consumer *consumer, const redisReply *events);
static void flush(struct consumer *consumer);

int main(int argc, char **argv)
{
    check(argc == 7, "usage: consume PORT KEY GROUP CONSUMERS COUNT SECONDS");
    struct run run = {.key = argv[2],
                      .group = argv[3],
                      .working = (long)parse_number(argv[4], "consumers", CONSUMERS_MAX),
                      .count = (long)parse_number(argv[5], "count", COUNT_MAX)};
    int port = (int)parse_number(argv[1], "port", UINT16_MAX), epoll = epoll_create1(EPOLL_CLOEXEC);
    for (long i = 0; i < run.working; i++) {
        redisContext *connection = redisConnect("127.0.0.1", port);
        check(connection != NULL && connection->err == 0, "no connection");
        run.consumers[i] = (struct consumer){connection, i};
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &run.consumers[i]};
        check(epoll_ctl(epoll, EPOLL_CTL_ADD, connection->fd, &event) == 0, "epoll_ctl failed");
    }
    const uint64_t begin_ns = now_ns();
    run.end_ns = begin_ns + parse_number(argv[6], "seconds", 3600) * 1000000000U;
    for (long i = 0; i < run.working; i++)
        ask(&run, &run.consumers[i]);
    while (run.working > 0) {
        struct epoll_event ready[64];
        int count = wait_events(epoll, ready, 64);
        for (int i = 0; i < count; i++)
            receive(&run, ready[i].data.ptr);
    }
    printf("{\"done\": %lld, \"rate\": %.1f}\n", run.acknowledged,
           (double)run.acknowledged * 1e9 / (double)(now_ns() - begin_ns));
    return 0;
}

static void check(bool good, const char *what)
{
    if (!good)
        fail("%s", what);
}

static void ask(const struct run *run, struct consumer *consumer)
{
    redisAppendCommand(consumer->connection,
                       "XREADGROUP GROUP %s worker-%ld COUNT %ld STREAMS %s >", run->group,
                       consumer->number, run->count, run->key);
    flush(consumer);
}

static void receive(struct run *run, struct consumer *consumer)
{
    redisContext *connection = consumer->connection;
    void *whole = NULL;
    check(redisBufferRead(connection) == REDIS_OK &&
              redisGetReplyFromReader(connection, &whole) == REDIS_OK,
          connection->errstr);
    redisReply *reply = whole;
    if (reply == NULL)
        return;
    check(reply->type != REDIS_REPLY_ERROR, reply->str);
    if (reply->type == REDIS_REPLY_INTEGER)
        run->acknowledged += reply->integer;
    if (reply->type == REDIS_REPLY_ARRAY)
        acknowledge(run, consumer, reply->element[0]->element[1]);
    else if (reply->type == REDIS_REPLY_INTEGER && now_ns() < run->end_ns)
        ask(run, consumer);
    else
        run->working--;
    freeReplyObject(reply);
}

static void acknowledge(const struct run *run, struct consumer *consumer, const redisReply *events)
{
    const char *words[3 + COUNT_MAX] = {"XACK", run->key, run->group};
    check(events->elements <= COUNT_MAX, "more events than were asked for");
    for (size_t i = 0; i < events->elements; i++)
        words[3 + i] = events->element[i]->element[0]->str;
    redisAppendCommandArgv(consumer->connection, 3 + (int)events->elements, words, NULL);
    flush(consumer);
}

static void flush(struct consumer *consumer)
{
    for (int done = 0; !done;)
        check(redisBufferWrite(consumer->connection, &done) == REDIS_OK,
              consumer->connection->errstr);
}
