/* The replicas of one bucket, whole cores on disks in memory, in virtual time. Messages between
 * them take `one_way_ns`; entries in bulk also need the time of their bytes, in a queue of their
 * own, as between real nodes. */
#pragma once

#include "bucketd/core/bucket.h"
#include "tests/unit/bucketd/mem_disk.h"

#define GROUP_NODES  3u /* at first, usually */
#define GROUP_PLACES 8u
#define GROUP_NOBODY GROUP_PLACES

struct packet;

struct packet_queue {
    struct packet *first, *last;
    uint64_t free_ns; /* when the last one has left */
};

struct group_node {
    struct env env;
    struct env_ops ops;
    struct group_world *group;
    struct mem_disk *mem;
    struct bucket *bucket; /* NULL: it was never started */
    struct buf peers[GROUP_PLACES], out;
    struct packet_queue control[GROUP_PLACES], bulk[GROUP_PLACES]; /* to each other node */
    uint64_t random;
    uint64_t starts, cpu_ns;
    uint64_t segment_bytes; /* from its next start on; 0: the default */
    bool listed; /* from its next start on */
    bool loses_ticks; /* its heartbeats don't arrive, but its other messages do */
    uint32_t loses_transfers; /* so many of its requests to take over don't arrive */
    bool ended;  /* its process, to begin again; group_run starts it */
};

struct group_world {
    struct group_node nodes[GROUP_PLACES];
    uint32_t birth; /* so many nodes began it */
    uint64_t now_ns, one_way_ns;
    uint64_t step_cpu_ns;  /* what each step of background work costs */
    uint64_t bytes_per_s;  /* of each direction between two nodes; 0: no limit */
    uint32_t slow_node;    /* with bytes_per_s: what is sent to it takes 100 times as long */
    uint64_t packed_bytes; /* of all messages between nodes so far */
    uint64_t answered, refused;
    enum err last_error;
};

/* Waits until one leads. */
struct group_world *group_new(uint64_t one_way_ns);
struct group_world *group_new_of(uint32_t birth, uint64_t one_way_ns);
void group_free(struct group_world *group);
/* The process ends, and begins again on this disk, which is taken; NULL: on its own. */
void group_restart(struct group_world *group, uint32_t node, struct mem_disk *mem);
/* In steps of step_ns. */
void group_run(struct group_world *group, uint64_t ns, uint64_t step_ns);
struct replica_state group_state(const struct group_world *group, uint32_t node);
/* Of the settled leader with the highest term; GROUP_NOBODY: there is none. */
uint32_t group_leader(const struct group_world *group);
uint64_t group_term(const struct group_world *group);
void group_ask(struct group_world *group, uint32_t node, const struct msg *msg);
/* One event of so many bytes, for any version of its stream. */
void group_append(struct group_world *group, uint32_t node, uint64_t number, size_t bytes);
