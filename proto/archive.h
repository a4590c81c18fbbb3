/* How the archive stands, as nodes tell each other and their operators. Pure. */
#pragma once

#include "proto/messages.h"

/* Of one bucket. Nodes exchange these, so a number is never reused. */
enum archive_state {
    ARCHIVE_STARTING,
    ARCHIVE_SHIPS,
    ARCHIVE_FORKED,    /* it ships, but the archive has another history too */
    ARCHIVE_BLOCKED,   /* the archive ends in another history, so nothing is shipped */
    ARCHIVE_OTHER_KEY, /* the same, because of archive.key_file */
};

/* Why an erasure isn't confirmed yet. */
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
};

/* Why a stop can't expect a further cut. Nodes exchange these, too. */
enum stop_obstacle {
    STOP_OBSTACLE_NONE,
    STOP_OBSTACLE_POSITIONS,
    STOP_OBSTACLE_QUORUM,
    STOP_OBSTACLE_LEADER,
};

enum archive_prefix { ARCHIVE_PREFIX_UNKNOWN, ARCHIVE_PREFIX_EMPTY, ARCHIVE_PREFIX_USED };

enum archive_task_kind {
    ARCHIVE_TASK_DESCRIBE, /* writes only the meta.json that unpacking would write */
    ARCHIVE_TASK_UNPACK,
    ARCHIVE_TASK_VERIFY,
    ARCHIVE_TASK_LIST,
    ARCHIVE_TASK_REMOVE,
    ARCHIVE_TASK_SURVEY, /* of the newest generation, unless one is named; see survey_run */
};

/* Who answers at the address of a member. */
enum presence {
    PRESENCE_SILENT,
    PRESENCE_WAITS,        /* a node with the cluster's secret that waits to join */
    PRESENCE_RUNS,         /* any other node with that secret */
    PRESENCE_STRANGER,     /* somebody who refuses the secret */
    PRESENCE_EMPTY_MEMBER, /* a member that had no events at its last report */
};

/* Refusals of reload_req that pass by themselves. */
#define ARCHIVE_STILL_STARTING "this node is still starting"
#define ARCHIVE_STILL_ASKING   "this node is still asking the other members"

const char *archive_wait_text(uint64_t waits);
/* This wait doesn't end by itself. */
bool archive_wait_needs_operator(uint64_t waits);
/* What is wrong in this state, and what to do. NULL: nothing. */
const char *archive_state_text(uint64_t state);

/* Zeroed where there is none, as with an older version. */
struct rec_archive_note archive_note_of(struct span note);
struct rec_archive_checks archive_checks_of(struct span checks);
struct rec_archive_stop archive_stop_of(struct span stop);
/* NULL: there is none. */
const char *archive_stop_obstacle_text(uint64_t obstacle);
/* A restore has all events that were acknowledged when the stop began. If the store ends with this
 * stop, it also has all that the node's logs have: those up to last_position. */
bool archive_stop_is_complete(const struct rec_archive_stop *stop, uint64_t last_position);
/* Leaders have different storages or keys. Each may have a cut, but no restore gets them all. */
bool archive_is_split(const struct msg_cluster_reply *cluster);
/* Some node of the cluster has archive.url. */
bool archive_is_on(const struct msg_cluster_reply *cluster);
/* What the bucket's leader says. False: it doesn't ship, or there is none. */
bool archive_find_bucket(const struct msg_cluster_reply *cluster, uint64_t bucket,
                         struct rec_shipped_bucket *ret_bucket);
/* The node whose sample the answering node reads back: the next one that has a sample. So the
 * leaders form a ring, and one of them notices if they differ. False: there is no other. */
bool archive_find_peer(const struct msg_cluster_reply *cluster, struct rec_report_node *ret_peer);

/* The erasures up to this entry of the bucket have left that node's files. UINT64_MAX: it has no
 * replica. */
uint64_t erased_idx_on(const struct msg_cluster_reply *cluster, const struct rec_report_node *node,
                       uint64_t bucket);
/* The same for all nodes. */
uint64_t erased_idx_everywhere(const struct msg_cluster_reply *cluster, uint64_t bucket);
