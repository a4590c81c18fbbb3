/* The uncommitted items lie back to back in one buffer: a struct frame, then `head` and `body`.
 * Taking an item only advances the offset `taken`. A take that finds nothing moves the rest to the
 * front if more than half is taken, which keeps the amortised cost constant. If that empties the
 * queue, it keeps at most KEEP_BYTES of memory. A cut frees nothing. */
#include "bucketd/core/log/uncommitted.h"

#define KEEP_BYTES (1U << 20)

struct frame {
    uint64_t idx, head_len, body_len;
};

void uncommitted_release(struct uncommitted *queue)
{
    buf_release(&queue->bytes);
    queue->taken = 0;
}

void uncommitted_push(struct uncommitted *queue, const struct uncommitted_item *item)
{
    const struct frame frame = {item->idx, item->head.len, item->body.len};
    buf_append(&queue->bytes, &frame, sizeof frame);
    buf_append_span(&queue->bytes, item->head);
    buf_append_span(&queue->bytes, item->body);
}

void uncommitted_cut(struct uncommitted *queue, uint64_t from_idx)
{
    struct uncommitted_item item;
    size_t kept = 0;
    for (size_t at = 0; uncommitted_next(queue, &at, &item) && item.idx < from_idx;)
        kept = at;
    queue->bytes.len = queue->taken + kept;
}

bool uncommitted_take(struct uncommitted *queue, uint64_t commit_idx,
                      struct uncommitted_item *ret_item)
{
    size_t len = 0;
    if (uncommitted_next(queue, &len, ret_item) && ret_item->idx <= commit_idx) {
        queue->taken += len;
        return true;
    }
    if (queue->taken > queue->bytes.len / 2) {
        buf_consume(&queue->bytes, queue->taken);
        queue->taken = 0;
        if (queue->bytes.len == 0)
            buf_clear(&queue->bytes, KEEP_BYTES);
    }
    return false;
}

bool uncommitted_next(const struct uncommitted *queue, size_t *at,
                      struct uncommitted_item *ret_item)
{
    struct frame frame;
    if (queue->taken + *at >= queue->bytes.len)
        return false;
    const uint8_t *bytes = queue->bytes.ptr + queue->taken + *at;
    memcpy(&frame, bytes, sizeof frame);
    bytes += sizeof frame;
    *ret_item = (struct uncommitted_item){.idx = frame.idx,
                                          .head = span_of(bytes, frame.head_len),
                                          .body = span_of(bytes + frame.head_len, frame.body_len)};
    *at += sizeof frame + frame.head_len + frame.body_len;
    return true;
}
