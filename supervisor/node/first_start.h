/* Decides how a node without data starts. Pure: first_start.c has the rules in their order, and
 * empty_node.c and files/unused.c gather the facts and act.
 *
 * The danger is a *second store*: an empty node bootstraps where a store exists or was lost, and
 * acknowledges the same versions again. An *original member* is one of the nodes with which a
 * cluster was bootstrapped; the others have joined. */
#pragma once

#include "common/config.h"
#include "proto/archive.h"
#include "proto/messages.h"

/* Messages name this one remedy for any lost machine. */
#define FIRST_START_REPLACE                                                                        \
    "To replace a lost machine, start it with its old index, the cluster's secret, "               \
    "`--bootstrap false` and `--peers` with the address of one running node"

/* The content of the data directory. Whatever is unknown counts as HOLDS_DATA. */
enum holding {
    HOLDS_NOTHING,     /* There is no meta.json. */
    HOLDS_PROVISIONAL, /* The next, with the mark of first_start_is_provisional. */
    HOLDS_UNUSED,      /* A single node's store, without a list, in which nothing was stored. */
    HOLDS_NO_LOG,      /* An original member's initial generation, without a list or a begun log. */
    HOLDS_NO_EVENT,    /* The same with a list or a begun log, but without an event. */
    HOLDS_DATA,
};

struct first_start_facts {
    enum holding holding;
    uint32_t bucket_count;       /* the count of a provisional store */
    enum archive_prefix archive; /* archived has reported this. */
    enum presence only_peer;     /* A roll call has found this; see first_start_asks_peer. */
    bool peers_have_logs;        /* see rec_netd_state */
    /* netd has refused this hello for its settings; NULL: none. */
    const struct msg_peer_hello *refused;
};

enum first_start {
    START_AS_IS,  /* The directory has a store, and keeps it. */
    START_CLEAR,  /* The directory is emptied, and the decision is made again. */
    START_JOIN,   /* The node asks the cluster of network.peers to admit it. */
    START_FOLLOW, /* The node takes the refused hello's id, generation and bucket count. It gets a
                   * list, and so begins no bucket, if the peer has one or a later generation. */
    START_REFUSE, /* The node exits with 1. */
    START_WAIT,   /* The node runs no bucket, and writes no meta.json. */
    START_BOOTSTRAP, /* The node writes meta.json. In a cluster, Raft then decides whether each
                      * bucket begins or is rebuilt. */
};

enum first_start first_start_decide(const struct config *config,
                                    const struct first_start_facts *facts);
/* Tells whether an empty node must ask who runs at its one peer. With the index 0, that address is
 * usually the node's own, under a name that only the network can resolve. */
bool first_start_asks_peer(const struct config *config);
/* Tells whether a store that begins with these settings is *provisional*: they point to no other
 * store, like those with which the package starts a node when it is installed. */
bool first_start_is_provisional(const struct config *config);
