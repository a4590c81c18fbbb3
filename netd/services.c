/* What services.h declares. */
#include "netd/services.h"

#include "common/assert.h"

const uint8_t *services_random(struct services *services, size_t len)
{
    ASSERT(len <= sizeof services->random);
    if (services->random_left < len) {
        services->env->ops->random(services->env, services->random, sizeof services->random);
        services->random_left = sizeof services->random;
    }
    services->random_left -= len;
    return services->random + services->random_left;
}

struct clock_reading services_read_clocks(const struct services *services)
{
    return (struct clock_reading){
        .wall_ns = netd_env_wall_ns(services->env),
        .monotonic_ns = config_has_others(services->config) ? netd_env_ns(services->env) : 0};
}

uint64_t services_time_ms(const struct services *services)
{
    return node_clock_now_ns(router_clock(services->router), services_read_clocks(services)) /
           POSITIONS_PER_MS;
}
