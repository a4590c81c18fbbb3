/* Merges the new events of all buckets by position:
 * 1. Each bucket pushes its committed events in order, and they wait in that bucket's queue.
 * 2. A bucket is *covered* up to its last event. A promise (promises.h) covers it further, once the
 *    events before that promise have arrived.
 * 3. All queued events up to the lowest coverage move to `merged`, in order, and `next` moves past
 *    them. An index by position lets each reader find its place.
 * 4. If events stay queued because some bucket is quiet, a *poll* asks all buckets to promise the
 *    newest event's position. Polls are spaced, so that they cost little under load.
 *
 * The invariant is that `merged` has every event with first <= position < next, in order, and that
 * no further one can appear there. Whenever events may have been missed, such as after a change of
 * the replica or an overflow, skip_to moves both bounds past them. Readers then scan the logs. */
#include "netd/order/live.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/merge.h"
#include "proto/deletion.h"

/* The limit of all queues together. Beyond it they are dropped, and the readers scan. */
#define QUEUED_BYTES_MAX (16U << 20)
#define QUEUE_KEEP_BYTES (64U << 10)
/* When the merged events exceed twice this size, the oldest are dropped down to it. */
#define MERGED_BYTES (2U << 20)
/* The hub stays subscribed this long without readers, for clients that poll with BLOCK. */
#define LINGER_MS 1000U
#define RETRY_MS  200U
/* After a stall of this length, queues that hold a deletion are dropped instead of merged, because
 * it may have erased their events. */
#define DELETED_STALL_MS 1000U
/* Polls are spaced so that a netd sends at most about this many close_req a millisecond. */
#define CLOSES_PER_MS 4U
/* A poll that follows one for a single event begins at once, with up to this many buckets. */
#define UNSPACED_BUCKETS_MAX 8U
/* Events that nobody waits for get a poll after this time, or when they take this many bytes. */
#define UNAWAITED_MS    100U
#define UNAWAITED_BYTES (1U << 20)

enum feed_state {
    FEED_IDLE,
    FEED_ASKED,
    FEED_LIVE,
    FEED_LOST, /* The bucket is asked again when the bucket is up, or at the next retry. */
};

/* The subscription to one bucket. */
struct feed {
    struct call call; /* on_followed casts this first member to the struct. */
    struct live *live;
    enum feed_state state;
    uint64_t reached; /* The bucket's events up to here have arrived, or lie before live->first. */
    uint64_t covered; /* The same, extended by promises (step 2). */
    struct buf queue;
    size_t taken; /* the bytes of `queue` that the current merge has taken */
};

struct merged_event {
    uint64_t position;
    size_t at; /* the event's offset in live->merged */
};

struct live {
    struct order_base *base;
    struct promises *promises;
    uint64_t readers;
    uint64_t stop_at_ms; /* when the subscriptions end, if there is no reader */
    uint64_t retry_at_ms;
    bool is_following;
    bool has_news;                /* live_run has something to do. */
    struct order_waiters waiters; /* readers that have all merged events, and don't sleep */
    struct idle_readers idle_readers;

    uint64_t first, next;
    uint64_t deleted; /* the position of the newest event of `$deletions` */
    struct buf merged, index;
    struct merge merge;
    uint64_t queued_bytes;
    uint64_t newest;     /* the highest position that has arrived */
    uint64_t stalled_ms; /* If events are queued, nothing was merged since this time. */

    struct {
        struct order_waiter waiter;
        uint64_t target; /* the position to close; 0: no poll is under way */
        uint64_t due_ms;
        uint64_t events; /* the events that were merged since the last poll began */
    } poll;
    struct feed feeds[];
};

static void follow(struct feed *feed);
static void on_followed(struct call *call, const struct msg *reply);
static void skip_to(struct live *live, uint64_t position);
static void skip_queued(struct live *live);
static void drop_queues(struct live *live);
static void stop(struct live *live);
static void on_promise(void *ctx);
static uint64_t find_covered(struct live *live);
static void forget_oldest(struct live *live);
static void merge_up_to(struct live *live, uint64_t last);
static void add_to_merge(struct live *live, uint32_t bucket, uint64_t last);
static void run_poll(struct live *live);

struct live *live_new(struct order_base *base, struct promises *promises)
{
    struct live *live = calloc(1, sizeof *live + (base->bucket_count * sizeof live->feeds[0]));
    ASSERT(live != NULL);
    live->base = base;
    live->promises = promises;
    live->first = live->next = POSITION_FLOOR;
    live->poll.waiter = (struct order_waiter){.wake = on_promise, .ctx = live};
    for (uint32_t bucket = 0; bucket < base->bucket_count; bucket++)
        live->feeds[bucket].live = live;
    return live;
}

