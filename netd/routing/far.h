/* Reads for conditions that their leader won't check, because it would have to read too much
 * (ERR_FAR; docs/internals/replication.md 5.12). The module is pure.
 *
 * The conditions' queries run as ordinary reads, which hold up no append. Committed history only
 * loses matches, so each condition's `after` can be moved up to what was read. The leader is then
 * asked again, and it alone decides: it checks what is left, or looks at the match that was
 * found. */
#pragma once

#include "netd/routing/call.h"

struct router;

/* Reads for the conditions of one partition key, one after the other, up to the first match. */
struct far_reader {
    struct call call; /* The callback casts this first member to the struct. */
    struct router *router;
    /* `failure` is NULL, or ERR_FAR if the deadline has passed, or the error of a read. The
     * callback may release the reader, or begin it again. */
    void (*done)(struct far_reader *reader, const struct msg *failure);
    struct buf revised; /* the conditions to ask with, which `done` may take */
    bool has_match;
    struct span left; /* the conditions after the current one */
    struct rec_condition condition;
};

struct far_request {
    struct span conditions; /* one or more, which stay valid until `done` */
    uint32_t partition;
    uint64_t watermark; /* the refusal's; 0: the leader is asked for its own */
    uint64_t deadline_ms;
    void (*done)(struct far_reader *reader, const struct msg *failure);
};

/* Starts the reads. The reader must be zeroed, or have ended. `done` is never called before this
 * function returns. */
void far_read(struct far_reader *reader, struct router *router, const struct far_request *request);
/* Frees the reader's memory, and cancels its read if one is under way. */
void far_reader_release(struct far_reader *reader);
