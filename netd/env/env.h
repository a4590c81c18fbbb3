/* What netd's core knows of the world: clocks, random bytes, and a few facts of its process.
 * posix.h has the real one, and the simulator has its own.
 *
 * Bytes come and go through three interfaces, which each of the two implements as well:
 * netd/clients/io.h, netd/routing/links.h and netd/peers/wire.h. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct netd_env;

struct netd_env_ops {
    /* Loop time: monotonic, and the same for all that one wake-up brings. */
    uint64_t (*now_ms)(struct netd_env *);
    /* The same clock, as of now. */
    uint64_t (*now_ns)(struct netd_env *);
    /* Since the epoch. It may jump. */
    uint64_t (*wall_ns)(struct netd_env *);
    /* Fit for secrets. */
    void (*random)(struct netd_env *, void *to, size_t len);
    /* Resident, and this process's own: without its code and the buckets' read caches. */
    uint64_t (*memory_bytes)(struct netd_env *);
};

struct netd_env {
    const struct netd_env_ops *ops;
    int process_id;
    unsigned processors;
};

static inline uint64_t netd_env_ms(struct netd_env *env)
{
    return env->ops->now_ms(env);
}

static inline uint64_t netd_env_ns(struct netd_env *env)
{
    return env->ops->now_ns(env);
}

static inline uint64_t netd_env_wall_ns(struct netd_env *env)
{
    return env->ops->wall_ns(env);
}

static inline uint64_t netd_env_wall_s(struct netd_env *env)
{
    return netd_env_wall_ns(env) / 1000000000U;
}
