/* All that commands may reach. netd.c joins it; its sockets and its turn stay out of sight. */
#pragma once

#include "netd/clients/clients.h"
#include "netd/cluster/activity.h"
#include "netd/cluster/formats.h"
#include "netd/cluster/relay.h"
#include "netd/env/env.h"
#include "netd/order/order.h"
#include "netd/routing/router.h"
#include "netd/subscriptions/line.h"
#include "netd/transactions/coordinator.h"

struct command_stats {
    uint64_t commands, appends, events_appended, events_read;
    uint64_t conditions_held, conditions_failed;
    uint64_t commits_committed, commits_repeat, commits_conflict;
};

/* Reads that wait for an event (netd/commands/block.h). */
struct blocked {
    struct request *first;
    uint64_t count;
    uint64_t due_ms; /* the first one's end, or earlier; 0: none has an end */
};

/* The warnings that were logged (netd/commands/doubts.h). */
struct doubts_told {
    uint32_t kinds; /* a bit for each */
    uint32_t mismatch_count;
    uint8_t mismatches[32][64]; /* their arguments, each behind its length */
};

/* Requests that wait for one answer of the supervisor (netd/commands/status.h). */
struct inquiry {
    LIST_HEAD(, request) waiting;
    bool is_sent;
};

struct services {
    struct netd_env *env;
    const struct config *config;
    struct clients *clients;
    struct router *router;
    struct coordinator *coordinator;
    struct cluster *cluster;
    struct formats formats;
    struct order order;
    struct hubs *hubs;
    struct lines lines;
    uint64_t started_ms;             /* loop time */
    char node_id[UUID_TEXT_LEN + 1]; /* of this start */
    struct buf error;                /* of the command being started */
    struct buf entry;                /* the payload that its XADD builds from fields */
    struct buf extensions;           /* of the event that it adds */
    struct buf lineage;              /* proto/lineage.h; empty until a read has needed it */
    bool was_never_restored;         /* the store is known to be in its first generation */
    struct activity activity;
    struct command_stats stats;
    struct doubts_told told_of_doubts;
    struct blocked blocked;
    struct inquiry inquiries[2];     /* by of_cluster */
    uint64_t node_bytes;             /* the memory of all its processes, as of some seconds ago */
    uint64_t wide_bytes;             /* see lookups_have_room */
    struct contact contact;          /* as of the last tick */
    bool told_of_time, told_of_trim; /* the log has said why an XADD with ~ trims nothing */
    uint8_t random[4096];
    size_t random_left;
};

/* Loop time. */
static inline uint64_t services_now_ms(const struct services *services)
{
    return netd_env_ms(services->env);
}

/* The time of day. */
static inline uint64_t services_wall_ms(const struct services *services)
{
    return netd_env_wall_ns(services->env) / 1000000;
}

/* This machine's clocks, for the router's. */
struct clock_reading services_read_clocks(const struct services *services);
/* This node's clock, unless most nodes' clocks prove it wrong (node_clock_now_ns). */
uint64_t services_time_ms(const struct services *services);

/* From a refilled buffer. */
const uint8_t *services_random(struct services *services, size_t len);
