/* A simulated cluster: one seed, one thread, virtual time. Nodes run the real core of one bucket,
 * each on a simulated disk and with a clock of its own. Clients run netd's real router and
 * subscriptions. Between them is a simulated network. Faults break all of it, and an oracle looks
 * at everything.
 *
 *   cl_world.c       a seed from its first to its last event: begin here
 *   cl_swarm.c       what a seed draws: cluster, faults; cl_workload.c: what its clients do
 *   cl_node.c        a node: starts, turns and ends of its process (tests/sim/node.h)
 *   cl_net.c         messages between replicas; cl_links.c: between clients and nodes
 *   cl_client*.h     clients; cl_client_internal.h lists their files
 *   cl_oracle*.h     the oracle; cl_oracle.h lists its files
 *   model.h          what the store should hold, by all that was sent and answered
 *   cl_faults.c      when something breaks; cl_damage.c, cl_lose.c, cl_copies.c: how disks do
 *   cl_harm.c        how much harm the replicas must stand at a time
 *   cl_gone.c        one of them is gone for good, at the worst moment
 *   cl_grow.c        other nodes are wanted: copies come and go
 *   cl_zones.c       placement wants them, by zones; in the end a zone is lost
 *   cl_neighbour*.c  a second bucket, for the order of all events and for transactions
 *   cl_planted.c     bugs that are planted to see whether the oracle finds them
 *   cl_main.c        the command line; cl_run.c: a process for each seed, and shrinking
 *
 * The world moves messages, starts, ends and breaks things. It calls clients (cl_client.h) when
 * something reaches them and the oracle (oracle.h) when something happened. Clients call
 * cluster_send; the oracle calls trace_fail. */
#pragma once

#include "tests/sim/cluster/cl_client.h"
#include "tests/sim/cluster/oracle.h"
#include "proto/shelf.h"
#include "tests/sim/node.h"

#define CL_NODES_MAX   7u
#define CL_CLIENTS_MAX 8u
/* Numbers of processes, microseconds of a clock that a lost disk may have been ahead of. */
#define CL_BOOT_FIRST  (UINT64_C(1) << 40)
#define CL_BOOT_BEHIND (UINT64_C(1) << 34)
/* The error of a wall clock that is behind, and plausible all the same. */
#define CL_CLOCK_BEHIND_NS (3 * SECOND)

/* Every fault belongs to a class; a seed draws which classes it has, and shrinking switches them
 * off one by one (--without name,name). Each class draws from a generator of its own, so that what
 * the others do stays as near to the same as it can. */
enum cl_fault {
    CL_DROP,      /* single messages between replicas are lost */
    CL_DELAY,     /* some take long */
    CL_DUPLICATE, /* some arrive twice */
    CL_REORDER,   /* some overtake others */
    CL_CUT,       /* pairs of nodes don't hear each other, in one direction or both */
    CL_RESET,     /* what is under way between two nodes is lost at once */
    CL_STALE,     /* messages from or to an earlier process of a node arrive */
    CL_NOTICE,    /* peers are told of a process's end (switched off: never) */
    CL_LINK,      /* clients' links break */
    CL_NETD,      /* a node's netd ends: nothing comes or leaves until its next one is there */
    CL_KILL,      /* process ends at a disk operation, a turn, a time */
    CL_POWER,     /* a node's power goes */
    CL_POWER_ALL, /* several nodes' or all nodes' at once */
    CL_PAUSE,     /* a process stands still */
    CL_STOP,      /* planned stops, with a transfer before */
    CL_TRANSFER,  /* leadership is asked to move */
    CL_READ_ERROR,
    CL_WRITE_ERROR, /* writes, syncs, everything that changes the disk */
    CL_FULL,
    CL_SLOW,
    CL_INDEX, /* index files are lost or damaged */
    CL_ROT,
    CL_WIPE,    /* a node comes back with an empty disk */
    CL_CLOCK,   /* skew and drift */
    CL_JUMP,    /* clocks jump forward */
    CL_NARROW,  /* links take entries slowly, always */
    CL_LOSE,    /* files of logs are gone, on several nodes at the same time */
    CL_FRONT,   /* both copies of the newest checkpoint are damaged, on several nodes too */
    CL_RESTORE, /* old copies of all disks take their places */
    CL_RETURN,  /* an old copy of one disk does, while the others live */
    CL_GONE,    /* a node ends at the worst moment, and isn't there until others lead */
    CL_GROW,    /* the wanted nodes change; with CL_GONE a node may never come back */
    CL_DELETE,  /* clients trim and erase, and replicas write their files anew */
    CL_ORDER,   /* events get positions, and clients read by them */
    CL_ZONES,   /* nodes get zones, which decide the wanted nodes; in the end one zone is lost */
    CL_TRANSACTIONS, /* clients make transactions over several keys, in both buckets */
    CL_TAGS,         /* events have tags, and clients query them and append under conditions */
    CL_FAULT_COUNT
};
extern const char *const cl_fault_names[CL_FAULT_COUNT];

