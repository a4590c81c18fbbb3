/* Plants bugs in the freshness checks of a real router, by changing its state from outside, to show
 * that the oracles notice stale reads. A run without a planted bug is left alone.
 *
 * PLANT_START_KNOWS_ALL makes a new router assume that no write preceded its start.
 * PLANT_ROUND_JOINED lets a new read share a question that was sent before the read arrived. */
#include "tests/sim/cluster/cl_planted_router.h"

#include "tests/sim/planted/planted.h"
#include "netd/routing/internal.h"

void plant_in_new_router(const struct bucket_config *config, struct router *router)
{
    PLANT(router, PLANTED_IN(config));
    if (PLANTED(config, PLANT_START_KNOWS_ALL))
        router->routes[config->bucket].fresh.recent_until_ms[WRITE_FORGOTTEN] = 0;
}

/* Returns the partition that the call reads, or UINT64_MAX for any other kind of call. */
static uint64_t partition_of(const struct call *call)
{
    const struct msg *msg = &call->msg;
    switch ((int)msg->tag) {
    case TAG_scan_stream_req:
        return msg->u.scan_stream_req.partition;
    case TAG_scan_partition_req:
        return msg->u.scan_partition_req.partition;
    case TAG_version_req:
        return msg->u.version_req.partition;
    case TAG_sequence_req:
        return msg->u.sequence_req.partition;
    default:
        return UINT64_MAX;
    }
}

static bool is_asked(const struct fresh *fresh, uint64_t partition)
{
    const struct call *call = fresh->asked.first;
    while (call != NULL && partition_of(call) != partition)
        call = call->next;
    return call != NULL && partition != UINT64_MAX;
}

void plant_in_read(const struct bucket_config *config, struct router *router, struct call *call)
{
    struct fresh *fresh = &router->routes[call->bucket].fresh;
    if (PLANTED(config, PLANT_ROUND_JOINED) && call->list == &fresh->unasked &&
        fresh->questions > 0 && is_asked(fresh, partition_of(call))) {
        call_list_remove(call);
        call_list_add(&fresh->asked, call);
    }
}
