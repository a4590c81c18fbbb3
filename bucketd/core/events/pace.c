/* Appends come before scans that look at much and find nothing.
 *
 * While a bucket stores events, such a scan ends its chunk early, and rests before it answers. Its
 * asker waits for that answer, so nobody else is held up. A rest ends early where events arrive so
 * quickly that the scan might never reach the end of the log. */
#include "bucketd/core/events/events.h"

/* The bucket counts as busy for so long after a scan has noticed new events. */
#define BUSY_NS (100 * NS_PER_MS)
/* A chunk without events may cost this share of what others may. */
#define BUSY_COST_SHARE 4U
/* A rest is longer behind whole segments that were passed over: a group notes in the log how far
 * it has come, and these syncs are in the way of appends, too. */
#define REST_NS_PER_EVENT 1000U
#define REST_NS_MIN       (2 * NS_PER_MS)
#define REST_NS_MAX       (50 * NS_PER_MS)
/* A scan gets on at least so many times as fast as the bucket's events arrive. */
#define LEAD_TIMES 16U

void pace_begin(struct events *events, struct query *query, bool gentle)
{
    struct pace *pace = &events->pace;
    uint64_t now_ns = events->env->ops->now_ns(events->env);
    if (gentle || (pace->looked && pace->stored != events->counts.stored))
        pace->busy_until_ns = now_ns + BUSY_NS;
    pace->stored = events->counts.stored;
    pace->looked = true;
    query->began_at = query->at;
    uint64_t cost_max = min_u64(query->bytes, SCAN_CHUNK_BYTES) * FILTER_COST_MAX;
    query->yields_at = now_ns < pace->busy_until_ns ? cost_max / BUSY_COST_SHARE + 1 : UINT64_MAX;
}

bool pace_rests(struct events *events, struct query *query)
{
    if (query->found > 0 || query->filtered < query->yields_at)
        return false;
    uint64_t passed = query->reverse ? query->began_at - query->at : query->at - query->began_at;
    query->yields_at = UINT64_MAX;
    query->count = 0;
    uint64_t rest_ns = min_u64(passed, REST_NS_MAX / REST_NS_PER_EVENT) * REST_NS_PER_EVENT;
    query->rest_until_ns = events->env->ops->now_ns(events->env) + max_u64(rest_ns, REST_NS_MIN);
    query->rest_until_stored = events->counts.stored + passed / LEAD_TIMES + 1;
    TAILQ_INSERT_TAIL(&events->pace.resting, query, resting);
    return true;
}

uint64_t pace_turn(struct events *events)
{
    uint64_t now_ns = events->env->ops->now_ns(events->env);
    struct query *next = NULL;
    for (struct query *query = TAILQ_FIRST(&events->pace.resting); query != NULL; query = next) {
        next = TAILQ_NEXT(query, resting);
        if (now_ns < query->rest_until_ns && events->counts.stored < query->rest_until_stored)
            continue;
        TAILQ_REMOVE(&events->pace.resting, query, resting);
        query->fetcher.done(query->fetcher.ctx);
    }
    uint64_t next_ns = UINT64_MAX;
    for (next = TAILQ_FIRST(&events->pace.resting); next != NULL; next = TAILQ_NEXT(next, resting))
        next_ns = min_u64(next_ns, next->rest_until_ns);
    return next_ns;
}