struct cl_nodes {
    uint32_t count;
    uint32_t list[CL_NODES_MAX];
};

static inline bool cl_nodes_have(const struct cl_nodes *nodes, uint32_t node)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (nodes->list[i] == node)
            return true;
    }
    return false;
}

/* What a seed draws. Chances are in a million. */
struct cl_swarm {
    uint32_t nodes; /* N; the replicas are replicas[0..replica_count) of config */
    /* The replicas at first. With CL_GROW, config names all nodes: each may get a copy. */
    struct cl_nodes birth;
    uint64_t grow_mean_ns, gossip_ns_max, copy_bytes_per_s;
    bool gone_for_good;
    uint32_t clients;
    uint64_t ops;    /* client requests in the whole run (appends and reads); clients
                        send no more of their own accord once so many were sent */
    uint64_t storms; /* fault phases */
    uint64_t storm_ns_max, calm_ns_max;
    uint64_t turn_ns_max; /* until a process takes up what has arrived; 0: at once */
    bool faults[CL_FAULT_COUNT];
    /* Network. */
    uint64_t delay_ns_min, delay_ns_max, long_delay_ns_max;
    uint64_t drop, long_delay, duplicate, reorder; /* of a message, in a storm */
    uint64_t bytes_per_s;                          /* that a narrow link takes */
    uint64_t split; /* of a frame, to be taken apart into its messages */
    uint64_t cut_mean_ns, reset_mean_ns, link_loss_mean_ns;
    uint64_t hold; /* of a cut, to keep what is sent meanwhile until it heals */
    uint64_t notice, notice_ns_max;
    /* Processes. */
    uint64_t netd_mean_ns, netd_ns_max;
    uint64_t kill_mean_ns, crash_ops_mean, recovery_crash, restart_ns_max;
    uint64_t power_mean_ns, power_all_mean_ns, pause_mean_ns, pause_ns_max;
    uint64_t stop_mean_ns, transfer_mean_ns;
    uint64_t crashes_max; /* over all nodes */
    /* Disks. */
    struct node_faults disk, disk_slow;
    uint64_t full_mean_ns, rot_mean_ns, wipe_mean_ns, lose_mean_ns, front_mean_ns, copy_mean_ns,
        restore_mean_ns;
    /* Clocks. */
    uint64_t drift_ppm_max, jump_mean_ns, jump_ns_max;
    /* Positions. */
    bool wrong_clocks;         /* wall clocks are off by up to decades, and jump */
    bool late_in_lanes;        /* they show only times at the end of a lane */
    uint64_t old_ns_max;       /* until a netd begins to propose */
    uint64_t neighbour_chance; /* of a client's turn, to append to the second bucket */
    bool peaceful; /* nothing breaks, so nothing may stand still */
    bool failing_disks; /* reads fail so often that a repair may take a log for damaged */
    struct bucket_config config; /* .node and .boot are each node's own */
    struct cl_workload workload; /* what clients do: drawn by cl_workload_draw */
};

