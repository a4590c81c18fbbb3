/* Decides from the cluster's reports whether a removed node holds no replica any more, for `cluster
 * remove`. A node counts as empty only if that is known: a netd that has just started has heard of
 * no replica yet. The module is pure. */
#pragma once

#include "proto/messages.h"

/* A netd that has ended is back and heard within this time. */
#define LEAVING_AWAY_MS 2000U

struct leaving {
    uint64_t node;
    bool alive, taken_back, empty;
    unsigned moves;   /* copies that go when their successors vote */
    unsigned stays;   /* copies that no other node can take */
    uint64_t unheard; /* index + 1 of a node that must be heard before anything is known; 0: none */
    bool missed;      /* it is away, and no copy of it is known, */
    uint64_t missed_ms; /* in all reports since this time */
};

/* Takes the next report. At first, all of `leaving` but `node` is zero. */
void leaving_look(struct leaving *leaving, const struct msg_cluster_reply *reply, uint64_t now_ms);
