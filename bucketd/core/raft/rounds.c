/* Decides when the Raft leader begins a round: one batch of entries that each replica syncs
 * once.
 *
 * Cost follows rounds, not entries. Every node sends appends of its own, and each frame would
 * otherwise cost a sync on all replicas. So two rules let entries gather:
 *   1. Entries that come while a round is being committed form the next one, as in group commit.
 *   2. While this node is short of CPU, a pause follows a round that had several writers. Those
 *      that it has answered then join the next round, instead of missing it by a little.
 * A lone writer never waits. Both waits are bounded by the time that rounds spend in queues, which
 * is what the usual round takes beyond the quickest one. The quickest one shows the distance
 * between the nodes, over which several rounds may be on their way. No safety rests on any of this.
 *
 * One round at a time is timed, from its beginning to its commit: `least_ns` is the minimum, and
 * `usual_ns` a moving average. */
#include "bucketd/core/raft/internal.h"

/* No wait is longer than WAIT_NS_MAX. Rule 1 waits at most QUEUED_TIMES the time in queues, plus
 * the quickest round's time divided by LEAST_PART. */
#define WAIT_NS_MAX  20000000U
#define QUEUED_TIMES 3U
#define LEAST_PART   16U
/* A pause needs this many entries in a round and behind it, or it only adds latency. */
#define PAUSE_ENTRIES_MIN 3U
/* A round of this size costs more for its entries than for its syncs, so it begins at once. */
#define LARGE_ROUND_ENTRIES 32U
#define LARGE_ROUND_BYTES   (16U << 10)

static void time_round(struct rounds *rounds, uint64_t commit_idx, uint64_t now)
{
    if (rounds->timed_idx == 0 || commit_idx < rounds->timed_idx)
        return;
    const uint64_t took_ns = max_u64(now - rounds->timed_ns, 1);
    const bool is_first = rounds->least_ns == 0;
    rounds->least_ns = is_first ? took_ns : min_u64(rounds->least_ns, took_ns);
    rounds->usual_ns = is_first ? took_ns : (7 * rounds->usual_ns + took_ns) / 8;
    rounds->timed_idx = 0;
}

static uint64_t queued_ns(const struct rounds *rounds)
{
    return rounds->usual_ns - rounds->least_ns;
}

static void end_round(struct rounds *rounds, uint64_t last_idx, uint64_t now)
{
    rounds->state = ROUND_ENDED;
    if (last_idx - rounds->before_idx >= PAUSE_ENTRIES_MIN)
        rounds->pause_end_ns = now + min_u64(queued_ns(rounds), WAIT_NS_MAX);
}

/* Returns until when the entries behind the newest round wait. */
static uint64_t next_round_ns(const struct raft *raft, uint64_t last_idx)
{
    const struct rounds *rounds = &raft->leading.rounds;
    if (rounds->state == ROUND_RUNS) {
        const uint64_t wait_ns =
            (QUEUED_TIMES * queued_ns(rounds)) + (rounds->least_ns / LEAST_PART);
        return rounds->began_ns + min_u64(wait_ns, WAIT_NS_MAX);
    }
    const bool is_large = last_idx - rounds->end_idx >= LARGE_ROUND_ENTRIES ||
                          rounds->gathered_bytes >= LARGE_ROUND_BYTES;
    return raft->lacks_cpu && !is_large ? rounds->pause_end_ns : 0;
}

static void begin_round(struct rounds *rounds, uint64_t last_idx, uint64_t now)
{
    rounds->state = ROUND_RUNS;
    rounds->before_idx = rounds->end_idx;
    rounds->end_idx = last_idx;
    rounds->began_ns = now;
    rounds->gathered_bytes = rounds->pause_end_ns = 0;
    if (rounds->timed_idx == 0) {
        rounds->timed_idx = last_idx;
        rounds->timed_ns = now;
    }
}

uint64_t rounds_turn(struct raft *raft, uint64_t now)
{
    struct rounds *rounds = &raft->leading.rounds;
    const uint64_t last_idx = wal_last_idx(raft->log), commit_idx = wal_commit_idx(raft->log);
    time_round(rounds, commit_idx, now);
    if (rounds->state == ROUND_RUNS && commit_idx >= rounds->end_idx)
        end_round(rounds, last_idx, now);
    if (rounds->end_idx >= last_idx)
        return UINT64_MAX;
    const uint64_t due_ns = next_round_ns(raft, last_idx);
    if (now >= due_ns) {
        begin_round(rounds, last_idx, now);
        return UINT64_MAX;
    }
    if (rounds->state == ROUND_ENDED)
        rounds->state = ROUND_PAUSES;
    return due_ns;
}

bool raft_gathers(const struct raft *raft)
{
    const struct rounds *rounds = &raft->leading.rounds;
    const bool has_next_turn =
        wal_commit_idx(raft->log) < rounds->end_idx || rounds->state == ROUND_PAUSES;
    return raft_leads(raft) && has_next_turn && rounds->end_idx <= wal_durable_idx(raft->log) &&
           rounds->end_idx < wal_last_idx(raft->log);
}

void raft_on_cpu(struct raft *raft, bool is_short)
{
    raft->lacks_cpu = is_short;
}
