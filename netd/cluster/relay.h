/* This node's part in the cluster: what goes between its buckets' processes and other nodes, what
 * it tells them of itself and knows of them. It joins links.h (the local
 * processes), router.h (calls to all), peers.h (other nodes) and the supervisor's word. With a
 * single node there are no peers, and nothing goes anywhere. */
#pragma once

#include "netd/cluster/contact.h"
#include "netd/cluster/formats.h"
#include "netd/cluster/overloads.h"
#include "netd/cluster/view.h"
#include "netd/peers/peers.h"
#include "netd/routing/links.h"
#include "netd/routing/router.h"
#include "proto/faults.h"

struct cluster;

struct cluster_config {
    struct netd_env *env;
    struct config *config; /* `listed` and the secret are kept up to date in it */
    const struct log *log;
    struct links *links;
    struct router *router;
    const struct faults *faults;       /* of this node; the caller keeps them up to date */
    const struct overloads *overloads; /* these, too */
    struct formats *formats;           /* ready by the first session */
    struct uuid cluster_id;
    uint64_t generation; /* common/generation.h */
    uint64_t boot;       /* of this netd */
    uint64_t age_ms;     /* when this node started, ms since the epoch */
    bool has_data;       /* a log had begun here before */
    bool is_unborn;      /* the node is empty, and may not begin a store yet */
    uint64_t format;     /* of the data directory: common/data_format.h */
    uint64_t directory;  /* its number, if this node has joined; else 0 */
    struct span nodes;   /* node_entry records of its list; empty: it has none */
    void *ctx;
    /* Where messages for the supervisor are packed. */
    struct buf *(*supervisor_outbox)(void *ctx);
};

/* ERR_IO: it can't listen for other nodes; the log says why. */
enum err cluster_new(const struct cluster_config *config, struct cluster **ret_cluster);

/* --- From the local processes, staged ones included; from the router, for other nodes' processes
 * --- */
void cluster_on_local(struct cluster *cluster, uint32_t bucket, bool up);
void cluster_on_local_message(struct cluster *cluster, uint32_t bucket, const struct msg *msg);
bool cluster_send(struct cluster *cluster, uint32_t node, uint32_t bucket, struct span bytes);

/* --- From the supervisor --- */
void cluster_on_bucket_state(struct cluster *cluster, uint32_t bucket, enum bucket_state state,
                             bool held);
/* The data directory has this format now. */
void cluster_on_format(struct cluster *cluster, uint64_t format);
/* nodes, cluster_open, change_req or split_stored. After cluster_open a single node has peers. */
void cluster_on_growth(struct cluster *cluster, const struct msg *msg);
/* For the other nodes, and for reports: see the message node_note. */
void cluster_set_note(struct cluster *cluster, const struct msg_node_note *note);
/* The highest cut that stopping nodes have asked for since the last call; 0: none. */
uint64_t cluster_take_wanted_cut(struct cluster *cluster);
/* The process with this boot has ended: the other replicas hear of it at once. */
void cluster_on_bucket_ended(struct cluster *cluster, uint32_t bucket, uint64_t boot);

/* commands: handled since the start. users: a hash of their file. Called every 100 ms or more
 * often. */
void cluster_tick(struct cluster *cluster, uint64_t commands, uint64_t users);
/* Loop time at which routine ticks that wait must leave; 0: none waits. */
uint64_t cluster_due_ms(const struct cluster *cluster);
/* They leave with the next flush. */
void cluster_hurry(struct cluster *cluster);
/* The end of a turn. */
void cluster_flush(struct cluster *cluster);
/* This node is about to leave: the others are told. */
void cluster_stop(struct cluster *cluster);
/* Nothing waits to leave. */
bool cluster_flushed(const struct cluster *cluster);

/* The connections to other nodes; NULL: a single node. */
struct peers *cluster_peers(const struct cluster *cluster);
/* view: to be released by the caller; texts in it are valid until the next turn. */
void cluster_get_view(struct cluster *cluster, struct cluster_view *ret_view);
/* The same for the supervisor. Valid until the next call. */
void cluster_get_report(struct cluster *cluster, struct msg_report_reply *ret_report);
/* Adds FAULT_FENCED while a split is stuck. */
void cluster_find_faults(const struct cluster *cluster, struct faults *faults);
/* Cheap while a majority of the nodes is alive. */
struct census cluster_census(struct cluster *cluster);
void cluster_print_stats(struct cluster *cluster, struct buf *out);
