/* The clock by which a netd proposes positions (docs/guides/order.md). Pure.
 *
 * It is a hybrid logical clock: each proposal lies above the time, above all earlier proposals, and
 * above every position that this netd has learned of. The time is the median of the nodes' wall
 * clocks, so a minority of wrong clocks can't move it. Where buckets work although most nodes were
 * never heard, as after a restore, it is the median of the clocks that were. */
#pragma once

#include "common/position.h"
#include "common/roster.h"

/* The number of readings that are kept of each node's wall clock. The largest counts, since it was
 * delayed least on its way. */
#define NODE_CLOCK_SAMPLES 8U

/* A reading of this machine's two clocks at one moment. */
struct clock_reading {
    uint64_t wall_ns;      /* nanoseconds since 1970 */
    uint64_t monotonic_ns; /* not used on a single node */
};

/* Another node's wall clock, as offsets from this machine's monotonic clock. */
struct clock_samples {
    int64_t offsets_ns[NODE_CLOCK_SAMPLES];
    uint64_t count; /* the readings so far; 0: the node was never heard */
};

struct node_clock {
    uint64_t position; /* the highest position that was proposed or learned; 0: none */
    const struct config *config;
    const struct roster *roster; /* NULL or empty: the nodes are those of the configuration */
    /* Offsets from the monotonic clock. The time is this node's wall clock, clamped to these
     * two. */
    int64_t earliest_ns, latest_ns;
    bool alone;    /* No other node counts. */
    bool is_known; /* Enough nodes were heard. */
    bool stale;    /* The four fields above must be computed again from the samples. */
    bool needs_no_majority;
    struct clock_samples nodes[NODE_COUNT_MAX];
};

void node_clock_init(struct node_clock *clock, const struct config *config);
/* Sets the membership list, which is borrowed. Nodes that it lacks, or has as removed, don't count.
 * Once the time is known with a list, nodes that join don't make it unknown. */
void node_clock_set_roster(struct node_clock *clock, const struct roster *roster);

/* Raises the clock to a position from a bucket, or from another node's clock. A number from a
 * client must never be passed. */
static inline void node_clock_learn(struct node_clock *clock, uint64_t position)
{
    if (position > clock->position && position <= POSITION_MAX)
        clock->position = position;
}

/* Records another node's wall clock from its gossip. A wall_ns of 0 means that it wasn't sent. */
void node_clock_hear(struct node_clock *clock, uint32_t node, uint64_t wall_ns,
                     uint64_t monotonic_ns);
/* Reports that the session with this node has ended. If its clock was far ahead, it counts as right
 * from now on. Otherwise it would make a majority with the next clock that goes wrong. */
void node_clock_on_silence(struct node_clock *clock, uint32_t node, struct clock_reading now);
/* Stops waiting for a majority. While fewer nodes were ever heard, only those count. */
void node_clock_waive_majority(struct node_clock *clock);
/* Returns false if too few nodes were heard. The time is 0 then. */
bool node_clock_is_known(struct node_clock *clock, struct clock_reading now);
/* Returns the latest time that the wall clocks of a majority have reached. A clock that was never
 * heard, or is beyond the year 2200, counts as 0. */
uint64_t node_clock_time_ns(struct node_clock *clock, struct clock_reading now);
/* Returns a time from which a delay may be counted without being cut short. node_clock_time_ns is
 * too low by the delay of the gossip. This result follows the node's own clock instead, as far as
 * such a delay can explain the difference. */
uint64_t node_clock_now_ns(struct node_clock *clock, struct clock_reading now);
/* Returns the position for the first of `count` events, and moves the clock to the last one's. */
uint64_t node_clock_propose(struct node_clock *clock, struct lane lane, uint64_t count,
                            struct clock_reading now);
/* Returns how far the positions are ahead of the time. Until it catches up, they aren't times. */
uint64_t node_clock_ahead_ns(struct node_clock *clock, struct clock_reading now);
/* Returns how far a node's wall clock is ahead of the time, or behind it if negative. The result is
 * 0 if that isn't known. */
int64_t node_clock_skew_ns(struct node_clock *clock, uint32_t node, struct clock_reading now);
