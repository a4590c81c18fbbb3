/* The other nodes: one listener for all of them, one connection to each, sessions, items, gossip.
 *
 * Two nodes first prove to each other, by TLS with a key made from cluster.secret, and by nonces of
 * both sides, that they belong to one cluster and live now (netd/peers/session.h). That opens a
 * session: from then on the node is alive, and items sent to it arrive whole and once, in the order
 * sent where they share a queue (netd/peers/items.h), or the session ends at both sides. It ends
 * when a connection between the two is lost, when a frame is missing, when the node comes back with
 * another boot, and when it is unheard for heartbeat.timeout_ms. What was on its way then may or
 * may not have arrived: whoever waits for answers asks again. If only the link between the two has
 * failed, their next session goes through a third node (netd/peers/detour.h).
 *
 * All items given to peers_send in one turn leave as one frame for each node (several where they
 * are many). Ticks (RELAY_TICK) wait for others to go with, or for peers_hurry: with many buckets
 * one frame then carries what all of them have to say. What waits is bounded, in each queue and in
 * all (limits.h): further items are refused. Nothing is ever sent to a node without a session.
 *
 * One loop, one thread. Callbacks come from the loop or from peers_tick, never from peers_send,
 * peers_flush, peers_set_gossip or peers_close. */
#pragma once

#include "common/roster.h"
#include "netd/env/env.h"
#include "netd/peers/endpoints.h"
#include "proto/messages.h"

struct peers;

struct peers_callbacks {
    void *ctx;
    /* Messages packed back to back, from `boot` of that node (its session's). Valid during
     * the call. */
    void (*on_item)(void *ctx, uint32_t node, uint64_t boot, uint32_t bucket, enum relay_kind kind,
                    struct span bytes);
    /* A part of a RELAY_REPLY has come, and more follow. May be NULL. */
    void (*on_reply_part)(void *ctx, uint32_t node, uint32_t bucket);
    /* A session began (alive) or ended; they alternate for each node. `boot` is the session's. */
    void (*on_node)(void *ctx, uint32_t node, uint64_t boot, bool alive);
    /* For a while nobody has listened where a node was whose session has ended: none of its
     * processes will be heard soon. Once after each session at most. May be NULL. */
    void (*on_gone)(void *ctx, uint32_t node);
    /* News in peers_get_node(node), and the gossip that brought it. May be NULL. */
    void (*on_gossip)(void *ctx, uint32_t node, const struct msg_gossip *gossip);
    /* These three may be NULL where the cluster never changes. Another node's `nodes` or `hold`. */
    void (*on_growth)(void *ctx, const struct msg *msg);
    /* A live node of this cluster has other settings, or another generation. May be NULL. */
    void (*on_refused)(void *ctx, const struct msg_peer_hello *hello);
    /* A node at this IP wants to join: packs the join_reply. */
    void (*on_join)(void *ctx, const struct msg_join_req *request, const char *ip,
                    struct buf *answer);
    /* The list has no address of this node, or one at which it isn't any more. */
    void (*on_moved)(void *ctx, uint32_t node, const char *address);
};

struct peers_config {
    /* network.peers, network.mdns, network.cluster_address, cluster.secret, heartbeat, node:
     * borrowed. */
    const struct config *config;
    const struct log *log;
    uint64_t generation;    /* GENERATION_NONE: it takes that of its cluster */
    struct uuid log_id;     /* as in peer_hello */
    struct uuid cluster_id; /* the same on all nodes: uuid_of_cluster(cluster.name) */
    uint64_t boot;          /* of this netd: grows with each start */
    uint64_t age_ms;        /* when this node started, ms since the epoch: smaller is older */
    bool has_data;          /* as peers_has_data */
    uint64_t format;        /* of the data directory: common/data_format.h */
    uint64_t directory;     /* its number, if this node has joined; else 0 */
    /* The list of nodes, borrowed. NULL or empty: they are those of the configuration. */
    const struct roster *roster;
};

