/* What a large cluster costs: up to 128 whole nodes in one virtual time, without faults but for
 * nodes that are killed or lose power. The nodes are the machines of tests/sim/nodes, so each runs
 * the real cores of netd and of its buckets. This folder adds only the load, and measures.
 *
 *   sc_main.c    a run's phases and its figures: begin here
 *   sc_world.c   the cluster's shape, what is counted, and where the replicas are
 *   sc_calls.c   appends, which enter at the routers
 *   sc_reader.c  a live reader of all events */
#pragma once

#include "common/placement.h"
#include "tests/sim/nodes/world.h"

struct sc_options {
    uint64_t seed, seconds, rate, kills, power_cuts, tick_ms, election_ms, payload;
    uint32_t nodes, buckets, partitions, factor;
};

/* The counts of one node. */
struct sc_traffic {
    uint64_t items_in, items_out, frames_in, frames_out, bytes_out;
    uint64_t gossip_frames_out, gossip_bytes_out;
    uint64_t ticks_out;
    uint64_t netd_turns, bucket_turns;
};

struct sc_node {
    struct sc_call *calls;     /* of its clients */
    struct sc_traffic counted; /* what netd doesn't count itself */
};

/* An append, from its first sending to its answer. */
struct sc_call {
    struct call call; /* first */
    struct sc_call *prev, *next;
    struct machine *entry;
    struct buf events;
    bool probe;
    uint64_t since_ns;
};

struct sc_samples {
    uint64_t *values;
    size_t count, cap;
};

struct scale {
    struct world world; /* first */
    struct sc_options options;
    struct sc_node nodes[MACHINES_MAX];
    struct placement homes[BUCKET_COUNT_MAX]; /* as of scale_find_homes */
    /* Bounds that leaders wrote for a request, unlike those that a turn's end renews. */
    uint64_t asked_bounds;
    uint64_t bounds_before_input; /* in the replica whose turn it is */
    struct buf unpacked;          /* the frame being counted */
    uint32_t probes_open;
    bool loaded, counts_bounds;
    unsigned passed; /* checks */
    struct sc_samples latency, failover, delivery;
    uint64_t acked;
};

static inline struct scale *scale_of(const struct machine *machine)
{
    return (struct scale *)machine->world;
}

/* --- sc_world.c --- */
/* The nodes start within the first moments. */
void scale_init(struct scale *scale, const struct sc_options *options);
/* The totals of a node that has run without a break. */
struct sc_traffic scale_traffic(const struct scale *scale, uint32_t node);
/* Returns the replica that leads and has committed an entry of its term, or NULL. */
struct replica *scale_leader(struct scale *scale, uint32_t bucket);
/* Each bucket has such a leader, and all its replicas run and are ready. */
bool scale_is_settled(struct scale *scale);
/* Each node has stored the even membership list that a new cluster with at least
 * LISTED_COPIES_MIN replicas makes for itself. */
bool scale_is_listed(struct scale *scale);
/* Asks the product where the buckets belong, with that list or without one. */
void scale_find_homes(struct scale *scale);
/* Each bucket is settled, runs on just those nodes, and is led by the first one. */
bool scale_is_at_home(struct scale *scale);
/* The bounds in a leader's log, plus a constant. */
uint64_t replica_count_bounds(const struct replica *replica);

/* --- sc_reader.c --- */
/* The node must run until the reader ends. */
struct sc_reader *live_reader_begin(struct machine *machine);
void live_reader_end(struct sc_reader *reader);

/* --- sc_calls.c --- */
void calls_begin_load(struct scale *scale);
void calls_end_load(struct scale *scale);
/* One append to each of these buckets, whose time counts from now on. */
void calls_probe(struct scale *scale, const bool *buckets);
/* The node has stopped, and its clients' connections are gone with it. */
void calls_on_stop(struct machine *entry);
void samples_add(struct sc_samples *samples, uint64_t value);
/* part: of a thousand. */
uint64_t samples_at(struct sc_samples *samples, uint64_t part);
