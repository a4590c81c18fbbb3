/* What all nodes of a cluster must have been given alike: from these numbers each of them works out
 * which partition lies in which bucket, and which nodes hold it. Nodes that differ in one have no
 * session: an event would be looked for where it isn't. Pure. */
#pragma once

#include "common/config.h"
#include "proto/messages.h"

/* The oldest release that may share a cluster with this one. */
#define PEER_RELEASE_MIN "0.7.0"

struct peer_settings {
    bool is_too_old; /* its release is older than PEER_RELEASE_MIN */
    uint64_t node_count, bucket_count, partition_count, replication_factor;
    bool has_data; /* a log has begun on this node: its numbers are the cluster's */
    /* common/data_format.h: the newest that its program knows, and the one of its data directory.
     * Who doesn't know the other's format has no session with it. */
    uint64_t knows, format;
    /* Of its store (common/generation.h). Nodes of two generations have no session. One that has
     * just joined has none yet and takes the first it meets. */
    uint64_t generation;
    struct uuid log_id;         /* zero: it has no generation */
    uint64_t parent_generation; /* as in peer_hello */
};

struct peer_settings peer_settings_own(const struct config *config, bool has_data, uint64_t format);
struct peer_settings peer_settings_of(const struct msg_peer_hello *hello);
bool peer_settings_agree(const struct peer_settings *a, const struct peer_settings *b);
bool peer_settings_have_generation(const struct peer_settings *settings);
/* This node has none of the cluster's data, and that one has: it is this one that is wrong. */
bool peer_settings_own_wrong(const struct peer_settings *own, const struct peer_settings *theirs);
/* For people: who is refused, each number that differs with both values, and what to do. */
void peer_settings_explain(const struct peer_settings *own, const struct peer_settings *theirs,
                           uint32_t node, struct span version, struct buf *to);
