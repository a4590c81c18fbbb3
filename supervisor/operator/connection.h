/* The operator's connection to the clients' port of a node. On this machine it logs in with the
 * operator's key (common/operator_key.h), so nobody has to know a password. With --connect it is a
 * client like any other. */
#pragma once

#include "proto/messages.h"
#include "proto/resp_client.h"
#include "supervisor/operator/options.h"

struct connection {
    const struct options *options;
    struct config config; /* with --connect only a password */
    char address[64];     /* of this machine's node */
    struct resp_client client;
    unsigned step_ms_max; /* for each step of a login, and for an inquiry */
    bool is_denied;       /* the last inquiry was refused for a lasting reason */
    uint32_t partition_count;
};

/* False: no node runs, or it takes no connection; a message went to stderr, and nothing is to be
 * closed. The connection keeps a pointer to options. */
bool connection_open(const struct options *options, struct connection *ret_connection);
/* For a caller that waits for a node to start: one silent attempt with the connection's options,
 * config and step_ms_max. ERR_DOWN: it may work later; *why says what went wrong, for any error. */
enum err connection_probe(struct connection *connection, struct buf *why);
/* The connection has ended: makes a new one as soon as the node takes it. False: it didn't for too
 * long; a message went to stderr. */
bool connection_renew(struct connection *connection);
/* Asks the node's supervisor for its status_reply or cluster_reply, whose views are valid until the
 * next reply. False: *ret_refusal says why there is none. */
bool connection_inquire(struct connection *connection, bool of_cluster, struct msg *ret_answer,
                        struct span *ret_refusal);
void connection_close(struct connection *connection);
/* For a question that may stay unanswered: one silent attempt at this machine's node, on which
 * each read fails after ms_max. The caller closes *ret_client. */
bool connection_peek(const struct config *config, struct span address, unsigned ms_max,
                     struct resp_client *ret_client);
