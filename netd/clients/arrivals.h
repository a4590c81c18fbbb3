/* What clients have sent of commands that aren't whole yet, and of transactions before their EXEC:
 * memory that grows with their number. It has a common bound.
 *
 * Small commands always go on: up to ARRIVAL_SMALL_BYTES a client needs no permission. Beyond that,
 * and once all clients together hold ARRIVALS_BYTES_MAX, a client waits: its socket isn't read
 * until others are through. One of them goes on all the same, so that there is always progress. Who
 * holds memory and sends nothing, while others wait for it, has to give it back.
 *
 * Watched streams count, too. They can't be given back, so they may fill only a part of the bound,
 * and then WATCH is refused. A few of them are always allowed.
 *
 * Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

/* Sixteen of the largest events, or one of the largest transactions (twice in memory). */
#define ARRIVALS_BYTES_MAX  (128ull << 20)
#define ARRIVAL_SMALL_BYTES (16u << 10)
/* What a client that goes on is expected to send at once. */
#define ARRIVAL_STEP_BYTES (1u << 20)
#define ARRIVAL_SILENT_MS  3000u
/* Of all clients, and what each may have however much the others do. */
#define ARRIVALS_WATCHED_BYTES_MAX  (96ull << 20)
#define ARRIVAL_WATCHED_SMALL_BYTES (4u << 10)

/* Embedded in each client. */
struct arrival {
    TAILQ_ENTRY(arrival) place; /* of a large one */
    uint64_t bytes, fed_ms;
    bool large, waits;
};

TAILQ_HEAD(arrival_list, arrival);

struct arrivals {
    uint64_t bytes;
    uint64_t watched_bytes;      /* among them */
    struct arrival_list coming;  /* large ones that may go on, the longest silent first */
    struct arrival_list waiting; /* the first one goes on first */
    struct arrival *privileged;  /* goes on though there is no room */
};

void arrivals_init(struct arrivals *arrivals);
/* Large ones wait; it is no time for large buffers either. */
bool arrivals_are_full(const struct arrivals *arrivals);
/* It holds so many bytes now; 0: it has gone. */
void arrivals_hold(struct arrivals *arrivals, struct arrival *arrival, uint64_t bytes,
                   uint64_t now_ms);
/* It may be read from. False: it waits until arrivals_next returns it. */
bool arrivals_admit(struct arrivals *arrivals, struct arrival *arrival);
/* One that waited and may go on now; NULL: none. */
struct arrival *arrivals_next(struct arrivals *arrivals, uint64_t now_ms);
/* One that has to give its memory back, or to be told from those that are silent without a fault
 * (arrivals_hold does both); NULL: none. */
struct arrival *arrivals_silent(const struct arrivals *arrivals, uint64_t now_ms);

/* A client whose watches take `own` bytes may add `more`. */
bool arrivals_may_watch(const struct arrivals *arrivals, uint64_t own, uint64_t more);
void arrivals_watch(struct arrivals *arrivals, uint64_t bytes);
void arrivals_unwatch(struct arrivals *arrivals, uint64_t bytes);
