/* Decides whether a process is ready, and says why not. A replica that was up to date once stays
 * ready when the quorum is lost: it still answers reads, and other nodes would refuse writes too.
 */
#include "supervisor/node/ready.h"

#include <stdio.h>

static const char *what_of_state(const struct supervised *process);
static const char *what_of_damage(const struct ready_word *word);
static const char *what_of_replica(const struct ready_word *word);

enum readiness ready_process(const struct supervised *process, const struct ready_word *word,
                             char why[static READY_WHY_LEN])
{
    enum readiness readiness = READY_SOON;
    const char *what = NULL;
    if (process->reported_down && process->kind == CHILD_BUCKETD) {
        what = "doesn't start";
        readiness = READY_NOT_SOON;
    } else if (ready_is_hidden_fault(process, word)) {
        what = process->unstable ? "keeps crashing: the log says why"
                                 : "is stalled: its disk doesn't complete a write";
        readiness = READY_FAULTY;
    } else if (process->state != CHILD_UP) {
        what = what_of_state(process);
    } else if (process->silent) {
        what = "doesn't answer";
    } else if (process->kind == CHILD_BUCKETD && process->introduction != INTRODUCTION_UP) {
        what = "has no link to netd yet";
    } else if (word->untold) {
        what = "hasn't reported its state yet";
    } else if (word->full) {
        what = "has no disk space for appends";
        readiness = READY_FAULTY;
    } else if (word->damaged || word->holed) {
        what = what_of_damage(word);
        readiness = READY_NOT_SOON;
    } else if (word->replicated) {
        what = what_of_replica(word);
    }
    why[0] = '\0';
    if (what == NULL)
        return READY;
    char name[24];
    supervised_name(process, name);
    snprintf(why, READY_WHY_LEN, "%s %s", name, what);
    return readiness;
}

bool ready_is_hidden_fault(const struct supervised *process, const struct ready_word *word)
{
    return !process->reported_down &&
           (process->unstable || word->flush_waits_ms > READY_FLUSH_MS_MAX);
}

/* A replica's lost end is repaired from the others. */
bool ready_is_lost(const struct supervised *process, const struct ready_word *word)
{
    return process->reported_down || (word->damaged && !word->replicated);
}

static const char *what_of_state(const struct supervised *process)
{
    static const char *const whats[] = {
        [CHILD_STARTING] = "is starting", [CHILD_UP] = NULL,
        [CHILD_STOPPING] = "is stopping", [CHILD_BACKOFF] = "exited and is about to restart",
        [CHILD_DOWN] = "doesn't start",   [CHILD_RELEASED] = NULL};
    return whats[process->state];
}

/* Without other replicas only a backup helps. */
static const char *what_of_damage(const struct ready_word *word)
{
    if (word->replicated)
        return "has a corrupt log that awaits repair";
    return word->damaged ? "has lost the end of its log: it takes no appends"
                         : "has lost a part of its log: reads of it fail";
}

static const char *what_of_replica(const struct ready_word *word)
{
    if (!word->told)
        return "hasn't reported its replica's state yet";
    return word->level || word->stale ? NULL : "isn't in sync yet";
}
