/* Simulates whole nodes in one thread, with virtual time. Each runs netd's real core, and a real
 * bucket core for each of its replicas. Clients speak RESP, and check the replies that they get. A
 * *turn* is one event-loop iteration of a process.
 *
 *   world.c    a seed from its first to its last event: begin here
 *   faults.c   what breaks, and when
 *   lasting.c  lasting partial failures and overloads, and the oracle of progress
 *   splits.c   an operator who adds buckets, and faults that aim at that split
 *   starts.c   machines that return empty, and faults that aim at their starts
 *   machine.c  a node: its supervisor, and the turns of its netd
 *   staging.c  the supervisor's part in a split
 *   empty.c    the supervisor's part in the start of an empty node
 *   replica.c  a bucket's process, and netd's links to it
 *   wire.c     connections between nodes
 *   socket.c   connections of clients
 *   actor.c    a client: it sends commands and waits for replies, on a fiber
 *   roles.c    what clients do, and what they expect
 *   crowds.c   the clients of an overload
 *   commits.c, deadlines.c, queues.c, secrets.c  the clients of --workers, with their oracles
 *   oracle.c   all events that were sent and seen
 *   fences.c   the invariants of a split, in the logs
 *   main.c     the command line
 *
 * tests/sim/cluster looks into one bucket much more closely, and breaks its disks in many more
 * ways. tests/sim/large runs these machines in a world of another shape, with clients of its own.
 *
 * netd never frees its memory, so neither does this: each run has a process of its own. */
#pragma once

#include "bucketd/relay.h"
#include "bucketd/report.h"
#include "common/assert.h"
#include "netd/netd.h"
#include "proto/shelf.h"
#include "supervisor/node/split_rules.h"
#include "tests/sim/nodes/fences.h"
#include "tests/sim/nodes/oracle.h"
#include "tests/sim/node.h"

#define MACHINES_MAX NODE_PEERS_MAX
#define PARTITIONS   ORACLE_PARTITIONS
/* The most buckets at the start, and after splits. */
#define FIRST_BUCKETS_MAX 4U
#define BUCKETS_MAX       PARTITIONS
#define LARGE_EVENT_BYTES (8U << 20)
#define HEALTHY_DISK                                                                               \
    ((struct node_faults){.latency_ns_min = 5 * US,                                                \
                          .latency_ns_max = 100 * US,                                              \
                          .sync_ns_min = 100 * US,                                                 \
                          .sync_ns_max = 2 * MS,                                                   \
                          .threads = 4})

/* A seed draws some classes for its *storm*, a period of short faults, and now and then one for a
 * lasting fault. --with selects a class for both. */
enum fault_class {
    FAULT_KILL_BUCKET,
    FAULT_KILL_NETD,
    FAULT_POWER_CUT,
    FAULT_PARTITION, /* a node reaches no other one */
    /* Partial failures. Clients must make progress while one lasts. */
    FAULT_HUNG_DISK,
    FAULT_SLOW_DISK,
    FAULT_CUT_LINK,
    FAULT_HUNG_READS,
    FAULT_SMALL_MTU, /* a link loses large frames */
    /* Overloads, which are never part of a storm. */
    FAULT_SLOW_LINK,
    FAULT_HOT_KEY,
    FAULT_MANY_APPENDS,
    FAULT_COLD_LOADS,
    FAULT_BUSY_GROUP,
    FAULT_ALL_PAGES,
    FAULT_LARGE_EVENT,
    FAULT_CORRUPT, /* corrupts the sealed segments of one node; as rare as an overload */
    /* The store gets more buckets. The next three classes come only with that. */
    FAULT_SPLIT,
    FAULT_FULL_DISK,
    FAULT_LOST_DISK, /* an empty node with the initial settings replaces a node */
    FAULT_FLIPPED_BIT,
    FAULT_EMPTY_START, /* needs no split: machines return with empty directories */
    FAULT_CLASSES
};
extern const char *const fault_names[FAULT_CLASSES];

