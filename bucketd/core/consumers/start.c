/* Finds the first events of a consumer group that is created at, or moved to, a position. The
 * result is a sequence, or a version, for each of the group's parts.
 *
 * Positions ascend within a partition and within a stream. For each part, a bisection therefore
 * finds the first event with a higher position, or else the part's end. `start` keeps the finished
 * parts and the current range, so the search goes on where it was after each wait for the disk. */
#include "bucketd/core/consumers/consumers.h"

#include "common/partition_map.h"

static enum err begin_part(struct events *events, const struct key *key, uint32_t partition,
                           struct bisection *ret_range);

bool group_start_find(struct consumers *consumers, const struct key *key, uint64_t position,
                      struct group_start *start)
{
    struct events *events = consumers->events;
    struct bisection *range = &start->range;
    uint32_t first = 0;
    const uint32_t count = groups_partitions(&consumers->ledger->committed, key, &first);
    for (uint32_t i = (uint32_t)BUF_COUNT(uint64_t, &start->found);
         start->err == ERR_OK && i < count; i++) {
        enum err err = ERR_OK;
        if (range->low == range->high)
            err = begin_part(events, key, partition_at(first, i, events->config->bucket_count),
                             range);
        const uint64_t left = range->high - range->low;
        if (err == ERR_OK)
            err = bisect_by_position(events, range, min_u64(position, POSITION_MAX) + 1);
        if (range->high - range->low < left)
            pager_progress(events->scans.pager);
        if (err == ERR_AGAIN)
            return false;
        start->err = err;
        BUF_PUSH(uint64_t, &start->found, range->low);
    }
    return true;
}

/* The range has all events of the partition, or the stream's untrimmed ones, committed or not. */
static enum err begin_part(struct events *events, const struct key *key, uint32_t partition,
                           struct bisection *ret_range)
{
    const bool is_stream = key->kind == KEY_STREAM;
    struct stream_ends ends = {.next = wal_next_seq(events->wal, partition)};
    const enum err err =
        is_stream ? versions_ends(events, partition, &key->partition_key, key->name, &ends)
                  : ERR_OK;
    if (err == ERR_OK)
        *ret_range =
            (struct bisection){partition, &key->partition_key,
                               is_stream ? key->name : (struct span){0}, ends.first, ends.next};
    return err;
}
