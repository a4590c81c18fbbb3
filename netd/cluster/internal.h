/* The state that the files behind relay.h share. relay.c handles messages and the loop's turns. It
 * uses changes.c for the membership list, report.c for gossip and status, and moves.c for the
 * placement of replicas. */
#pragma once

#include "netd/cluster/ranks.h"
#include "netd/cluster/relay.h"
#include "netd/cluster/split.h"

/* The state of this node's own replica of a bucket. */
struct local_bucket {
    bool placed;             /* the node holds a replica */
    bool held;               /* the supervisor says that it does; with a list, that decides */
    bool linked;             /* the bucket's process is connected */
    bool known;              /* the process has reported its state, which is in `last` */
    bool voteless;           /* the replica has no vote, or is new and hasn't reported yet */
    enum bucket_state state; /* the process's state, as the supervisor reports it */
    struct msg_replica_state last;
    enum stall stall;      /* the stall that the last tick has found */
    uint32_t silent_ticks; /* ticks during which a due message hasn't come */
};

/* A reply from this bucket to that node was dropped, so later replies must be dropped too: the node
 * has to ask again. */
struct broken_link {
    uint32_t bucket, node;
    uint64_t boot;
};

struct cluster_stats {
    uint64_t relays_in, relays_out, relays_dropped, links_broken;
};

/* The other nodes that have a copy of a bucket, by their last gossip. */
struct holders {
    uint32_t count;
    struct holder {
        uint32_t node;
        bool alive, votes;
    } list[2 * REPLICAS_MAX];
};

/* While there is no list, only `ranks` is kept. */
struct moves {
    struct ranks ranks;
    struct placement *wanted; /* each bucket's target placement */
    struct holders *holders;  /* each bucket's present replicas */
    bool stale;               /* holders are older than the gossip */
    uint32_t fed;             /* the bucket whose learners are fed first, or VIEW_NONE */
    uint64_t ticked_ms, hold_at_ms;
};

/* How fast new copies grow. */
struct speed {
    uint64_t measured_ms;
    uint64_t bytes_left; /* the bytes left to copy at measured_ms */
    uint64_t bytes_per_s;
};

/* Whether the store was bootstrapped by programs that place evenly (changes.c). */
enum newness { NEWNESS_NO, NEWNESS_POSSIBLE, NEWNESS_CERTAIN };

struct cluster {
    struct cluster_config config;
    struct peers *peers;  /* NULL: a single node */
    struct roster roster; /* empty: the nodes are those of the birth */
    uint32_t self, bucket_count;
    struct buf self_name; /* host:port of network.peers, where there is one */
    struct local_bucket *locals;
    struct broken_link *broken;
    uint32_t broken_count, broken_cap;
    bool stopping;
    /* Scratch space for another node's requests: the replies, and those left over. */
    struct buf shown, unshown;

    uint64_t patience_ms;
    uint64_t due_ms; /* cluster_due_ms */

    bool gossip_changed, gossip_now; /* the gossip has changed; it must be sent at once */
    uint64_t faults; /* the faults last gossiped, from which the gossiped health follows */
    struct buf gossip, note;
    uint64_t wanted_cut; /* see cluster_take_wanted_cut */
    uint32_t stalled;    /* local buckets that are silent, or whose disk is stalled */
    uint64_t tick_at_ms, load_at_ms, load, commands, users, rules;
    uint64_t started_ms; /* loop time */

    struct buf zone_wait; /* why this node's zone isn't in the list yet; empty: it is */
    bool zone_wait_logged;
    enum newness newness;

    struct buf report_nodes, report_replicas, report_problems, report_moving, report_notes;
    struct cluster_stats stats;
    struct speed speed;
    struct moves moves;
    struct split split;
};

static inline bool cluster_is_listed(const struct cluster *cluster)
{
    return cluster->roster.count > 0;
}

/* The store is new, or may be, and its even list is still to come. A list would raise a lower
 * replication factor, so a store with one gets its list only with its first change. */
static inline bool cluster_awaits_even_list(const struct cluster *cluster)
{
    return cluster->newness != NEWNESS_NO && !cluster->roster.is_even &&
           (cluster_is_listed(cluster) ||
            cluster->config.config->replication.factor >= LISTED_COPIES_MIN);
}

/* GENERATION_NONE: this node has just joined, and hasn't learned it yet. */
static inline uint64_t cluster_generation(const struct cluster *cluster)
{
    return cluster->peers != NULL ? peers_generation(cluster->peers) : cluster->config.generation;
}

static inline struct clock_reading cluster_read_clocks(const struct cluster *cluster)
{
    return (struct clock_reading){.wall_ns = netd_env_wall_ns(cluster->config.env),
                                  .monotonic_ns = netd_env_ns(cluster->config.env)};
}

/* --- moves.c: only with a list --- */
/* The list is there for the first time, or has changed. */
void moves_on_roster(struct cluster *cluster);
/* Call it when this node gains or loses the bucket, or the bucket's process changes. */
void moves_on_local(struct cluster *cluster, uint32_t bucket);
/* A local leader has a learner to feed. */
void moves_on_learner(struct cluster *cluster);
/* Takes another node's gossip_silence records. */
void moves_on_silences(struct cluster *cluster, struct span records);
void moves_tick(struct cluster *cluster, uint64_t now_ms);

/* --- report.c --- */
/* Gives peers what this node tells the others. */
void report_gossip(struct cluster *cluster);
/* Returns a hash of deletion.rules that ignores the blanks between them, and is never 0. */
uint64_t report_hash_rules(const struct config *config);
/* Updates the speed at which new replicas grow. Call it once a second. */
void report_measure_speed(struct cluster *cluster, uint64_t now_ms);

/* --- changes.c --- */
/* Merges node_entry records into the list. */
void changes_take(struct cluster *cluster, struct span records);
/* Keeps this node's entry as node.zone and cluster.leader_zone have it. At each tick. */
void changes_tell_zone(struct cluster *cluster, uint64_t now_ms);
/* Finds out whether the store is new, and then makes its placement even. At each tick. */
void changes_place_new_store(struct cluster *cluster);
/* Begins the list, unless there is one. False: `why` says what prevents that. */
bool changes_begin_list(struct cluster *cluster, struct buf *why);
/* Answers the supervisor. */
void changes_on_request(struct cluster *cluster, const struct msg_change_req *request);
/* The next two are callbacks of peers_callbacks. */
void changes_on_join(void *ctx, const struct msg_join_req *request, const char *ip,
                     struct buf *answer);
void changes_on_moved(void *ctx, uint32_t node, const char *address);
