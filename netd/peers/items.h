/* Items on their way to one node, and from it: cut into parts that fit frames, and put together.
 *
 * Nothing small waits behind what is large. Each bucket's entries have a queue of their own, and so
 * have its requests and answers; frames take from these in turn, and are short. What replicas say
 * to each other besides (ticks, votes, acknowledgements) leaves before all of them. Order is kept
 * within a queue only.
 *
 * Pure. Within a session frames are neither lost nor doubled nor reordered, so a part that isn't
 * the one expected is the sender's fault. */
#pragma once

#include "common/buf.h"
#include "common/limits.h"
#include "proto/messages.h"

/* Parts of items that wait, packed. */
struct peer_queue {
    uint64_t key;
    struct buf packed;
    size_t taken; /* bytes at the front that have left */
};

/* Zeroed is empty. */
struct peer_outbox {
    struct peer_queue first;   /* leaves before the others */
    struct peer_queue *queues; /* those in use, then spare ones */
    uint32_t used, count, turn;
    size_t bytes;   /* in all of them */
    uint64_t items; /* whole ones that wait, those that have left in part included */
    struct buf body;
};

void peer_outbox_release(struct peer_outbox *outbox);
/* Drops what waits; returns how many items that were. */
uint64_t peer_outbox_clear(struct peer_outbox *outbox);
/* False: too much waits already, in its queue or in all (limits.h). */
bool peer_outbox_put(struct peer_outbox *outbox, enum relay_kind kind, uint32_t bucket,
                     struct span bytes);
size_t peer_outbox_bytes(const struct peer_outbox *outbox);
/* Takes the next frame's messages out; valid until the next call. Empty where nothing waits.
 * *ret_items: how many items are done with them. */
struct span peer_outbox_take(struct peer_outbox *outbox, uint64_t *ret_items);

/* An item that has come in part. */
struct peer_partial {
    uint64_t key, kind, bucket, total;
    struct buf bytes;
};

/* One of each queue of the sender at most; zeroed is none. */
struct peer_inbox {
    struct peer_partial *partials;
    uint32_t count, cap;
    struct buf whole; /* the last item that came in parts */
};

void peer_inbox_release(struct peer_inbox *inbox);
void peer_inbox_clear(struct peer_inbox *inbox);
/* Takes the next part. *ret_whole: the item is complete, *ret_bytes are valid until the next call,
 * views of the message's or of the inbox's. ERR_CORRUPT: it doesn't follow the last part, or is
 * larger than any item. */
enum err peer_inbox_put(struct peer_inbox *inbox, const struct msg_item *part, bool *ret_whole,
                        struct span *ret_bytes);
