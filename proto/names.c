/* Names of values in messages. */
#include "proto/names.h"

static const char *name_of(const char *const names[], uint64_t count, uint64_t value)
{
    return value < count ? names[value] : "unknown";
}

const char *view_state_name(uint64_t state)
{
    static const char *const names[] = {"ok", "degraded", "unavailable"};
    return name_of(names, 3, state);
}

const char *view_role_name(uint64_t role)
{
    static const char *const names[] = {"follower", "candidate", "leader"};
    return name_of(names, 3, role);
}

const char *view_health_name(uint64_t health)
{
    static const char *const names[] = {"healthy", "degraded", "stopping"};
    return name_of(names, 3, health);
}

const char *view_process_name(uint64_t state)
{
    static const char *const names[] = {"starting", "up", "down", "silent"};
    return name_of(names, 4, state);
}

const char *split_phase_name(uint64_t phase)
{
    static const char *const names[] = {"open", "cancelled", "switched"};
    return name_of(names, 3, phase);
}
