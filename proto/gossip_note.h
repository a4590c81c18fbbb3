/* A node's *note* is what its supervisor tells all other nodes, through netd's gossip: whether the
 * node is empty, the state of its uploads, and its disk's space. */
#pragma once

#include "proto/messages.h"

/* The result is zeroed if the note is malformed or missing, as from an older version. */
static inline struct rec_gossip_note gossip_note_of(struct span note)
{
    struct rec_gossip_note read;
    return rec_next_gossip_note(&note, &read) == ERR_OK ? read : (struct rec_gossip_note){0};
}
