/* Admission control for transactions over several keys. Only as many of this node's transactions
 * compete for a key as can get it in time. The others wait here, first come first served: they hold
 * no lock, and no attempt's deadline runs. The module is pure.
 *
 * The limit of a key grows while its transactions end quickly, and shrinks when they don't. So a
 * key whose transactions mostly fail a condition keeps its large batches. */
#pragma once

#include <sys/queue.h>

#include "common/hash_index.h"
#include "netd/transactions/plan.h"

/* The struct begins zeroed, but for the index's seed. */
struct admission {
    struct hash_index keys;
    uint64_t waiting; /* the number of passes that wait */
};

/* One transaction's admission. Its owner sets the first group of fields, and zeroes the rest. */
struct pass {
    const struct plan_key *keys; /* sorted as in the plan, so that passes can't deadlock */
    uint32_t key_count;
    uint64_t quick_ms; /* The keys may take more transactions if the pass ends within this time. */
    /* Is called from within another pass's admission_leave, and must not call that function
     * itself. */
    void (*on_admitted)(struct pass *pass);

    enum { PASS_OUTSIDE, PASS_WAITS, PASS_ADMITTED } state;
    uint64_t since_ms; /* when it entered that state */
    uint32_t taken;    /* The pass has a slot at this many keys, and waits at the next one. */
    TAILQ_ENTRY(pass) in_queue;
};

/* Returns true if the pass is admitted at once. on_admitted isn't called then. */
bool admission_enter(struct admission *admission, struct pass *pass, uint64_t now_ms);
/* Gives up the pass's slots and its place in a queue, in any state. */
void admission_leave(struct admission *admission, struct pass *pass, uint64_t now_ms);