struct cl_options {
    uint64_t seed;
    bool trace;
    bool outside; /* judge only by what clients see: shows what the checks inside add */
    int plant;    /* enum planted */
    bool unplanted; /* the run that suits the bug, without the bug */
    bool with[CL_FAULT_COUNT], without[CL_FAULT_COUNT];
    uint64_t ops_max, crashes_max, storms_max; /* UINT64_MAX: as the swarm wants */
};

static inline int cl_planted_bug(const struct cl_options *options)
{
    return options->unplanted ? 0 : options->plant;
}

struct cl_totals {
    uint64_t virtual_ns, node_ns; /* node_ns: of running processes, summed */
    uint64_t hash, steps;
    uint64_t peer_messages, dropped, duplicated, overtaken, cuts, resets, pauses, jumps, rots,
        wipes, lost_files, fronts, restores, returns, gone, transfers, lost_links, notices, shown,
        lists, zones_lost;
    struct node_counters node;
    struct oracle_totals oracle;
};

enum cl_node_state { CL_DOWN, CL_RECOVERING, CL_UP };

/* What waits for a node's next turn. */
enum cl_input { INPUT_PEER, INPUT_LINK, INPUT_LOST_LINK, INPUT_NOTICE, INPUT_TRANSFER, INPUT_STOP };
struct cl_waiting {
    enum cl_input input;
    uint32_t from; /* a node, a link */
    uint32_t client;
    struct buf bytes;
};

/* A place where the world has changed or taken data behind the node's back. */
struct harm {
    char path[56];
    uint64_t offset;
    uint32_t len;      /* 0: the file is lost */
    uint8_t bytes[16]; /* as the world left the first of them */
    /* Entries that may be unreadable by it: none where after_idx is last_idx. */
    uint64_t after_idx, last_idx;
    bool votes; /* the replica may have to give up its votes */
};
#define HARMS_MAX 64u

struct cl_node {
    struct cluster *cluster;
    uint32_t index;
    enum cl_node_state state; /* CL_UP: it hears peers and clients */
    bool replica;             /* one of the bucket's replicas: others hold no process */
    struct node node;         /* disk, process; node.bucket is NULL where none runs */
    struct shelf shelf;       /* what its process shows the clients that live here */
    void *shelf_memory;
    uint64_t boots;           /* of processes */
    uint64_t boots_behind;    /* see cl_damage_wipe */
    uint64_t start_number;    /* of the planned start that counts */
    uint64_t started_ns;
    uint64_t netd_down_until_ns;
    uint64_t stop_deadline_ns; /* a planned stop: 0 = none */
    struct cl_waiting *waiting;
    uint32_t waiting_count, waiting_cap;
    bool turn_planned;
    uint64_t io_errors_at_start;
    struct cl_nodes wanted; /* as its netd has heard; none: it has no list */
    /* Harm to its disk that isn't undone yet. */
    bool wiped;           /* its log is lost, or it votes on another disk than before */
    uint64_t voter_idx;   /* its log's last idx when it was seen to be a voter again */
    uint64_t disk_id;     /* when it was last looked at */
    uint64_t old_disk_id; /* of an old copy: on this disk it isn't whole, whatever it says */
    struct harm harms[HARMS_MAX];
    uint32_t harm_count;
};

enum cl_phase { CL_STORM, CL_CALM, CL_END };

/* Of a replica's disk, as it was once. */
struct cl_copy {
    struct sim_disk *disk; /* NULL: none */
    uint64_t disk_id;
    bool had_log; /* as the supervisor's file beside it says */
};

