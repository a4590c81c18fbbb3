/* A k-way merge of all buckets' logs by position. Each bucket is a *source*, with a chunk that is
 * being merged, and perhaps the next one at hand or requested.
 *
 * A heap orders the sources by their next event. A source without an event stays in the heap, under
 * the lowest position at which it may still have one. When such a source is on top, the merge
 * waits:
 * 1. If its replica has more events, the next chunk is requested.
 * 2. If its replica's log has ended, its leader is asked for a promise to store nothing up to the
 *    highest known position (promises.h). The source then skips to that position, or first reads
 *    the events before the promise that its replica lacked.
 * 3. If the range reaches beyond all that is known, it is cut at the end of the store.
 *
 * The invariant is that an event is returned only from the top of the heap, so no bucket has an
 * earlier one, or can ever store one. A reverse scan mirrors this, and also needs a promise for its
 * starting position.
 *
 * A chunk's `watermark` is its replica's last position, and a replica answers a request only once
 * it has reached the cursor's `need`. */
#include "netd/order/merged_scan.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/merge.h"
#include "netd/routing/scan_cursor.h"

/* All scans of a netd share this much memory. One gets between the minimum and the maximum
 * below. */
#define MERGED_SCANS_BYTES    (32U << 20)
#define MERGED_SCAN_BYTES_MAX (4U << 20)
/* The maximum is at least this for each bucket, because a smaller request costs more than its
 * events. */
#define BUCKET_BYTES_MAX      (128U << 10)
#define MERGED_SCAN_BYTES_MIN (32U << 10)
/* Each bucket is asked for this many events beyond its share, because they aren't spread evenly. */
#define SPARE_EVENTS 8U
/* A scan that has returned fewer events is a lookup rather than a page, and isn't paused. */
#define PAGE_EVENTS_MIN 32U
/* A paused scan is used for at most this long. That is less than a replica may lag, so it shows
 * what another node has erased no longer than a new scan could. */
#define FRESH_MS 500U

enum source_state {
    SOURCE_MORE,   /* The bucket can be asked for the next chunk. */
    SOURCE_LATER,  /* The same, but a promise rules out events before cursor.from. */
    SOURCE_ASKED,  /* A chunk is requested. */
    SOURCE_OPEN,   /* The replica's log ends within the range, so it needs a promise. */
    SOURCE_FAILED, /* scan->failure says why. */
    SOURCE_DONE,
};

struct source {
    struct call call; /* on_chunk casts this first member to the struct. */
    struct merged_scan *scan;
    enum source_state state;
    struct scan_cursor cursor; /* the range after the chunks at hand */
    uint64_t reached;          /* the replica's last position, by the last reply */
    bool is_whole;             /* A replica at cursor.need has all events of a reverse range. */
    struct buf chunk, ahead;
    struct chunk_events events; /* the rest of `chunk` */
};

struct merged_scan {
    struct order_base *base;
    struct promises *promises;
    struct order_waiter *waiter; /* NULL: the scan is paused */
    struct buf filter;
    struct order_range range;      /* the rest of the range */
    uint64_t wanted, held, coming; /* numbers of events: wanted, in chunks, and requested */
    uint64_t taken, taken_before;  /* events returned in all, and by earlier pages */
    uint64_t after;                /* No event lies between this position and range.from. */
    uint64_t begun_ms, erasures;   /* the time and router_erasures at the start */
    enum consistency consistency;
    bool has_begun;
    /* The newest position that was known when a log first ended, or 0. Beyond it the scan looks for
     * the end of the store, so that it doesn't chase the writers. */
    uint64_t known_end;
    struct store_end end;
    struct order_failure failure;
    struct merge merge;
    struct source sources[];
};

static void begin(struct merged_scan *scan);
static void take_ahead(struct source *source);
static uint64_t key_of(const struct source *source);
static enum order_step advance(struct source *source);
static void ask_later_ones(struct merged_scan *scan);
static enum order_step find_end(struct merged_scan *scan);
static bool use_promise(struct source *source);
static void ask(struct source *source);
static void on_chunk(struct call *call, const struct msg *reply);
static void take_chunk(struct source *source, const struct msg_events_reply *chunk);

