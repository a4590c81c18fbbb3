/* What the parts of the simulated world share. */
#pragma once

#include "common/assert.h"
#include "tests/sim/cluster/cluster.h"

static inline bool cl_has(const struct cluster *cluster, enum cl_fault fault)
{
    return cluster->swarm.faults[fault];
}

static inline struct prng *cl_prng(struct cluster *cluster, enum cl_fault fault)
{
    return &cluster->fault_prng[fault];
}

/* --- cl_world.c --- */
bool cl_is_quiet(const struct cluster *cluster); /* faults have ended */
/* The replica that leads in the highest term; UINT32_MAX: none. */
uint32_t cl_leader(struct cluster *cluster);

/* All processes have ended, and everything else is gone too: it begins anew with the disks as they
 * are. */
void cl_begin_anew(struct cluster *cluster);

/* --- cl_swarm_cross.c --- */
/* When the classes are drawn; when all else is. */
void cl_swarm_prepare_transactions(struct cl_swarm *swarm, const struct cl_options *options,
                                   struct prng *prng);
void cl_swarm_draw_transactions(struct cl_swarm *swarm, int plant, struct prng *prng);

/* --- cl_swarm_tags.c: the same for tags --- */
void cl_swarm_prepare_tags(struct cl_swarm *swarm, int plant);
void cl_swarm_draw_tags(struct cl_swarm *swarm, int plant, struct prng *prng);

/* --- cl_node.c --- */
void cl_node_init(struct cluster *cluster, uint32_t index);
void cl_node_release(struct cl_node *node);
/* Starts it then, unless another start is planned later on. */
void cl_node_start_after(struct cl_node *node, uint64_t delay_ns);
/* Its process ends now; what follows (losses, restart) follows. */
void cl_node_end_now(struct cl_node *node, enum node_end end);
/* It has ended, and no start of it is planned any more. */
void cl_node_stay_down(struct cl_node *node);
/* Planned: hand leadership over, stop. */
void cl_node_stop(struct cl_node *node);
/* Input for its next turn; the bytes are taken. */
void cl_node_take(struct cl_node *node, enum cl_input input, uint32_t from, uint32_t client,
                  struct buf *bytes);

/* --- cl_net.c --- */
struct cl_net *cl_net_new(struct cluster *cluster);
void cl_net_free(struct cl_net *net);
void cl_net_send(struct cluster *cluster, uint32_t from, uint32_t to, struct span frame);
/* A netd runs there. */
static inline bool cl_has_netd(const struct cluster *cluster, uint32_t node)
{
    return cluster->sched.now_ns >= cluster->nodes[node].netd_down_until_ns;
}
bool cl_net_is_cut(const struct cluster *cluster, uint32_t from, uint32_t to);
/* cut[from][to] from now on; hold: what is sent meanwhile arrives when it heals. */
void cl_net_cut(struct cluster *cluster, bool cut[CL_NODES_MAX][CL_NODES_MAX], bool hold);
void cl_net_heal(struct cluster *cluster);
/* A message that was sent by that time may still arrive. */
bool cl_net_carries_from(const struct cluster *cluster, uint64_t ns);
/* What is under way between two nodes is lost. */
void cl_net_reset(struct cluster *cluster, uint32_t a, uint32_t b);
/* A process of this node has ended: its peers may hear of it. */
void cl_net_notice(struct cluster *cluster, uint32_t node, uint64_t boot);

/* --- cl_links.c --- */
struct cl_links *cl_links_new(struct cluster *cluster);
void cl_links_free(struct cl_links *links);
void cl_links_on_node_up(struct cluster *cluster, uint32_t node);
/* The client's netd is new: it doesn't wait with its first tries. */
void cl_links_dial(struct cluster *cluster, uint32_t client);
/* abrupt: the clients don't hear of it at once. */
void cl_links_on_node_down(struct cluster *cluster, uint32_t node, bool abrupt);
/* Messages leave a node's bucket on this link. */
void cl_links_on_reply(struct cluster *cluster, uint32_t node, uint32_t link, struct span frame);
void cl_links_break(struct cluster *cluster, uint32_t client, uint32_t node);
void cl_links_on_cut(struct cluster *cluster);
void cl_links_on_heal(struct cluster *cluster);

/* --- cl_neighbour.c --- */
struct cl_neighbour *cl_neighbour_new(struct cluster *cluster);
void cl_neighbour_free(struct cl_neighbour *neighbour);
/* The client's netd has started. The neighbour is a local bucket of each. */
void cl_neighbour_link(struct cl_neighbour *neighbour, uint32_t client);
void cl_neighbour_send(struct cl_neighbour *neighbour, uint32_t client, struct span frame);
/* It has holds, or requests that wait. */
bool cl_neighbour_holds_keys(const struct cl_neighbour *neighbour);
uint64_t cl_neighbour_length(const struct cl_neighbour *neighbour, uint32_t key);
static inline uint32_t cl_neighbour_bucket(const struct cluster *cluster)
{
    return 1 - cluster->swarm.config.bucket;
}

