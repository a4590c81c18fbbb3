/* A checkpoint is valid up to the lowest `shared` of all histories after its own, and not at all if
 * it is of another store. A history's restore has dropped the positions in (restored, bound]. */
#include "proto/lineage.h"

#include "common/generation.h"
#include "common/position.h"

/* A fingerprint stands where other ids have their time. As a time, it is at most in 2004. */
#define FINGERPRINT_MAX     (UINT64_C(1) << 30)
#define UUID_VERSION_RANDOM 4U
/* Positions may be this far ahead of the clocks after a change of a leader. */
#define POSITIONS_AHEAD_S 2U
#define POSITIONS_PER_S   (1000 * POSITIONS_PER_MS)

static bool has_history(struct span lineage, uint64_t id);
static bool began_after_backup(struct span lineage, uint64_t id);
static uint64_t shared_with(const struct rec_history *history, uint64_t before);

/* A store that began as a single node has a random cluster id, but may not have begun the log yet.
 * A cluster's id is only a hash of its name, so the log's bootstrap id, `birth`, is used
 * instead. */
uint64_t lineage_first_id(const struct uuid *cluster_id, uint64_t birth, uint32_t random)
{
    const bool is_random = cluster_id->bytes[6] >> 4 == UUID_VERSION_RANDOM;
    const uint64_t identity = is_random ? load_u64(cluster_id->bytes) : birth;
    return identity != 0 ? generation_new(1 + (identity % FINGERPRINT_MAX), random) : 0;
}

bool lineage_extend(struct buf *lineage, struct span histories)
{
    struct rec_history history;
    enum err err;
    while ((err = rec_next_history(&histories, &history)) == ERR_OK) {
        if (!has_history(buf_span(lineage), history.id))
            rec_pack_history(lineage, &history);
    }
    return err == ERR_NOTFOUND;
}

struct reader_checkpoint lineage_checkpoint(struct span lineage, uint64_t position)
{
    struct reader_checkpoint checkpoint = {.position = position};
    struct rec_history history;
    for (uint64_t before = 0; rec_next_history(&lineage, &history) == ERR_OK; before = history.id) {
        if (before == 0 || position > shared_with(&history, before))
            checkpoint.history = history.id;
    }
    return checkpoint;
}

uint64_t lineage_restored(struct span lineage)
{
    uint64_t restored = 0;
    for (struct rec_history history; rec_next_history(&lineage, &history) == ERR_OK;)
        restored = history.restored;
    return restored;
}

uint64_t lineage_shared(struct span lineage, struct reader_checkpoint checkpoint)
{
    const bool is_bare = checkpoint.history == 0;
    uint64_t shared = checkpoint.position;
    bool has_ended = false; /* the checkpoint's history */
    struct rec_history history;
    uint64_t before = 0;
    if (!is_bare && !has_history(lineage, checkpoint.history)) {
        if (!began_after_backup(lineage, checkpoint.history))
            return 0;
        before = checkpoint.history;
    }
    for (; rec_next_history(&lineage, &history) == ERR_OK; before = history.id) {
        has_ended |=
            is_bare ? history.restored < checkpoint.position && checkpoint.position <= history.bound
                    : before == checkpoint.history;
        if (has_ended)
            shared = min_u64(shared, shared_with(&history, before));
    }
    return shared;
}

static bool has_history(struct span lineage, uint64_t id)
{
    for (struct rec_history history; rec_next_history(&lineage, &history) == ERR_OK;) {
        if (history.id == id)
            return true;
    }
    return false;
}

/* Whether this is the first history of the store that the lineage's first restore was made of. An
 * id without a fingerprint is of version 0.5.0, or of a store that was restored in an older format.
 * All that can be checked of such an id is that it isn't older than the backup. */
static bool began_after_backup(struct span lineage, uint64_t id)
{
    const uint64_t time_s = generation_time_s(id);
    struct rec_history first;
    if (rec_next_history(&lineage, &first) != ERR_OK || first.bound == 0)
        return false;
    if (time_s <= FINGERPRINT_MAX)
        return time_s != 0 && time_s == generation_time_s(first.parent);
    return time_s + POSITIONS_AHEAD_S >= first.shared / POSITIONS_PER_S;
}

/* Returns up to which position a history agrees with the one `before` it in the list. If its backup
 * is of a later restore than that one, a truncated log has lost the record of that restore. Nobody
 * knows then what it has dropped, so the result is 0. */
static uint64_t shared_with(const struct rec_history *history, uint64_t before)
{
    const bool has_gap =
        before != 0 && generation_time_s(history->parent) > generation_time_s(before);
    return has_gap ? 0 : history->shared;
}
