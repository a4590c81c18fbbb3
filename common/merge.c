/* The merge is a binary min-heap in an array, with one entry for each source. */
#include "common/merge.h"

#include "common/assert.h"

static bool is_before(struct merge_entry a, struct merge_entry b);
static void sift_down(struct merge *merge, struct merge_entry entry);

void merge_release(struct merge *merge)
{
    buf_release(&merge->heap);
}

void merge_add(struct merge *merge, uint32_t source, uint64_t key)
{
    const struct merge_entry entry = {.key = key, .source = source};
    size_t hole = BUF_COUNT(struct merge_entry, &merge->heap);
    buf_extend(&merge->heap, sizeof entry);
    struct merge_entry *heap = BUF_ITEMS(struct merge_entry, &merge->heap);
    for (; hole > 0 && is_before(entry, heap[(hole - 1) / 2]); hole = (hole - 1) / 2)
        heap[hole] = heap[(hole - 1) / 2];
    heap[hole] = entry;
}

void merge_move_first(struct merge *merge, uint64_t key)
{
    const struct merge_entry *first = merge_first(merge);
    ASSERT(first != NULL);
    sift_down(merge, (struct merge_entry){.key = key, .source = first->source});
}

void merge_remove_first(struct merge *merge)
{
    ASSERT(merge->heap.len > 0);
    merge->heap.len -= sizeof(struct merge_entry);
    const size_t count = BUF_COUNT(struct merge_entry, &merge->heap);
    if (count > 0)
        sift_down(merge, BUF_ITEMS(struct merge_entry, &merge->heap)[count]);
}

static bool is_before(struct merge_entry a, struct merge_entry b)
{
    return a.key != b.key ? a.key < b.key : a.source < b.source;
}

/* Puts the entry in place of the first one, and moves it down until the heap is in order. */
static void sift_down(struct merge *merge, struct merge_entry entry)
{
    struct merge_entry *heap = BUF_ITEMS(struct merge_entry, &merge->heap);
    const size_t count = BUF_COUNT(struct merge_entry, &merge->heap);
    size_t hole = 0;
    for (size_t child = 1; child < count; child = (2 * hole) + 1) {
        child += child + 1 < count && is_before(heap[child + 1], heap[child]);
        if (!is_before(heap[child], entry))
            break;
        heap[hole] = heap[child];
        hole = child;
    }
    heap[hole] = entry;
}
