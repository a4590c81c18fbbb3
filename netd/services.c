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
