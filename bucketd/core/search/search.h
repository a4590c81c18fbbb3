/* Searches through all events of a bucket (find_req), the newest first. They take turns, and yield
 * to appends. */
#pragma once

#include "bucketd/core/events/events.h"

struct searches {
    struct events *events;
    TAILQ_HEAD(, search) list; /* The first search has the reader. */
    uint32_t count;
    struct reader reader;
    bool is_in_chunk;
    uint64_t due_ns; /* The node's budget allows the next turn then. */
};

void search_init(struct searches *searches, struct events *events);
void search_on_request(struct searches *searches, uint32_t link, const struct msg_find_req *req);
/* Gives the next search its turn. Returns the next wanted time. */
uint64_t search_turn(struct searches *searches);
void search_release(struct searches *searches);
