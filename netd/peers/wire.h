/* Connections between nodes: TLS (netd/peers/tls.h) in the loop, a frame with its length (u32)
 * before it.
 *
 * Each node sends on connections that it made, and receives on those that were made to it: one each
 * way between two nodes. It dials every other node for ever: names are resolved anew for each try,
 * without blocking the loop, and a try takes DIAL_MS at most; a connection whose bytes nobody
 * acknowledges is given up by the kernel (TCP_USER_TIMEOUT), so that an interrupted network is back
 * soon after it works again, whatever TCP's own patience. A node that isn't at its name is looked
 * for at the other addresses that are known (netd/peers/addresses.c).
 *
 * Who connects to us is unproven until one of its frames is believed. It may send one small frame
 * (PEER_HELLO_BYTES_MAX) at a time, and has STRANGER_MS. There are PEER_STRANGERS_MAX places for
 * three kinds of them: strangers, connections from addresses of nodes, and those that have
 * finished the handshake. When one more comes, the oldest goes of the kind that has the most. So
 * a flood of connections keeps no node out, and memory grows with what arrived, never with what was
 * announced.
 *
 * The simulator links its own implementation of this header.
 *
 * Why not nng under these, too: its TCP listener takes no new peer, ever again, after one client
 * that connects, shuts down its writing side and resets (1.5.2: the handshake's write fails with
 * EPIPE, which the accepting loop takes for its own socket's end). Any stranger could cut a node
 * off. Besides, a try to connect can't be bounded (the kernel's SYNs take 127 s), and a frame
 * changes threads four times on its way. */
#pragma once

#include <sys/socket.h>

#include "common/config.h"
#include "netd/env/env.h"
#include "netd/peers/session.h"

#define PEER_NOBODY UINT32_MAX

struct peer_wire;
/* A connection that was made to us. */
struct peer_source;

/* None comes from within a call of this interface, except from peer_wire_tick, peer_wire_ask and
 * peer_wire_judge. */
struct peer_wire_callbacks {
    void *ctx;
    /* A frame, valid during the call; empty where its length can't be right. False: close. */
    bool (*on_frame)(void *ctx, struct peer_source *source, struct span frame);
    /* A connection isn't a node's, or not that node's. `node`: whom we dialled; PEER_NOBODY: it was
     * made to us, and `bytes` are the last that it sent. It closes. */
    void (*on_denied)(void *ctx, const char *address, uint32_t node, enum peer_refusal refusal,
                      struct span bytes);
    /* The node has proved to be at this "ip:port", where none or another one was expected. It may
     * be this node itself, or one that isn't dialled yet. The address is never a hint. */
    void (*on_found)(void *ctx, uint32_t node, const char *address);
    /* The connection has ended, by us or the other side; the pointer is invalid from here on. */
    void (*on_source_lost)(void *ctx, struct peer_source *source);
    void (*on_connected)(void *ctx, uint32_t node);
    void (*on_disconnected)(void *ctx, uint32_t node);
    /* The machine at an address of the node's name was reached, and nobody listens there. */
    void (*on_refused)(void *ctx, uint32_t node);
    /* The node's connection takes the next frame. */
    void (*on_ready)(void *ctx, uint32_t node);
    /* Writes up to `max` addresses at which the node may be, best first; how many. They are tried
     * after its name's. NULL: nobody knows any. */
    unsigned (*hints)(void *ctx, uint32_t node, struct sockaddr_storage *to, unsigned max);
};

struct peer_wire_stats {
    uint64_t connections; /* made to us, open now */
    uint64_t strangers;   /* closed before one of their frames was believed */
};

/* Listens on network.cluster_address. */
enum err peer_wire_new(struct netd_env *env, const struct config *config, const struct log *log,
                       const struct peer_wire_callbacks *callbacks,
                       struct peer_wire **ret_wire);
/* Dials this node from now on: by its name, which is borrowed and may be NULL, and by hints. Called
 * again, the name replaces the one before. */
void peer_wire_dial(struct peer_wire *wire, uint32_t node, const struct config_peer *name);
/* Every tick, for as long as it matters who is at this entry of network.peers: asks now and then.
 * The name is borrowed, and the answer comes to on_found. */
void peer_wire_ask(struct peer_wire *wire, unsigned seed, const struct config_peer *name);
/* The node may be at this "ip:port", which is tried when those of its name fail. The last few are
 * kept, until the name changes or a session begins. Any other text is ignored. */
void peer_wire_heard_at(struct peer_wire *wire, uint32_t node, const char *address);
/* The connection to the node is at such an address. */
bool peer_wire_by_heard(const struct peer_wire *wire, uint32_t node);
/* The connection may lead to a machine that isn't the node any more: it ends with the next tick. */
void peer_wire_redial(struct peer_wire *wire, uint32_t node);
/* No callback follows; frees itself as the loop runs on. */
void peer_wire_close(struct peer_wire *wire);
/* Every 100 ms or so. */
void peer_wire_tick(struct peer_wire *wire);

/* Connected, and no frame is on its way into the socket. */
bool peer_wire_ready(const struct peer_wire *wire, uint32_t node);
/* Room for a frame of `len` bytes at most; then peer_wire_send with its real length. Only when
 * ready. later: be ready again only in a later turn of the loop, even where the socket has taken
 * it. */
uint8_t *peer_wire_room(struct peer_wire *wire, uint32_t node, size_t len);
void peer_wire_send(struct peer_wire *wire, uint32_t node, size_t len, bool later);
/* The node seems to be there: dials it now, if a pause is all that it waits for. */
void peer_wire_hurry(struct peer_wire *wire, uint32_t node);
/* Every tick: looks whether the connection to the node leads to it. Where there are hints, or the
 * address was only heard of, one that doesn't seem to ends, and the next address is tried. alive:
 * there is a session. Returns the address once it is proven right, where it was a hint; else
 * NULL. */
const struct sockaddr *peer_wire_judge(struct peer_wire *wire, uint32_t node, bool alive);
/* There is a connection to the node, at an address that was a hint. */
bool peer_wire_by_hint(const struct peer_wire *wire, uint32_t node);
/* "ip:port" of the connection to the node, "" where there is none. Static until the next turn. */
const char *peer_wire_address(const struct peer_wire *wire, uint32_t node);

/* It is a peer's: it may stay, and send large frames. */
void peer_source_believe(struct peer_source *source);
/* The node that has proved by TLS to be at its other end. */
uint32_t peer_source_node(const struct peer_source *source);
/* It comes from a node that wants to join (netd/peers/join.h). */
bool peer_source_joins(const struct peer_source *source);
/* Sends the bytes back to such a node, behind their length. False: it has had its answer. */
bool peer_source_answer(struct peer_source *source, struct span bytes);
/* "ip", without its port, for the log. */
const char *peer_source_address(const struct peer_source *source);
void peer_wire_get_stats(const struct peer_wire *wire, struct peer_wire_stats *ret_stats);