/* --- cl_faults.c --- */
void cl_faults_begin_storm(struct cluster *cluster);
void cl_faults_end_storm(struct cluster *cluster);
/* Before a start: when and how this process is to end, if the seed wants that. */
void cl_faults_plan_recovery(struct cl_node *node);

/* --- cl_harm.c --- */
/* Sets the entries and votes that harm to a file of the log (harm->path) may cost. newest: the file
 * is the log's last one. */
void cl_harm_set_extent(struct cl_node *node, struct harm *harm, bool newest);
/* Whether the replicas can stand this too. Review comes first. */
bool cl_harm_is_allowed(struct cl_node *node, const struct harm *harm);
void cl_harm_add(struct cl_node *node, const struct harm *harm);
/* Looks at what has been made whole again. */
void cl_harm_review(struct cluster *cluster);

/* --- cl_damage.c --- */
#define CL_FILES_MAX 1500u
struct cl_files {
    const char *end; /* of their names */
    uint32_t count;
    char paths[CL_FILES_MAX][56]; /* ascending */
    uint64_t sizes[CL_FILES_MAX];
};
void cl_files_find(struct cl_node *node, const char *end, struct cl_files *ret_files);
/* The log's data files; not those at its end that nothing durable has come to yet. */
void cl_files_find_log(struct cl_node *node, struct cl_files *ret_files);
/* Its process doesn't run: what may befall the disk meanwhile. */
void cl_damage_at_rest(struct cl_node *node);
/* Rot in sealed segments of a running node. */
void cl_damage_sealed(struct cl_node *node);
/* Its process doesn't run: records before the last batch of its log are damaged. */
void cl_damage_near_end(struct cl_node *node);
bool cl_damage_may_wipe(struct cl_node *node);
void cl_damage_wipe(struct cl_node *node);

/* --- cl_lose.c --- */
/* Its process doesn't run: one of its segments is lost, or all of them. */
void cl_lose_files(struct cl_node *node);
/* ... both copies of its newest checkpoint are damaged. */
void cl_lose_front(struct cl_node *node);
/* Where the last durable batch of a data file begins that ends by `end`; 0: there is none. */
uint64_t cl_last_batch(const struct cl_node *node, const char *path, uint64_t end);
/* ... two neighbouring segments before the newest are lost, if there are so many: nothing can mend
 * that, but the replica knows its votes and its log's end. */
void cl_lose_middle(struct cl_node *node);

/* --- cl_gone.c --- */
/* A turn of the node is over, and nothing of it has left yet. */
void cl_gone_look(struct cl_node *node);

/* --- cl_grow.c --- */
void cl_grow_begin(struct cluster *cluster);
/* Other nodes are wanted from now on. */
void cl_grow_strike(struct cluster *cluster, struct prng *prng);
/* Faults end: cluster->wanted doesn't change any more. */
void cl_grow_end(struct cluster *cluster);
/* Its process is about to start; it can be told where the copies belong; its copy is gone; its
 * disk is. */
void cl_grow_on_start(struct cl_node *node);
void cl_grow_on_up(struct cl_node *node);
void cl_grow_on_release(struct cl_node *node);
void cl_grow_on_wipe(struct cl_node *node);
/* A turn of the node is over, and nothing of it has left yet. */
void cl_grow_look(struct cl_node *node);
/* The node will hear which nodes are wanted. */
void cl_grow_hear_later(struct cl_node *node);
/* It never comes back. */
bool cl_grow_is_lost(const struct cluster *cluster, uint32_t node);
void cl_grow_end_for_good(struct cl_node *node);
/* The group survives harm to one of its disks. */
bool cl_grow_stands_harm(const struct cluster *cluster);
/* The wanted nodes hold a copy, and no other one has a file of it. */
bool cl_grow_is_done(struct cluster *cluster, struct buf *why);

/* --- cl_zones.c --- */
struct cl_zones *cl_zones_new(struct cluster *cluster);
void cl_zones_free(struct cl_zones *zones);
/* Some nodes are started with their zone. */
void cl_zones_strike(struct cluster *cluster, struct prng *prng);
/* As this node's netd has placed the bucket; none: it has no list. */
struct cl_nodes cl_zones_wanted(const struct cl_node *node);
/* After the last storm, again and again. True: a zone is lost, and no longer wanted. */
bool cl_zones_finish(struct cluster *cluster);

/* --- cl_copies.c --- */
void cl_copies_take(struct cl_node *node, struct prng *prng);
/* False: there isn't one of each disk. Otherwise cl_begin_anew comes next. */
bool cl_copies_restore(struct cluster *cluster);
void cl_copies_forget(struct cluster *cluster);
/* A calm begins: perhaps one of the copies is put back in it. It lasts while cluster->returning. */
void cl_copies_begin_calm(struct cluster *cluster);

/* --- cl_planted.c --- */
/* What a netd sends, what a bucket answers: where the seed has such a bug, the frame is another one
 * afterwards, in `room`. */
void plant_in_requests(const struct bucket_config *config, struct span *frame, struct buf *room);
void plant_in_answers(const struct bucket_config *config, struct span *frame, struct buf *room);