void live_free(struct live *live)
{
    ASSERT(live->readers == 0);
    for (uint32_t bucket = 0; bucket < live->base->bucket_count; bucket++) {
        router_cancel(live->base->router, &live->feeds[bucket].call);
        live->feeds[bucket].state = FEED_IDLE;
    }
    stop(live);
    free(live);
}

/* --- readers --- */

void live_attach(struct live *live)
{
    if (live->readers++ > 0)
        return;
    live->stalled_ms = live->base->now_ms;
    live->has_news = true;
    for (uint32_t bucket = 0; !live->is_following && bucket < live->base->bucket_count; bucket++)
        follow(&live->feeds[bucket]);
    live->is_following = true;
}

void live_detach(struct live *live)
{
    ASSERT(live->readers > 0);
    live->readers--;
    live->stop_at_ms = live->base->now_ms + LINGER_MS;
}

uint64_t live_first(const struct live *live, bool has_kept_up)
{
    return has_kept_up ? live->first : max_u64(live->first, live->deleted);
}

uint64_t live_next(const struct live *live)
{
    return live->next;
}

bool live_find(const struct live *live, uint64_t position, size_t *place,
               struct rec_stored_event *ret_event)
{
    const struct merged_event *index = BUF_ITEMS(const struct merged_event, &live->index);
    const size_t count = BUF_COUNT(struct merged_event, &live->index);
    size_t low = 0;
    size_t high = count;
    if (*place < count && index[*place].position < position)
        low = *place + 1;
    if (low < count && index[low].position >= position)
        high = low;
    while (low < high) {
        const size_t middle = low + ((high - low) / 2);
        if (index[middle].position < position)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == count)
        return false;
    *place = low;
    struct span rest = span_of(live->merged.ptr + index[low].at, live->merged.len - index[low].at);
    return rec_next_stored_event(&rest, ret_event) == ERR_OK;
}

void live_wait(struct live *live, struct order_waiter *waiter)
{
    order_waiter_join(waiter, &live->waiters);
}

void live_sleep(struct live *live, struct idle_reader *idle,
                const struct filter *const filters[static 2])
{
    if (!idle_reader_sleep(&live->idle_readers, idle, filters, live->next, live->newest))
        live_wait(live, idle->waiter);
}

void live_forget(struct live *live, struct idle_reader *idle)
{
    idle_reader_leave(&live->idle_readers, idle, live->next);
}

bool live_is_current(const struct live *live)
{
    bool is_current = live->queued_bytes == 0;
    for (uint32_t bucket = 0; is_current && bucket < live->base->bucket_count; bucket++)
        is_current = live->feeds[bucket].state == FEED_LIVE;
    return is_current;
}

uint64_t live_lag_ms(const struct live *live, uint64_t now_ms)
{
    const bool lags = live->readers > 0 && live->newest >= live->next;
    return lags ? now_ms - min_u64(live->stalled_ms, now_ms) : 0;
}

/* --- the subscriptions to the buckets --- */

/* Step 1. The message has all of the bucket's events in (after, reached]. After a change of
 * replica, a message may repeat events, or begin after a gap. */
void live_on_tail(struct live *live, uint32_t bucket, const struct msg_order_tail *tail)
{
    struct feed *feed = &live->feeds[bucket];
    if (feed->state != FEED_LIVE || tail->reached <= feed->reached)
        return;
    promises_learn(live->promises, bucket, tail->reached);
    if (tail->after > feed->reached)
        skip_to(live, tail->after + 1);
    if (live->newest < live->next)
        live->stalled_ms = live->base->now_ms;
    struct rec_stored_event event;
    struct span rest = tail->events;
    clues_begin(&live->idle_readers.clues);
    for (const uint8_t *at = rest.ptr; rec_next_stored_event(&rest, &event) == ERR_OK;
         at = rest.ptr) {
        if (event.position <= feed->reached)
            continue;
        buf_append(&feed->queue, at, (size_t)(rest.ptr - at));
        live->queued_bytes += (size_t)(rest.ptr - at);
        live->newest = max_u64(live->newest, event.position);
        if (span_equal(event.stream, span_str(DELETIONS_STREAM)))
            live->deleted = max_u64(live->deleted, event.position);
        clues_look(&live->idle_readers.clues, 0, (uint32_t)event.partition, FILTER_EVENT(&event));
    }
    idle_readers_wake_found(&live->idle_readers, live->next, min_u64(live->newest, tail->reached),
                            &live->waiters);
    feed->reached = tail->reached;
    live->has_news = true;
    if (live->queued_bytes > QUEUED_BYTES_MAX)
        skip_queued(live);
}

