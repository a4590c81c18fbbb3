/* A new node's side of a join. It asks the nodes of network.peers in turn, each on a connection of
 * its own: TLS with the identity PEER_ANY (netd/peers/tls.h), one frame with join_req, and back
 * comes join_reply behind its length. It blocks, because the process has nothing else to do. */
#pragma once

#include "common/config.h"
#include "proto/messages.h"

/* Appends the packed join_reply that decides: this node is in the list, or is refused for a reason
 * that won't end by itself. Until there is one it tries again, and logs why. */
void join_ask(const struct config *config, const struct log *log, struct msg_join_req request,
              struct buf *reply);
