/* Runs netd's core (netd.h) in a libuv loop. It calls netd_tick from a timer, and netd_end_turn
 * after each loop iteration. It also flushes the link to the supervisor, and returns free heap
 * memory to the system. */
#pragma once

#include "netd/clients/sockets.h"
#include "netd/env/posix.h"
#include "netd/netd.h"
#include "proto/child.h"
#include "proto/turns.h"

struct netd_loop {
    /* must be first: the supervisor's callbacks cast one pointer to either type */
    struct netd netd;
    struct netd_env_posix env;
    struct sockets sockets;
    struct opener opener;
    struct child *child; /* set once the supervisor's link is open */
    struct turns turns;
    uv_timer_t tick;
    uv_idle_t awake;     /* keeps the loop from sleeping while the router gathers appends */
    uint64_t trim_at_ms; /* when the heap is next checked */
    uint64_t spare_min;  /* the unused resident bytes that malloc_trim couldn't return */
};

/* Returns the errors of netd_init. */
enum err netd_loop_init(struct netd_loop *loop, uv_loop_t *uv, struct config *config,
                        const struct log *log, const struct child_args *args);
/* Maps the read caches from this descriptor on, one for each bucket that may run here. */
void netd_map_shelves(struct netd *netd, int fd, unsigned count);
