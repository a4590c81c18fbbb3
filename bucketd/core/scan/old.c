/* Merges the partitions' old events, which lie before all others in the log, but not in the order
 * of their positions.
 *
 * 1. find_ends locates the first event with a stored position. Each partition's sequences before
 *    that place are old.
 * 2. A heap holds each partition's next old position within the range.
 * 3. The partition at the heap's top is read through an ordinary source of a partition.
 *
 * The set of old events is final: a bucket is read in order only after a position or a bound on
 * positions is committed, and from then on every new event stores a position. old_check compares
 * each fetched event with the expected position, so corruption gives an error, never a wrong order.
 *
 * `source` is the reader's, whose `at` is a position, and old->source the partition's, whose `at`
 * is a sequence. */
#include "bucketd/core/scan/old.h"

#include <stdlib.h>

#include "bucketd/core/scan/partition.h"
#include "bucketd/core/scan/postings.h"
#include "bucketd/core/scan/seek.h"
#include "common/assert.h"

/* The partitions stand at different places of the log, so what is read ahead for one of them waits
 * in the block cache. That pays only for chunks of this many events, and with this much cache for
 * each partition. */
#define AHEAD_EVENTS_MIN      64u
#define AHEAD_CACHE_BYTES_MIN (2ull * FETCH_TOGETHER_BYTES_MAX)

struct old_partition {
    uint64_t end; /* The partition's sequences below this are old. */
    /* The fields of struct source_cursor that are saved within a step. */
    bool valid;
    uint32_t i;
    struct index_partition events;
    uint64_t named;
    struct stretches stretches;
};

static enum err find_ends(struct scans *scans, struct old_events *old, struct source *source);
static void begin(struct scans *scans, struct old_events *old, const struct source *source);
static void go_on_at(struct old_events *old, uint64_t sequence);
static void follow_skip(struct scans *scans, struct old_events *old, struct source *source,
                        uint64_t from);
static void load_source(struct old_events *old, bool reverse);
static void save_source(struct old_events *old);

void old_release(struct old_events *old)
{
    free(old->partitions);
    merge_release(&old->merge);
}

enum err old_seek(struct scans *scans, struct old_events *old, struct fetcher *fetcher,
                  struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    const struct merge *merge = &old->merge;
    if (!old->ends_known || old->moves != scans->segments->moves) {
        const enum err err = find_ends(scans, old, source);
        if (err != ERR_OK)
            return err;
        cursor->valid = false;
    }
    if (!cursor->valid)
        begin(scans, old, source);
    else if (merge_count(merge) > 0 &&
             merge_first(merge)->key < merge_key(source->at, source->reverse))
        go_on_at(old, old->source.at + (source->reverse ? UINT64_MAX : 1));
    cursor->valid = true;
    const uint32_t ways = merge_count(merge);
    if (ways == 0)
        return ERR_NOTFOUND;
    source->at = merge_key(merge_first(merge)->key, source->reverse);
    if (source_is_over(source))
        return ERR_NOTFOUND;
    load_source(old, source->reverse);
    const enum err err = partition_seek(scans, &old->source);
    if (err != ERR_OK)
        return err;
    save_source(old);
    cursor->i = old->source.cursor.i;
    cursor->positions[0] = old->source.cursor.positions[0];
    cursor->count = 1;
    fetcher->source = &old->source;
    fetcher->reads_alone = fetcher->count < AHEAD_EVENTS_MIN ||
                           (ways > 1 && scans->cache_bytes < ways * AHEAD_CACHE_BYTES_MIN);
    return ERR_OK;
}

/* Step 1. */
static enum err find_ends(struct scans *scans, struct old_events *old, struct source *source)
{
    const struct segments *segments = scans->segments;
    const uint32_t slots = postings_slot_count(scans);
    if (old->partitions == NULL) {
        old->partitions = calloc(slots, sizeof *old->partitions);
        ASSERT(old->partitions != NULL);
    }
    old->ends_known = false;
    enum err err = seek_position(scans, POSITION_FLOOR, &source->bracket);
    const struct seek_point first = source->bracket.above;
    const uint32_t part = first.position != 0 ? first.part : segments->count;
    /* A corrupt end of the log matters only if it may hide old events. */
    const bool end_unknown =
        source->end_unknown && (part == segments->count || segments->list[part].hole_before);
    for (uint32_t slot = 0; err == ERR_OK && slot < slots; slot++) {
        err = postings_next_sequence(scans, part, slot, first.offset, end_unknown,
                                     &old->partitions[slot].end);
        scans_count_lookup(scans);
    }
    old->ends_known = err == ERR_OK;
    old->moves = segments->moves;
    return err;
}

