/* Checks the invariants of a split (proto/split.h) in the simulated logs, after each turn of a
 * replica. Most violations would reach a client only after a further fault, and rarely even then. A
 * split builds new buckets (children) from the old ones (parents), and a divider is the replica
 * that fills a child. A log is fenced against writes while its step, a counter, is odd.
 *
 *   - A log's committed step never falls, whatever restarts.
 *   - No log has a step before bucket 0 has committed it.
 *   - A fenced log commits no event, and in a cluster its replica offers no reads.
 *   - A divider's log names the divider's own disk among its voters.
 *   - When the switch is committed, every parent is fenced. Each child has committed all its
 *     events, and a position or a bound as high as its parent's.
 *   - The children's generation is among the store's histories. */
#pragma once

#include "tests/sim/node.h"
#include "tests/sim/nodes/oracle.h"

/* The most that any replica of a log has committed. */
struct known_log {
    uint64_t plan; /* the number of the split's plan while the log is a child's; else 0 */
    uint64_t commit_idx, high; /* `high` is the highest position or bound */
    uint64_t history;          /* the id of the last history in the store's lineage */
    uint64_t events[ORACLE_PARTITIONS];
    uint32_t step;
};

/* A zeroed struct is the initial state. */
struct fences {
    struct known_log logs[2 * ORACLE_PARTITIONS]; /* indexed by bucket count + bucket */
    uint64_t rounds; /* how often bucket 0 was fenced for an attempt to switch */
};

/* Call this after each turn of a replica. Returns true if it is the first to commit a step of
 * bucket 0. */
bool fences_on_turn(struct fences *fences, const struct node *replica);
/* Returns the bootstrap id of the replica's log; 0: it has none yet, or doesn't run. */
uint64_t fences_birth(const struct node *replica);
