/* Implements struct netd_env with a libuv loop and Linux. */
#pragma once

#include <uv.h>

#include "netd/env/env.h"

struct netd_env_posix {
    struct netd_env env; /* must be the first member */
    uv_loop_t *loop;
};

void netd_env_posix_init(struct netd_env_posix *posix, uv_loop_t *loop);
/* Returns the loop, for the real sockets. `env` must be of this implementation. */
uv_loop_t *netd_env_loop(struct netd_env *env);