struct options {
    uint64_t seed;
    bool trace;
    bool has_workers; /* --workers: other clients run, and no overload is drawn */
    int plant;        /* enum planted */
    bool with[FAULT_CLASSES], without[FAULT_CLASSES];
};

struct totals {
    uint64_t hash, virtual_ns, commands, errors, events, transfers, kills, cuts, stalls;
    uint64_t switches, cancels, rounds, disks, erasures; /* counted in seeds with splits */
    uint64_t losses, open_cases;                         /* counted in seeds with empty starts */
};

/* One incarnation of a node's netd. */
struct process {
    struct netd netd; /* first */
    struct netd_env env;
    struct clients_io io;
    struct config config;
    struct machine *machine;
    struct links *links;
    struct peer_wire *wire; /* NULL: a single node */
    struct socket *sockets;
    struct buf to_supervisor;
    uint64_t turn_ns; /* when the next turn is scheduled; 0: none is */
    uint64_t turns;
    struct msg_peer_hello refused; /* the last one that netd has reported, without its texts */
    uint64_t heard_ns; /* when a frame first came from a node that wasn't emptied; 0: none has */
    bool has_ended;
};

struct replica {
    struct machine *machine;
    uint32_t bucket, bucket_count;
    /* is_placed: the replica belongs on this node. is_staged: it is a split's child, and serves no
     * clients yet. */
    bool is_placed, is_staged, had_log;
    struct node process;
    struct relay relay;
    struct report report;
    struct shelf shelf; /* the shared-memory read cache */
    uint32_t link;      /* the id of the link to netd; 0: none */
    struct buf from_netd, to_netd;
    bool plans_turn, plans_delivery; /* a turn, or a delivery of to_netd, is scheduled */
};

/* A supervisor's state of splits, which replace the buckets (parents) with more (children). */
struct staging {
    struct split_state state; /* the durable state, which stands for meta.json */
    struct buf packed;        /* the bytes of its plan */
    struct buf offered;       /* netd's last split_plan, until the next turn */
    struct buf told;          /* the last split_stored message to netd */
    struct buf failure;
    struct replica *previous; /* the parents, until they are removed */
    uint32_t previous_count;
    uint64_t removed_ns; /* when the running removal ends; 0: none is running */
    uint64_t stalled_until_ns;
};

/* A node, with the state that survives restarts of its processes. */
struct machine {
    struct world *world;
    uint32_t index;
    struct log log;
    uint64_t clock_ns, skew_ns; /* the offsets of its monotonic clock and of its time of day */
    uint64_t boots, age_ms, generation;
    uint64_t directory;          /* the number with which the node has joined; 0: it hasn't */
    uint32_t first_bucket_count; /* the count in its settings */
    bool is_empty;               /* it has no meta.json, and runs no bucket */
    struct roster roster;        /* the durable membership list */
    bool is_off, is_disk_full, has_lost_disk;
    bool is_killed; /* while it is off: only its processes are gone, and its kernel answers */
    struct process *process; /* NULL: no netd runs */
    /* Each bucket and each child has an item, also where it isn't placed. */
    struct replica *replicas, *staged;
    uint32_t bucket_count, staged_count;
    struct staging staging;
};

/* What a disk holds while it is out of its machine. The fields are those of struct machine. */
struct disk_content {
    uint64_t generation, directory;
    struct roster roster;
    struct staging staging;
    struct replica *replicas;
    uint32_t bucket_count;
    bool is_placed[BUCKETS_MAX];
};

/* One direction of the network between two nodes. */
struct path {
    bool is_cut, has_small_mtu;
    uint64_t bytes_per_s;
};

enum phase {
    PHASE_WORK,
    PHASE_DRAIN,  /* faults and appends end */
    PHASE_AUDITED /* all events are known, and readers must reach the last one */
};