struct peer_stats {
    uint64_t sessions;                                   /* begun since the start */
    uint64_t frames_in, frames_out, bytes_in, bytes_out; /* as they travel */
    uint64_t items_in, items_out, items_dropped;         /* dropped: refused by peers_send, or left
                                                            unsent when the session ended */
    uint64_t refused;                                    /* frames from it that weren't believed */
};

/* One other node as it is known here. Views are valid until the next turn. */
struct peer_info {
    struct span name;    /* host:port of network.peers; empty: it is found by multicast DNS alone */
    struct span address; /* ip:port of the connection to it; empty: none */
    struct span found;   /* how that was found: "peers" or "mdns"; empty: no connection */
    struct span version; /* of its program; empty before the first session */
    struct span refusal; /* why there can't be a session, and what to do; empty: none is known */
    bool refuses_us;     /* then it is this node that must change */
    bool is_too_old;     /* or it is that one's release */
    bool alive;
    uint64_t boot;       /* 0: never heard */
    uint64_t age_ms;     /* when it started; 0: never heard */
    uint64_t changed_ms; /* loop time at which alive became what it is */
    uint64_t heard_ms;   /* loop time of the last frame believed; 0: never heard */
    uint64_t rtt_us;     /* 0: not measured yet */
    uint64_t queued_bytes;
    uint64_t knows, format;     /* common/data_format.h: its program's newest, its directory's */
    uint64_t users, rules;      /* as in gossip */
    struct span note, activity; /* the same */
    uint64_t faults, overloads; /* as in gossip */
    uint64_t list;              /* as in gossip */
    bool removed;               /* as the list of nodes says */
    bool has_told;              /* its last gossip is of this session */
    uint64_t directory;         /* of its last session */
    struct peer_stats stats;
    /* Its last gossip; kept when it dies. */
    uint64_t health, load;
    const struct endpoints *endpoints;
    const char *last_ip; /* at which this node reached it then; empty: never */
    const struct rec_gossip_bucket *buckets;
    unsigned bucket_count;
};

struct peers_totals {
    uint64_t alive;       /* nodes with a session, this one not counted */
    uint64_t refused[18]; /* frames by reason: enum peer_refusal (netd/peers/frame.h) */
    uint64_t strangers;   /* connections closed because they weren't a node's */
    uint64_t connections; /* accepted ones that are open */
    struct peer_stats stats;
};

/* Listens on network.cluster_address and begins to dial. ERR_IO: it can't listen; the log says why.
 */
enum err peers_new(struct netd_env *env, const struct peers_config *config,
                   const struct peers_callbacks *callbacks, struct peers **ret_peers);
/* No callback follows. Sockets and memory go as the loop runs on; at the end of a process that
 * isn't worth waiting for. */
void peers_close(struct peers *peers);

/* Gathers an item (packed messages, LINK_MESSAGE_BYTES_MAX at most) for a bucket's affairs at
 * `node`. `boot`: only for that incarnation of the node; 0: whichever is there. False: dropped,
 * because there is no session, another boot, or too much waits. `node` must not be this one. */
bool peers_send(struct peers *peers, uint32_t node, uint32_t bucket, enum relay_kind kind,
                uint64_t boot, struct span bytes);
/* The end of a turn: what was gathered leaves, as far as the connections take it now; the rest
 * follows by itself. */
void peers_flush(struct peers *peers);
/* This node is about to leave: it is no longer announced. */
void peers_leave(struct peers *peers);
/* Items that were held back, so that they leave together with others, leave with the next flush. */
void peers_hurry(struct peers *peers);
/* Every 100 ms or so: heartbeats, timeouts, names, connections. */
void peers_tick(struct peers *peers);

/* What this node tells the others; `buckets`: gossip_bucket records, packed. now: with the next
 * flush, instead of with the next heartbeat. */
