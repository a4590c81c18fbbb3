/* The interface through which netd's core gets clocks, random bytes, and facts about its process.
 * posix.h has the real implementation, and the simulator has its own.
 *
 * I/O goes through three other interfaces, each also with a real and a simulated implementation:
 * netd/clients/io.h, netd/routing/links.h and netd/peers/wire.h. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct netd_env;

struct netd_env_ops {
    /* Returns the monotonic time that the event loop has cached when it woke up. */
    uint64_t (*now_ms)(struct netd_env *);
    /* Reads the same clock, without that cache. */
    uint64_t (*now_ns)(struct netd_env *);
    /* Returns Unix time, which may jump. */
    uint64_t (*wall_ns)(struct netd_env *);
    /* Fills `to` with random bytes that are fit for secrets. */
    void (*random)(struct netd_env *, void *to, size_t len);
    /* Returns the process's resident memory, or 0 if unknown. Shared pages, such as its code and
     * the buckets' read caches, don't count. */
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
