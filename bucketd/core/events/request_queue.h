/* Requests that wait in a bucket. A queue copies them out of their frames, counts them, and drops
 * them. Its bound is its owner's. */
#pragma once

#include <sys/queue.h>

#include "proto/messages.h"

/* The first member of its owner's struct. */
struct queued_request {
    TAILQ_ENTRY(queued_request) in_queue;
    uint32_t link;
    uint64_t bytes;
    struct msg msg; /* its views are into the bytes behind the owner's struct */
};

/* The oldest first. Zeroed is empty. */
struct request_queue {
    TAILQ_HEAD(, queued_request) list;
    uint64_t count, bytes;
};

/* Adds a copy of the request. Returns its owner's struct of `size` bytes, otherwise zeroed. */
void *request_queue_add(struct request_queue *queue, size_t size, uint32_t link,
                        const struct msg *msg);
/* Frees its owner's struct. */
void request_queue_drop(struct request_queue *queue, struct queued_request *request);
/* These two are for owners that have no further memory. */
void request_queue_drop_link(struct request_queue *queue, uint32_t link);
void request_queue_clear(struct request_queue *queue);

/* The owner of the oldest one, or of the one behind `request`; NULL: there is none. */
static inline void *request_queue_first(const struct request_queue *queue)
{
    return TAILQ_FIRST(&queue->list);
}

static inline void *request_queue_next(const void *request)
{
    return request != NULL ? TAILQ_NEXT((const struct queued_request *)request, in_queue) : NULL;
}

/* The body may drop the request at hand, and no other. */
#define REQUEST_QUEUE_EACH(type, at, queue)                                                        \
    for (struct type * (at) = request_queue_first(queue), *behind = request_queue_next(at);        \
         (at) != NULL; (at) = behind, behind = request_queue_next(at))

/* Every request begins with it. */
static inline uint64_t queued_request_id(const struct queued_request *request)
{
    return request->msg.u.get_req.req_id;
}
