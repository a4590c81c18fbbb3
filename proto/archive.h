/* The state of the archive and of erasures, as nodes report it to each other and to operators. The
 * functions draw conclusions from a cluster_reply, which has each node's gossip_note. Pure.
 *
 * To *ship* a bucket is to upload its log, which its leader's node does. A *cut* is a position up
 * to which the archive can be restored consistently. */
#pragma once

#include "proto/gossip_note.h"

/* The state of one bucket's uploads. Nodes exchange these, so a number is never reused. */
enum archive_state {
    ARCHIVE_STARTING,
    ARCHIVE_SHIPS,
    ARCHIVE_FORKED,    /* uploads go on, but the archive has another history too */
    ARCHIVE_BLOCKED,   /* the archive ends in another history, so nothing is shipped */
    ARCHIVE_OTHER_KEY, /* archive.key_file doesn't match the archive, so nothing is shipped */
};

/* Why an erasure isn't confirmed in the archive yet. archive_wait_text describes each reason. */
enum archive_wait {
    ARCHIVE_WAIT_NONE,
    ARCHIVE_WAIT_CHECK,
    ARCHIVE_WAIT_UNDO,
    ARCHIVE_WAIT_STORAGE,
    ARCHIVE_WAIT_GENERATION,
    ARCHIVE_WAIT_VERSIONING,
    ARCHIVE_WAIT_DENIED, /* the storage doesn't tell whether it keeps versions */
    ARCHIVE_WAIT_DIVERGED,
    ARCHIVE_WAIT_LEADER, /* no node ships the bucket */
    ARCHIVE_WAIT_EXPIRY, /* the storage lists old versions that may have the content */
    ARCHIVE_WAIT_SHARED, /* a node can't read another's objects */
};

/* Why a stopping node can't expect a final cut. Nodes exchange these, too. */
enum stop_obstacle {
    STOP_OBSTACLE_NONE,
    STOP_OBSTACLE_QUORUM = 2, /* the numbers travel between nodes */
    STOP_OBSTACLE_LEADER,
};

/* Whether the storage already has a generation under archive.url. */
enum archive_prefix { ARCHIVE_PREFIX_UNKNOWN, ARCHIVE_PREFIX_EMPTY, ARCHIVE_PREFIX_USED };

enum archive_task_kind {
    ARCHIVE_TASK_DESCRIBE, /* writes only the meta.json that unpacking would write */
    ARCHIVE_TASK_UNPACK,
    ARCHIVE_TASK_VERIFY,
    ARCHIVE_TASK_LIST,
    ARCHIVE_TASK_REMOVE,
    ARCHIVE_TASK_SURVEY, /* surveys the named generation, or else the newest; see survey_run */
};

/* The result of probing a member's address. */
enum presence {
    PRESENCE_SILENT,
    PRESENCE_WAITS,        /* a node with the cluster's secret that waits to join */
    PRESENCE_RUNS,         /* any other node with that secret */
    PRESENCE_STRANGER,     /* a peer that rejects the secret */
    PRESENCE_EMPTY_MEMBER, /* a member that had no events at its last report */
};

/* Temporary refusals of reload_req, which the caller may retry. */
#define ARCHIVE_STILL_STARTING "this node is still starting"
#define ARCHIVE_STILL_ASKING   "this node is still asking the other members"

const char *archive_wait_text(uint64_t waits);
/* Whether this enum archive_wait lasts until an operator acts. */
bool archive_wait_needs_operator(uint64_t waits);
/* Describes the problem in this enum archive_state, and its remedy. NULL if there is none. */
const char *archive_state_text(uint64_t state);

/* Each unpacks one record. The result is zeroed if the record is malformed or missing, as from an
 * older version. */
struct rec_archive_checks archive_checks_of(struct span checks);
struct rec_archive_stop archive_stop_of(struct span stop);
/* Describes an enum stop_obstacle. Returns NULL for STOP_OBSTACLE_NONE and unknown values. */
const char *archive_stop_obstacle_text(uint64_t obstacle);
/* Whether the archive's cut covers all events that were acknowledged when the stop began. If the
 * whole store stops with this node, it must also cover the node's logs, up to last_position. */
bool archive_stop_is_complete(const struct rec_archive_stop *stop, uint64_t last_position);
/* Whether leaders use different storages or keys, so that no restore would get all buckets. This is
 * unrelated to a split of buckets. */
bool archive_is_split(const struct msg_cluster_reply *cluster);
/* Whether any node of the cluster has archive.url. */
bool archive_is_on(const struct msg_cluster_reply *cluster);
/* Finds a bucket's upload state, as told by the live node with the highest term. Returns false if
 * no live node reports on the bucket. */
bool archive_find_bucket(const struct msg_cluster_reply *cluster, uint64_t bucket,
                         struct rec_shipped_bucket *ret_bucket);
/* Returns a bucket's upload state, whose `erased_idx` and `waits` say how far its erasures have
 * left the archive. Without an archive, `erased_idx` is UINT64_MAX. */
struct rec_shipped_bucket archive_erasures_of(const struct msg_cluster_reply *cluster,
                                              uint64_t bucket);
/* Finds the next live node after cluster->node that offers a *sample*: the name of an object that
 * it has uploaded. Each leader reads back the next one's sample, in a ring, so one of them notices
 * if their archives differ. Returns false if no other node has a sample. */
bool archive_find_peer(const struct msg_cluster_reply *cluster, struct rec_report_node *ret_peer);

/* Returns the bucket's log index up to which erased content has left this node's files, or 0 if
 * that is unknown. Returns UINT64_MAX if the node has no replica, or is removed and unreachable. */
uint64_t erased_idx_on(const struct msg_cluster_reply *cluster, const struct rec_report_node *node,
                       uint64_t bucket);
/* Returns the lowest erased_idx_on of all nodes, or 0 if no replica counts. */
uint64_t erased_idx_everywhere(const struct msg_cluster_reply *cluster, uint64_t bucket);

/* An erasure is *inherited* if it was made in a bucket that has been divided since. It concerns all
 * children of that bucket, and each of them reports an erased_idx of 0 until it has done its part.
 * Nothing records which buckets are siblings, so such an erasure waits for every bucket. */

/* Returns the bucket's last inherited erasure (proto/receipts.h), or 0. */
uint64_t inherited_idx(const struct msg_cluster_reply *cluster, uint64_t bucket);
/* Whether inherited erasures wait for a replica on this node. */
bool inherited_wait_for_node(const struct msg_cluster_reply *cluster,
                             const struct rec_report_node *node);
/* Whether inherited erasures wait for the archive. *ret_waits is then an enum archive_wait. */
bool inherited_wait_for_archive(const struct msg_cluster_reply *cluster, uint64_t *ret_waits);
