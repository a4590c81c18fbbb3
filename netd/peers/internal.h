/* What the files behind peers.h share: peers.c (turns, and frames that arrive), send.c (frames that
 * leave), alive.c (sessions begin and end), detour.c (which way frames take), gossip.c (what nodes
 * tell of themselves), listing.c (which nodes there are) and refusals.c (who isn't let in). */
#pragma once

#include "netd/discovery/mdns.h"
#include "netd/peers/detour.h"
#include "netd/peers/items.h"
#include "netd/peers/session.h"
#include "netd/peers/warnings.h"
#include "netd/peers/wire.h"
#include "netd/peers/peers.h"

#define PEER_VERSION_LEN_MAX 48u
/* Nodes that aren't there for so long are mentioned, all of them in one line so often. */
#define PEER_ABSENT_MS 60000u

/* Another node. */
struct peer_node {
    struct peers *peers; /* NULL: no node has this index */
    uint32_t node;
    struct buf name;
    struct config_peers named; /* the same, parsed: one entry or none */
    bool removed;              /* nobody misses it */
    struct peer_session session;
    struct peer_outbox outbox;
    size_t patient_bytes; /* of the outbox, from its front: they wait for company */
    struct peer_inbox inbox;
    struct detour detour;
    struct peer_source *source; /* that its last believed frame came by; NULL: none */
    bool connected;             /* our connection to it */
    bool alive;                 /* as the callbacks were told; boot is that session's */
    uint64_t boot;
    bool gone; /* said so since its last session */
    bool hello_due, gossip_due, list_due;
    struct buf holds;      /* packed messages that wait */
    uint64_t heartbeat_ms; /* between two gossips to it */
    unsigned answers_left; /* hellos that its hellos may ask for until the next tick */
    /* Loop times in ms. */
    uint64_t changed_ms, heard_ms, hello_ms, gossip_ms;
    uint64_t sent_ms, drained_ms; /* of the last frame; of the last that found no backlog */
    bool has_backlog;             /* the last frame has left items behind */
    struct peer_stats stats;

    /* Why it is refused, for people; empty since the last session. */
    struct buf refusal;
    bool refuses_us, is_too_old;
    uint64_t refused_ms, refusal_logged_ms; /* loop times */

    /* What it told. */
    uint64_t last_boot, age_ms;
    uint64_t listed, directory; /* as in its hello */
    struct buf announced;       /* the host name in its hello; empty: none */
    bool is_address_checked;    /* against the list, in this session */
    char version[PEER_VERSION_LEN_MAX];
    size_t version_len;
    uint64_t health, load;
    uint64_t knows, format, sends; /* common/data_format.h */
    uint64_t users, rules, faults, overloads, list;
    struct buf note, activity;
    struct node_set neighbours, detoured, unstable;
    struct endpoints endpoints;
    struct endpoint dialled; /* where our connection went when it told them */
    bool has_told; /* a gossip has come in this session */
    struct rec_gossip_bucket *buckets;
    unsigned bucket_count;
    uint64_t rtt_us;
    uint64_t stamp_us, stamp_at_us; /* its last gossip's stamp, and when that came by our clock */
};

struct peers {
    struct netd_env *env;
    const struct config *config;
    const struct log *log;
    struct peers_callbacks callbacks;
    struct peer_identity own;
    struct peer_wire *wire;
    struct mdns *mdns;       /* NULL: network.mdns is off */
    struct peer_node *nodes; /* by index; the own one unused */
    uint32_t node_count;     /* the highest index + 1 */
    const struct roster *roster;
    uint64_t roster_hash;
    struct buf own_name; /* as in hellos */
    struct buf seeds;    /* unsigned: the entries of network.peers that no node is dialled by */
    struct buf scratch; /* the frame being read, unpacked */
    struct buf body;    /* the gossip being sent */
    struct buf detour_scratch, detour_frame, detour_message;
    struct peer_warnings warnings;
    uint64_t refused[PEER_REFUSAL_COUNT];
    uint64_t ticked_ms, absent_ms; /* absent_ms: when absent nodes were last mentioned */

