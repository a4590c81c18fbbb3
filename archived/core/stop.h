/* Decides how long a stopping node waits for the archive, so that a restore without options has the
 * events that the node has acknowledged.
 *
 * A restore ends at the latest cut that all buckets have archived. So the node takes a cut as its
 * *target*, and waits until all leaders report it. If no cut is possible, as without a quorum, it
 * waits only for the entries of the buckets that it leads.
 *
 * The module is pure. cycles.c feeds it, and the supervisor limits its time. */
#pragma once

#include "proto/archive.h"

enum stop_phase {
    STOP_NOT_ASKED,
    STOP_LOOKING,  /* The state of the cluster isn't known yet. */
    STOP_CUTTING,  /* The next cycle takes a cut, whose position becomes the target. */
    STOP_SHIPPING, /* waiting until the archive has the target */
    STOP_OVER,
};

/* The struct is zeroed while the node runs. */
struct stop {
    enum stop_phase phase;
    unsigned targets;               /* how many targets were taken */
    struct rec_archive_stop status; /* reported to the supervisor and the other nodes */
};

/* The findings of a cycle. */
struct stop_facts {
    const struct msg_cluster_reply *cluster; /* NULL if netd didn't answer */
    uint32_t bucket_count;
    uint64_t last_position; /* the last one in the node's logs; UINT64_MAX if unknown */
    bool has_own_entries;   /* The archive has the entries of the buckets that the node leads. */
};

/* Raises the target to the position of a cut taken in STOP_CUTTING. 0 means that there was none. */
void stop_on_position(struct stop *stop, uint64_t position);
void stop_on_cycle(struct stop *stop, const struct stop_facts *facts);