struct merged_scan *merged_scan_new(struct order_base *base, struct promises *promises,
                                    struct order_range range, struct span filter, uint64_t omit,
                                    enum consistency consistency, struct order_waiter *waiter)
{
    struct merged_scan *scan =
        calloc(1, sizeof *scan + (base->bucket_count * sizeof scan->sources[0]));
    ASSERT(scan != NULL && range.from <= POSITION_MAX && range.to <= POSITION_MAX);
    scan->base = base;
    scan->promises = promises;
    scan->waiter = waiter;
    scan->range = range;
    scan->begun_ms = base->now_ms;
    scan->erasures = router_erasures(base->router);
    buf_append_span(&scan->filter, filter);
    scan->consistency = consistency;
    base->merged_scans++;
    for (uint32_t bucket = 0; bucket < base->bucket_count; bucket++) {
        struct source *source = &scan->sources[bucket];
        source->scan = scan;
        source->cursor = (struct scan_cursor){.kind = SCAN_OF_BUCKET,
                                              .reverse = range.reverse,
                                              .from = range.from,
                                              .omit = omit,
                                              .filter = buf_span(&scan->filter)};
        merge_add(&scan->merge, bucket, 0);
    }
    return scan;
}

void merged_scan_free(struct merged_scan *scan)
{
    if (scan == NULL)
        return;
    for (uint32_t bucket = 0; bucket < scan->base->bucket_count; bucket++) {
        struct source *source = &scan->sources[bucket];
        router_cancel(scan->base->router, &source->call);
        buf_release(&source->chunk);
        buf_release(&source->ahead);
    }
    scan->base->merged_scans--;
    merge_release(&scan->merge);
    buf_release(&scan->filter);
    free(scan);
}

/* A scan that has looked for the end of the store has cut its range there, and can't be reused. */
bool merged_scan_pause(struct merged_scan *scan)
{
    scan->waiter = NULL;
    return !scan->range.reverse && scan->taken >= PAGE_EVENTS_MIN && scan->end.poll == 0 &&
           scan->failure.err == ERR_OK && scan->consistency != CONSISTENCY_LINEARIZABLE &&
           merge_first(&scan->merge) != NULL && merged_scan_is_fresh(scan);
}

bool merged_scan_is_fresh(const struct merged_scan *scan)
{
    return scan->base->now_ms < scan->begun_ms + FRESH_MS &&
           scan->erasures == router_erasures(scan->base->router) && scan->failure.err == ERR_OK;
}

bool merged_scan_resume(struct merged_scan *scan, struct order_range range, struct span filter,
                        uint64_t omit, enum consistency consistency, struct order_waiter *waiter)
{
    if (range.reverse || range.from < scan->after || range.from > scan->range.from ||
        range.to != scan->range.to || omit != scan->sources[0].cursor.omit ||
        consistency != scan->consistency || !span_equal(filter, buf_span(&scan->filter)) ||
        !merged_scan_is_fresh(scan))
        return false;
    scan->waiter = waiter;
    scan->known_end = 0;
    scan->taken_before = scan->taken;
    return true;
}

static uint32_t source_bucket(const struct source *source)
{
    return (uint32_t)(source - source->scan->sources);
}

static bool is_in_range(const struct order_range *range, uint64_t position)
{
    return range->reverse ? position >= range->to : position <= range->to;
}

/* Returns the position of the source's next event, or the first one at which it may have one. */
static uint64_t position_at(const struct source *source)
{
    return source->events.has_head ? stored_event_position(&source->events.head)
                                   : source->cursor.from;
}

/* Keys in the heap only grow, so one that is out of date is corrected when it comes first. */
enum order_step merged_scan_peek(struct merged_scan *scan, uint64_t wanted,
                                 const struct rec_stored_event **ret_event)
{
    scan->wanted = min_u64(wanted, UINT32_MAX) + scan->taken_before;
    if (!scan->has_begun)
        begin(scan);
    for (const struct merge_entry *first; (first = merge_first(&scan->merge)) != NULL;) {
        struct source *source = &scan->sources[first->source];
        if (!source->events.has_head && source->ahead.len > 0)
            take_ahead(source);
        const uint64_t position = position_at(source);
        if (!is_in_range(&scan->range, position) ||
            (!source->events.has_head && source->state == SOURCE_DONE)) {
            merge_remove_first(&scan->merge);
            continue;
        }
        if (key_of(source) != first->key) {
            merge_move_first(&scan->merge, key_of(source));
            if (merge_first(&scan->merge)->source != source_bucket(source))
                continue;
        }
        /* A source without an event may still stand at the event that was just taken. */
        scan->range.from = scan->range.reverse ? min_u64(scan->range.from, position)
                                               : max_u64(scan->range.from, position);
        if (source->events.has_head) {
            *ret_event = &source->events.head;
            return ORDER_READY;
        }
        const enum order_step step = advance(source);
        if (step != ORDER_READY)
            return step;
    }
    if (!scan->range.reverse)
        scan->range.from = max_u64(scan->range.from, scan->range.to + 1);
    return ORDER_END;
}