void live_on_bucket_lost(struct live *live, uint32_t bucket)
{
    if (live->feeds[bucket].state == FEED_LIVE)
        live->feeds[bucket].state = FEED_LOST;
}

void live_on_bucket_up(struct live *live, uint32_t bucket)
{
    if (live->feeds[bucket].state == FEED_LOST)
        follow(&live->feeds[bucket]);
}

void live_tick(struct live *live)
{
    const uint64_t now_ms = live->base->now_ms;
    if (live->is_following && live->readers == 0 && now_ms >= live->stop_at_ms)
        stop(live);
    if (!live->is_following || now_ms < live->retry_at_ms)
        return;
    live->retry_at_ms = now_ms + RETRY_MS;
    for (uint32_t bucket = 0; bucket < live->base->bucket_count; bucket++)
        live_on_bucket_up(live, bucket);
}

/* The request has no deadline: the bucket is subscribed to whenever it comes back. */
static void follow(struct feed *feed)
{
    feed->state = FEED_ASKED;
    feed->call =
        (struct call){.done = on_followed,
                      .msg = {.tag = TAG_follow_req, .u.follow_req = {.partition = FOLLOW_BUCKET}}};
    router_submit(feed->live->base->router, (uint32_t)(feed - feed->live->feeds), &feed->call);
}

static void on_followed(struct call *call, const struct msg *reply)
{
    struct feed *feed = (struct feed *)call;
    struct live *live = feed->live;
    feed->state = reply->tag == TAG_follow_reply ? FEED_LIVE : FEED_LOST;
    if (feed->state != FEED_LIVE || reply->u.follow_reply.watermark <= feed->reached)
        return;
    feed->reached = reply->u.follow_reply.watermark;
    promises_learn(live->promises, call->bucket, feed->reached);
    skip_to(live, feed->reached + 1);
}

/* Gives up the events before this position, because some may be missing. */
static void skip_to(struct live *live, uint64_t position)
{
    live->has_news = true;
    if (position <= live->next)
        return;
    idle_readers_wake_all(&live->idle_readers, live->next, &live->waiters);
    live->first = live->next = position;
    live->merged.len = live->index.len = 0;
    order_waiters_move(&live->waiters, &live->base->ready, NULL);
}

static void skip_queued(struct live *live)
{
    skip_to(live, live->newest + 1);
    drop_queues(live);
}

static void drop_queues(struct live *live)
{
    for (uint32_t bucket = 0; bucket < live->base->bucket_count; bucket++)
        buf_release(&live->feeds[bucket].queue);
    live->queued_bytes = live->newest = 0;
}

static void stop(struct live *live)
{
    for (uint32_t bucket = 0; bucket < live->base->bucket_count; bucket++) {
        struct feed *feed = &live->feeds[bucket];
        router_cancel(live->base->router, &feed->call);
        if (feed->state != FEED_IDLE)
            router_unfollow(live->base->router, bucket, FOLLOW_BUCKET);
        feed->state = FEED_IDLE;
        feed->reached = feed->covered = 0;
    }
    drop_queues(live);
    buf_release(&live->merged);
    buf_release(&live->index);
    merge_release(&live->merge);
    order_waiter_leave(&live->poll.waiter);
    live->poll.waiter.failure.err = ERR_OK;
    live->poll.target = 0;
    live->first = live->next;
    live->is_following = false;
}

/* --- merging --- */

void live_run(struct live *live)
{
    const uint64_t due_ms = live_due_ms(live);
    if (!live->has_news && (due_ms == 0 || live->base->now_ms < due_ms))
        return;
    live->has_news = false;
    const uint64_t covered = find_covered(live);
    if (covered >= live->next && live->deleted >= live->next &&
        live_lag_ms(live, live->base->now_ms) >= DELETED_STALL_MS)
        skip_queued(live);
    if (live->queued_bytes > 0)
        merge_up_to(live, max_u64(covered, live->next - 1));
    if (idle_readers_may_end(&live->idle_readers, max_u64(live->newest, live->next - 1)))
        idle_readers_wake_all(&live->idle_readers, live->next, &live->base->ready);
    run_poll(live);
}

/* Returns when the next poll is due: 0 means that none is needed, and 1 at once. */
uint64_t live_due_ms(const struct live *live)
{
    if (live->readers == 0 || live->poll.target != 0 || live->newest < live->next)
        return 0;
    if (LIST_EMPTY(&live->waiters) && live->queued_bytes < UNAWAITED_BYTES)
        return max_u64(live->poll.due_ms, live->stalled_ms + UNAWAITED_MS);
    const bool is_light = live->poll.events <= 1 &&
                          live->base->bucket_count <= UNSPACED_BUCKETS_MAX &&
                          live->poll.waiter.failure.err == ERR_OK;
    return is_light ? 1 : max_u64(live->poll.due_ms, 1);
}

