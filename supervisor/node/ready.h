/* Whether a node is ready for clients, and what it waits for. `sierradb status` shows it, and
 * health checks use it. Pure. */
#pragma once

#include "common/limits.h"
#include "supervisor/node/supervisor.h"

#define READY_WHY_LEN 80
#define READY_FLUSH_MS_MAX DISK_STALLED_MS

/* What a running process reports of itself. */
struct ready_word {
    bool replicated; /* one replica among several; the others hold only then */
    bool told;       /* since its start */
    bool level;      /* it was up to date since its start, and so answers reads or knows who does */
    bool stale;      /* no quorum in sight for long: it answers reads from what it has */
    bool damaged;    /* the end of its log: it takes no appends */
    bool holed;      /* an older part of its log */
    bool full;       /* its disk */
    bool untold;     /* netd: it hasn't said yet whether clients get in */
    uint64_t flush_waits_ms;
};

enum readiness {
    READY,
    READY_SOON,    /* it will become ready by itself; until then the node isn't ready */
    READY_FAULTY,  /* it can't serve until somebody helps, and the node isn't ready */
    READY_NOT_SOON /* down or damaged for long: the node is ready without it */
};

/* why: what it waits for; empty where it's READY. */
enum readiness ready_process(const struct supervised *process, const struct ready_word *word,
                             char why[static READY_WHY_LEN]);
/* The process fails in a way that netd doesn't see, so netd's view of the cluster lacks it. */
bool ready_is_hidden_fault(const struct supervised *process, const struct ready_word *word);
/* The bucket does nothing for appends. A node with only such buckets isn't ready. */
bool ready_is_lost(const struct supervised *process, const struct ready_word *word);