/* A *crowd* is a set of clients that repeat one operation, to measure throughput. */
enum crowd_kind {
    CROWD_STEADY,      /* small appends to all buckets, on all nodes */
    CROWD_APPENDS,     /* large appends */
    CROWD_KEYS,        /* transactions on two keys, on all nodes */
    CROWD_FAR_LOADS,   /* reads of streams that the node has no replica of; counts bytes */
    CROWD_OLD_LOADS,   /* reads at random versions of a stream */
    CROWD_ALL,         /* reads of pages of `$all`; counts bytes */
    CROWD_GROUP,       /* jobs of one queue, on all nodes */
    CROWD_LARGE_EVENT, /* a client appends one large event, reads it at any node, and ends */
};

/* The operator's side of a seed's splits. */
struct splits {
    uint32_t wanted;  /* the target number of buckets */
    uint32_t cancels; /* how many more times the operator asks to cancel a plan */
    /* An *ambush* is a fault that is aimed at a step of the split. Its chance is in millionths. */
    uint64_t ambush_chance;
    uint64_t revision; /* the revision of the newest plan that any node has heard of */
    bool is_open;      /* the newest plan is neither switched nor cancelled */
    bool is_calm;      /* the operator waits until the faults have ended */
    bool may_ambush, has_broken_disk, has_lost_data;
};

enum loss {
    LOSS_OF_ONE,      /* any one node loses its disk */
    LOSS_OF_FOUNDERS, /* all founders lose theirs, after all replicas have moved to later members */
    LOSS_OF_MOUNTS,   /* most or all nodes start without their volumes, which come back later */
};

/* The settings and the state of a seed with empty starts. All zeros describe any other seed. */
struct starts {
    enum loss loss;
    uint32_t joiners; /* the number of nodes that join the store's founders */
    uint32_t emptied; /* a bit for each node */
    bool has_archive, is_archive_silent;
    /* Once the store runs, its settings may lose bucket.count, and get cluster.bootstrap: false. */
    bool omits_count, forbids_bootstrap;
    bool may_ambush;
    uint64_t births[BUCKETS_MAX]; /* each log's bootstrap id before the loss */
};

/* The settings and hooks of a simulator that uses these machines. Each function may be NULL. */
struct shape {
    uint32_t partition_count, factor; /* `factor` is the replication factor */
    bool ticks_wait; /* heartbeats to a bucket wait for other messages, as in the product */
    /* Overrides a node's configuration, after the common settings are made. */
    void (*configure)(const struct world *world, struct config *config);
    /* Called before and after a replica takes messages from netd, within one turn. */
    void (*on_input)(struct replica *replica, bool has_taken);
    void (*on_replica_turn)(struct replica *replica);
    /* Called for each frame that the machine sends to another node. */
    void (*on_frame)(struct machine *machine, struct span frame);
};

struct world {
    struct options options;
    struct shape shape;
    struct sched sched;
    struct trace trace;
    struct prng prng;
    struct fibers fibers;
    uint32_t node_count;
    uint32_t bucket_count; /* the initial count, until a seed's splits have ended */
    bool is_linearizable, faults[FAULT_CLASSES], lasting[FAULT_CLASSES];
    struct machine machines[MACHINES_MAX];
    struct path paths[MACHINES_MAX][MACHINES_MAX];
    struct oracle oracle;
    struct splits splits;
    struct starts starts;
    struct fences fences;
    struct buf jobs;      /* owned by queues.c */
    struct buf transfers; /* owned by commits.c */
    enum phase phase;
    /* *Probes* are clients that append and read in turn. They must make progress from this time on;
     * 0 turns that check off. */
    uint64_t judged_since_ns;
    uint64_t delivered_ns;                 /* when a consumer last got events */
    uint32_t queued_reads, queued_appends; /* a bit for each node whose probe may be starved */
    bool is_stormy, is_overloaded;
    bool is_catching_up; /* a replica still lacks appends of a crowd that has left */
    enum crowd_kind crowd_kind;
    uint64_t crowd_patience_ns, crowd_work, filled_ns;
    struct buf crowd;         /* struct actor *: those that work now */
    uint32_t actors, writers; /* the running clients, and the writers among them */
    struct totals totals;
};

/* Runs one seed. Returns false after a violation, which world->trace describes. */
bool world_run(struct world *world, const struct options *options);
/* Tells whether the run has failed, or has met the open case of starts.c. */
static inline bool world_has_ended(const struct world *world)
{
    return world->trace.failed || world->totals.open_cases > 0;
}