/* Step 2. */
static void begin(struct scans *scans, struct old_events *old, const struct source *source)
{
    const uint64_t sequence = position_old_sequence(source->at);
    merge_clear(&old->merge);
    old->source.reverse = source->reverse;
    for (uint32_t slot = 0; slot < postings_slot_count(scans); slot++) {
        struct old_partition *p = &old->partitions[slot];
        const uint32_t partition = postings_partition(scans, slot);
        const uint64_t position = position_of_old(partition, sequence);
        const uint64_t first = source->reverse
                                   ? min_u64(sequence + (position <= source->at), p->end) - 1
                                   : sequence + (position < source->at);
        *p = (struct old_partition){.end = p->end};
        if (first < p->end)
            merge_add(&old->merge, slot,
                      merge_key(position_of_old(partition, first), source->reverse));
    }
}

/* Moves the partition at the heap's top to this sequence. Backwards, UINT64_MAX comes after 0, and
 * ends the partition. */
static void go_on_at(struct old_events *old, uint64_t sequence)
{
    if (sequence < old->partitions[merge_first(&old->merge)->source].end)
        merge_move_first(&old->merge, merge_key(position_of_old(old->source.partition, sequence),
                                                old->source.reverse));
    else
        merge_remove_first(&old->merge);
}

/* Step 3. One source serves all partitions, because one for each of up to 65,535 would take too
 * much memory. */
static void load_source(struct old_events *old, bool reverse)
{
    const struct merge_entry *first = merge_first(&old->merge);
    const struct old_partition *p = &old->partitions[first->source];
    const uint64_t position = merge_key(first->key, reverse);
    struct source *source = &old->source;
    source->ops = &partition_source;
    source->partition = position_old_partition(position);
    source->at = position_old_sequence(position);
    source->end = reverse ? 0 : p->end - 1;
    source->watermark = p->end;
    source->reverse = reverse;
    source->cursor.valid = p->valid;
    source->cursor.i = p->i;
    source->cursor.partition = p->events;
    source->cursor.part_first = p->events.first_seq;
    source->cursor.part_count = p->events.count;
    source->cursor.named = p->named;
    source->cursor.stretches = p->stretches;
}

static void save_source(struct old_events *old)
{
    struct old_partition *p = &old->partitions[merge_first(&old->merge)->source];
    const struct source_cursor *cursor = &old->source.cursor;
    p->valid = cursor->valid;
    p->i = cursor->i;
    p->events = cursor->partition;
    p->named = cursor->named;
    p->stretches = cursor->stretches;
}

enum err old_check(struct old_events *old, const struct source *source,
                   const struct event_view *event)
{
    if (position_of(event->position, event->partition, event->sequence) == source->at)
        return ERR_OK;
    /* The first stored position was unreadable when the ends were found. */
    old->ends_known = false;
    return ERR_CORRUPT;
}

enum err old_skip_to_names(struct scans *scans, struct old_events *old, struct source *source,
                           const struct span *names, uint32_t name_count)
{
    const uint64_t from = old->source.at;
    uint32_t ways;
    const enum err err =
        partition_source.skip_to_names(scans, &old->source, names, name_count, &ways);
    save_source(old);
    if (err == ERR_OK)
        follow_skip(scans, old, source, from);
    return err;
}

enum err old_skip(struct scans *scans, struct old_events *old, struct source *source,
                  const struct log_place *place)
{
    const uint64_t from = old->source.at;
    const enum err err = partition_source.skip_to_place(scans, &old->source, place);
    if (err == ERR_OK)
        follow_skip(scans, old, source, from);
    return err;
}

/* Updates the merge after the top partition's source has skipped ahead from the sequence `from`. */
static void follow_skip(struct scans *scans, struct old_events *old, struct source *source,
                        uint64_t from)
{
    source->passed += source->reverse ? from - old->source.at : old->source.at - from;
    go_on_at(old, old->source.wrapped ? UINT64_MAX : old->source.at);
    old->source.wrapped = false;
    source_next(source);
    scans_note_progress(scans);
}
