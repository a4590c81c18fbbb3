/* The way that frames take to another node: the connection to it, or a detour through a third node
 * that reaches both. A session works the same on either way, so one failed link goes unnoticed by
 * replicas and requests. Pure.
 *
 * Without a session, hellos try one way after the other, and a node answers on the way that a hello
 * came by. A detour ends when both nodes have made a new connection to each other.
 *
 * The third node carries frames as items of its own sessions, so TLS protects each hop. It stores
 * at most one window of them for each pair of nodes. */
#pragma once

#include "netd/peers/wire.h"
#include "proto/messages.h"

struct peer_node;

/* Zeroed: direct. */
struct detour {
    struct peer_node *through;    /* NULL: direct */
    uint64_t through_session;     /* how many sessions that node had begun when it was chosen */
    uint32_t tried;               /* the last third node */
    bool is_dialled, has_dialled; /* since the detour began: by this node; by the other one */
    uint64_t try_ms;              /* without a session: when the next way is tried */
    uint64_t stay_ms;             /* the least time on a detour; it grows while the link flaps */
    uint64_t returned_ms;         /* to the direct way; 0: never */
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

/* As their counterparts in wire.h, on whichever way is in use. */
bool way_is_ready(const struct peer_node *node);
bool way_is_tls(const struct peer_node *node);
uint8_t *way_room(struct peer_node *node, size_t len);
void way_send(struct peer_node *node, size_t len, bool later);

/* Frames of others may be passed on to it. */
bool detour_is_neighbour(const struct peer_node *node);
/* The node's hello has come through that one, or directly (NULL), and is answered on that way. */
void detour_follow(struct peer_node *node, struct peer_node *through);
/* A session has begun or ended. */
void detour_on_session(struct peer_node *node);
void detour_on_connection(struct peer_node *node);
/* Each tick. Returns why the session must end; NULL: it needn't. */
const char *detour_tick(struct peer_node *node, uint64_t now_ms);
/* From `neighbour`, which is passed on if it is for another node. True: its frame is for this one.
 */
bool detour_take(struct peer_node *neighbour, const struct msg_detour *detour);