void merged_scan_pop(struct merged_scan *scan)
{
    const struct merge_entry *first = merge_first(&scan->merge);
    ASSERT(first != NULL);
    chunk_events_pop(&scan->sources[first->source].events);
    scan->held--;
    scan->taken++;
    scan->range.from += scan->range.reverse ? UINT64_MAX : 1;
    scan->after = scan->range.from;
}

uint64_t merged_scan_next(const struct merged_scan *scan)
{
    return scan->range.from;
}

uint64_t merged_scan_share_bytes(const struct order_base *base)
{
    const uint64_t share = MERGED_SCANS_BYTES / max_u64(base->merged_scans, 1);
    const uint64_t most =
        max_u64(MERGED_SCAN_BYTES_MAX, (uint64_t)base->bucket_count * BUCKET_BYTES_MAX);
    return max_u64(min_u64(share, most), MERGED_SCAN_BYTES_MIN);
}

/* Requests the first chunks. Backwards from the end of the store, that end must be found first. */
static void begin(struct merged_scan *scan)
{
    const struct order_range *range = &scan->range;
    scan->has_begun = true;
    for (uint32_t bucket = 0; bucket < scan->base->bucket_count; bucket++) {
        struct source *source = &scan->sources[bucket];
        const struct promise promise = promises_get(scan->promises, bucket);
        if (range->reverse && range->from == POSITION_MAX) {
            source->state = SOURCE_OPEN;
        } else if (!range->reverse && promise.last < range->from &&
                   promise.closed >= max_u64(range->from, POSITION_OLD_END)) {
            source->state = SOURCE_LATER;
            source->cursor.from = promise.closed + 1;
        } else if (is_in_range(range, range->from)) {
            ask(source);
        }
    }
}

/* Moves on to the source's next chunk. The one after it is requested now, unless enough events are
 * at hand. */
static void take_ahead(struct source *source)
{
    const struct merged_scan *scan = source->scan;
    const struct buf used = source->chunk;
    source->chunk = source->ahead;
    source->ahead = used;
    buf_clear(&source->ahead, source->cursor.bytes);
    chunk_events_begin(&source->events, buf_span(&source->chunk));
    if (source->state == SOURCE_MORE && scan->held + scan->coming < scan->wanted &&
        is_in_range(&scan->range, source->cursor.from))
        ask(source);
}

/* Returns the source's key in the heap. An event comes before a source that may have one at the
 * same position, because no two events share a position. */
static uint64_t key_of(const struct source *source)
{
    const uint64_t position = position_at(source);
    return ((source->cursor.reverse ? POSITION_MAX - position : position) << 1) |
           !source->events.has_head;
}

/* Makes progress on the source that the merge waits for (steps 1 to 3). ORDER_READY: something has
 * changed, and the caller must look again. */
static enum order_step advance(struct source *source)
{
    struct merged_scan *scan = source->scan;
    if (source->state == SOURCE_FAILED) {
        scan->waiter->failure = scan->failure;
        return ORDER_FAILED;
    }
    if (source->state == SOURCE_LATER)
        ask_later_ones(scan);
    if (source->state == SOURCE_MORE)
        ask(source);
    if (source->state == SOURCE_ASKED || (scan->known_end == 0 && scan->coming > 0))
        return ORDER_PENDING;
    const uint64_t highest = promises_highest(scan->promises);
    const uint64_t upper = scan->range.reverse ? source->cursor.from : scan->range.to;
    if (scan->known_end == 0)
        scan->known_end = highest;
    if (source->cursor.from > scan->known_end && (upper > highest || scan->end.poll != 0))
        return find_end(scan);
    /* The other buckets whose logs have ended will need a promise too, so all are asked at once. */
    bool has_moved = false;
    for (uint32_t bucket = 0; bucket < scan->base->bucket_count; bucket++) {
        struct source *open = &scan->sources[bucket];
        if (open->state != SOURCE_OPEN || open->cursor.from > min_u64(upper, highest))
            continue;
        if (use_promise(open))
            has_moved |= open == source;
        else
            (void)promises_ask(scan->promises, bucket, open->cursor.from);
    }
    return has_moved ? ORDER_READY
                     : promises_close(scan->promises, source_bucket(source), source->cursor.from,
                                      scan->waiter);
}