    /* What this node tells. */
    enum node_health health;
    uint64_t load;
    uint64_t sends; /* the newest format of what leaves */
    uint64_t users, rules, faults, overloads, clock;
    bool is_new; /* as in gossip */
    struct endpoints endpoints;
    struct buf buckets, silences, note, activity, split;
    struct peer_settings model; /* of a node whose generation this one has taken */
    struct node_set neighbours, detoured, unstable; /* as of the last tick */
    uint64_t format_heard;
};

/* A frame on a detour, which has no source, lies within another one. */
static inline struct buf *peers_scratch(struct peers *peers, const struct peer_source *source)
{
    return source != NULL ? &peers->scratch : &peers->detour_scratch;
}

/* --- send.c, alive.c --- */
/* Sends as much as the way to the node takes. */
void peers_push(struct peer_node *node);
void peers_begin_session(struct peer_node *node, const struct msg_peer_hello *hello);
/* Ends the session, where there is one, and asks for the next. */
void peers_end_session(struct peer_node *node, const char *why);
/* What a session's end means to all but the session itself. */
void peers_session_over(struct peer_node *node, const char *why);

/* --- listing.c --- */
/* 16 random bytes. */
struct uuid peers_new_nonce(struct peers *peers);
/* Makes a place for each node of the list, or else of the configuration, and dials it. */
void peers_take_nodes(struct peers *peers);
/* A machine says this of itself, but the list gives its index to another one. */
bool peers_is_displaced(const struct peers *peers, uint32_t node, uint64_t listed,
                        uint64_t directory);
/* Looks at a frame before its session does. A hello may come from a node that this one
 * doesn't know yet, from a new address, or from a machine that has lost its index. `source` is NULL
 * on a detour. */
enum peer_refusal peers_screen(struct peers *peers, struct peer_source *source,
                               const struct peer_head *head, struct span frame);
/* Every tick: while a member has no connection, asks who is at the seeds. */
void peers_ask_seeds(struct peers *peers);
/* As peer_wire_callbacks has it. */
void peers_on_found(void *ctx, uint32_t index, const char *address);
/* After each gossip: tells on_moved if the list's address is of no use. */
void peers_check_address(struct peer_node *node);
/* The frame of a node that joins. False: close. */
bool peers_on_join(struct peers *peers, struct peer_source *source, struct span frame);
/* The list or the holds that are due, in peers->body; empty: none is. */
struct span peers_take_notes(struct peer_node *node);

/* --- gossip.c, refusals.c --- */
/* How often each node gets gossip. */
void peers_set_heartbeats(struct peers *peers);
/* Packs this node's gossip for that one into peers->body. */
struct span peers_make_gossip(struct peers *peers, const struct peer_node *to);
/* Its hello was refused for its settings: keeps and logs why. */
void peers_take_refusal(struct peer_node *node, const struct msg_peer_hello *hello);
/* Another machine at this IP says that it is this node. */
void peers_take_rival(struct peer_node *node, const char *ip);
/* That is still so. */
bool peers_is_refused(const struct peer_node *node);
/* Somebody at `address` wasn't believed; node: who it said it was, or NULL. Logged now and then.
 * ordinary: frames that arrive after a session's end, for example. */
void peers_count_refusal(struct peers *peers, const char *address, const struct peer_node *node,
                         enum peer_refusal refusal, bool ordinary);
/* As peer_wire_callbacks has it. */
void peers_on_denied(void *ctx, const char *address, uint32_t node, enum peer_refusal refusal,
                     struct span bytes);
/* Without a session for so long that it is mentioned, and gets hellos less often. */
bool peers_is_absent(const struct peer_node *node, uint64_t now_ms);
/* All such nodes in one line. */
void peers_mention_absent(struct peers *peers, uint64_t now_ms);
/* What it said of its data: the directory's format, and the newest of what it sends. */
void peers_take_format(struct peer_node *node, uint64_t format, uint64_t sends);
/* ERR_CORRUPT: records that can't be read, or of no such bucket. */
enum err peers_take_gossip(struct peer_node *node, const struct msg_gossip *gossip);
