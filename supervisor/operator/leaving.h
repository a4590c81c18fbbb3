/* Decides from the cluster's reports whether a removed node holds no replica any more, for `cluster
 * remove`. A node counts as empty only if that is known: a netd that has just started has heard of
 * no replica yet. The module is pure. */
#pragma once

#include "proto/messages.h"

/* A netd that has crashed is restarted and heard from within this time. */
#define LEAVING_AWAY_MS 2000U

struct leaving {
    uint64_t node;
    bool alive, taken_back, empty; /* taken_back: the removal was undone */
    unsigned moves;                /* the node's replicas that go once their successors vote */
    unsigned stays;                /* the node's replicas that no other node can take */
    bool awaits_split;             /* only a split's buckets, new or replaced, remain on it */
    uint64_t unheard;   /* index + 1 of a node that must report before `empty` is known; 0: none */
    bool missed;        /* the node is unreachable, and no replica is listed on it */
    uint64_t missed_ms; /* the time since which `missed` has held in every report */
};

/* Takes the next report. At first, all of `leaving` but `node` is zero. */
void leaving_look(struct leaving *leaving, const struct msg_cluster_reply *reply, uint64_t now_ms);
