/* The network daemon: clients in, calls to buckets out, answers back. One thread decides. Joins
 * the folders beside this file and runs the end of each turn.
 *
 * Pure: loop.h runs it in a real process, and the simulator in its own world. */
#pragma once

#include "netd/routing/links.h"
#include "netd/services.h"
#include "proto/child_args.h"
#include "proto/faults.h"

#define NETD_TICK_MS 50u

/* What it gets from whoever runs it. */
struct netd_world {
    struct netd_env *env;
    struct clients_io *io;
    const struct log *log;
    void *ctx;
    /* Where messages for the supervisor are packed. Not called by netd_init. */
    struct buf *(*supervisor_outbox)(void *ctx);
};

struct netd {
    struct services services;
    struct clients clients;
    struct netd_world world;
    struct links *links;
    struct overloads overloads;
    struct faults faults; /* as of the last tick */
    struct {
        struct order_waiter waiter;
        struct store_end end;
        uint64_t req_id;
    } position;             /* that the supervisor has asked for last */
    uint64_t tell_time_at_ms; /* to the local buckets */
    uint64_t stop_at_ms;    /* loop time: leave, whatever is in flight */
    bool has_stopped;       /* its process is to end */
};

/* Listens for other nodes. ERR_IO: it can't; the log says why. A list of
 * nodes changes config->listed, and a single node's first one the secret. */
enum err netd_init(struct netd *netd, const struct netd_world *world, struct config *config,
                   const struct child_args *args);
/* Every NETD_TICK_MS. */
void netd_tick(struct netd *netd);
/* After whatever has happened. Returns the ms within which the next turn must come; UINT64_MAX:
 * with the next tick. */
uint64_t netd_end_turn(struct netd *netd);

/* --- From the supervisor, as proto/child.h has them; ctx is the netd --- */
void netd_on_bucket_state(void *ctx, uint64_t bucket, enum bucket_state state, bool held);
void netd_on_bucket_ended(void *ctx, uint64_t bucket, uint64_t boot);
void netd_on_format_raised(void *ctx, uint64_t format);
void netd_on_growth(void *ctx, const struct msg *msg);
void netd_on_archive(void *ctx, const struct msg *msg);
/* Takes no more requests, and answers what is in flight. */
void netd_stop(struct netd *netd, uint64_t deadline_ms);
void netd_print_stats(struct netd *netd, struct buf *out);
