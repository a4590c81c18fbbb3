/* Ranks the nodes for placement, by the membership list and by how long each has been silent.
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
        uint64_t unheard_ms; /* the time since the node was last alive */
        uint64_t counted_ms; /* the part of its silence during which some node heard a majority */
    } silences[NODE_COUNT_MAX];
};

/* All nodes are unheard at first. The pointers are borrowed. */
void ranks_init(struct ranks *ranks, const struct roster *roster, const struct log *log,
                uint64_t silent_ms_max);
/* A session with that node has begun or ended. This node is alive, too. */
void ranks_on_node(struct ranks *ranks, uint32_t node, bool alive);
/* Counts the time that has passed since the last tick. */
void ranks_tick(struct ranks *ranks, uint64_t passed_ms);
/* The next two pack gossip_silence records for other nodes, and take those of another node. */
void ranks_pack_silences(const struct ranks *ranks, struct buf *out);
void ranks_take_silences(struct ranks *ranks, struct span records);
/* Renews `list` after any call above, or a change of the roster. Returns whether a rank has
 * changed. */
bool ranks_update(struct ranks *ranks);
