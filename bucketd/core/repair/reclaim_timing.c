/* A new deletion makes a pass of compaction due after half of `within_ns`, which leaves the other
 * half for the work. A pass is due at once when the tables of deletions are half full.
 *
 * The sorted runs are merged only between passes. Once passes have followed each other without a
 * gap for all of `within_ns`, each leaves a pause for the merges that are due. That costs no
 * erasure its deadline: either they are late already, or full tables begin the passes early. */
#include "bucketd/core/repair/reclaim_timing.h"

/* The longest wait for the next pass, after a start or a failure. */
#define SOON_NS (600000 * NS_PER_MS)
/* The pause for merges is at most the last pass's duration divided by this. */
#define YIELD_PART 4U
/* A pass is a degree behind (common/budget.h) for each such part of `within_ns` that it has taken.
 */
#define BEHIND_PARTS 256U

static uint64_t soon(const struct reclaim *reclaim, uint64_t now)
{
    return now + min_u64(reclaim->config.within_ns / 8, SOON_NS);
}

/* Returns when the newest deletions need a pass. A replica that was away, or is new, gets erasures
 * that have already waited for long, and hurries. */
static uint64_t due_of_newest(const struct reclaim *reclaim, uint64_t now)
{
    struct env *env = reclaim->config.env;
    const uint64_t since_ms = reclaim->config.deletions->newer_ms;
    const uint64_t half_ns = reclaim->config.within_ns / 2;
    const bool is_old = since_ms != 0 && since_ms + half_ns / 1000000 < env->ops->clock_ms(env);
    return is_old ? soon(reclaim, now) : now + half_ns;
}

/* `rises` counts the trims that the last pass has seen, so UINT64_MAX makes the next one search
 * for them. */
void reclaim_look_soon(struct reclaim *reclaim, uint64_t now)
{
    reclaim->due_ns = min_u64(reclaim->due_ns, soon(reclaim, now));
    reclaim->rises = UINT64_MAX;
}

void reclaim_timing_update(struct reclaim *reclaim, uint64_t now)
{
    const struct deletions *deletions = reclaim->config.deletions;
    if (deletions->changes != reclaim->changes)
        reclaim->due_ns = min_u64(reclaim->due_ns, due_of_newest(reclaim, now));
    reclaim->changes = deletions->changes;
    if (reclaim->phase == RECLAIM_IDLE && deletions->heritage != deletions->done.heritage)
        reclaim->due_ns = min_u64(reclaim->due_ns, soon(reclaim, now));
    /* A pass must come before deletions are refused, and before a start has too many of them to
     * read. */
    if (deletions->newer > 0 &&
        (deletions_fullness(deletions) >= 50 ||
         reclaim->checkpointed + deletions->newer >= deletions->erasures_max / 2))
        reclaim->due_ns = 0;
}

bool reclaim_timing_yields(const struct reclaim *reclaim, uint64_t now)
{
    return now < reclaim->yields_until_ns &&
           (run_jobs_are_merging(reclaim->config.runs) ||
            (reclaim->minds_tags && table_jobs_are_merging(reclaim->config.terms)));
}

/* Deletions are refused once their tables are full, so a pass that empties those is urgent. */
void reclaim_timing_charge(struct reclaim *reclaim, uint64_t began_ns, uint64_t cpu_ns,
                           uint64_t own_due_ns)
{
    const uint64_t degree_ns = max_u64(reclaim->config.within_ns / BEHIND_PARTS, 1);
    const bool is_urgent = deletions_fullness(reclaim->config.deletions) >= 50;
    const struct budget_step step = {
        .kind = BACKGROUND_COMPACTION,
        .began_ns = began_ns,
        .cpu_ns = cpu_ns,
        .own_due_ns = own_due_ns,
        .behind = is_urgent ? BUDGET_URGENT : (began_ns - reclaim->began_ns) / degree_ns};
    reclaim->not_before_ns = budget_charge(&reclaim->config.env->core.budget, step);
}

void reclaim_timing_on_done(struct reclaim *reclaim, uint64_t now)
{
    const uint64_t since_ns = min_u64(reclaim->busy_since_ns, reclaim->began_ns);
    const bool has_gap = reclaim->due_ns > now;
    retry_on_success(&reclaim->retry);
    reclaim->busy_since_ns = has_gap ? UINT64_MAX : since_ns;
    if (!has_gap && now - since_ns >= reclaim->config.within_ns)
        reclaim->yields_until_ns = now + ((now - reclaim->began_ns) / YIELD_PART);
}

/* Corruption needs a repair, so only an error of the disk is worth an early retry. */
void reclaim_timing_on_failed(struct reclaim *reclaim, uint64_t now, enum err err)
{
    bool warns = err != ERR_AGAIN;
    reclaim->has_failed = true;
    reclaim->due_ns = soon(reclaim, now);
    if (retry_may_help(err)) {
        warns = retry_on_failure(&reclaim->retry, now, err);
        reclaim->due_ns = min_u64(reclaim->due_ns, reclaim->retry.due_ns);
    }
    reclaim->not_before_ns = reclaim->due_ns;
    log_event(reclaim->config.env->log, warns ? LOG_WARN : LOG_INFO, "deletion.waits",
              "error=%s effect=\"tried again\"", err_name(err));
}