/* A node that is gone for good (cl_gone.c). */
struct cl_gone {
    enum cl_gone_step {
        GONE_NONE,
        GONE_CUT_OFF, /* nobody hears the first leader */
        GONE_LEADS,   /* only the newcomer hears the second one */
        GONE_GONE,    /* which has ended */
    } step;
    uint32_t first, second, newcomer;
    enum cl_gone_harm {
        GONE_UNHARMED,
        GONE_HOLED,   /* the newcomer's log is to lose segments */
        GONE_DAMAGED, /* its end is to be damaged */
    } harm;
    uint64_t config_idx; /* of the entry that names the newcomer */
    uint64_t term; /* of the second leader */
    uint64_t since_ns, go_ns;
};

/* Where the copies belong (cl_grow.c). */
struct cl_grow {
    struct cl_nodes before; /* the last change */
    uint32_t changes;
    bool published; /* the nodes are being told of cluster->wanted */
    uint32_t lost;  /* node + 1 that never comes back; 0: none */
    uint32_t lost_zone; /* a bit for each node of a zone that never does */
};

/* What the netds of a store with positions have in common. */
struct cl_store_positions {
    uint64_t ahead_ns[CL_NODES_MAX]; /* of the wall clocks, modulo 2^64 */
    uint64_t acked;                  /* the highest position that any has acknowledged */
    uint64_t barrier;                /* the highest end of the store that any has told */
};

struct cl_neighbour;
struct cl_net;
struct cl_links;
struct cl_zones;

struct cluster {
    struct cl_options options;
    struct cl_swarm swarm;
    struct sched sched; /* sched.now_ns: the true time; nodes have their own clocks */
    struct trace trace;
    struct prng prng, fault_prng[CL_FAULT_COUNT];
    struct cl_node nodes[CL_NODES_MAX];
    struct cl_net *net;
    struct cl_links *links;
    struct cl_neighbour *neighbour;
    struct cl_store_positions positions;
    struct cl_client *clients[CL_CLIENTS_MAX];
    struct oracle *oracle;
    uint64_t ops;        /* sent so far; clients count */
    enum cl_phase phase; /* CL_END: no more faults; everything is to be answered */
    uint64_t storm;      /* number of the last one that began */
    uint64_t end_ns;     /* when CL_END began, or a consumer last got on since */
    uint64_t cut_number, crashes;
    uint64_t max_commit_idx; /* ever seen (cl_harm_review) */
    struct cl_copy copies[CL_NODES_MAX];
    uint32_t copy_count;
    bool crippled;  /* the only replica has lost events for good */
    bool returning; /* one takes its disk's place, or has: the calm lasts until all is well again */
    uint64_t returned_ns;
    struct cl_gone gone; /* the calm lasts until its last step */
    struct cl_nodes wanted; /* hold the bucket in the end, unless this changes again */
    struct cl_grow grow;
    struct cl_zones *zones; /* NULL without CL_ZONES */
    bool over;
    uint64_t jumped_ns; /* by the monotonic clocks of all nodes, in sum */
    struct cl_totals totals;
};

/* Runs a seed to its end. False: a violation, described in `failure`. */
bool cluster_run(const struct cl_options *options, struct cl_totals *ret_totals,
                 char failure[static 600]);
void cl_swarm_draw(struct cl_swarm *swarm, const struct cl_options *options);
void cl_swarm_print(const struct cl_swarm *swarm, struct buf *out);

/* --- for clients ------------------------------------------------------------------------------ */

/* Messages (one or more, back to back) from a client to a node's bucket. They arrive after a
 * while, in order, as long as the link lasts; false: there is no link at the moment, nothing was
 * sent. */
bool cluster_send(struct cluster *cluster, uint32_t client, uint32_t node, struct span frame);
/* The client lets go of its link; what is under way is lost (cl_client_on_link_lost isn't called).
 * It comes up again after a while (cl_client_on_link_up). */
void cluster_drop_link(struct cluster *cluster, uint32_t client, uint32_t node);

/* The bucket of a node while its process runs, else NULL. */
static inline struct bucket *cluster_bucket(struct cluster *cluster, uint32_t node)
{
    return cluster->nodes[node].node.bucket;
}
