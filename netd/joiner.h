/* The *joiner* runs in the netd of an empty node that waits to join a cluster. It asks for
 * admission again and again (netd/peers/join.h), and sends the supervisor each join_reply, until
 * one is final. The supervisor then starts the node again, or ends it.
 *
 * Meanwhile netd's core runs as that of a single node without data, so that clients get a temporary
 * error, and the cluster port belongs to netd/peers/waiting.h. */
#pragma once

#include "netd/loop.h"

struct joiner;

/* Turns *config into a single node's, so call it before netd_loop_init. The joiner lives as long as
 * the process, and so must the request's strings. */
struct joiner *joiner_new(struct config *config, const struct msg_join_req *request);
/* Begins the attempts. It stands in for clients_listen, which it calls if the first attempt decides
 * nothing: the clients of a node that is admitted at once only wait in the backlog. */
void joiner_start(struct joiner *joiner, struct netd_loop *running, int fd, unsigned count);