/* Advances virtual time by `ns`, and runs what is due unless the run has ended. */
void world_pass(struct world *world, uint64_t ns);
/* Fails the run if the consumer group has unhandled events, and its consumers get none in time.
 * Call this after a period without faults. It may let time pass. */
void world_expect_deliveries(struct world *world);
/* Draws the latency of a wake-up, or of a message within a machine. */
static inline uint64_t world_latency(struct world *world)
{
    return prng_range(&world->prng, 5 * US, 100 * US);
}

/* --- faults.c --- */
void faults_draw(struct world *world);
/* Lets time pass through all faults of the seed. Afterwards nothing is broken. */
void faults_run(struct world *world);
/* Repairs all links and disks. */
void faults_heal(struct world *world);
/* Injects one fault of a storm. Returns how long it should last. */
uint64_t faults_strike(struct world *world, enum fault_class fault, uint32_t node);
/* Injects FAULT_HUNG_DISK or FAULT_HUNG_READS for hang_ns, or FAULT_SLOW_DISK, which ignores it. */
void faults_break_disk(struct world *world, enum fault_class fault, uint32_t node,
                       uint64_t hang_ns);
/* Cuts the link to some other node, in one direction or both. */
void faults_cut_link(struct world *world, uint32_t node);
/* Lets the link lose large frames in this direction, and perhaps in the other. */
void faults_lower_mtu(struct world *world, uint32_t from, uint32_t to);

/* --- lasting.c --- */
void lasting_run(struct world *world, enum fault_class fault);

/* --- splits.c --- */
void splits_begin(struct world *world);
/* Tells whether the split is still running, and its steps should still meet faults. */
bool splits_want_faults(const struct world *world);
/* Lets time pass until the split ends, or fails the run. Call this after the faults. */
void splits_await_end(struct world *world);
/* Records a plan that netd offers to the machine's supervisor. Fails the run if the plan is
 * cancelled without a cause. */
void splits_on_plan(struct machine *machine, const struct msg_split_plan *plan);
/* Fails the run if netd refuses a split for lack of a leader before an election could end. */
void splits_on_reply(struct world *world, const struct msg_change_reply *reply);
/* May schedule a fault. Call this when the split makes progress on the machine. */
void splits_on_moment(struct machine *machine);
/* May schedule faults. Call this when the machine's replica of bucket 0 is the first to commit a
 * step. */
void splits_on_step(struct machine *machine);

/* --- starts.c --- */
/* Decides whether the seed has empty starts, and then shapes its cluster for them. */
void starts_draw(struct world *world);
/* Lets time pass through the loss, until the store is intact again. */
void starts_run(struct world *world);
/* May schedule a fault. Call this when an empty node has got its meta.json. */
void starts_on_birth(struct machine *machine);
void starts_on_frame(const struct machine *from, struct process *to);
/* Ends the run if the replica has begun a second log. */
void starts_judge_replica(const struct replica *replica);

/* Returns the number of nodes that the store begins with. They have the lowest indexes. */
static inline uint32_t starts_founders(const struct world *world)
{
    return world->node_count - world->starts.joiners;
}

static inline bool starts_is_emptied(const struct starts *starts, uint32_t node)
{
    return node < ORACLE_NODES_MAX && (starts->emptied >> node & 1) != 0;
}

/* --- empty.c --- */
void empty_init(struct machine *machine);
/* Decides how an empty node starts. Returns false if it runs no netd yet, because it must join. */
bool empty_start(struct machine *machine);
/* netd has refused this hello of a peer with data. */
void empty_on_refused(struct process *process, const struct msg_peer_hello *hello);

/* --- staging.c --- */
void staging_init(struct machine *machine);
void staging_on_plan(struct machine *machine, const struct msg_split_plan *plan);
/* Tells a newly started netd which plan is stored. */
void staging_on_netd(struct machine *machine);
void staging_on_power_cut(struct machine *machine);

