/* What hub.c shows to subscription.c. */
#pragma once

#include "common/limits.h"
#include "common/stream_name.h"
#include "netd/subscriptions/hub.h"
#include "netd/subscriptions/reminders.h"
#include "proto/clues.h"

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

struct follower;

/* Neither may detach a follower. */
struct follower_ops {
    /* The hub is live from hub->next on: for the first time, again, or behind a gap. */
    void (*on_followed)(struct follower *follower);
    /* A batch that may concern it. Those from the last call up to hub->passed didn't. Before
     * hub->passed jumps, each follower is shown an empty one. */
    void (*on_live)(struct follower *follower, struct live_event *events, uint64_t count);
};

/* Who follows a partition. The hub calls it, and knows nothing else of it. */
struct follower {
    struct hash_entry listener; /* first: the index leads here. Zeroed: it doesn't listen */
    const struct follower_ops *ops;
    struct hub *hub;
    LIST_ENTRY(follower) of_hub;
    uint64_t batch; /* the last one that has concerned it */
};

struct hub {
    struct hubs *hubs;
    uint32_t partition;
    enum hub_state state;
    uint64_t next; /* the next live sequence, once LIVE */
    /* Followers that listen were shown what concerns them of all lower sequences. It is `next`,
     * except while they are shown a batch. */
    uint64_t passed;
    LIST_HEAD(, follower) followers;
    struct call call; /* follow_req */
};

struct hubs {
    struct tail_ops ops;
    uint32_t partition_count;
    uint64_t retry_at_ms;
    uint64_t bytes; /* of subscriptions and waits */
    struct hash_index listeners; /* by partition and stream */
    struct clues clues;          /* of interests */
    struct buf concerned;        /* struct follower *: by the batch at hand */
    /* subscription.c's: */
    uint64_t pushed, subscriptions;
    struct reminders reminders;
    LIST_HEAD(, subscription) creating;
    struct buf rendered;
    struct live_event *events;
    uint64_t events_cap;
    struct hub hubs[];
};

/* The follower wants the hub's events; the hub follows its partition if it doesn't yet. */
void hub_attach(struct hub *hub, struct follower *follower);
void hub_detach(struct follower *follower);
/* From now on it is shown the batches that have an event of this stream; with len 0, all. */
void hub_listen(struct follower *follower, struct span stream);
void hub_stop_listening(struct follower *follower);
/* The same for the batches that have an event which passes the filter. `first`, `stride` and
 * `count` are set. */
void hubs_add_interest(struct hubs *hubs, struct interest *interest, const struct filter *filter);
void hubs_remove_interest(struct hubs *hubs, struct interest *interest);
struct span hub_event_map(struct hubs *hubs, struct live_event *event, int proto);
