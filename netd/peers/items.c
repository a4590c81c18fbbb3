/* Items into parts and back; whose turn it is. */
#include "netd/peers/items.h"

#include <stdlib.h>

#include "common/assert.h"

/* Memory that stays for the next item. */
#define KEEP_BYTES (1u << 20)
/* A spare queue's: there may be many. */
#define QUEUE_KEEP_BYTES (64u << 10)
/* Queues in turn get so much of a frame, until it has so much. */
#define TURN_BYTES  (16u << 10)
#define FRAME_BYTES (64u << 10)
_Static_assert(FRAME_BYTES + TURN_BYTES + PEER_PART_BYTES + 64 <= PEER_BODY_BYTES_MAX,
               "the last part still fits the frame");

static uint64_t queue_key(uint64_t kind, uint64_t bucket);
static struct peer_queue *find_queue(struct peer_outbox *outbox, uint64_t key);
static void drop_queue(struct peer_outbox *outbox, uint32_t index);
static bool has_room(const struct peer_outbox *outbox, const struct peer_queue *queue, size_t len);
static size_t queue_bytes(const struct peer_queue *queue);
static uint64_t move(struct peer_outbox *outbox, struct peer_queue *queue, size_t bytes);
static struct peer_partial *find_partial(struct peer_inbox *inbox, uint64_t key);
static void begin_partial(struct peer_inbox *inbox, uint64_t key, const struct msg_item *part);

/* --- Out --- */

/* 0: the first queue. What netds say of a link stays in line with the requests or answers on it. */
static uint64_t queue_key(uint64_t kind, uint64_t bucket)
{
    if (kind == RELAY_PEER || kind == RELAY_TICK || kind == RELAY_NOTICE)
        return 0;
    return kind == RELAY_DETOUR ? UINT64_MAX : 2 * bucket + (kind == RELAY_ENTRIES) + 1;
}

void peer_outbox_release(struct peer_outbox *outbox)
{
    for (uint32_t i = 0; i < outbox->count; i++)
        buf_release(&outbox->queues[i].packed);
    free(outbox->queues);
    buf_release(&outbox->first.packed);
    buf_release(&outbox->body);
    *outbox = (struct peer_outbox){0};
}

uint64_t peer_outbox_clear(struct peer_outbox *outbox)
{
    uint64_t items = outbox->items;
    while (outbox->used > 0)
        drop_queue(outbox, outbox->used - 1);
    buf_clear(&outbox->first.packed, QUEUE_KEEP_BYTES);
    outbox->first.taken = 0;
    outbox->bytes = 0;
    outbox->items = 0;
    return items;
}

bool peer_outbox_put(struct peer_outbox *outbox, enum relay_kind kind, uint32_t bucket,
                     struct span bytes)
{
    ASSERT(bytes.len <= LINK_MESSAGE_BYTES_MAX);
    uint64_t key = queue_key(kind, bucket);
    struct peer_queue *queue = key == 0 ? &outbox->first : find_queue(outbox, key);
    size_t offset = 0, before = queue->packed.len;
    if (!has_room(outbox, queue, bytes.len))
        return false;
    do {
        size_t len = min_u64(bytes.len - offset, PEER_PART_BYTES);
        /* An empty item has no address to add to. */
        struct span part = len > 0 ? span_of(bytes.ptr + offset, len) : bytes;
        msg_pack_item(&queue->packed, &(struct msg_item){
                                          .kind = kind,
                                          .bucket = bucket,
                                          .total = bytes.len,
                                          .offset = offset,
                                          .bytes = part,
                                      });
        offset += len;
    } while (offset < bytes.len);
    outbox->bytes += queue->packed.len - before;
    outbox->items++;
    return true;
}

/* What replicas say to each other besides entries is small, and passes in any case. */
static bool has_room(const struct peer_outbox *outbox, const struct peer_queue *queue, size_t len)
{
    size_t waiting = queue_bytes(queue);
    bool shares = queue != &outbox->first && outbox->bytes >= PEER_OUTBOX_BYTES;
    return waiting < PEER_QUEUE_BYTES && (!shares || waiting + len <= PEER_SHARE_BYTES);
}

size_t peer_outbox_bytes(const struct peer_outbox *outbox)
{
    return outbox->bytes;
}

/* The one in use, or else a spare one becomes it. */
static struct peer_queue *find_queue(struct peer_outbox *outbox, uint64_t key)
{
    for (uint32_t i = outbox->used; i > 0; i--) {
        if (outbox->queues[i - 1].key == key)
            return &outbox->queues[i - 1];
    }
    if (outbox->used == outbox->count) {
        uint32_t count = outbox->count == 0 ? 4 : 2 * outbox->count;
        outbox->queues = realloc(outbox->queues, count * sizeof *outbox->queues);
        ASSERT(outbox->queues != NULL);
        memset(outbox->queues + outbox->count, 0, (count - outbox->count) * sizeof *outbox->queues);
        outbox->count = count;
    }
    struct peer_queue *queue = &outbox->queues[outbox->used++];
    queue->key = key;
    return queue;
}

