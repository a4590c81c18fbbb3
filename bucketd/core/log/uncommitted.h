/* A FIFO queue of items that belong to uncommitted log entries, such as the effects that wait for
 * their commit. Items are in the order of their entries. A commit takes them from the front, and a
 * truncation of the log drops them from the back. */
#pragma once

#include "common/buf.h"

/* Zeroed is empty. */
struct uncommitted {
    struct buf bytes;
    size_t taken; /* the items in so many of the first bytes were taken */
};

/* Head and body mean what their owner likes; neither is aligned. Those that are returned are views,
 * and live until the queue changes again. */
struct uncommitted_item {
    uint64_t idx;
    struct span head, body;
};

/* Frees the memory, and leaves the queue empty. */
void uncommitted_release(struct uncommitted *queue);
/* Copies the item to the back. Its idx must not be below that of any other. */
void uncommitted_push(struct uncommitted *queue, const struct uncommitted_item *item);
/* Drops the items of the entries from this one on. */
void uncommitted_cut(struct uncommitted *queue, uint64_t from_idx);
/* Takes the oldest item, if it is committed. Call it until it is false: that frees their memory. */
bool uncommitted_take(struct uncommitted *queue, uint64_t commit_idx,
                      struct uncommitted_item *ret_item);
/* Goes through the items, the oldest one first. *at begins as 0. */
bool uncommitted_next(const struct uncommitted *queue, size_t *at,
                      struct uncommitted_item *ret_item);

static inline bool uncommitted_is_empty(const struct uncommitted *queue)
{
    return queue->bytes.len == 0;
}
