/* A FIFO queue of items that belong to uncommitted log entries, such as the effects that wait for
 * their commit. Items are in the order of their entries. A commit takes them from the front, and a
 * truncation of the log drops them from the back. */
#pragma once

#include "common/buf.h"

/* A zeroed queue is empty. */
struct uncommitted {
    struct buf bytes;
    size_t taken; /* the offset in `bytes` of the oldest item that wasn't taken */
};

/* `idx` is the index of the item's log entry. `head` and `body` are opaque, unaligned bytes. In a
 * returned item they point into the queue, and are valid until it changes again. */
struct uncommitted_item {
    uint64_t idx;
    struct span head, body;
};

/* Frees the memory, and leaves the queue empty. */
void uncommitted_release(struct uncommitted *queue);
/* Copies the item to the back. Its idx must not be below that of any other. */
void uncommitted_push(struct uncommitted *queue, const struct uncommitted_item *item);
/* Drops the items of the entries from `from_idx` on. */
void uncommitted_cut(struct uncommitted *queue, uint64_t from_idx);
/* Takes the oldest item, if it is committed. Call it until it returns false, because only such a
 * call reclaims the memory of taken items. */
bool uncommitted_take(struct uncommitted *queue, uint64_t commit_idx,
                      struct uncommitted_item *ret_item);
/* Iterates over the items, oldest first. *at must start as 0. */
bool uncommitted_next(const struct uncommitted *queue, size_t *at,
                      struct uncommitted_item *ret_item);

static inline bool uncommitted_is_empty(const struct uncommitted *queue)
{
    return queue->bytes.len == 0;
}
