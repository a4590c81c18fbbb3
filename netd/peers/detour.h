/* The way that frames take to another node: the connection to it, or a detour through a third node
 * that reaches both. A session works the same on either way, so one failed link goes unnoticed by
 * replicas and requests. Pure.
 *
 * Without a session, hellos try one way after the other, and a node answers on the way that a hello
 * came by. A link may carry hellos and lose larger packets, as with a wrong MTU. So a connection
 * proves nothing:
 * - A direct session that follows a broken one is tested with a probe, which is a large frame. If
 *   it breaks too, a detour is tried first.
 * - A detour ends when each node has made a new connection, and its probe has arrived.
 *
 * The third node carries frames as items of its own sessions, so TLS protects each hop. It stores
 * at most one window of them for each pair of nodes. */
#pragma once

#include "netd/peers/wire.h"
#include "proto/messages.h"

struct peer_node;

/* A node gossips this number while no probe has come. */
#define PROBE_NONE 1U

/* A zeroed struct means the direct way. */
struct detour {
    struct peer_node *through;  /* NULL: direct */
    uint64_t through_session;   /* how many sessions that node had begun when it was chosen */
    uint32_t tried;             /* the third node that was tried last */
    bool is_dialled;            /* a new connection was made since the detour began */
    bool is_proven, has_proven; /* a probe has passed on that connection; on the other node's */
    uint32_t renewals;          /* how often the direct way has got more time */
    uint64_t avoid_ms;          /* the direct way is ignored until this time */
    uint64_t try_ms;            /* when the next way is tried, if there is no session */
    uint64_t stay_ms;           /* the least time on a detour; it grows while the link flaps */
    uint64_t returned_ms;       /* when the direct way was last resumed, or 0 */
    /* Direct sessions in a row that have ended, all but the first one early. */
    uint32_t breaks;
    uint64_t boot;      /* the other node's boot in the last session */
    uint64_t direct_ms; /* when the session began, if it is direct; else 0 */
    struct probes {
        uint32_t frames;  /* frames sent in this session and on this connection */
        uint64_t sent_ms; /* when the last frame was sent */
        uint64_t number;  /* the number of the last frame sent */
        uint64_t told;    /* the number that the other node gossips as received */
        uint64_t heard;   /* the number of the last frame received */
    } probes;
    /* Bytes of frames since the sender's start. */
    uint64_t sent, confirmed, told_received;
};

/* A bit for each node. */
struct node_set {
    uint8_t bits[NODE_COUNT_MAX / 8];
};

static inline bool node_set_has(const struct node_set *set, uint32_t node)
{
    return (set->bits[node / 8] >> node % 8 & 1) != 0;
}

static inline void node_set_put(struct node_set *set, uint32_t node, bool is_in)
{
    const unsigned bit = 1U << node % 8, others = set->bits[node / 8] & ~bit;
    set->bits[node / 8] = (uint8_t)(is_in ? others | bit : others);
}

/* The next three work like their counterparts in wire.h, on whichever way is in use. */
bool way_is_ready(const struct peer_node *node);
uint8_t *way_room(struct peer_node *node, size_t len);
void way_send(struct peer_node *node, size_t len, bool later);

/* Whether other nodes' frames may be forwarded to this node. */
bool detour_is_neighbour(const struct peer_node *node);
/* Adopts the way by which the node's hello has come: through a third node, or directly (NULL). */
void detour_follow(struct peer_node *node, struct peer_node *through);
/* Whether the node's direct hellos must be ignored for now. */
bool detour_avoids(const struct peer_node *node, uint64_t boot);
/* Whether the node's session is direct, and those before it kept breaking. */
bool detour_is_unstable(const struct peer_node *node);
/* Takes a frame with PEER_PROBE that has come directly from that node. */
void detour_on_probe(struct peer_node *node, struct peer_source *source,
                     const struct peer_head *head);
/* A session has begun or ended. */
void detour_on_session(struct peer_node *node);
void detour_on_connection(struct peer_node *node);
/* Call it at each tick. Returns why the session must end, or NULL. */
const char *detour_tick(struct peer_node *node, uint64_t now_ms);
/* Takes a message from `neighbour`, and forwards it if it is for another node. Returns true if it
 * has a frame for this node. */
bool detour_take(struct peer_node *neighbour, const struct msg_detour *detour);
