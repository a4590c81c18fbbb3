/* Prefetches the index pages that queued appends will need. Appends are checked one after the
 * other, in their order. If each waited for its own pages, a bucket would have one cold lookup at
 * the disk at a time, with all other appends behind it.
 *
 * So when a check misses a page, the same non-blocking attempt (pager.h) goes on to make the
 * lookups of the appends that are queued behind it. One job then reads the pages that all of them
 * miss. The results of these lookups are dropped: each append is checked in its turn, against the
 * log as it is then. */
#pragma once

#include "bucketd/core/write/write.h"

/* A request in the queue of appends. */
struct waiting_append {
    struct queued_request request;
    /* The request's lookups have ended without a miss once, and aren't repeated here. */
    bool is_read;
};

/* Call it when the current attempt has missed a page for `req`, which need not be in the queue. */
void read_ahead(struct events *events, const struct msg_append_req *req,
                struct request_queue *waiting);
