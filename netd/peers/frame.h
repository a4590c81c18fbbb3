/* A frame between two nodes: a head, and a body of messages (proto/messages.def).
 *
 *   0  4  magic "SDBP"            24  4  from node    48  8  session (0 in a hello)
 *   4  2  version                 28  4  to node      56  8  number
 *   6  2  flags                   32  8  from boot    64  4  raw_bytes: the body's, uncompressed
 *   8 16  cluster id              40  8  to boot      68  4  0
 *   72    body, perhaps one lz4 block
 *
 * Little-endian. Frames travel in TLS (netd/peers/tls.h), which proves their sender. Pure. */
#pragma once

#include "common/buf.h"
#include "common/limits.h"
#include "common/uuid.h"

#define PEER_FRAME_VERSION   1u
#define PEER_HEAD_BYTES      72u
#define PEER_FRAME_BYTES_MAX (PEER_HEAD_BYTES + PEER_BODY_BYTES_MAX)
/* Of a hello's, which comes before there is a session: with room for fields of later versions. */
#define PEER_HELLO_BYTES_MAX 1024u

enum peer_flags {
    PEER_HELLO = 1, /* belongs to no session */
    PEER_LZ4 = 2,
    PEER_TLS = 4,   /* every frame has it, because nodes of 0.7.0 demand it */
    PEER_PROBE = 8, /* tests a connection, outside the session's numbers (detour.h) */
};

/* Why a frame isn't believed. */
enum peer_refusal {
    PEER_OK,
    PEER_REFUSED_LENGTH,    /* no room for head and body, or longer than it may be */
    PEER_REFUSED_MAGIC,     /* not of this protocol */
    PEER_REFUSED_VERSION,   /* of a program whose frames we don't know */
    PEER_REFUSED_CLUSTER,   /* of another cluster.name */
    PEER_REFUSED_FROM_NODE, /* no such peer */
    PEER_REFUSED_TO_NODE,   /* for another node: network.peers differ, or the address is wrong */
    PEER_REFUSED_TO_BOOT,   /* for an earlier process of this node */
    PEER_REFUSED_OLD_BOOT,  /* of an earlier process of that node, or two run with its index */
    PEER_REFUSED_REPLAY,    /* seen before */
    PEER_REFUSED_SESSION,   /* of a session that is over, or not begun here */
    PEER_REFUSED_GAP,       /* frames before it are missing */
    PEER_REFUSED_MAC,       /* the handshake shows another cluster.secret or cluster.name */
    PEER_REFUSED_SIZE,      /* the head's sizes and flags don't fit one another */
    PEER_REFUSED_LZ4,       /* doesn't unpack to what the head says */
    PEER_REFUSED_BODY,      /* messages that can't be read, or don't belong there */
    PEER_REFUSED_SETTINGS,  /* of the same cluster, but set up for another one (settings.h) */
    PEER_REFUSED_TLS,       /* a TLS handshake of something that isn't a node */
    PEER_REFUSAL_COUNT
};
/* "length", "magic", ...: static strings. */
const char *peer_refusal_name(enum peer_refusal refusal);

struct peer_head {
    uint16_t version, flags;
    struct uuid cluster_id;
    uint32_t from_node, to_node;
    uint64_t from_boot, to_boot;
    uint64_t session, number;
    uint32_t raw_bytes;
};

/* Derives a session's id, which isn't secret, as both nodes must. Never 0. */
uint64_t peer_key_number(const char *label, struct span context);

/* Writes a frame of `body` (PEER_BODY_BYTES_MAX at most) to `to`, which has room for
 * peer_frame_bytes_max(body.len), and returns its length. Version and raw_bytes are set here. With
 * PEER_LZ4 the body is compressed, if that saves an eighth; else the frame lacks that flag. */
size_t peer_frame_seal(const struct peer_head *head, struct span body, uint8_t *to);
static inline size_t peer_frame_bytes_max(size_t body_len)
{
    return PEER_HEAD_BYTES + body_len;
}

/* Returns the fields of a head, unchecked. */
struct peer_head peer_frame_peek(const uint8_t at[static PEER_HEAD_BYTES]);
/* Reads the head, and checks it against the frame. Refusals: LENGTH, MAGIC, VERSION, SIZE. */
enum peer_refusal peer_frame_head(struct span frame, struct peer_head *ret_head);
/* Gives the body: a view of the frame, or of *scratch, which is overwritten. `head` is what
 * peer_frame_head gave. Refusal: LZ4. */
enum peer_refusal peer_frame_open(struct span frame, const struct peer_head *head,
                                  struct buf *scratch, struct span *ret_body);