static void drop_queue(struct peer_outbox *outbox, uint32_t index)
{
    struct peer_queue queue = outbox->queues[index];
    buf_clear(&queue.packed, QUEUE_KEEP_BYTES);
    queue.taken = 0;
    outbox->queues[index] = outbox->queues[--outbox->used];
    outbox->queues[outbox->used] = queue;
}

static size_t queue_bytes(const struct peer_queue *queue)
{
    return queue->packed.len - queue->taken;
}

struct span peer_outbox_take(struct peer_outbox *outbox, uint64_t *ret_items)
{
    buf_clear(&outbox->body, PEER_BODY_BYTES_MAX);
    uint64_t items = move(outbox, &outbox->first, PEER_BODY_BYTES_MAX - PEER_PART_BYTES - 64);
    while (outbox->used > 0 && outbox->body.len < FRAME_BYTES) {
        outbox->turn %= outbox->used;
        struct peer_queue *queue = &outbox->queues[outbox->turn];
        items += move(outbox, queue, TURN_BYTES);
        if (queue_bytes(queue) == 0)
            drop_queue(outbox, outbox->turn);
        else
            outbox->turn++;
    }
    outbox->items -= items;
    *ret_items = items;
    return buf_span(&outbox->body);
}

/* Whole messages, until they have so many bytes; returns how many items are done with them. */
static uint64_t move(struct peer_outbox *outbox, struct peer_queue *queue, size_t bytes)
{
    if (queue_bytes(queue) == 0)
        return 0;
    struct span waiting = span_of(queue->packed.ptr + queue->taken, queue_bytes(queue));
    struct span rest = waiting;
    uint64_t done = 0;
    struct msg msg;
    while (rest.len > 0 && waiting.len - rest.len < bytes) {
        ASSERT(msg_unpack(&rest, &msg) == ERR_OK);
        done += msg.u.item.offset + msg.u.item.bytes.len == msg.u.item.total;
    }
    size_t len = waiting.len - rest.len;
    buf_append_span(&outbox->body, span_of(waiting.ptr, len));
    outbox->bytes -= len;
    queue->taken += len;
    if (rest.len == 0) {
        buf_clear(&queue->packed, QUEUE_KEEP_BYTES);
        queue->taken = 0;
    } else if (queue->taken > queue->packed.len / 2) {
        buf_consume(&queue->packed, queue->taken);
        queue->taken = 0;
    }
    return done;
}

/* --- In --- */

void peer_inbox_release(struct peer_inbox *inbox)
{
    peer_inbox_clear(inbox);
    buf_release(&inbox->whole);
    free(inbox->partials);
    *inbox = (struct peer_inbox){0};
}

void peer_inbox_clear(struct peer_inbox *inbox)
{
    while (inbox->count > 0)
        buf_release(&inbox->partials[--inbox->count].bytes);
    buf_clear(&inbox->whole, KEEP_BYTES);
}

enum err peer_inbox_put(struct peer_inbox *inbox, const struct msg_item *part, bool *ret_whole,
                        struct span *ret_bytes)
{
    if (part->total > LINK_MESSAGE_BYTES_MAX || part->offset > part->total ||
        part->bytes.len > part->total - part->offset)
        return ERR_CORRUPT;
    uint64_t key = queue_key(part->kind, part->bucket);
    struct peer_partial *partial = find_partial(inbox, key);
    if (partial != NULL ? part->kind != partial->kind || part->bucket != partial->bucket ||
                              part->total != partial->total || part->offset != partial->bytes.len ||
                              part->bytes.len == 0
                        : part->offset != 0 || (part->bytes.len == 0 && part->total > 0))
        return ERR_CORRUPT;
    *ret_whole = part->offset + part->bytes.len == part->total;
    if (partial == NULL && *ret_whole) {
        *ret_bytes = part->bytes;
        return ERR_OK;
    }
    if (partial == NULL) {
        begin_partial(inbox, key, part);
        return ERR_OK;
    }
    /* Memory grows with what came, not with what was announced. */
    buf_append_span(&partial->bytes, part->bytes);
    if (*ret_whole) {
        buf_release(&inbox->whole);
        inbox->whole = partial->bytes;
        *partial = inbox->partials[--inbox->count];
        *ret_bytes = buf_span(&inbox->whole);
    }
    return ERR_OK;
}

static struct peer_partial *find_partial(struct peer_inbox *inbox, uint64_t key)
{
    for (uint32_t i = 0; i < inbox->count; i++) {
        if (inbox->partials[i].key == key)
            return &inbox->partials[i];
    }
    return NULL;
}

static void begin_partial(struct peer_inbox *inbox, uint64_t key, const struct msg_item *part)
{
    if (inbox->count == inbox->cap) {
        inbox->cap = inbox->cap == 0 ? 4 : 2 * inbox->cap;
        inbox->partials = realloc(inbox->partials, inbox->cap * sizeof *inbox->partials);
        ASSERT(inbox->partials != NULL);
    }
    struct peer_partial *partial = &inbox->partials[inbox->count++];
    *partial = (struct peer_partial){
        .key = key, .kind = part->kind, .bucket = part->bucket, .total = part->total};
    buf_append_span(&partial->bytes, part->bytes);
}
