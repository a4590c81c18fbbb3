/* TLS 1.3 between two nodes, with a key made of cluster.secret: no certificate, nothing to renew.
 *
 * Who dials sends the identity "sierradb 1 <8 hex digits> <own node> <other node>". The digits tell
 * which secret it has, and come from the secret and cluster.name. The key comes from the secret and
 * the whole identity, and X25519 is always added: who learns the secret later can't read what was
 * recorded before. A finished handshake proves to both that the other one knows the secret now, and
 * which node it is.
 *
 * So that the secret can be changed node by node, there may be an old one, too: a node dials with
 * the new one, and with the old one where that is refused; it believes both.
 *
 * Pure: bytes of the socket go in and out. */
#pragma once

#include "netd/peers/frame.h"

/* A real handshake is shorter, and an unauthenticated connection may send no more. */
#define PEER_HANDSHAKE_BYTES_MAX (16u << 10)
/* AES-GCM is safe for some 360 GiB with one key. */
#define PEER_KEY_BYTES_MAX (64ull << 30)

/* A node that joins knows only an address, and dials this in place of the other node's number. */
#define PEER_ANY (UINT32_MAX - 1)
/* A node dials this number to ask who is at an address. The listener sends its own number (u32) as
 * soon as the handshake is finished. */
#define PEER_WHO (UINT32_MAX - 2)

/* The keys and settings that all connections of a node share. */
struct peer_tls_keys;
/* `old_secret` may be empty. A traffic key is renewed after `key_bytes_max` bytes. */
struct peer_tls_keys *peer_tls_keys_new(struct span secret, struct span old_secret,
                                        struct span cluster_name, uint32_t node,
                                        uint64_t key_bytes_max);
/* Call it after the last connection is freed. */
void peer_tls_keys_free(struct peer_tls_keys *keys);
/* Returns the number of secrets, which is 1 or 2. */
unsigned peer_tls_secrets(const struct peer_tls_keys *keys);

/* One connection. */
struct peer_tls;
/* Makes a connection to `node` with one of the secrets. A first peer_tls_take without bytes begins
 * the handshake. */
struct peer_tls *peer_tls_dial(const struct peer_tls_keys *keys, uint32_t node, unsigned secret);
/* Makes the listener's side of a connection, whose handshake will prove who has dialled. */
struct peer_tls *peer_tls_listen(const struct peer_tls_keys *keys);
void peer_tls_free(struct peer_tls *tls);

/* Takes bytes from the socket. Appends their plaintext to `plain`, and what the other side must get
 * now to `out`. Any result but PEER_OK ends the connection; `out` may then hold an alert. */
enum peer_refusal peer_tls_take(struct peer_tls *tls, struct span bytes, struct buf *plain,
                                struct buf *out);
/* The handshake is finished, and peer_tls_node is proven. */
bool peer_tls_open(const struct peer_tls *tls);
uint32_t peer_tls_node(const struct peer_tls *tls);
/* Whether the dialler has asked for PEER_ANY. Its own number may then be this node's. */
bool peer_tls_joins(const struct peer_tls *tls);
/* Whether the dialler has asked for PEER_WHO, and this node has sent its number. */
bool peer_tls_has_told(const struct peer_tls *tls);
/* Appends `plain` to `out` as the socket is to send it. Only when open. */
void peer_tls_give(struct peer_tls *tls, struct span plain, struct buf *out);
