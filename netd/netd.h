/* The network daemon: clients in, calls to buckets out, answers back. One thread decides. Joins
 * the folders beside this file and runs the end of each turn. */
#pragma once

#include "netd/routing/links.h"
#include "netd/services.h"
#include "proto/child.h"
#include "proto/faults.h"
#include "proto/turns.h"

struct netd {
    struct services services;
    struct clients clients;
    const struct log *log;
    struct child *child; /* set once the supervisor's link is open */
    struct links *links;
    struct faults faults; /* as of the last tick */
    struct turns turns;
    uv_timer_t tick;
    struct {
        struct order_waiter waiter;
        struct store_end end;
    } heads; /* that show whether the store is new */
    uv_idle_t awake; /* while the router gathers appends */
    uint64_t trim_at_ms;
    uint64_t spare_min; /* memory that isn't in use and can't be given back */
    bool has_rules;     /* deletion.rules */
    uint64_t wanted_format; /* that the configuration needs */
    bool said_bye;
    uint64_t stop_at_ms; /* loop time: leave, whatever is in flight */
};

/* Listens for other nodes and clients. ERR_IO: it can't; the log says why. A list of
 * nodes changes config->listed, and a single node's first one the secret. */
enum err netd_init(struct netd *netd, uv_loop_t *loop, struct config *config, const struct log *log,
                   const struct child_args *args) MUST_CHECK;
/* Takes no more requests, answers what is in flight, then says bye. */
void netd_stop(struct netd *netd, uint64_t deadline_ms);
/* Uses the shelves that stand from this descriptor on, one for each bucket that may run here. */
void netd_map_shelves(struct netd *netd, int fd, unsigned count);
void netd_print_stats(struct netd *netd, struct buf *out);