static void on_promise(void *ctx)
{
    struct live *live = ctx;
    live->has_news = true;
}

/* Step 2. Returns the position up to which all buckets' events have arrived. */
static uint64_t find_covered(struct live *live)
{
    uint64_t covered = POSITION_MAX;
    for (uint32_t bucket = 0; bucket < live->base->bucket_count; bucket++) {
        struct feed *feed = &live->feeds[bucket];
        const struct promise promise = promises_get(live->promises, bucket);
        feed->covered = max_u64(feed->covered, feed->reached);
        if (feed->reached >= promise.last)
            feed->covered = max_u64(feed->covered, promise.closed);
        covered = min_u64(covered, feed->covered);
    }
    return covered;
}

static void forget_oldest(struct live *live)
{
    struct merged_event *index = BUF_ITEMS(struct merged_event, &live->index);
    const size_t count = BUF_COUNT(struct merged_event, &live->index);
    size_t gone = 0;
    while (gone < count && live->merged.len - index[gone].at > MERGED_BYTES)
        gone++;
    const size_t bytes = gone < count ? index[gone].at : live->merged.len;
    live->first = index[gone - 1].position + 1;
    for (size_t i = gone; i < count; i++)
        index[i].at -= bytes;
    buf_consume(&live->index, gone * sizeof *index);
    buf_consume(&live->merged, bytes);
}

/* Step 3. Old events are dropped before new ones are added, so that readers that keep up get
 * all. */
static void merge_up_to(struct live *live, uint64_t last)
{
    if (live->merged.len > 2 * (size_t)MERGED_BYTES)
        forget_oldest(live);
    for (uint32_t bucket = 0; bucket < live->base->bucket_count; bucket++)
        add_to_merge(live, bucket, last);
    for (const struct merge_entry *first; (first = merge_first(&live->merge)) != NULL;) {
        const struct merge_entry entry = *first;
        struct feed *feed = &live->feeds[entry.source];
        struct stored_event_head head;
        memcpy(&head, feed->queue.ptr + feed->taken, sizeof head);
        if (entry.key >= live->next) {
            const struct merged_event merged = {.position = entry.key, .at = live->merged.len};
            BUF_PUSH(struct merged_event, &live->index, merged);
            buf_append(&live->merged, feed->queue.ptr + feed->taken, stored_event_len(&head));
            live->poll.events++;
        }
        feed->taken += stored_event_len(&head);
        merge_remove_first(&live->merge);
        add_to_merge(live, entry.source, last);
    }
    if (last < live->next)
        return;
    live->next = last + 1;
    live->stalled_ms = live->base->now_ms;
    order_waiters_move(&live->waiters, &live->base->ready, NULL);
}

/* Adds the bucket's next event to the heap, if its position is at most `last`. Otherwise the
 * bucket's queue drops what was taken. */
static void add_to_merge(struct live *live, uint32_t bucket, uint64_t last)
{
    struct feed *feed = &live->feeds[bucket];
    struct rec_stored_event event;
    if (feed->queue.len == 0)
        return;
    struct span rest = span_of(feed->queue.ptr + feed->taken, feed->queue.len - feed->taken);
    if (rec_next_stored_event(&rest, &event) == ERR_OK && event.position <= last) {
        merge_add(&live->merge, bucket, event.position);
        return;
    }
    live->queued_bytes -= feed->taken;
    if (feed->taken == feed->queue.len)
        buf_clear(&feed->queue, QUEUE_KEEP_BYTES);
    else if (feed->taken > 0)
        buf_consume(&feed->queue, feed->taken);
    feed->taken = 0;
}

/* Step 4. One poll runs at a time. It lasts until its target is merged, because a promise may be
 * ahead of the replica that pushes the events. */
static void run_poll(struct live *live)
{
    const uint64_t now_ms = live->base->now_ms;
    struct order_waiter *waiter = &live->poll.waiter;
    if (live->poll.target < live->next)
        live->poll.target = 0;
    const uint64_t due_ms = live_due_ms(live);
    if (due_ms != 0 && now_ms >= due_ms) {
        live->poll.target = live->newest;
        live->poll.due_ms = now_ms + max_u64(live->base->bucket_count / CLOSES_PER_MS, 1);
        live->poll.events = 0;
        waiter->failure.err = ERR_OK;
    }
    if (live->poll.target != 0 &&
        promises_close_all(live->promises, live->poll.target, waiter) == ORDER_FAILED) {
        live->poll.target = 0;
        live->poll.due_ms = now_ms + RETRY_MS;
    }
}
