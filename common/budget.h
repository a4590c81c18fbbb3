/* The one budget of CPU time that a node's background work shares while clients append. Without
 * appends there is none. This module does no I/O, and each process that works has an instance.
 *
 * 1. Work goes in steps, and pays for each with budget_charge, which says when the next may begin.
 * 2. A kind of work is a *worker* while it takes steps, unless its own rate limit keeps them a
 *    second apart. Each process reports its workers to the supervisor, and whether it sees appends.
 * 3. The supervisor divides a quarter of the node's CPUs among the workers (budget_divide). Until a
 *    process has heard its share, it goes by the appends that it sees itself.
 * 4. Work that is behind says by how much. Each degree doubles its share, so nothing starves.
 *
 * The budget changes only when work happens, never what it does. */
#pragma once

#include <stdint.h>

enum background_kind {
    BACKGROUND_TIMERS,
    BACKGROUND_RETENTION,
    BACKGROUND_MERGES,
    BACKGROUND_COMPACTION,
    BACKGROUND_SCRUB,
    BACKGROUND_SEARCH,
    BACKGROUND_SPLIT,
    BACKGROUND_COPY, /* a copy for a new replica */
    BACKGROUND_ARCHIVE,
    BACKGROUND_KINDS
};

/* While the budget is tight, a step in an event loop ends after this time, and a step of a copy
 * has so many bytes. */
#define BUDGET_STEP_NS    200000U
#define BUDGET_STEP_BYTES (256U << 10)
/* Work that is this far behind doesn't wait for the budget. */
#define BUDGET_URGENT 16U

/* A zeroed struct is valid. The masks have a bit for each worker, and one for appends. */
struct budget {
    uint32_t seen, seen_before; /* the masks of this window of time, and of the one before */
    uint64_t window_end_ns;
    /* Each worker's part of a CPU, or 0 for no limit. The supervisor renews it only for processes
     * with workers, so the first step after a pause may go by an outdated one. */
    uint64_t share_ppm;
    uint64_t due_ns[BACKGROUND_KINDS];
};

struct budget_step {
    enum background_kind kind;
    uint64_t began_ns, cpu_ns;
    uint64_t own_due_ns; /* when the work's own rate limit allows the next step */
    uint64_t behind;     /* see step 4 */
};

#define BUDGET_APPENDS_BIT (1U << BACKGROUND_KINDS)

static inline void budget_note_appends(struct budget *budget)
{
    budget->seen |= BUDGET_APPENDS_BIT;
}

/* Tells whether this process has lately seen clients append. */
static inline bool budget_has_appends(const struct budget *budget)
{
    return ((budget->seen | budget->seen_before) & BUDGET_APPENDS_BIT) != 0;
}

/* Tells whether the budget applies, as far as this process knows. */
static inline bool budget_is_tight(const struct budget *budget)
{
    return budget->share_ppm != 0 || budget_has_appends(budget);
}

static inline uint32_t budget_workers(const struct budget *budget)
{
    const uint32_t workers = (budget->seen | budget->seen_before) & ~BUDGET_APPENDS_BIT;
    return workers == 0 ? 0 : (uint32_t)__builtin_popcount(workers);
}

/* Forgets appends and workers that are no longer recent. Returns when it needs the next call, or
 * UINT64_MAX. */
uint64_t budget_turn(struct budget *budget, uint64_t now_ns);
/* Returns when the next step may begin, which is never before `own_due_ns`. */
uint64_t budget_charge(struct budget *budget, struct budget_step step);
/* Returns each worker's share, in millionths of a CPU, for a node whose clients append. */
uint64_t budget_divide(uint32_t cpus, uint64_t workers);

/* The progress of a copy of a log that grows. The copy is behind while it advances less than four
 * times as fast as the log, so it ends at any rate of appends. A zeroed struct is valid. */
struct chase {
    uint64_t end_idx; /* the log's, at the last step */
    uint64_t owed;    /* the entries by which the copy has missed that speed */
    uint64_t behind;
};

/* Notes a step that has copied so many entries. */
void chase_on_step(struct chase *chase, uint64_t copied, uint64_t end_idx);
/* Tells whether the copy's next step should have only BUDGET_STEP_BYTES. */
bool chase_takes_small_steps(const struct chase *chase, const struct budget *budget);
