/* A queued request is one allocation: the owner's struct, followed by the packed message. The
 * message is unpacked again from that copy, so its views outlive the frame. */
#include "bucketd/core/events/request_queue.h"

#include <stdlib.h>

#include "common/assert.h"

void *request_queue_add(struct request_queue *queue, size_t size, uint32_t link,
                        const struct msg *msg)
{
    struct buf block = {0};
    buf_append_zeros(&block, size);
    msg_pack(&block, msg);
    struct queued_request *request = realloc(block.ptr, block.len);
    ASSERT(request != NULL);
    struct span frame = span_of((uint8_t *)request + size, block.len - size);
    const enum err err = msg_unpack(&frame, &request->msg);
    ASSERT(err == ERR_OK);
    request->link = link;
    request->bytes = block.len;
    if (queue->count++ == 0)
        TAILQ_INIT(&queue->list);
    TAILQ_INSERT_TAIL(&queue->list, request, in_queue);
    queue->bytes += request->bytes;
    return request;
}

void request_queue_drop(struct request_queue *queue, struct queued_request *request)
{
    TAILQ_REMOVE(&queue->list, request, in_queue);
    queue->count--;
    queue->bytes -= request->bytes;
    free(request);
}

void request_queue_drop_link(struct request_queue *queue, uint32_t link)
{
    REQUEST_QUEUE_EACH (queued_request, request, queue) {
        if (request->link == link)
            request_queue_drop(queue, request);
    }
}

void request_queue_clear(struct request_queue *queue)
{
    REQUEST_QUEUE_EACH (queued_request, request, queue)
        request_queue_drop(queue, request);
}
