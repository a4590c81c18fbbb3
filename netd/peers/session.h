/* A session with one other node: who may be believed, and which frames.
 *
 * TLS (netd/peers/tls.h) proves which node sends a frame. A session adds that both processes live
 * now, and that no frame between them is lost, across connections and detours.
 *
 * Each side keeps a random nonce for the other. A hello carries the sender's nonce and echoes the
 * last one heard from the receiver. A hello that echoes our nonce was made after that nonce: that
 * opens a session with its sender's boot. The ids of a session come from both nodes, both boots and
 * both nonces, one for each direction, so a frame fits one session, one direction and one place in
 * it alone. Each session has a new nonce.
 *
 *     A                                             B
 *     hello(nonce a, echo 0, want)      ------>
 *                                       <------     hello(nonce b, echo a, want)
 *     open: its echo is ours
 *     hello(nonce a, echo b)            ------>     open
 *                                       <------     hello(nonce b, echo a)
 *
 * Who has opened a session says a hello before anything else: the other side counts from it. If
 * that one is lost with frames behind it, as on a detour, a later hello says so and opens nothing.
 *
 * Frames are numbered from 1 for the life of the sending process, hellos included. In a session
 * each number must follow the last one: a frame twice is refused, a frame that is missing ends the
 * session. A hello from the session's boot with another nonce says that the other side has lost the
 * session; its number shows that it isn't a recording.
 *
 * Boots grow. A hello of a lower boot than the last one's is refused, unless there is no session
 * and it echoes our nonce, which is younger than the last session: a node whose clock and disk were
 * both lost is taken in again.
 *
 * The nonce of a release that is too old (netd/peers/settings.h) is never echoed. Such a node finds
 * nothing wrong with our hello, so an echo would open a session on its side alone.
 *
 * Pure: random bytes come in, frames go out. */
#pragma once

#include "netd/peers/frame.h"
#include "netd/peers/settings.h"
#include "proto/messages.h"

/* This node as it presents itself; borrowed by all its sessions. */
struct peer_identity {
    struct uuid cluster_id;
    uint32_t node;
    uint64_t boot;
    uint64_t age_ms;
    struct span version;
    struct peer_settings settings;
    uint64_t listed, directory, port; /* as in peer_hello */
    struct span address, name;        /* the same */
};

struct peer_session {
    const struct peer_identity *own;
    uint32_t peer;           /* its index */
    struct uuid nonce;       /* ours for it, of this session or the next one */
    struct uuid heard_nonce; /* of its last hello; zero: none yet */
    uint64_t sent;           /* number of the last frame made for it */
    uint64_t boot, number;   /* of the last frame believed */
    unsigned as_they_are;    /* so many large frames go without lz4 before the next try */
    bool open;
    struct uuid peer_nonce; /* from here on: of the open session; its boot is `boot` */
    bool has_sent;
    uint64_t id_out, id_in;
};

void peer_session_init(struct peer_session *session, const struct peer_identity *own, uint32_t peer,
                       struct uuid nonce);
/* The next session needs a new random nonce. */
void peer_session_end(struct peer_session *session, struct uuid nonce);

/* Writes a frame of this session, which must be open; returns its length. Room as for
 * peer_frame_seal. */
size_t peer_session_seal(struct peer_session *session, struct span body, uint8_t *to);
/* A hello: always possible. */
size_t peer_session_seal_hello(struct peer_session *session,
                               uint8_t to[static PEER_HELLO_BYTES_MAX]);

/* A probe of the open session. Room as for peer_frame_seal. */
size_t peer_session_seal_probe(const struct peer_session *session, uint64_t number,
                               struct span body, uint8_t *to);

/* Who says that it sent this frame, before anything is believed: its index, for the session that
 * peer_session_open is to be asked of. Refusals: LENGTH, MAGIC, VERSION, SIZE, CLUSTER, TO_NODE,
 * FROM_NODE (not below node_count, or this node itself). */
enum peer_refusal peer_session_sender(const struct peer_identity *own, uint32_t node_count,
                                      struct span frame, struct peer_head *ret_head);
/* Believes the frame or says why not. PEER_OK: *ret_body is a view of frame or scratch; of a hello
 * it goes to peer_session_on_hello next. PEER_REFUSED_GAP: true as far as it goes, the caller ends
 * the session. */
enum peer_refusal peer_session_open(struct peer_session *session, const struct peer_head *head,
                                    struct span frame, struct buf *scratch, struct span *ret_body);

/* What a hello changed. */
struct peer_hello_result {
    bool ended;  /* the session that was open isn't any more */
    bool opened; /* there is a new one (perhaps after `ended`) */
    bool answer; /* a hello is due, before anything else: so it is where a session opened */
};
/* The body of a hello that peer_session_open believed. `nonce`: 16 random bytes, used where a
 * session ended. Refusals: BODY; OLD_BOOT and GAP as above; SETTINGS: the sender lives and
 * belongs to the cluster, but its release or its settings don't fit (*ret_hello says them). */
enum peer_refusal peer_session_on_hello(struct peer_session *session, const struct peer_head *head,
                                        struct span body, struct uuid nonce,
                                        struct peer_hello_result *ret_result,
                                        struct msg_peer_hello *ret_hello);
