/* A FIFO queue of requests that wait in a bucket. The queue copies each request out of its frame,
 * and counts requests and bytes. The module that owns a queue enforces its bound. */
#pragma once

#include <sys/queue.h>

#include "proto/messages.h"

/* The owner's struct for one request must begin with this member. */
struct queued_request {
    TAILQ_ENTRY(queued_request) in_queue;
    uint32_t link;
    uint64_t bytes;
    struct msg msg; /* The message's views point into the bytes after the owner's struct. */
};

/* The oldest request comes first. A zeroed struct is an empty queue. */
struct request_queue {
    TAILQ_HEAD(, queued_request) list;
    uint64_t count, bytes;
};

/* Appends a copy of the request. Returns the owner's struct of `size` bytes, which is zeroed but
 * for its first member. */
void *request_queue_add(struct request_queue *queue, size_t size, uint32_t link,
                        const struct msg *msg);
/* Removes the request, and frees the owner's struct. */
void request_queue_drop(struct request_queue *queue, struct queued_request *request);
/* The next two functions are only for owners whose structs hold no further memory. */
void request_queue_drop_link(struct request_queue *queue, uint32_t link);
void request_queue_clear(struct request_queue *queue);

/* The next two functions return the owner's struct of the oldest request, and of the one after
 * `request`. They return NULL if there is none. */
static inline void *request_queue_first(const struct request_queue *queue)
{
    return TAILQ_FIRST(&queue->list);
}

static inline void *request_queue_next(const void *request)
{
    return request != NULL ? TAILQ_NEXT((const struct queued_request *)request, in_queue) : NULL;
}

/* The loop's body may drop the current request, and no other. */
#define REQUEST_QUEUE_EACH(type, at, queue)                                                        \
    for (struct type * (at) = request_queue_first(queue), *behind = request_queue_next(at);        \
         (at) != NULL; (at) = behind, behind = request_queue_next(at))

/* Every request begins with req_id, so any member of the union gives it. */
static inline uint64_t queued_request_id(const struct queued_request *request)
{
    return request->msg.u.get_req.req_id;
}
