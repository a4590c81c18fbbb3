/* What a child process is told at its start. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

/* What the supervisor put on the command line:
 *   sierradb-bucketd --index 3 --boot 17 --supervisor-boot 1 --age 1764000000000
 *     --supervisor /…/run/sup-b3.17.ipc --config-fd 3 --parent 4711
 *     --cluster 0c3f…  (its id) --had-log 1 --format 1 --shelves 1 --ports 0
 *     --listed 0 --sharers 4 --directory 0 [--generation 0] [--opener] [--unborn] */
struct child_args {
    uint64_t index; /* bucket number; 0 for netd */
    uint64_t boot, supervisor_boot;
    uint64_t age_ms; /* when this node started, ms since the epoch: smaller is older */
    const char *supervisor_path;
    struct uuid cluster_id;
    bool had_log;     /* this bucket has said child_log_begun before; netd: any has */
    uint64_t format;  /* of the data directory: common/data_format.h */
    bool listed;      /* meta.json has a list of the nodes: a bucket is a replica then */
    unsigned sharers; /* buckets that share this node's caches; 1 at least */
    /* The number of a data directory that has joined a cluster, or is about to; else 0. */
    uint64_t directory;
    uint64_t generation; /* common/generation.h */
    bool is_unborn;      /* the node runs no bucket yet: supervisor/node/empty_node.c */
    /* A packed message behind the configuration, or nothing. netd gets `nodes` or `join_req`. */
    struct buf attached;
    int config_fd;
    /* Further descriptors stand behind config_fd: shelves (proto/shelf_map.h), then sockets that
     * listen for clients. */
    unsigned shelves, ports;
    int opener_fd; /* behind those (common/opener.h); -1: it has no files to ask for */
};
