/* A stream or a partition of a subscription. subscription.c drives it. Pure. */
#pragma once

#include "netd/subscriptions/push.h"
#include "netd/subscriptions/tail.h"

enum source_state {
    SOURCE_UNKNOWN, /* LATEST, before the position is known */
    SOURCE_HISTORY,
    SOURCE_LIVE,
};

/* The part of a source that CAUGHTUP waits for: the events that were stored when the subscription
 * began. */
struct replay {
    enum { REPLAY_DONE, REPLAY_UNKNOWN, REPLAY_READING } state;
    bool is_blocked;    /* The next event is to be delivered, and has found no room. */
    uint64_t end;       /* the position after its last event */
    uint64_t watermark; /* the partition's watermark at that time */
};

struct source {
    struct follower follower;
    struct subscription *subscription;
    enum source_state state;
    bool waiting;      /* counted in subscription->waiting */
    bool busy;         /* `call` is on its way */
    bool failed;       /* The last read failed; hubs_tick tries again. */
    bool moved;        /* The filter has skipped events, so the subscriber must be told `next`. */
    bool is_unchecked; /* The start is a checkpoint that may be beyond the partition's end. */
    bool is_stream;
    uint8_t stream_len;
    uint64_t next;           /* the version or the sequence of the next event */
    uint64_t complete_below; /* A stream's events with lower sequences are delivered or unwanted. */
    struct replay replay;
    struct uuid key;
    const uint8_t *stream; /* points behind the subscription's sources */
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

/* Sends a `position` push if events were skipped; a delivered event carries its own position.
 * Returns false if there is no room. */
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
