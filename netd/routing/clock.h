/* The clock by which a netd proposes positions (docs/guides/order.md). Pure.
 *
 * It is a hybrid logical clock: each proposal lies above the time, above all earlier proposals, and
 * above every position that this netd has learned of. The time is the median of the nodes' wall
 * clocks, so a minority of wrong clocks can't move it. Where buckets work although most nodes were
 * never heard, as after a restore, it is the median of the clocks that were. */
#pragma once

#include "common/position.h"
#include "common/roster.h"

/* Of each node's wall clock. The largest counts, since it was delayed least on its way. */
#define NODE_CLOCK_SAMPLES 8U

/* This machine's clocks at one moment. */
struct clock_reading {
    uint64_t wall_ns;      /* since 1970 */
    uint64_t monotonic_ns; /* not used on a single node */
};

/* Another node's wall clock, as offsets from this machine's monotonic clock. */
struct clock_samples {
    int64_t offsets_ns[NODE_CLOCK_SAMPLES];
    uint64_t count; /* since the start; 0: never heard */
};

struct node_clock {
    uint64_t position; /* the highest that was proposed or learned; 0: none */
    const struct config *config;
    const struct roster *roster; /* NULL or empty: the nodes are those of the configuration */
    /* As offsets: the median is this node's wall clock if that lies between the two. */
    int64_t earliest_ns, latest_ns;
    bool alone;    /* no other node counts */
    bool is_known; /* enough nodes were heard */
    bool stale;    /* the four fields above are older than the samples */
    bool needs_no_majority;
    struct clock_samples nodes[NODE_COUNT_MAX];
};

void node_clock_init(struct node_clock *clock, const struct config *config);
/* The membership list, borrowed. Nodes that it doesn't have, or has as removed, don't count.
 * Once the time is known with a list, nodes that join don't make it unknown. */
void node_clock_set_roster(struct node_clock *clock, const struct roster *roster);

/* A position from a bucket or from another node's clock. Never a number from a client. */
static inline void node_clock_learn(struct node_clock *clock, uint64_t position)
{
    if (position > clock->position && position <= POSITION_MAX)
        clock->position = position;
}

/* Another node's wall clock, from its gossip. 0: it hasn't told. */
void node_clock_hear(struct node_clock *clock, uint32_t node, uint64_t wall_ns,
                     uint64_t monotonic_ns);
/* Its session has ended. If its clock was far ahead, it counts as right from now on: otherwise it
 * would make a majority with the next one that is wrong. */
void node_clock_on_silence(struct node_clock *clock, uint32_t node, struct clock_reading now);
/* From now on, while fewer than a majority were ever heard, only those count. */
void node_clock_waive_majority(struct node_clock *clock);
/* False: too few nodes were heard, and the time is 0. */
bool node_clock_is_known(struct node_clock *clock, struct clock_reading now);
/* The latest time that the wall clocks of a majority have reached. A clock that was never heard,
 * or is beyond the year 2200, counts as 0. */
uint64_t node_clock_time_ns(struct node_clock *clock, struct clock_reading now);
/* That time is low by as much as the others' gossip was delayed. This is this node's own clock as
 * far as such a delay explains it, so a wait that counts from here isn't cut short. */
uint64_t node_clock_now_ns(struct node_clock *clock, struct clock_reading now);
/* The position for the first of `count` events. The clock moves to the last one's. */
uint64_t node_clock_propose(struct node_clock *clock, struct lane lane, uint64_t count,
                            struct clock_reading now);
/* How far the clock is ahead of the time: so long positions aren't times. */
uint64_t node_clock_ahead_ns(struct node_clock *clock, struct clock_reading now);
/* How far a node's wall clock is ahead of the time, or behind it if negative. 0: not known. */
int64_t node_clock_skew_ns(struct node_clock *clock, uint32_t node, struct clock_reading now);
