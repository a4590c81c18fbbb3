/* A k-way merge that restores the log's order within one part. The index has no list of all events,
 * only an ascending list of offsets for each partition (postings.h).
 *
 * A heap holds the next offset of each list that isn't used up. Its top is therefore the next event
 * in the log, or with `reverse` the previous one. Each event is taken exactly once, and no event is
 * read for that. */
#include "bucketd/core/scan/merged.h"

#include <stdlib.h>

#include "bucketd/core/scan/fetch.h"
#include "common/assert.h"
#include "common/merge.h"

struct merged {
    struct merge merge;      /* The heap's sources are slots, and its keys are offsets. */
    struct postings lists[]; /* one list for each slot; its `at` is the event in the heap */
};

static struct merged *merged_of(struct scans *scans);
static enum err step_list(struct postings *list, bool reverse, uint32_t *ret_offset);

/* The loop goes on after a miss, so that the index pages of all partitions come in the same round
 * trips. */
enum err merged_begin(struct scans *scans, uint32_t part, uint64_t offset, bool reverse)
{
    struct merge *merge = &merged_of(scans)->merge;
    bool waits = false;
    merge_clear(merge);
    for (uint32_t slot = 0; slot < postings_slot_count(scans); slot++) {
        struct postings *list = &scans->merged->lists[slot];
        uint32_t first;
        enum err err = postings_find(scans, part, slot, offset, list);
        if (err == ERR_OK) {
            list->at -= !reverse;
            err = step_list(list, reverse, &first);
        }
        if (err == ERR_OK)
            merge_add(merge, slot, merge_key(first, reverse));
        if (err == ERR_OK || err == ERR_NOTFOUND) {
            scans_count_lookup(scans);
            continue;
        }
        if (err != ERR_AGAIN && !waits)
            return postings_rebuilds(scans, part, err) ? ERR_CHANGED : err;
        waits = true;
        if (!index_has_partitions_open(scans->segments->list[part].index) ||
            pager_is_full(scans->pager))
            break;
    }
    return waits ? ERR_AGAIN : ERR_OK;
}

bool merged_is_empty(const struct scans *scans)
{
    return merge_count(&scans->merged->merge) == 0;
}

struct merged_event merged_first(const struct scans *scans, bool reverse)
{
    ASSERT(!merged_is_empty(scans));
    const struct merge_entry *first = BUF_ITEMS(struct merge_entry, &scans->merged->merge.heap);
    const struct postings *list = &scans->merged->lists[first->source];
    return (struct merged_event){.offset = (uint32_t)merge_key(first->key, reverse),
                                 .partition = list->partition,
                                 .sequence = list->events.first_seq + list->at};
}

void merged_take(struct scans *scans, struct source *source, uint64_t count)
{
    struct source_cursor *cursor = &source->cursor;
    struct merge *merge = &scans->merged->merge;
    enum err err = ERR_OK;
    ASSERT(cursor->count == 0);
    while (err == ERR_OK && merge_count(merge) > 0 && cursor->count <= count &&
           cursor->count < SOURCE_BATCH_MAX) {
        const struct merge_entry *first = merge_first(merge);
        uint32_t offset;
        cursor->positions[cursor->count++] = (uint32_t)merge_key(first->key, source->reverse);
        err = step_list(&scans->merged->lists[first->source], source->reverse, &offset);
        if (err == ERR_OK)
            merge_move_first(merge, merge_key(offset, source->reverse));
        else if (err == ERR_NOTFOUND)
            merge_remove_first(merge);
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    cursor->valid = err == ERR_OK; /* An error is met again after these events. */
}

bool merged_skip_in_cursor(struct source *source, const struct log_place *place)
{
    struct source_cursor *cursor = &source->cursor;
    for (unsigned i = cursor->at; place->part == cursor->i && i < cursor->count; i++) {
        if (source->reverse ? cursor->positions[i] <= place->offset
                            : cursor->positions[i] >= place->offset) {
            source->passed += i - cursor->at;
            cursor->at = i;
            return true;
        }
    }
    return false;
}

uint64_t merged_last_neighbour(struct scans *scans, const struct source *source, uint64_t count,
                               uint32_t event_bytes)
{
    const uint64_t offset = source_place(scans, source).position;
    const uint64_t bytes =
        min_u64(min_u64(count, UINT32_MAX) * event_bytes, FETCH_TOGETHER_BYTES_MAX);
    return source->reverse ? offset - min_u64(offset, bytes) : offset + bytes;
}

void merged_release(struct scans *scans)
{
    if (scans->merged != NULL)
        merge_release(&scans->merged->merge);
    free(scans->merged);
}

static struct merged *merged_of(struct scans *scans)
{
    if (scans->merged == NULL) {
        scans->merged =
            calloc(1, sizeof *scans->merged + postings_slot_count(scans) * sizeof(struct postings));
        ASSERT(scans->merged != NULL);
    }
    return scans->merged;
}

/* Moves to the list's next event, or returns ERR_NOTFOUND. `at` wraps around, so UINT32_MAX stands
 * before the first event. */
static enum err step_list(struct postings *list, bool reverse, uint32_t *ret_offset)
{
    list->at += reverse ? UINT32_MAX : 1;
    return list->at < list->events.count ? postings_offset(list, list->at, ret_offset)
                                         : ERR_NOTFOUND;
}
