/* Lists the deleted events of one segment, by a walk over the streams in its index. A random sample
 * of the trimmed events lets the caller estimate what a rewrite would free.
 *
 * A stream's deleted events are a prefix of its versions, and single versions that were erased by
 * id. The prefix ends at the greater of the erased bound and the stream's first version after
 * trims, which the stream's newest segment and the table of deletions tell. The single versions are
 * then looked up one by one, so that the caller can rest between them.
 *
 * When in doubt, an event doesn't count as trimmed. That only keeps content longer. */
#include "bucketd/core/repair/reclaim_plan.h"

#include "proto/deletion.h"

static enum err plan_damaged(struct reclaim *reclaim);
static enum err plan_stream(struct reclaim *reclaim);
static enum err sample_versions(struct reclaim *reclaim, uint64_t count);

bool reclaim_plan_next_version(struct reclaim *reclaim)
{
    const struct erasures *waiting = &reclaim->config.deletions->waiting;
    const struct stream_cursor *cursor = &reclaim->cursor;
    struct segment_compaction *compaction = &reclaim->compaction;
    const struct span name = stream_cursor_name(cursor);
    if (reclaim->version >= cursor->stream.first_version + cursor->stream.count)
        return false;
    if (erasures_have_single(waiting, cursor->partition, name, reclaim->version)) {
        compaction->planned += /* The event may be trimmed, too. */
            !erasures_have(&compaction->plan, cursor->partition, name, reclaim->version);
        erasures_add(&compaction->plan, cursor->partition, name, reclaim->version);
        compaction->has_erased = true;
    }
    reclaim->version++;
    return true;
}

enum err reclaim_plan_next_stream(struct reclaim *reclaim)
{
    /* While `back_end` is set, the pass revisits earlier segments only to empty their prepares.
     * Such a segment keeps its own trimmed events. Emptying those would need their prepares gone,
     * and so on to the log's start. */
    if (reclaim->back_end > 0 || !scope_has(&reclaim->scope, reclaim->cursor.segment))
        return ERR_NOTFOUND;
    const enum err err = segments_next_stream(reclaim->config.segments, &reclaim->cursor);
    if (err == ERR_CORRUPT && reclaim->compaction.is_only_copy)
        return plan_damaged(reclaim);
    return err == ERR_OK ? plan_stream(reclaim) : err;
}

/* Plans a damaged segment. No index tells which events it has, so the plan takes all waiting
 * erasures. Returns ERR_NOTFOUND, which ends the plan. */
static enum err plan_damaged(struct reclaim *reclaim)
{
    const struct segments *segments = reclaim->config.segments;
    struct segment_compaction *compaction = &reclaim->compaction;
    uint32_t i = 0;
    if (!segments_find_part(segments, compaction->segment, &i) || !segments->list[i].damaged)
        return ERR_CORRUPT;
    erasures_add_all(&compaction->plan, &reclaim->config.deletions->waiting);
    compaction->is_unindexed = true;
    compaction->has_erased = reclaim->erases;
    compaction->planned = reclaim->erases;
    return ERR_NOTFOUND;
}

/* Plans the deleted prefix of the cursor's stream. If the stream's newest index can't be read,
 * nothing counts as trimmed, unless the pass minds tags: then ERR_IO fails the segment. ERR_AGAIN
 * is the pager's. */
static enum err plan_stream(struct reclaim *reclaim)
{
    const struct deletions *deletions = reclaim->config.deletions;
    const struct stream_cursor *cursor = &reclaim->cursor;
    struct runs *runs = reclaim->config.runs->config.runs;
    struct segment_compaction *compaction = &reclaim->compaction;
    const struct span name = stream_cursor_name(cursor);
    const uint64_t from = cursor->stream.first_version, end = from + cursor->stream.count;
    const uint64_t erased = erasures_below(&deletions->waiting, cursor->partition, name);
    uint64_t below = erased;
    struct index_stream newest;
    uint32_t i = 0;
    const enum err err = reclaim->trims && below < end
                             ? runs_find_stream(runs, cursor->partition, name, &i, &newest, NULL)
                             : ERR_NOTFOUND;
    if (err == ERR_AGAIN || (err == ERR_IO && compaction->minds_tags))
        return err;
    if (err == ERR_OK)
        below = max_u64(below, deletions_first(deletions, cursor->partition, name, newest.first));
    below = min_u64(below, end);
    if (below > from && erased <= from && sample_versions(reclaim, below - from) == ERR_AGAIN)
        return ERR_AGAIN;
    if (is_deletions(&cursor->stream.partition_key, name))
        compaction->records += cursor->stream.count;
    if (below > from) {
        /* A walk that has begun again meets streams twice. */
        const uint64_t had = erasures_below(&compaction->plan, cursor->partition, name);
        const uint64_t added = below - min_u64(below, max_u64(from, had));
        erasures_add_below(&compaction->plan, cursor->partition, name, below);
        compaction->planned += added;
        compaction->trimmed += added;
        compaction->has_erased |= erased > from;
        reclaim->has_trimmed |= below > erased;
    }
    reclaim->version = reclaim->erases ? max_u64(from, erased) : end;
    return ERR_OK;
}

/* Offers the first `count` events of the cursor's stream to the sample. After ERR_AGAIN, the same
 * call goes on where it was. After other errors, the estimate is too low. */
static enum err sample_versions(struct reclaim *reclaim, uint64_t count)
{
    struct segments *segments = reclaim->config.segments;
    struct sample *sample = &reclaim->compaction.sample;
    uint32_t part = 0;
    (void)segments_find_part(segments, reclaim->cursor.segment, &part);
    while (sample->wanted < sample->offered + count) {
        struct index *index = NULL;
        uint32_t offset = 0;
        enum err err = segments_index(segments, part, &index);
        if (err == ERR_OK)
            err = index_stream_position(index, &reclaim->cursor.stream,
                                        (uint32_t)(sample->wanted - sample->offered), &offset);
        if (err != ERR_OK)
            return err;
        sample_add(sample, offset);
        pager_progress(segments->config.pager);
    }
    sample->offered += count;
    return ERR_OK;
}
