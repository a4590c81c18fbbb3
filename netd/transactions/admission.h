/* Lets only so many transactions of this node compete for a key as can get it in time. The others
 * wait here, first come first served: they hold nothing, and no try's deadline runs. Pure.
 *
 * The limit of a key grows while its transactions end quickly, and shrinks when they don't. So a
 * key whose transactions mostly fail a condition keeps its large batches. */
#pragma once

#include <sys/queue.h>

#include "common/hash_index.h"
#include "netd/transactions/plan.h"

/* Zeroed at first, but for the index's seed. */
struct admission {
    struct hash_index keys;
    uint64_t waiting; /* passes */
};

/* One transaction's. Zeroed at first, but for what its owner sets. */
struct pass {
    const struct plan_key *keys; /* in the plan's order, so that passes can't deadlock */
    uint32_t key_count;
    uint64_t quick_ms; /* its keys may take more transactions if it ends so soon */
    /* From within another pass's admission_leave. It must not call that itself. */
    void (*on_admitted)(struct pass *pass);

    enum { PASS_OUTSIDE, PASS_WAITS, PASS_ADMITTED } state;
    uint64_t since_ms; /* in that state */
    uint32_t taken;    /* it has a place at so many keys, and waits at the next one */
    TAILQ_ENTRY(pass) in_queue;
};

/* True: it is admitted at once, and on_admitted isn't called. */
bool admission_enter(struct admission *admission, struct pass *pass, uint64_t now_ms);
/* In any state. */
void admission_leave(struct admission *admission, struct pass *pass, uint64_t now_ms);
