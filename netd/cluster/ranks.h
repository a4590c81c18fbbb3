/* Which nodes get copies first: from the list of nodes, and from how long each has been silent.
 *
 * All nodes should come to the same ranks, also one that has just started, joined or been cut off.
 * So they tell each other of the silence that they have counted, and each takes the longest. But
 * no node counts as silent for longer than it is unheard here. Pure. */
#pragma once

#include "common/buf.h"
#include "common/log.h"
#include "common/placement.h"

struct ranks {
    const struct roster *roster;
    const struct log *log;
    uint64_t silent_ms_max; /* cluster.replace_after_ms */
    enum placement_rank list[NODE_COUNT_MAX];
    struct silence {
        bool alive, was_alive;
        uint64_t unheard_ms; /* since it was last alive */
        uint64_t counted_ms; /* unheard by a node that heard most others */
    } silences[NODE_COUNT_MAX];
};

/* All nodes are unheard at first. The pointers are borrowed. */
void ranks_init(struct ranks *ranks, const struct roster *roster, const struct log *log,
                uint64_t silent_ms_max);
/* A session with that node has begun or ended. This node is alive, too. */
void ranks_on_node(struct ranks *ranks, uint32_t node, bool alive);
/* So much time has passed since the last tick. */
void ranks_tick(struct ranks *ranks, uint64_t passed_ms);
/* gossip_silence records for other nodes, and those of another node. */
void ranks_pack_silences(const struct ranks *ranks, struct buf *out);
void ranks_take_silences(struct ranks *ranks, struct span records);
/* Renews `list` after any of these, or after a change of the roster. True: a rank has changed. */
bool ranks_update(struct ranks *ranks);
