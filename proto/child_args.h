/* The arguments that the supervisor starts a child process with. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

/* The parsed command line, such as:
 *   sierradb-bucketd --index 3 --boot 17 --supervisor-boot 1 --age 1764000000000
 *     --supervisor /…/run/sup-b3.17.ipc --config-fd 3 --parent 4711
 *     --cluster 0c3f… --had-log 1 --format 1 --shelves 1 --ports 0
 *     --listed 0 --sharers 4 --directory 0 [--generation 0] [--opener] [--unborn] */
struct child_args {
    uint64_t index; /* bucket number; 0 for netd */
    /* The incarnation numbers of this process and of the supervisor. */
    uint64_t boot, supervisor_boot;
    uint64_t age_ms; /* when this node started, ms since the epoch: smaller is older */
    const char *supervisor_path;
    struct uuid cluster_id;
    bool had_log;     /* the bucket (for netd, any bucket) has sent child_log_begun before */
    uint64_t format;  /* the data directory's format (common/data_format.h) */
    bool listed;      /* meta.json has a membership list, so even a lone bucket is a replica */
    unsigned sharers; /* buckets that share this node's caches; 1 at least */
    /* The number of a data directory that has joined a cluster, or is about to; else 0. */
    uint64_t directory;
    uint64_t generation; /* common/generation.h */
    bool is_unborn;      /* the node runs no bucket yet: supervisor/node/empty_node.c */
    /* The packed message that follows the configuration, if any. netd gets `nodes` or
     * `join_req`. */
    struct buf attached;
    int config_fd;
    /* The counts of the descriptors that follow config_fd: first read caches (proto/shelf_map.h),
     * then sockets that listen for clients. */
    unsigned shelves, ports;
    int opener_fd; /* the next descriptor (common/opener.h); -1 with no files to request */
};
