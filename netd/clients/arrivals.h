/* A common bound for the memory that grows with the number of clients: the commands that haven't
 * fully arrived, and the transactions before their EXEC. An arrival is one client's share. Pure.
 *
 * A client needs no permission for up to ARRIVAL_SMALL_BYTES, so small commands always go on. A
 * client with more must wait once all clients together hold ARRIVALS_BYTES_MAX: its socket isn't
 * read until others are through. One privileged client goes on all the same, so that there is
 * always progress. A client that holds memory and sends nothing while others wait has to give the
 * memory back.
 *
 * Watched streams count too. Their memory can't be taken back, so they may fill only a part of the
 * bound, and then WATCH is refused. A few of them are always allowed. */
#pragma once

#include <stdint.h>
#include <sys/queue.h>

/* Sixteen of the largest events, or one of the largest transactions (twice in memory). */
#define ARRIVALS_BYTES_MAX  (128ull << 20)
#define ARRIVAL_SMALL_BYTES (16u << 10)
/* A client that resumes is charged this much in advance. */
#define ARRIVAL_STEP_BYTES (1u << 20)
#define ARRIVAL_SILENT_MS  3000u
/* The limit for all clients' watches, and what each client may watch regardless of the others. */
#define ARRIVALS_WATCHED_BYTES_MAX  (96ull << 20)
#define ARRIVAL_WATCHED_SMALL_BYTES (4u << 10)

/* Embedded in each client. */
struct arrival {
    TAILQ_ENTRY(arrival) place; /* links a large arrival into one of the two lists */
    uint64_t bytes, fed_ms;
    bool large, waits;
};

TAILQ_HEAD(arrival_list, arrival);

struct arrivals {
    uint64_t bytes;
    uint64_t watched_bytes;      /* the part of `bytes` that watches take */
    struct arrival_list coming;  /* large arrivals that may go on, the longest silent first */
    struct arrival_list waiting; /* large arrivals that wait, the next to resume first */
    struct arrival *privileged;  /* goes on although there is no room */
};

void arrivals_init(struct arrivals *arrivals);
/* Whether the bound is reached. Large arrivals then wait, and no large buffer should be
 * allocated. */
bool arrivals_are_full(const struct arrivals *arrivals);
/* Notes that the client now holds this many bytes, and has just sent input. Pass 0 when it goes. */
void arrivals_hold(struct arrivals *arrivals, struct arrival *arrival, uint64_t bytes,
                   uint64_t now_ms);
/* Whether the client's socket may be read. If not, the client waits until arrivals_next returns
 * it. */
bool arrivals_admit(struct arrivals *arrivals, struct arrival *arrival);
/* Returns a waiting arrival that may go on now, or NULL. */
struct arrival *arrivals_next(struct arrivals *arrivals, uint64_t now_ms);
/* Returns an arrival that has been silent for too long while others wait, or NULL. The caller takes
 * its memory back, or excuses it. Either way it must call arrivals_hold. */
struct arrival *arrivals_silent(const struct arrivals *arrivals, uint64_t now_ms);

/* Whether a client whose watches take `own` bytes may add `more`. */
bool arrivals_may_watch(const struct arrivals *arrivals, uint64_t own, uint64_t more);
void arrivals_watch(struct arrivals *arrivals, uint64_t bytes);
void arrivals_unwatch(struct arrivals *arrivals, uint64_t bytes);
