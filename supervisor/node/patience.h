/* Tells a busy process from one that hangs, while it owes the supervisor a reply. The module is
 * pure: once a second, the caller passes what the process has done.
 *
 * Any I/O call or wait for a disk resets the process's *idle time*, so a long recovery or index
 * rebuild is never taken for a hang. Otherwise the idle time grows: by the whole second if the
 * process sleeps, and by the CPU time that it got if it is runnable. So an endless loop counts as a
 * hang, but waiting for a CPU doesn't. */
#pragma once

#include "supervisor/node/usage.h"

/* Each patience_look counts as this long. No clock is read, so a pause of the whole machine isn't
 * taken for a hang. */
#define PATIENCE_LOOK_MS 1000u
/* A process that has owed a reply for this long is shown as silent. */
#define PATIENCE_SILENT_MS 5000u
/* A process hangs once its idle time reaches this. */
#define PATIENCE_IDLE_MS 12000u

struct patience {
    bool owes; /* a reply is outstanding */
    bool seen; /* `last` is known */
    uint64_t owed_ms, idle_ms;
    struct activity last;
};

/* Notes that a request was sent. Times count from the first request that has no reply. */
void patience_ask(struct patience *patience);
void patience_answer(struct patience *patience);
/* Counts one second. `now` is the process's activity since its start, or NULL if that is unknown,
 * which leaves the idle time unchanged. */
void patience_look(struct patience *patience, const struct activity *now);

static inline bool patience_finds_silence(const struct patience *patience)
{
    return patience->owes && patience->owed_ms >= PATIENCE_SILENT_MS;
}

/* Whether the process hangs. */
static inline bool patience_is_over(const struct patience *patience)
{
    return patience->owes && patience->idle_ms >= PATIENCE_IDLE_MS;
}