void peers_set_gossip(struct peers *peers, enum node_health health, uint64_t load,
                      struct span buckets, bool now);
/* gossip_silence records, packed: told with the next gossip. */
void peers_set_silences(struct peers *peers, struct span silences);
void peers_set_note(struct peers *peers, struct span note);
void peers_set_activity(struct peers *peers, struct span activity);
/* A split_node record, told with the next gossip. */
void peers_set_split(struct peers *peers, struct span split);
/* This store's buckets are children of a split (proto/split.h), as each hello says from now on. */
void peers_set_parent_generation(struct peers *peers, uint64_t generation);
/* GENERATION_NONE: this node has joined, and hasn't learned it yet. */
uint64_t peers_generation(const struct peers *peers);
/* Fills in what an empty node must know of the others. */
void peers_get_others_data(const struct peers *peers, struct rec_netd_state *state);
/* The same as lines of stats_reply. */
void peers_print_others_data(const struct peers *peers, struct buf *out);
/* The list has changed: new nodes are dialled, and all get it. Sessions with machines that have
 * lost their index end, with on_node. */
void peers_on_roster(struct peers *peers);
/* The data directory has got this number. Before the list that says so. */
void peers_set_directory(struct peers *peers, uint64_t directory);
/* Asks that node to run the bucket. It may be dropped. */
void peers_send_hold(struct peers *peers, uint32_t node, uint32_t bucket);
/* That node is away, and the copy that its last gossip named doesn't count any more. */
void peers_forget_bucket(struct peers *peers, uint32_t node, uint32_t bucket);
/* The hashes of this node's users and of its deletion.rules, told with the next gossip. */
void peers_set_hashes(struct peers *peers, uint64_t users, uint64_t rules);
/* The bits of proto/faults.h and of enum overload, told with the next gossip. */
void peers_set_faults(struct peers *peers, uint64_t faults, uint64_t overloads);
/* Whether this node's store may be new, told with the next gossip. */
void peers_set_new(struct peers *peers, bool is_new);
/* The highest position that this node has proposed or learned, told with the next gossip. */
void peers_set_clock(struct peers *peers, uint64_t clock);

/* A log has begun on this node: where another node's settings differ, it is that one's that are
 * wrong (netd/peers/settings.h). */
void peers_has_data(struct peers *peers);

/* The data directory has this format now (common/data_format.h). Nodes that don't know it lose
 * their sessions. */
void peers_set_format(struct peers *peers, uint64_t format);
/* Something of this format may be in what leaves from now on. A node whose directory doesn't have
 * it yet ends the session, and raises its own. */
void peers_send_format(struct peers *peers, uint64_t format);
/* The highest of the other nodes' directories. */
uint64_t peers_format_heard(const struct peers *peers);

/* The highest index of a node + 1; this one counts, too. */
uint32_t peers_count(const struct peers *peers);
/* The session's boot; 0: none, the node isn't alive. */
uint64_t peers_boot(const struct peers *peers, uint32_t node);
/* One node, which may be this one, reaches the other only through a third (netd/peers/detour.h). */
bool peers_is_detoured(const struct peers *peers, uint32_t from, uint32_t to);
/* Their direct sessions keep breaking, and no detour helps. */
bool peers_is_unstable(const struct peers *peers, uint32_t from, uint32_t to);
/* For how long some link hasn't taken all that waits for it, as of the last tick. */
uint64_t peers_backlog_ms(const struct peers *peers);
/* Nothing given to peers_send waits any more: for a clean stop. */
bool peers_flushed(const struct peers *peers);
/* False for this node itself, and for an index that no node has. */
bool peers_get_node(const struct peers *peers, uint32_t node, struct peer_info *ret_info);
void peers_get_totals(const struct peers *peers, struct peers_totals *ret_totals);
/* "name value" lines for stats_reply: peers_alive 2 ... */
void peers_print_stats(const struct peers *peers, struct buf *out);
