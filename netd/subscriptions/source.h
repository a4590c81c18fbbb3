/* A stream or a partition of a subscription. subscription.c drives it. Pure. */
#pragma once

#include "netd/subscriptions/push.h"
#include "netd/subscriptions/tail.h"

enum source_state {
    SOURCE_UNKNOWN, /* LATEST, before the position is known */
    SOURCE_HISTORY,
    SOURCE_LIVE,
};

/* With CAUGHTUP: what was stored when the subscription began. */
struct replay {
    enum { REPLAY_DONE, REPLAY_UNKNOWN, REPLAY_READING } state;
    bool is_blocked;    /* its next event is one to deliver, and has found no room */
    uint64_t end;       /* the position after its last event */
    uint64_t watermark; /* of the partition, at that time */
};

struct source {
    struct follower follower;
    struct subscription *subscription;
    enum source_state state;
    bool waiting;      /* counted in subscription->waiting */
    bool busy;         /* `call` is on its way */
    bool failed;       /* its last read failed; hubs_tick tries again */
    bool moved;        /* by events that the filter doesn't let through: `next` is to be told */
    bool is_unchecked; /* it begins at a checkpoint that may be beyond the partition's end */
    bool is_stream;
    uint8_t stream_len;
    uint64_t next;           /* position of its next event: a version or a sequence */
    uint64_t complete_below; /* streams: events of lower sequences are delivered or unwanted */
    struct replay replay;
    struct uuid key;
    const uint8_t *stream; /* behind the subscription's sources */
    struct call call;
};

/* A live source moves over the events that haven't concerned it. */
static inline void source_catch_up(struct source *source)
{
    const uint64_t passed = source->follower.hub->passed;
    if (source->is_stream) {
        source->complete_below = max_u64(source->complete_below, passed);
    } else if (source->next < passed) {
        source->next = passed;
        source->moved = true;
    }
}

/* Sends a `position` push if events were skipped: others carry their own. False: there is no room.
 */
static inline bool source_tell_position(struct source *source)
{
    const struct span stream = span_of(source->stream, source->stream_len);
    if (source->moved && push_position(source->subscription, source->is_stream ? &stream : NULL,
                                       source->follower.hub->partition, source->next))
        source->moved = false;
    return !source->moved;
}

static inline bool source_is_replaying(const struct source *source)
{
    return source->replay.state != REPLAY_DONE;
}
