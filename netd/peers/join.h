/* A new node's side of a join. It asks the nodes of network.peers in turn, each on a connection of
 * its own: TLS with the identity PEER_ANY (netd/peers/tls.h), one frame with join_req, and back
 * comes join_reply behind its length. It blocks, because the process has nothing else to do. */
#pragma once

#include "common/config.h"
#include "netd/peers/tls.h"
#include "proto/archive.h"

#define JOIN_LENGTH_BYTES 4U

/* Appends the packed join_reply that decides: this node is in the list, or is refused for a reason
 * that won't end by itself. Until there is one it tries again, and logs why. */
void join_ask(const struct config *config, const struct log *log, struct msg_join_req request,
              struct buf *reply);
/* Asks once who is at this address, with a request that no version takes for a join. It writes
 * *ret_node only for PRESENCE_WAITS and PRESENCE_EMPTY_MEMBER. */
enum presence join_probe(const struct config *config, const struct config_peer *peer,
                         uint64_t *ret_node);

/* Returns the keys for either side of such a connection. The caller frees them. */
struct peer_tls_keys *join_keys(const struct config *config);
/* Whether the buffer has a length, and as many bytes as that announces. */
bool join_is_whole(const struct buf *in);