/* --- machine.c --- */
void machine_init(struct world *world, uint32_t index);
void machine_configure(const struct machine *machine, struct config *ret_config);
struct child_args machine_next_args(struct machine *machine, uint32_t index);
/* Kills netd, and restarts it after down_ns. */
void machine_kill_netd(struct machine *machine, uint64_t down_ns);
/* Ends all processes by a power cut, and restarts them after down_ns. */
void machine_cut_power(struct machine *machine, uint64_t down_ns);
/* Ends all processes of the machine. They stay down until machine_start. */
void machine_stop(struct machine *machine, enum node_end end);
void machine_start(struct machine *machine);
/* Kills all processes, and starts them again soon, as a supervisor that executes itself does. */
void machine_restart(struct machine *machine);
/* Replaces the node with an empty one, which starts after down_ns. Returns the old disk. */
struct disk_content machine_replace(struct machine *machine, uint64_t down_ns);
/* Puts an old disk in the place of the present one. The node starts after down_ns. */
void machine_mount(struct machine *machine, const struct disk_content *disk, uint64_t down_ns);
/* Forgets all that the stopped node has stored. */
void machine_empty_disk(struct machine *machine);
/* Replaces the node's replicas by empty ones. */
void machine_make_buckets(struct machine *machine, uint32_t bucket_count);
void machine_set_disk_full(struct machine *machine, bool is_full);

/* Returns the number of *slots*, by which netd numbers the buckets and then a split's children. */
static inline uint32_t machine_slots(const struct machine *machine)
{
    return machine->bucket_count + machine->staged_count;
}

static inline struct replica *machine_replica(const struct machine *machine, uint32_t slot)
{
    return slot < machine->bucket_count ? &machine->replicas[slot]
                                        : &machine->staged[slot - machine->bucket_count];
}

static inline struct process *process_of(struct netd_env *env)
{
    return (struct process *)((char *)env - offsetof(struct process, env));
}

/* Schedules a turn, because something has happened in the process. */
void process_wake(struct process *process);

/* --- replica.c --- */
/* Returns a replica on an empty disk for each of bucket_count buckets. None is placed yet. */
struct replica *replicas_new(struct machine *machine, uint32_t bucket_count);
/* Puts an item of machine->replicas into service. It starts soon if it belongs on this node. */
void replica_enter_service(struct replica *replica);
/* Starts an item of machine->staged now, as a child of a split. */
void replica_stage(struct replica *replica);
/* Kills the replica's process, which isn't started again. */
void replica_retire(struct replica *replica);
void replica_start(struct replica *replica);
/* Places the replica on this node and starts it, as the bucket's leader has asked. */
void replica_hold(struct replica *replica);
/* Links the replica to a new netd, or drops the link to one that has ended. */
void replica_on_netd(struct replica *replica);
/* Shows the oracle and the fences what the replica's turn has done. */
void replica_judge_turn(struct replica *replica);

/* --- wire.c, socket.c --- */
/* Tells whether nothing passes between two nodes. */
bool wire_is_silent(const struct world *world, uint32_t a, uint32_t b);
void wire_on_end(struct peer_wire *wire);
void sockets_fill_io(struct clients_io *io);
void sockets_on_end(struct process *process);

/* --- roles.c --- */
void roles_begin(struct world *world);
/* Tells whether consumers have sent XACK for each event that any client has seen. */
bool roles_have_handled_all(struct world *world);
void roles_audit(struct world *world);

/* --- crowds.c --- */
/* Starts `count` more clients, which add what they complete to world->crowd_work. `node` applies
 * only to the kinds that run on one node. */
void crowd_grow(struct world *world, enum crowd_kind kind, uint32_t node, uint32_t count);
/* Dismisses the crowd's clients, which close their connections at once. */
void crowd_disperse(struct world *world);
/* Tells whether the node has no replica of the stream's bucket. */
bool crowd_is_far(const struct world *world, uint32_t node, uint32_t stream);
/* Starts a client that appends events, so that a crowd has enough to read after any storm. */
void crowd_fill(struct world *world, uint32_t node);