/* Asks all sources that were postponed, because their promises end at about the same position. */
static void ask_later_ones(struct merged_scan *scan)
{
    for (uint32_t bucket = 0; bucket < scan->base->bucket_count; bucket++) {
        struct source *source = &scan->sources[bucket];
        if (source->state == SOURCE_LATER && is_in_range(&scan->range, source->cursor.from))
            ask(source);
    }
}

/* Step 3. */
static enum order_step find_end(struct merged_scan *scan)
{
    const enum order_step step = promises_end(scan->promises, &scan->end, scan->waiter);
    if (step != ORDER_READY)
        return step;
    const uint64_t end = scan->end.position;
    scan->known_end = end;
    if (!scan->range.reverse) {
        scan->range.to = min_u64(scan->range.to, end);
        return ORDER_READY;
    }
    for (uint32_t bucket = 0; bucket < scan->base->bucket_count; bucket++) {
        struct scan_cursor *cursor = &scan->sources[bucket].cursor;
        cursor->from = min_u64(cursor->from, end);
    }
    return ORDER_READY;
}

/* Step 2. Returns false if the bucket hasn't promised the position at which the source stands. */
static bool use_promise(struct source *source)
{
    const struct promise promise = promises_get(source->scan->promises, source_bucket(source));
    struct scan_cursor *cursor = &source->cursor;
    if (promise.closed < max_u64(cursor->from, POSITION_OLD_END))
        return false;
    if (!cursor->reverse && source->reached >= promise.last) {
        cursor->from = promise.closed + 1;
        return true;
    }
    cursor->need = promise.last;
    source->is_whole = true;
    source->state = SOURCE_MORE;
    if (source->ahead.len == 0)
        ask(source);
    return true;
}

/* Requests a chunk. A bucket that is asked again has more than its share of the events, so it is
 * asked for twice as many. */
static void ask(struct source *source)
{
    struct merged_scan *scan = source->scan;
    const uint32_t bucket_count = scan->base->bucket_count;
    const uint64_t wanted = min_u64(max_u64(scan->wanted, 1), UINT32_MAX);
    const uint64_t share = wanted / bucket_count;
    struct scan_cursor *cursor = &source->cursor;
    cursor->to = scan->range.to;
    cursor->count = min_u64(max_u64(share + (share / 8) + SPARE_EVENTS, 2 * cursor->count), wanted);
    cursor->bytes =
        min_u64(merged_scan_share_bytes(scan->base) / 2 / bucket_count, SCAN_CHUNK_BYTES);
    /* The first chunk comes from a replica that is fresh enough, and no later one from a staler
     * one. */
    source->call.consistency = source->reached == 0 ? scan->consistency : CONSISTENCY_ANY;
    if (scan->consistency != CONSISTENCY_ANY)
        cursor->need = max_u64(cursor->need, source->reached);
    scan_cursor_request(cursor, &source->call.msg);
    source->state = SOURCE_ASKED;
    scan->coming += cursor->count;
    order_submit(scan->base, source_bucket(source), &source->call, on_chunk);
}

static void on_chunk(struct call *call, const struct msg *reply)
{
    struct source *source = (struct source *)call;
    struct merged_scan *scan = source->scan;
    scan->coming -= source->cursor.count;
    if (reply->tag == TAG_events_reply) {
        take_chunk(source, &reply->u.events_reply);
    } else {
        scan->failure = order_failure_of(source_bucket(source), reply);
        source->state = SOURCE_FAILED;
    }
    if (scan->waiter != NULL)
        order_waiter_join(scan->waiter, &scan->base->ready);
}

/* A reverse chunk counts only if no event can still come between its first one and the start. */
static void take_chunk(struct source *source, const struct msg_events_reply *chunk)
{
    struct merged_scan *scan = source->scan;
    struct scan_cursor *cursor = &source->cursor;
    source->reached = chunk->watermark;
    promises_learn(scan->promises, source_bucket(source), chunk->watermark);
    if (cursor->reverse && !source->is_whole && chunk->watermark < cursor->from) {
        source->state = SOURCE_OPEN;
        return;
    }
    buf_append_span(&source->ahead, chunk->events);
    scan->held += chunk->count;
    if (chunk->more) {
        cursor->from = chunk->next;
        source->state = SOURCE_MORE;
    } else if (cursor->reverse) {
        source->state = SOURCE_DONE;
    } else {
        cursor->from = max_u64(cursor->from, chunk->watermark + 1);
        source->state = SOURCE_OPEN;
    }
}
