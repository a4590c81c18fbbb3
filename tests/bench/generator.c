/* The helpers that the load generators share: parsing of arguments, blocking connections to this
 * machine, and the line of JSON with a run's throughput and latency percentiles. Any error, and a
 * server that is silent for WAIT_MS_MAX, ends the process with a message, so that a broken run
 * prints no result. */
#include "tests/bench/generator.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define WAIT_MS_MAX 30000

void fail(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fputs("load: ", stderr);
    vfprintf(stderr, format, args);
    fputc('\n', stderr);
    va_end(args);
    exit(1);
}

uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return ((uint64_t)now.tv_sec * 1000000000U) + (uint64_t)now.tv_nsec;
}

void *allocate(size_t count, size_t size)
{
    void *memory = calloc(count, size);
    if (memory == NULL)
        fail("out of memory");
    return memory;
}

unsigned long parse_number(const char *text, const char *what, unsigned long max)
{
    char *end;
    errno = 0;
    const unsigned long value = strtoul(text, &end, 10);
    if (errno != 0 || *end != '\0' || end == text || value == 0 || value > max)
        fail("%s: a number from 1 to %lu, not '%s'", what, max, text);
    return value;
}

/* --- connections --- */

unsigned long port_in_turn(const char *ports, unsigned long connection)
{
    const char *at = ports;
    char text[16];
    for (; connection > 0; connection--) {
        const char *comma = strchr(at, ',');
        at = comma != NULL ? comma + 1 : ports;
    }
    snprintf(text, sizeof text, "%.*s", (int)strcspn(at, ","), at);
    return parse_number(text, "port", UINT16_MAX);
}

int dial(unsigned long port)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)port),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct timeval limit = {.tv_sec = WAIT_MS_MAX / 1000};
    const int on = 1;
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        fail("socket: %s", strerror(errno));
    if (connect(fd, (const struct sockaddr *)&address, sizeof address) < 0)
        fail("connect to port %lu: %s", port, strerror(errno));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    return fd;
}

void send_all(int fd, const char *bytes, size_t len)
{
    while (len > 0) {
        const ssize_t sent = send(fd, bytes, len, MSG_NOSIGNAL);
        if (sent < 0 && errno == EINTR)
            continue;
        if (sent <= 0)
            fail("send: %s", strerror(errno));
        bytes += sent;
        len -= (size_t)sent;
    }
}

int wait_events(int epoll, struct epoll_event *events, int max)
{
    const int count = epoll_wait(epoll, events, max, WAIT_MS_MAX);
    if (count == 0)
        fail("no answer for %d ms", WAIT_MS_MAX);
    return count < 0 ? 0 : count;
}

/* --- results --- */

/* Samples beyond the array's size are dropped, so the percentiles are those of the first ones. */
void samples_add(struct samples *samples, uint64_t ns)
{
    if (samples->count < samples->max)
        samples->us[samples->count++] = (uint32_t)(ns / 1000);
}

static int compare_us(const void *a, const void *b)
{
    const uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;
    return (left > right) - (left < right);
}

static uint32_t percentile(const struct samples *samples, unsigned per_thousand)
{
    return samples->us[(samples->count - 1) * per_thousand / 1000];
}

/* The line of JSON has `done` requests, the `events` in their replies, and `nulls`, the replies
 * that were null. */
void print_result(const struct samples *samples, uint64_t ns, uint64_t done, uint64_t events,
                  uint64_t nulls)
{
    const double seconds = (double)ns / 1e9;
    uint64_t sum_us = 0;
    if (samples->count == 0)
        fail("no request was completed");
    for (size_t i = 0; i < samples->count; i++)
        sum_us += samples->us[i];
    qsort(samples->us, samples->count, sizeof *samples->us, compare_us);
    printf("{\"done\": %" PRIu64 ", \"events\": %" PRIu64 ", \"seconds\": %.6f, "
           "\"per_second\": %.1f, \"events_per_second\": %.1f, \"p50_us\": %u, \"p99_us\": %u, "
           "\"p999_us\": %u, \"max_us\": %u, \"mean_us\": %" PRIu64 ", \"nulls\": %" PRIu64 "}\n",
           done, events, seconds, (double)done / seconds, (double)events / seconds,
           percentile(samples, 500), percentile(samples, 990), percentile(samples, 999),
           samples->us[samples->count - 1], sum_us / samples->count, nulls);
}
