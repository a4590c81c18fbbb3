/* What a large cluster costs: all replicas of all buckets of up to a hundred nodes, each the real
 * core on a simulated disk (tests/sim/node.h), in one virtual time, without faults but for nodes
 * that are killed. Buckets are placed by common/placement.h, as in the product.
 *
 * A node's netd has the real router (netd/routing). The rest of it is a model of what
 * netd/peers/peers.c and netd/cluster/relay.c do with messages of buckets: items for a node gather
 * through a turn and leave as one frame, routine ticks wait for company, gossip goes each heartbeat
 * and where something changed. What decides sizes and kinds is the product's own (bucketd/relay.c,
 * netd/peers/items.c, proto/messages.c). Sessions are there or not: hellos aren't played. */
#pragma once

#include "bucketd/relay.h"
#include "common/config.h"
#include "netd/peers/items.h"
#include "netd/routing/router.h"
#include "tests/sim/node.h"

#define SC_NODES_MAX 128u

struct sc_options {
    uint64_t seed, seconds, rate, kills, tick_ms, election_ms, payload;
    uint32_t nodes, buckets, partitions, factor;
};

/* Of a node, since the last reset. */
struct sc_traffic {
    uint64_t items_in, items_out, frames_in, frames_out, bytes_in, bytes_out;
    uint64_t gossip_frames_out, gossip_bytes_out;
    uint64_t ticks_out;
    uint64_t netd_turns, bucket_turns;
    uint64_t dropped; /* items for nodes without a session */
};

/* What waits for a process's next turn. */
struct sc_input {
    enum relay_kind kind;
    uint32_t from; /* the replica's slot, or the link of the netd that asks */
    struct buf bytes;
};

struct sc_replica {
    struct scale *scale;
    uint32_t bucket, slot, node;
    struct node process; /* knows the group's replicas by their slots */
    struct relay relay;
    struct buf to_netd;
    struct sc_input *inputs;
    uint32_t input_count, input_cap, patient_count; /* the first ones that wait for company */
    bool turn_planned;
    struct replica_state told; /* as the netd knows it */
    uint64_t asked_bounds;     /* written for a request, unlike those that a turn's end renews */
};

struct sc_bucket {
    uint32_t nodes[REPLICAS_MAX];
    uint32_t count;
    struct sc_replica replicas[REPLICAS_MAX];
};

/* A node's netd's view of another one. */
struct sc_peer {
    struct peer_outbox outbox;
    struct peer_inbox inbox;
    size_t patient_bytes;
    uint64_t gossip_ns;
    bool gossip_due, shares; /* shares: a bucket, with this node */
};

struct sc_node {
    struct scale *scale;
    uint32_t index;
    bool alive;
    uint64_t boot, clock_ns, started_ns;
    struct sc_peer *peers;
    struct config config;
    struct log log;
    struct router *router; /* NULL: it isn't alive */
    struct buf local;      /* for one of the own buckets */
    struct sc_call *calls; /* of its clients */
    struct sc_reader *reader; /* NULL: none */
    bool turn_planned, patient;
    struct sc_replica **replicas;
    uint32_t replica_count;
    struct sc_traffic traffic;
};

/* An append, from its first sending to its answer. */
struct sc_call {
    struct call call; /* first */
    struct sc_call *prev, *next;
    struct sc_node *entry;
    struct buf events;
    bool probe;
    uint64_t since_ns;
};

struct sc_samples {
    uint64_t *values;
    size_t count, cap;
};

struct scale {
    struct sc_options options;
    struct sched sched;
    struct trace trace;
    struct prng prng;
    struct sc_node *nodes;
    struct sc_bucket *buckets;
    uint32_t probes_open;
    bool loaded;
    unsigned passed; /* checks */
    struct sc_samples latency, failover, delivery;
    uint64_t acked;
};

/* --- sc_world.c --- */
void scale_init(struct scale *scale, const struct sc_options *options);
void scale_release(struct scale *scale);
/* Stops before where scale->trace.failed. */
void scale_run_until(struct scale *scale, uint64_t time_ns);
void scale_start_node(struct scale *scale, uint32_t node);
void scale_kill_node(struct scale *scale, uint32_t node);
/* Leads, and has committed an entry of its term; NULL: nobody does. */
struct sc_replica *scale_leader(struct scale *scale, uint32_t bucket);
/* Buckets that their first choice leads, settled, with all replicas that run ready. */
uint32_t scale_at_home(struct scale *scale);
uint32_t scale_settled(struct scale *scale);
/* In a leader's log. */
uint64_t replica_count_bounds(const struct sc_replica *replica);
/* The process's next turn takes what waits. */
void replica_plan_turn(struct sc_replica *replica);
void replica_take(struct sc_replica *replica, enum relay_kind kind, uint32_t from,
                  struct span bytes);

/* --- sc_netd.c --- */
void netd_init(struct sc_node *node);
void netd_release(struct sc_node *node);
/* Its processes begin or end. */
void netd_start(struct sc_node *node);
void netd_end(struct sc_node *node);
void netd_submit(struct sc_node *node, uint32_t partition, struct call *call);
void netd_plan_turn(struct sc_node *node);
/* As a loop's time: never 0. */
static inline uint64_t netd_now_ms(const struct sc_node *node)
{
    return node->scale->sched.now_ns / MS + 1;
}
/* All wall clocks are right. */
static inline uint64_t netd_wall_ns(const struct sc_node *node)
{
    return UINT64_C(1795000000000) * MS + node->scale->sched.now_ns;
}
/* Each netd, of each start of a node, is another link to the buckets. */
static inline uint32_t netd_link(const struct sc_node *node)
{
    return (uint32_t)node->boot * SC_NODES_MAX + node->index;
}
/* A bucket's process on that node answers. */
void netd_on_reply(struct sc_node *node, uint32_t from, uint32_t bucket, struct span bytes);
/* From one of the own processes, or the router. */
void netd_send(struct sc_node *from, uint32_t to, enum relay_kind kind, uint32_t bucket,
               struct span bytes);
void netd_pass_to_local(struct sc_node *node, struct sc_replica *replica, enum relay_kind kind,
                        uint32_t from, struct span bytes);
void netd_note_state(struct sc_node *node, struct sc_replica *replica);
struct sc_replica *scale_replica(struct scale *scale, uint32_t bucket, uint32_t node);

/* --- sc_reader.c --- */
/* Its node must not be killed in between. */
void live_reader_begin(struct sc_node *node);
void live_reader_end(struct sc_node *node);
/* Before the router's flush; with its tick. */
void live_reader_turn(struct sc_reader *reader);
void live_reader_tick(struct sc_reader *reader);
/* For struct router_callbacks. */
void live_reader_on_tail(void *ctx, uint32_t bucket, const struct msg_order_tail *tail);
void live_reader_on_bucket_up(void *ctx, uint32_t bucket);
void live_reader_on_bucket_lost(void *ctx, uint32_t bucket);

/* --- sc_calls.c --- */
void calls_begin_load(struct scale *scale);
void calls_end_load(struct scale *scale);
/* One append to each of these buckets, whose time counts from now on. */
void calls_probe(struct scale *scale, const bool *buckets);
/* Its clients' connections are gone with it. */
void calls_on_netd_end(struct sc_node *entry);
void samples_add(struct sc_samples *samples, uint64_t value);
/* part: of a thousand. */
uint64_t samples_at(struct sc_samples *samples, uint64_t part);
