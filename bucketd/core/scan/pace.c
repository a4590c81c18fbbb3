/* Paces filtered readers, but never so far that one falls behind the log. `gentle` says that the
 * requesting node has appends, which also makes the bucket count as busy.
 *
 * 1. A bucket is *busy* for BUSY_NS after a filtered chunk has noticed new events.
 * 2. While it is busy, a chunk that has found nothing ends at a quarter of its usual budget.
 * 3. That reader then rests before it replies, in proportion to the events that it has passed. Its
 *    client waits for the reply before it asks again, so nobody else is held up.
 * 4. The rest ends early once the bucket has stored 1/16 as many events as the chunk has passed.
 *    Budgets also grow with the rate of appends, because each chunk queues behind a frame of them.
 *
 * By step 4, a reader gains on the end of the log at any rate of appends. A background reader (a
 * search) isn't chasing that end, so it gets only steps 1 to 3, and rests even if it has found
 * events. */
#include "bucketd/core/scan/pace.h"

#define BUSY_NS (100 * NS_PER_MS)
/* A busy bucket divides the budget of a chunk without events by this. */
#define BUSY_COST_SHARE 4U
/* A rest is longer after whole segments were skipped: a consumer group logs how far it has come,
 * and these syncs delay appends too. */
#define REST_NS_PER_EVENT 1000U
#define REST_NS_MIN       (2 * NS_PER_MS)
#define REST_NS_MAX       (50 * NS_PER_MS)
/* A reader advances at least this many times as fast as the bucket's events arrive. */
#define LEAD_TIMES 16U
/* A chunk may cost as much as examining the events that arrive in ARRIVALS_NS, which is several
 * round trips to a saturated bucket. COST_MAX keeps a chunk to a few milliseconds. */
#define ARRIVALS_NS  (100 * NS_PER_MS)
#define ARRIVAL_COST 500U
#define COST_MAX     (32ull * SCAN_CHUNK_BYTES * FILTER_COST_MAX)

/* Updates the moving average of the events that are stored in ARRIVALS_NS. */
static void note_arrivals(struct pace *pace, uint64_t now_ns)
{
    const uint64_t passed_ns = now_ns - pace->seen_ns, arrived = *pace->stored - pace->seen;
    if (passed_ns < ARRIVALS_NS)
        pace->arrivals = pace->arrivals * (ARRIVALS_NS - passed_ns) / ARRIVALS_NS + arrived;
    else
        pace->arrivals = arrived / (passed_ns / ARRIVALS_NS);
}

void pace_begin(struct scans *scans, struct reader *reader, bool gentle)
{
    struct pace *pace = &scans->pace;
    const uint64_t now_ns = scans->env->ops->now_ns(scans->env);
    const bool is_first = pace->seen_ns == 0;
    if (gentle || (!is_first && pace->seen != *pace->stored))
        pace->busy_until_ns = now_ns + BUSY_NS;
    if (!is_first)
        note_arrivals(pace, now_ns);
    pace->seen = *pace->stored;
    pace->seen_ns = max_u64(now_ns, 1);

    const uint64_t usual = min_u64(reader->cost_max, (uint64_t)SCAN_CHUNK_BYTES * FILTER_COST_MAX);
    const uint64_t keeping_up =
        reader->is_background ? 0 : min_u64(pace->arrivals * ARRIVAL_COST, COST_MAX);
    reader->cost_max = max_u64(reader->cost_max, keeping_up);
    reader->rests_at = now_ns < pace->busy_until_ns
                           ? max_u64(usual / BUSY_COST_SHARE + 1, keeping_up)
                           : UINT64_MAX;
}

bool pace_rests(struct scans *scans, struct reader *reader)
{
    if (reader->cost < reader->rests_at || (reader->yielded > 0 && !reader->is_background))
        return false;
    const struct source *source = &reader->source;
    const uint64_t numbers =
        source->reverse ? reader->began_at - source->at : source->at - reader->began_at;
    const uint64_t passed = source->ops->spans_bucket ? source->passed : numbers;
    const uint64_t rest_ns = min_u64(passed, REST_NS_MAX / REST_NS_PER_EVENT) * REST_NS_PER_EVENT;
    reader->rests_at = UINT64_MAX;
    reader->count = 0;
    reader->resting = true;
    reader->rest_until_ns = scans->env->ops->now_ns(scans->env) + max_u64(rest_ns, REST_NS_MIN);
    reader->rest_until_stored =
        reader->is_background ? UINT64_MAX : *scans->pace.stored + passed / LEAD_TIMES + 1;
    TAILQ_INSERT_TAIL(&scans->pace.resting, reader, in_rest);
    return true;
}

uint64_t pace_turn(struct scans *scans)
{
    struct pace *pace = &scans->pace;
    const uint64_t now_ns = scans->env->ops->now_ns(scans->env);
    struct reader *next = NULL;
    for (struct reader *reader = TAILQ_FIRST(&pace->resting); reader != NULL; reader = next) {
        next = TAILQ_NEXT(reader, in_rest);
        if (now_ns < reader->rest_until_ns && *pace->stored < reader->rest_until_stored)
            continue;
        TAILQ_REMOVE(&pace->resting, reader, in_rest);
        reader->resting = false;
        reader->wait.resume(reader->wait.ctx);
    }
    uint64_t next_ns = UINT64_MAX;
    for (next = TAILQ_FIRST(&pace->resting); next != NULL; next = TAILQ_NEXT(next, in_rest))
        next_ns = min_u64(next_ns, next->rest_until_ns);
    return next_ns;
}
