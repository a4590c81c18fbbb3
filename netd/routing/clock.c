/* The cluster's time is the latest moment that the wall clocks of a majority of the nodes have
 * reached:
 *
 * 1. Each gossip message carries its sender's wall clock. That is stored as an offset from this
 *    machine's monotonic clock.
 * 2. find_median sorts the other nodes' offsets, and keeps the two between which this node's own
 *    clock would be the median. The time is the own clock, clamped to those two.
 *
 * A *proposal* is the first number in a bucket's lane (common/position.h) that is not below the
 * time and is above clock->position, which it then raises. That field only rises. */
#include "netd/routing/clock.h"

#include <stdlib.h>

#include "common/assert.h"

/* The latest time that counts, 2200-01-01. Later ones would leave too few positions below
 * POSITION_MAX. */
#define TIME_NS_MAX (UINT64_C(7258118400) * 1000000000U)
/* The offset of a wall clock that counts as 0. */
#define OFFSET_NONE INT64_MIN

static void find_median(struct node_clock *clock, uint64_t monotonic_ns);
static bool is_member(const struct node_clock *clock, uint32_t node);
static int64_t best_offset(const struct clock_samples *samples);
static uint64_t time_at(int64_t offset_ns, uint64_t monotonic_ns);
static int compare_descending(const void *a, const void *b);

/* Returns the longest possible delay of a gossip message. A longer one ends the session. */
static uint64_t delay_ns_max(const struct node_clock *clock)
{
    return clock->config->heartbeat.timeout_ms * 1000000;
}

void node_clock_init(struct node_clock *clock, const struct config *config)
{
    *clock = (struct node_clock){.config = config, .stale = true};
}

void node_clock_set_roster(struct node_clock *clock, const struct roster *roster)
{
    clock->needs_no_majority |= clock->roster != NULL && clock->is_known;
    clock->is_known = false;
    clock->roster = roster;
    clock->stale = true;
}

void node_clock_hear(struct node_clock *clock, uint32_t node, uint64_t wall_ns,
                     uint64_t monotonic_ns)
{
    ASSERT(node < NODE_COUNT_MAX);
    struct clock_samples *samples = &clock->nodes[node];
    if (wall_ns == 0)
        return;
    if (time_at(best_offset(samples), monotonic_ns) > wall_ns + delay_ns_max(clock))
        samples->count = 0; /* The node's clock was set back. */
    samples->offsets_ns[samples->count++ % NODE_CLOCK_SAMPLES] =
        (int64_t)min_u64(wall_ns, INT64_MAX) - (int64_t)monotonic_ns;
    clock->stale = true;
}

void node_clock_on_silence(struct node_clock *clock, uint32_t node, struct clock_reading now)
{
    if (node_clock_skew_ns(clock, node, now) > (int64_t)delay_ns_max(clock))
        node_clock_hear(clock, node, node_clock_time_ns(clock, now), now.monotonic_ns);
}

void node_clock_waive_majority(struct node_clock *clock)
{
    clock->stale |= !clock->needs_no_majority;
    clock->needs_no_majority = true;
}

bool node_clock_is_known(struct node_clock *clock, struct clock_reading now)
{
    if (clock->stale)
        find_median(clock, now.monotonic_ns);
    return clock->is_known;
}

uint64_t node_clock_time_ns(struct node_clock *clock, struct clock_reading now)
{
    uint64_t own_ns = now.wall_ns <= TIME_NS_MAX ? now.wall_ns : 0;
    if (clock->stale)
        find_median(clock, now.monotonic_ns);
    if (clock->alone)
        return own_ns;
    return min_u64(max_u64(own_ns, time_at(clock->earliest_ns, now.monotonic_ns)),
                   time_at(clock->latest_ns, now.monotonic_ns));
}

uint64_t node_clock_now_ns(struct node_clock *clock, struct clock_reading now)
{
    const uint64_t time_ns = node_clock_time_ns(clock, now);
    if (time_ns == 0)
        return now.wall_ns;
    return min_u64(max_u64(now.wall_ns, time_ns), time_ns + delay_ns_max(clock));
}

uint64_t node_clock_propose(struct node_clock *clock, struct lane lane, uint64_t count,
                            struct clock_reading now)
{
    uint64_t least = max_u64(node_clock_time_ns(clock, now), clock->position + 1);
    uint64_t first = position_place(lane, least, count);
    clock->position = count > 1 ? position_in_transaction(lane, first, count - 1) : first;
    return first;
}

uint64_t node_clock_ahead_ns(struct node_clock *clock, struct clock_reading now)
{
    uint64_t time_ns = node_clock_time_ns(clock, now);
    return time_ns != 0 && clock->position > time_ns ? clock->position - time_ns : 0;
}

int64_t node_clock_skew_ns(struct node_clock *clock, uint32_t node, struct clock_reading now)
{
    ASSERT(node < NODE_COUNT_MAX);
    uint64_t time_ns = node_clock_time_ns(clock, now);
    uint64_t its_ns = node == clock->config->node.index
                          ? now.wall_ns
                          : time_at(best_offset(&clock->nodes[node]), now.monotonic_ns);
    if (time_ns == 0 || its_ns == 0)
        return 0;
    return (int64_t)min_u64(its_ns, INT64_MAX) - (int64_t)time_ns;
}

/* Step 2. This node's clock is left out, because it is read anew for each proposal. A majority is
 * either `majority` other nodes, or this node and one fewer. */
static void find_median(struct node_clock *clock, uint64_t monotonic_ns)
{
    int64_t offsets[NODE_COUNT_MAX];
    uint32_t others = 0, heard = 0;
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++) {
        if (node == clock->config->node.index || !is_member(clock, node))
            continue;
        int64_t offset = best_offset(&clock->nodes[node]);
        offsets[others++] = time_at(offset, monotonic_ns) <= TIME_NS_MAX ? offset : OFFSET_NONE;
        heard += clock->nodes[node].count > 0;
    }
    qsort(offsets, others, sizeof offsets[0], compare_descending);
    const bool has_majority = 2 * (heard + 1) > others + 1;
    if (!has_majority && clock->needs_no_majority)
        others = heard; /* The nodes that were never heard are sorted last. */
    clock->stale = false;
    clock->is_known = has_majority || clock->needs_no_majority;
    clock->alone = others == 0;
    if (clock->alone)
        return;
    uint32_t majority = (others + 1) / 2 + 1;
    clock->earliest_ns = majority <= others ? offsets[majority - 1] : OFFSET_NONE;
    clock->latest_ns = offsets[majority - 2];
}

static bool is_member(const struct node_clock *clock, uint32_t node)
{
    if (clock->roster == NULL || clock->roster->count == 0)
        return node < clock->config->node.count;
    const struct roster_entry *entry = roster_find(clock->roster, node);
    return entry != NULL && !entry->removed;
}

static int64_t best_offset(const struct clock_samples *samples)
{
    int64_t best = OFFSET_NONE;
    for (uint64_t i = 0; i < min_u64(samples->count, NODE_CLOCK_SAMPLES); i++) {
        if (samples->offsets_ns[i] > best)
            best = samples->offsets_ns[i];
    }
    return best;
}

static uint64_t time_at(int64_t offset_ns, uint64_t monotonic_ns)
{
    return offset_ns > -(int64_t)monotonic_ns ? monotonic_ns + (uint64_t)offset_ns : 0;
}

static int compare_descending(const void *a, const void *b)
{
    int64_t first = *(const int64_t *)a, second = *(const int64_t *)b;
    return (first < second) - (first > second);
}
