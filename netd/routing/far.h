/* Conditions that their leader won't check, because it would have to read too much (ERR_FAR;
 * docs/internals/replication.md 5.12). Pure.
 *
 * Their queries run as ordinary reads, which hold up no append. Committed history only loses
 * matches, so each condition can be moved behind what was read. The leader is then asked again,
 * and it alone decides: it checks what is left, or looks at the match that was found. */
#pragma once

#include "netd/routing/call.h"

struct router;

/* Reads for the conditions of one partition key, one after the other, up to the first match. */
struct far_reader {
    struct call call; /* first: its answer leads here */
    struct router *router;
    /* failure: NULL, or ERR_FAR if the time is over, or the error of a read. The reader may be
     * released, or begun again, from within. */
    void (*done)(struct far_reader *reader, const struct msg *failure);
    struct buf revised; /* with `done`: the conditions to ask with; its owner may take it */
    bool has_match;
    struct span left; /* those behind the one at hand */
    struct rec_condition condition;
};

struct far_request {
    struct span conditions; /* at least one; valid until `done` */
    uint32_t partition;
    uint64_t watermark; /* of the refusal; 0: the leader is asked for its own */
    uint64_t deadline_ms;
    void (*done)(struct far_reader *reader, const struct msg *failure);
};

/* The reader is zeroed, or has ended. `done` never comes from within. */
void far_read(struct far_reader *reader, struct router *router, const struct far_request *request);
/* Also one that is under way. */
void far_reader_release(struct far_reader *reader);
