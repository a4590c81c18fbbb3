/* Describes the history that a restore begins (proto/lineage.h), whose id is the restore's
 * generation.
 *
 * `shared` is the position up to which the restored store has every event of the lost one. It
 * begins as the limit of --until, and each bucket can only lower it: to its backup's cut, or to its
 * last event if it has no consistent cut or has lost entries. `bound` is above the clock and all
 * restored positions, so the new history reuses no position of the lost one. */
#include <sys/random.h>

#include "common/assert.h"
#include "common/clock.h"
#include "common/generation.h"
#include "proto/lineage.h"
#include "supervisor/backup/adopt.h"
#include "supervisor/backup/restoring.h"

void restore_begin_history(struct restore *restore)
{
    struct rec_history *history = &restore->history;
    uint32_t random;
    ASSERT(getrandom(&random, sizeof random, 0) == sizeof random);
    history->id = restore->generation = generation_new(clock_wall_ms() / 1000, random);
    history->shared = restore->until.position != 0 ? restore->until.position : POSITION_MAX;
    for (size_t i = 0; i < restore->count; i++) {
        const struct meta *meta = restore->sources[i].meta;
        if (meta->generation != GENERATION_NONE)
            history->parent = max_u64(history->parent, meta->generation);
    }
}

/* A log that is no part of a consistent cut may lack whatever came after its last event. */
bool restore_limit_history(struct restore *restore, uint32_t bucket, const char *dir,
                           const struct wal_config *wal)
{
    struct rec_history *history = &restore->history;
    const struct choice *choice = &restore->buckets[bucket];
    if (dir == NULL && !restore->truncates[bucket])
        return true;
    struct log_end end = {0};
    if (dir != NULL && !adopt_read_end(dir, wal, choice->segments, &end))
        return false;
    if (dir != NULL && bucket == LINEAGE_BUCKET && history->parent == GENERATION_INITIAL) {
        uint64_t birth = 0;
        if (!adopt_read_birth(dir, wal, &birth))
            return false;
        history->parent = lineage_first_id(&wal->cluster_id, birth, 0);
    }
    const uint64_t reached = end.reached;
    history->restored = max_u64(history->restored, reached);
    if (dir == NULL || choice->source->position == 0 || choice->warnings != NULL)
        history->shared = min_u64(history->shared, reached >= POSITION_FLOOR ? reached : 0);
    else if (restore->until.position == 0)
        history->shared = min_u64(history->shared, choice->source->position);
    return true;
}

/* The lost history has ended by now, so its positions are below the clock. All new ones will be
 * above it. */
void restore_end_history(struct restore *restore)
{
    struct rec_history *history = &restore->history;
    struct buf *histories = &restore->until.lifetimes.lineage;
    history->restored = max_u64(history->restored, history->shared);
    history->bound = restore->high = max_u64(restore->high, clock_wall_ms() * POSITIONS_PER_MS);
    rec_pack_history(histories, history);
    changes_add(&restore->lineage,
                &(struct change){.kind = CHANGE_LINEAGE, .histories = buf_span(histories)});
}
