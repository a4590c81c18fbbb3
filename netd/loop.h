/* Runs netd's core (netd.h) in a real process: its turns and ticks in a libuv loop, the link to the
 * supervisor, and the heap. */
#pragma once

#include "netd/clients/sockets.h"
#include "netd/env/posix.h"
#include "netd/netd.h"
#include "proto/child.h"
#include "proto/turns.h"

struct netd_loop {
    struct netd netd; /* first: the supervisor's callbacks get either */
    struct netd_env_posix env;
    struct sockets sockets;
    struct child *child; /* set once the supervisor's link is open */
    struct turns turns;
    uv_timer_t tick;
    uv_idle_t awake; /* while the router gathers appends */
    uint64_t trim_at_ms;
    uint64_t spare_min; /* memory that isn't in use and can't be given back */
};

/* Returns the errors of netd_init. */
enum err netd_loop_init(struct netd_loop *loop, uv_loop_t *uv, struct config *config,
                        const struct log *log, const struct child_args *args) MUST_CHECK;
/* Maps the read caches ("shelves") from this descriptor on, one for each bucket that may run
 * here. */
void netd_map_shelves(struct netd *netd, int fd, unsigned count);
