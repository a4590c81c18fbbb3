/* Judges checkpoints by the list of a store's histories (lineage.h). */
#include "proto/lineage.h"

#include "common/generation.h"

static bool has_history(struct span lineage, uint64_t id);
static uint64_t shared_with(const struct rec_history *history, uint64_t before);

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

uint64_t lineage_shared(struct span lineage, struct reader_checkpoint checkpoint)
{
    const bool is_bare = checkpoint.history == 0;
    uint64_t shared = checkpoint.position;
    bool has_ended = false; /* the checkpoint's history */
    struct rec_history history;
    if (!is_bare && !has_history(lineage, checkpoint.history))
        return 0;
    for (uint64_t before = 0; rec_next_history(&lineage, &history) == ERR_OK; before = history.id) {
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

/* If its backup is of a later restore than the history before it, a truncated log has lost the
 * record of that restore. Nobody knows then what that one has dropped. */
static uint64_t shared_with(const struct rec_history *history, uint64_t before)
{
    const bool has_gap =
        before != 0 && generation_time_s(history->parent) > generation_time_s(before);
    return has_gap ? 0 : history->shared;
}
