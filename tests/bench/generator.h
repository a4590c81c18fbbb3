/* Declares the helpers that the load generators share: parsing arguments, connecting to this
 * machine, and printing the result as a line of JSON. Any error ends the process with a message. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <sys/epoll.h>

#define CONNECTIONS_MAX 60000UL
#define REQUESTS_MAX    100000000UL

/* The latency of each request, in microseconds. */
struct samples {
    uint32_t *us;
    size_t count, max;
};

void fail(const char *format, ...) __attribute__((format(printf, 1, 2), noreturn));
uint64_t now_ns(void);
/* The memory is zeroed. */
void *allocate(size_t count, size_t size);
/* Accepts 1 to `max`. The message of an error names `what`. */
unsigned long parse_number(const char *text, const char *what, unsigned long max);

/* Returns the port of this connection, where connections take a list like "9090,9091" in turn. */
unsigned long port_in_turn(const char *ports, unsigned long connection);
/* Returns a blocking socket, whose reads fail after a long silence. */
int dial(unsigned long port);
void send_all(int fd, const char *bytes, size_t len);
/* Like epoll_wait, but a long silence is an error. */
int wait_events(int epoll, struct epoll_event *events, int max);

void samples_add(struct samples *samples, uint64_t ns);
/* Sorts the samples, and prints the line of JSON. The run took `ns` and completed `done` requests.
 * Their replies had `events` events in total, and `nulls` replies were null. */
void print_result(const struct samples *samples, uint64_t ns, uint64_t done, uint64_t events,
                  uint64_t nulls);
