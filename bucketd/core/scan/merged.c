/* Merges the partitions' lists of offsets (merged.h). */
#include "bucketd/core/scan/merged.h"

#include <stdlib.h>

#include "bucketd/core/scan/fetch.h"
#include "common/assert.h"
#include "common/merge.h"

struct merged {
    struct merge merge;    /* of slots, by offset */
    struct share shares[]; /* by slot; `at` is the event that is in the merge */
};

static struct merged *merged_of(struct scans *scans);
static enum err step_share(struct share *share, bool reverse, uint32_t *ret_offset);

/* The index pages of all partitions come in the same round trips. */
enum err merged_begin(struct scans *scans, uint32_t part, uint64_t offset, bool reverse)
{
    struct merge *merge = &merged_of(scans)->merge;
    bool waits = false;
    merge_clear(merge);
    for (uint32_t slot = 0; slot < share_slot_count(scans); slot++) {
        struct share *share = &scans->merged->shares[slot];
        uint32_t first;
        enum err err = share_find(scans, part, slot, offset, share);
        if (err == ERR_OK) {
            share->at -= !reverse;
            err = step_share(share, reverse, &first);
        }
        if (err == ERR_OK)
            merge_add(merge, slot, merge_key(first, reverse));
        if (err == ERR_OK || err == ERR_NOTFOUND) {
            scans_count_lookup(scans);
            continue;
        }
        if (err != ERR_AGAIN && !waits)
            return share_rebuilds(scans, part, err) ? ERR_CHANGED : err;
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
    const struct merge_entry *first = BUF_ITEMS(struct merge_entry, &scans->merged->merge.heap);
    const struct share *share = &scans->merged->shares[first->source];
    return (struct merged_event){.offset = (uint32_t)merge_key(first->key, reverse),
                                 .partition = share->partition,
                                 .sequence = share->events.first_seq + share->at};
}

void merged_take(struct scans *scans, struct source *source, uint64_t count)
{
    struct source_cursor *cursor = &source->cursor;
    struct merge *merge = &scans->merged->merge;
    enum err err = ERR_OK;
    while (err == ERR_OK && merge_count(merge) > 0 && cursor->count <= count &&
           cursor->count < SOURCE_BATCH_MAX) {
        const struct merge_entry *first = merge_first(merge);
        uint32_t offset;
        cursor->positions[cursor->count++] = (uint32_t)merge_key(first->key, source->reverse);
        err = step_share(&scans->merged->shares[first->source], source->reverse, &offset);
        if (err == ERR_OK)
            merge_move_first(merge, merge_key(offset, source->reverse));
        else if (err == ERR_NOTFOUND)
            merge_remove_first(merge);
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    cursor->valid = err == ERR_OK; /* an error is met again when these events are done */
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
            calloc(1, sizeof *scans->merged + share_slot_count(scans) * sizeof(struct share));
        ASSERT(scans->merged != NULL);
    }
    return scans->merged;
}

/* ERR_NOTFOUND: it has no further event. Before its first one comes UINT32_MAX. */
static enum err step_share(struct share *share, bool reverse, uint32_t *ret_offset)
{
    share->at += reverse ? UINT32_MAX : 1;
    return share->at < share->events.count ? share_offset(share, share->at, ret_offset)
                                           : ERR_NOTFOUND;
}
