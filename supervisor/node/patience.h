/* Patience with a process that owes an answer: whether it is busy, or hangs. Pure; it is asked once
 * a second what the process has done since.
 *
 * A process that reads or writes files is at work, however long it takes: recovery, a rebuilt
 * index. So is one that waits for a disk. Where it computes, the processor time that it got counts,
 * not the time that it waited for a processor. What is left is idle time, and a process that owes
 * an answer has no reason to be idle. */
#pragma once

#include "supervisor/node/usage.h"

/* Seconds are counted, not measured: while the whole machine stands still, nobody counts. */
#define PATIENCE_LOOK_MS 1000u
/* A process that owes an answer for this long is shown as silent. */
#define PATIENCE_SILENT_MS 5000u
/* A process that has been idle for this long meanwhile hangs. */
#define PATIENCE_IDLE_MS 12000u

struct patience {
    bool owes;
    bool seen; /* `last` is known */
    uint64_t owed_ms, idle_ms;
    struct activity last;
};

/* A question goes out; it counts from the first one that wasn't answered. */
void patience_ask(struct patience *patience);
void patience_answer(struct patience *patience);
/* A second has passed. now: what the process has done since its start; NULL: nobody knows. */
void patience_look(struct patience *patience, const struct activity *now);

static inline bool patience_finds_silence(const struct patience *patience)
{
    return patience->owes && patience->owed_ms >= PATIENCE_SILENT_MS;
}

static inline bool patience_is_over(const struct patience *patience)
{
    return patience->owes && patience->idle_ms >= PATIENCE_IDLE_MS;
}
