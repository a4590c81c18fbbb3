/* An arrival (arrivals.h) is large above ARRIVAL_SMALL_BYTES. The invariants are:
 * - `bytes` is the sum of all clients' held bytes and watched bytes.
 * - A large arrival is in exactly one list: `waiting`, in the order in which they were stopped, or
 *   `coming`, in the order of their last input. A small one is in neither.
 * - At most one arrival is privileged. It stays so until it is small again, so some command is
 *   always completed. */
#include "netd/clients/arrivals.h"

#include <stddef.h>

static void leave_list(struct arrivals *arrivals, struct arrival *arrival)
{
    if (arrival->large)
        TAILQ_REMOVE(arrival->waits ? &arrivals->waiting : &arrivals->coming, arrival, place);
    arrival->large = arrival->waits = false;
}

void arrivals_init(struct arrivals *arrivals)
{
    *arrivals = (struct arrivals){0};
    TAILQ_INIT(&arrivals->coming);
    TAILQ_INIT(&arrivals->waiting);
}

bool arrivals_are_full(const struct arrivals *arrivals)
{
    return arrivals->bytes >= ARRIVALS_BYTES_MAX;
}

void arrivals_hold(struct arrivals *arrivals, struct arrival *arrival, uint64_t bytes,
                   uint64_t now_ms)
{
    arrivals->bytes += bytes - arrival->bytes;
    arrival->bytes = bytes;
    if (!arrival->large && bytes <= ARRIVAL_SMALL_BYTES)
        return;
    leave_list(arrivals, arrival);
    if (bytes <= ARRIVAL_SMALL_BYTES) {
        if (arrivals->privileged == arrival)
            arrivals->privileged = NULL;
        return;
    }
    arrival->large = true;
    arrival->fed_ms = now_ms;
    TAILQ_INSERT_TAIL(&arrivals->coming, arrival, place);
}

bool arrivals_admit(struct arrivals *arrivals, struct arrival *arrival)
{
    if (!arrival->large || !arrivals_are_full(arrivals) || arrivals->privileged == arrival)
        return true;
    if (arrivals->privileged == NULL) {
        arrivals->privileged = arrival;
        return true;
    }
    leave_list(arrivals, arrival);
    arrival->large = arrival->waits = true;
    TAILQ_INSERT_TAIL(&arrivals->waiting, arrival, place);
    return false;
}

struct arrival *arrivals_next(struct arrivals *arrivals, uint64_t now_ms)
{
    struct arrival *next = TAILQ_FIRST(&arrivals->waiting);
    if (next == NULL || (arrivals_are_full(arrivals) && arrivals->privileged != NULL))
        return NULL;
    if (arrivals_are_full(arrivals))
        arrivals->privileged = next;
    /* A client that resumes is charged in advance, so that not all waiting ones resume at once. */
    arrivals_hold(arrivals, next, next->bytes + ARRIVAL_STEP_BYTES, now_ms);
    return next;
}

struct arrival *arrivals_silent(const struct arrivals *arrivals, uint64_t now_ms)
{
    struct arrival *longest = TAILQ_FIRST(&arrivals->coming);
    bool needed = !TAILQ_EMPTY(&arrivals->waiting) && arrivals_are_full(arrivals);
    return needed && longest != NULL && now_ms >= longest->fed_ms + ARRIVAL_SILENT_MS ? longest
                                                                                      : NULL;
}

bool arrivals_may_watch(const struct arrivals *arrivals, uint64_t own, uint64_t more)
{
    return more == 0 || own + more <= ARRIVAL_WATCHED_SMALL_BYTES ||
           arrivals->watched_bytes + more <= ARRIVALS_WATCHED_BYTES_MAX;
}

void arrivals_watch(struct arrivals *arrivals, uint64_t bytes)
{
    arrivals->bytes += bytes;
    arrivals->watched_bytes += bytes;
}

void arrivals_unwatch(struct arrivals *arrivals, uint64_t bytes)
{
    arrivals->bytes -= bytes;
    arrivals->watched_bytes -= bytes;
}
