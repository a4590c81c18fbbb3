/* What wire.c (connections made to us) and dial.c (those that we make) share. wire.c uses dial.c,
 * dial.c uses addresses.c, and all use sockets.c. */
#pragma once

#include <sys/queue.h>

#include "common/address.h"
#include "netd/peers/frame.h"
#include "netd/env/posix.h"
#include "netd/peers/tls.h"
#include "netd/peers/wire.h"

#define PEER_ADDRESSES_MAX 8u  /* of one name */
#define PEER_HEARD_MAX     4u  /* and so many that were learned */
#define PEER_HINTS_MAX     17u /* and so many more that somebody else knows */

enum dial_state {
    DIAL_IDLE,
    DIAL_RESOLVING,
    DIAL_CONNECTING,
    DIAL_PROVING, /* connected; the TLS handshake is under way */
    DIAL_CONNECTED,
    DIAL_CLOSING
};

/* The connection to one node. The dial of a seed only asks who is at its name. */
struct dial {
    struct peer_wire *wire;
    uint32_t node; /* of a seed: its place in network.peers */
    bool is_seed;
    uint32_t expected;              /* by the handshake at hand: `node` or PEER_WHO */
    const struct config_peer *peer; /* NULL: it has no name, only hints */
    enum dial_state state;
    uint64_t since_ms;     /* of this state */
    uint64_t pause_ms;     /* before the next try; grows with each that fails */
    uint64_t warned_ms;    /* the name's last error was logged */
    uint64_t connected_ms; /* when it last was; at first: when this began */
    bool looking_up;       /* also in other states than RESOLVING: where the answer is late ... */
    bool late;             /* ... and now it is here, for the next round */
    struct sockaddr_storage named[PEER_ADDRESSES_MAX]; /* what the name meant when last known */
    unsigned named_count;
    struct sockaddr_storage heard[PEER_HEARD_MAX]; /* learned addresses, the newest first */
    unsigned heard_count;
    /* One round of tries: the name's addresses, then the learned ones, then hints. */
    struct sockaddr_storage addresses[PEER_ADDRESSES_MAX + PEER_HEARD_MAX + PEER_HINTS_MAX];
    unsigned heard_from, hints_from, address_count, address_next;
    bool proven;                    /* the connection is right; else the round goes on after it */
    char address[ADDRESS_TEXT_LEN]; /* of the connection */
    uv_getaddrinfo_t resolve;
    uv_tcp_t tcp;
    uv_connect_t connect;
    uv_write_t write;
    struct buf out; /* length and frame on their way */
    bool writing;
    struct peer_tls *tls; /* NULL before the handshake */
    struct buf sealed;    /* `out` as TLS sends it */
    bool is_retry;        /* the next one goes to the same address, without the pause */
    bool unwanted;        /* it ends: it may lead to another machine */
    unsigned secret;      /* which one the node takes, as far as is known */
};

/* What is known of a connection that was made to us. */
enum standing {
    SOURCE_STRANGER,  /* nothing */
    SOURCE_NEIGHBOUR, /* it comes from an address where a node may be, or was */
    SOURCE_GREETED,   /* it has finished the handshake, but has no session */
    SOURCE_BELIEVED,  /* it is a node's */
};

TAILQ_HEAD(peer_sources, peer_source);

/* Those of one standing, the oldest first. */
struct sources {
    struct peer_sources list;
    unsigned count;
};

#define NEIGHBOUR_BITS 8192u

struct peer_wire {
    uv_loop_t *loop;
    uint32_t node_count; /* the highest that is dialled + 1 */
    const struct log *log;
    struct peer_wire_callbacks callbacks;
    struct peer_tls_keys *keys;
    uv_tcp_t listener;
    struct sources sources[SOURCE_BELIEVED + 1];
    unsigned unproven_max;                  /* of those below SOURCE_BELIEVED */
    uint8_t neighbours[NEIGHBOUR_BITS / 8]; /* a bit for the hash of each known address */
    uint64_t hash_seed;
    uint64_t accepting_ms; /* loop time at which so many were accepted: */
    unsigned accepted;
    uint64_t proving_ms; /* and so many strangers' handshakes began then: */
    unsigned proving;
    uv_timer_t accept_timer;    /* goes on where they were too many */
    uint64_t warnings_since_ms; /* of names, in the minute at hand */
    unsigned warnings, warnings_quiet;
    unsigned resolving; /* names being looked up, each in a thread of libuv's pool */
    struct dial *dials; /* by node; unused ones are zero */
    struct dial *seeds; /* one for each entry of network.peers, in the memory of `dials` */
    unsigned seed_count;
    unsigned user_timeout_ms;
    bool closing;
    unsigned open_handles; /* the memory goes with the last of them */
    struct peer_wire_stats stats;
    uint8_t sealed[64 << 10]; /* what a TLS connection has just read */
};

/* --- addresses.c --- */
/* If the dial's name is an IP, that becomes its one named address. */
bool addresses_take_literal(struct dial *dial);
/* Begins a round of tries, with the name's addresses as they were last looked up. */
void addresses_collect(struct dial *dial);
/* Whether the address in use is a hint. */
bool addresses_is_hint(const struct dial *dial);
/* The connection at hand has a session, so the other learned addresses are dropped. */
void addresses_on_proven(struct dial *dial);
/* Whether a connection to some node uses this address, so that nobody needs to ask who is there. */
bool addresses_is_in_use(const struct peer_wire *wire, const struct sockaddr_storage *address);

/* The address of the try at hand. */
static inline const struct sockaddr_storage *addresses_current(const struct dial *dial)
{
    return &dial->addresses[dial->address_next - 1];
}

/* --- dial.c --- */
void dial_init(struct dial *dial, struct peer_wire *wire, uint32_t node, bool is_seed);
void dial_tick(struct dial *dial, uint64_t now_ms);
void dial_close(struct dial *dial);

/* --- sockets.c --- */
/* A handle or a lookup has ended; frees all with the last one of a closing wire. */
void wire_handle_closed(struct peer_wire *wire);
/* A node may be there. */
void wire_add_neighbour(struct peer_wire *wire, const struct sockaddr *address);
/* True also for a few other addresses: that does no harm. */
bool wire_is_neighbour(const struct peer_wire *wire, const struct sockaddr *address);
/* Nagle off, keepalive on, and an end for bytes that nobody acknowledges. */
void wire_tune(struct peer_wire *wire, uv_tcp_t *tcp);
