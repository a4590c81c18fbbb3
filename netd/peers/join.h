/* A new node's side of a join. It asks nodes in turn, each on a connection of its own: TLS with the
 * identity PEER_ANY (netd/peers/tls.h), one frame with join_req, and back comes join_reply behind
 * its length. The calls block. */
#pragma once

#include "common/config.h"
#include "netd/peers/tls.h"
#include "proto/archive.h"

#define JOIN_LENGTH_BYTES 4U

/* Asks each node of network.peers, and then the one at `caller` unless that is empty, until one
 * admits this node or refuses it for good. Appends that packed join_reply. If none does, the reply
 * has `again`, and its refusal says what each address has answered. Returns whether any node has
 * replied. */
bool join_ask(const struct config *config, struct peer_tls_keys *keys, struct msg_join_req request,
              const char *caller, struct buf *reply);
/* Asks once who is at this address, with a request that no version takes for a join. It writes
 * *ret_node only for PRESENCE_WAITS and PRESENCE_EMPTY_MEMBER. */
enum presence join_probe(const struct config *config, const struct config_peer *peer,
                         uint64_t *ret_node);

/* Returns the keys for either side of such a connection. The caller frees them. */
struct peer_tls_keys *join_keys(const struct config *config);
/* Whether the buffer has a length, and as many bytes as that announces. */
bool join_is_whole(const struct buf *in);
