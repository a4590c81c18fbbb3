/* The cluster as one node sees it: nodes, the replicas of every bucket, who leads, and what is
 * wrong, in words. For ECLUSTER and `sierradb cluster status`. Pure: cluster.c fills in what was
 * heard. */
#pragma once

#include "common/buf.h"
#include "common/placement.h"
#include "proto/faults.h"
#include "proto/merge_lag.h"
#include "proto/messages.h"
#include "proto/names.h"

#define VIEW_NONE UINT32_MAX
/* As in bucketd/core/raft/state.h. */
enum view_role { VIEW_FOLLOWER, VIEW_CANDIDATE, VIEW_LEADER };

/* What a problem is about: figures count them. */
enum view_reason {
    REASON_NODE_AWAY,
    REASON_NO_LEADER,
    REASON_REPLICA_BEHIND,
    REASON_PROCESS_DOWN,
    REASON_LOG_DAMAGED,
    REASON_DISK_FULL,
    REASON_USERS_DIFFER,
    REASON_RULES_DIFFER,
    REASON_NODE_FAULT,
    REASON_LINK_DOWN,
    REASON_STALLED
};
#define VIEW_REASONS 11u

struct view_bucket {
    uint32_t first, count; /* of view.replicas, in the order of placement */
    uint32_t wanted;       /* so many of them, from the first on, should stay */
    uint32_t leader;       /* index in view.replicas; VIEW_NONE: none known that lives */
    uint64_t term;         /* the highest that was heard of */
};

/* Two nodes that reach each other only through a third one, or whose connections keep breaking. */
struct view_link {
    uint32_t from, to;
    bool is_detoured;
};

/* How many of a node's replicas have each enum stall, and each enum merge_lag. */
struct view_stalls {
    uint32_t counts[STALL_KINDS];
    uint32_t merge_lags[MERGE_LAG_KINDS];
};

struct cluster_view {
    const struct roster *roster; /* NULL: the cluster is as it was born */
    uint32_t node_count;         /* the highest index + 1 */
    uint32_t bucket_count, replica_count;
    uint32_t copies;               /* that each bucket should have */
    uint32_t voters_min;           /* with fewer, a learner replaces a replica that was lost */
    bool began_alone;              /* each bucket had one replica at the bootstrap */
    struct rec_report_node *nodes; /* by index */
    struct view_bucket *buckets;
    struct rec_report_replica *replicas;
    struct buf links_down;           /* struct view_link */
    const struct faults *own_faults; /* with their causes; NULL: not known */
    /* By view_finish: */
    struct view_stalls *stalls; /* by node */
    enum view_state state;
    uint32_t nodes_shown, nodes_alive, buckets_led;
    struct rec_report_moving moving; /* without left_ms */
    struct buf problems;             /* report_problem records */
    uint32_t problem_count;
    uint32_t reasons[VIEW_REASONS]; /* how many problems have each */
};

/* All replicas in their places, nothing known of them. */
void view_init(struct cluster_view *view, uint32_t node_count, uint32_t bucket_count,
               uint32_t factor);
/* The same with a list, which is borrowed. Then, for each bucket in turn, view_add_bucket, and
 * view_add_holder for each node that has a copy. */
void view_init_listed(struct cluster_view *view, const struct roster *roster,
                      uint32_t bucket_count);
void view_add_bucket(struct cluster_view *view, uint32_t bucket, const struct placement *wanted);
void view_add_holder(struct cluster_view *view, uint32_t bucket, uint32_t node);
void view_release(struct cluster_view *view);
/* NULL: that node holds no replica of that bucket. */
struct rec_report_replica *view_replica(struct cluster_view *view, uint64_t bucket, uint64_t node);
/* What was heard of a replica, by gossip. */
void view_hear(struct cluster_view *view, uint64_t node, const struct rec_gossip_bucket *heard);
/* Works out the rest. Of nodes are filled in: all but replicas and leads. Of replicas: nothing but
 * by view_hear. */
void view_finish(struct cluster_view *view);
/* After view_finish. False: no node has this index, or it was removed and has left. */
bool view_shows(const struct cluster_view *view, uint32_t node);
/* After view_finish. Each bucket has no leader, a silent one, or one on a stalled disk. */
bool view_is_stalled(const struct cluster_view *view);
/* After view_finish. Some bucket's preferred leader could lead it, but doesn't yet. */
bool view_awaits_leader(const struct cluster_view *view);
/* Returns a bucket of which no replica is known to have committed the entry with which the first
 * leader begins the log, or VIEW_NONE. */
uint32_t view_find_new_log(const struct cluster_view *view);
/* Lines for stats_reply: "problem_node_away 0" ... */
void view_print_reasons(const struct cluster_view *view, struct buf *out);

/* A problem or a note, unless it is empty. Empties `text`. */
static inline void view_pack_line(struct buf *text, struct buf *out)
{
    if (text->len > 0)
        rec_pack_report_problem(out, &(struct rec_report_problem){.text = buf_span(text)});
    text->len = 0;
}
