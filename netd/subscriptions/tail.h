/* What hub.c shows to subscription.c. */
#pragma once

#include "common/limits.h"
#include "common/stream_name.h"
#include "netd/subscriptions/clues.h"
#include "netd/subscriptions/hub.h"

/* What hubs->rendered keeps between messages. */
#define HUB_RENDERED_KEEP_BYTES (1u << 20)

enum hub_state {
    HUB_IDLE,   /* nobody wants it */
    HUB_ASKED,  /* follow_req waits or is on its way */
    HUB_LIVE,   /* tail messages come */
    HUB_LOST,   /* the bucket's process is gone */
    HUB_FAILED, /* follow_req was refused; tried again */
};

/* A live event, rendered once for all that get it in the same protocol. */
struct live_event {
    struct rec_stored_event record;
    struct {
        size_t at, len; /* in hubs->rendered; len 0: not rendered yet */
    } body[2];          /* RESP2, RESP3 */
};

static inline bool is_of_stream(const struct rec_stored_event *event, struct span stream,
                                const struct uuid *partition_key)
{
    if (!span_equal(event->stream, stream))
        return false;
    struct uuid key = stream_name_key(&event->partition_key, event->stream);
    return uuid_equal(&key, partition_key);
}

/* Who follows a partition. The hub calls it, and knows nothing else of it. */
struct follower {
    struct follower *prev, *next;
    /* The hub is live from hub->next on, for the first time or again. */
    void (*on_followed)(struct follower *follower);
    void (*on_live)(struct follower *follower, struct live_event *events, uint64_t count);
    /* Once a second: what has failed may be tried again. */
    void (*on_retry)(struct follower *follower);
};

struct hub {
    struct hubs *hubs;
    uint32_t partition;
    enum hub_state state;
    uint64_t next; /* the next live sequence, once LIVE */
    struct follower *first;
    struct call call; /* follow_req */
};

struct hubs {
    struct tail_ops ops;
    uint32_t partition_count;
    uint64_t retry_at_ms;
    uint64_t bytes; /* of subscriptions and waits */
    /* subscription.c's: */
    uint64_t pushed, subscriptions;
    struct clues clues; /* of their filters */
    struct subscription *creating;
    struct buf rendered;
    struct live_event *events;
    uint64_t events_cap;
    struct hub hubs[];
};

/* The follower wants the hub's events; the hub follows its partition if it doesn't yet. */
void hub_attach(struct hub *hub, struct follower *follower);
void hub_detach(struct hub *hub, struct follower *follower);
struct span hub_event_map(struct hubs *hubs, struct live_event *event, int proto);
