/* netd's env in a real process: a libuv loop, and Linux. */
#pragma once

#include <uv.h>

#include "netd/env/env.h"

struct netd_env_posix {
    struct netd_env env; /* first */
    uv_loop_t *loop;
};

void netd_env_posix_init(struct netd_env_posix *posix, uv_loop_t *loop);
/* For the real sockets, which exist only with this env. */
uv_loop_t *netd_env_loop(struct netd_env *env);
