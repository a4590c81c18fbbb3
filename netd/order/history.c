/* Each bucket has a chunk that is being merged, and may have the next one at hand or on its way. A
 * bucket without an event stays in the merge with the position from which one may still come. */
#include "netd/order/history.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/merge.h"
#include "netd/routing/scan_cursor.h"

#define HISTORIES_BYTES   (32U << 20)
#define HISTORY_BYTES_MAX (4U << 20)
/* With many buckets it is more: a request for less costs more than its events. */
#define BUCKET_BYTES_MAX  (128U << 10)
#define HISTORY_BYTES_MIN (32U << 10)
/* Asked of each bucket beyond its share of the wanted events: they aren't spread evenly. */
#define SPARE_EVENTS 8U
/* A shorter read is rather a look-up than a page. */
#define PAGE_EVENTS_MIN 32U
/* Less than a replica may be behind, so what another node has erased is shown no longer. */
#define FRESH_MS 500U

enum source_state {
    SOURCE_MORE,   /* it can be asked for the next chunk */
    SOURCE_LATER,  /* the same, but it has promised to have nothing before scan.from */
    SOURCE_ASKED,  /* it was asked */
    SOURCE_OPEN,   /* its replica's log ends within the range: it needs a promise */
    SOURCE_FAILED, /* history->failure says why */
    SOURCE_DONE,
};

struct source {
    struct call call; /* first: its answer leads here */
    struct history *history;
    enum source_state state;
    struct scan_cursor scan; /* what is behind the chunks */
    uint64_t reached;        /* by its last answer */
    bool is_whole;           /* reverse: a replica at scan.need has all events of the range */
    struct buf chunk, ahead;
    struct chunk_events events; /* of `chunk` */
};

struct history {
    struct order_base *base;
    struct promises *promises;
    struct order_waiter *waiter; /* NULL: it is paused */
    struct buf filter;
    struct order_range range;      /* what is left */
    uint64_t wanted, held, coming; /* events */
    uint64_t taken, taken_before;  /* events: in all, and by earlier pages */
    uint64_t after;                /* no event is left between this and range.from */
    uint64_t begun_ms, erasures;   /* the router's count then */
    enum consistency consistency;
    bool has_begun;
    /* The newest event that was known when a log first ended; 0: none has. Beyond it the end of the
     * store is looked for, so that a read doesn't chase the writers. */
    uint64_t known_end;
    struct store_end end;
    struct order_failure failure;
    struct merge merge;
    struct source sources[];
};

static void begin(struct history *history);
static void take_ahead(struct source *source);
static uint64_t key_of(const struct source *source);
static enum order_step advance(struct source *source);
static void ask_later_ones(struct history *history);
static enum order_step find_end(struct history *history);
static bool use_promise(struct source *source);
static void ask(struct source *source);
static void on_chunk(struct call *call, const struct msg *reply);
static void take_chunk(struct source *source, const struct msg_events_reply *chunk);

struct history *history_new(struct order_base *base, struct promises *promises,
                            struct order_range range, struct span filter, uint64_t omit,
                            enum consistency consistency, struct order_waiter *waiter)
{
    struct history *history =
        calloc(1, sizeof *history + (base->bucket_count * sizeof history->sources[0]));
    ASSERT(history != NULL && range.from <= POSITION_MAX && range.to <= POSITION_MAX);
    history->base = base;
    history->promises = promises;
    history->waiter = waiter;
    history->range = range;
    history->begun_ms = base->now_ms;
    history->erasures = router_erasures(base->router);
    buf_append_span(&history->filter, filter);
    history->consistency = consistency;
    base->histories++;
    for (uint32_t bucket = 0; bucket < base->bucket_count; bucket++) {
        struct source *source = &history->sources[bucket];
        source->history = history;
        source->scan = (struct scan_cursor){.kind = SCAN_OF_BUCKET,
                                            .reverse = range.reverse,
                                            .from = range.from,
                                            .omit = omit,
                                            .filter = buf_span(&history->filter)};
        merge_add(&history->merge, bucket, 0);
    }
    return history;
}

void history_free(struct history *history)
{
    if (history == NULL)
        return;
    for (uint32_t bucket = 0; bucket < history->base->bucket_count; bucket++) {
        struct source *source = &history->sources[bucket];
        router_cancel(history->base->router, &source->call);
        buf_release(&source->chunk);
        buf_release(&source->ahead);
    }
    history->base->histories--;
    merge_release(&history->merge);
    buf_release(&history->filter);
    free(history);
}

/* One that has looked for the end of the store has cut its range there. */
bool history_pause(struct history *history)
{
    history->waiter = NULL;
    return !history->range.reverse && history->taken >= PAGE_EVENTS_MIN &&
           history->end.round == 0 && history->failure.err == ERR_OK &&
           history->consistency != CONSISTENCY_LINEARIZABLE &&
           merge_first(&history->merge) != NULL && history_is_fresh(history);
}

bool history_is_fresh(const struct history *history)
{
    return history->base->now_ms < history->begun_ms + FRESH_MS &&
           history->erasures == router_erasures(history->base->router) &&
           history->failure.err == ERR_OK;
}

bool history_resume(struct history *history, struct order_range range, struct span filter,
                    uint64_t omit, enum consistency consistency, struct order_waiter *waiter)
{
    if (range.reverse || range.from < history->after || range.from > history->range.from ||
        range.to != history->range.to || omit != history->sources[0].scan.omit ||
        consistency != history->consistency || !span_equal(filter, buf_span(&history->filter)) ||
        !history_is_fresh(history))
        return false;
    history->waiter = waiter;
    history->known_end = 0;
    history->taken_before = history->taken;
    return true;
}

static uint32_t source_bucket(const struct source *source)
{
    return (uint32_t)(source - source->history->sources);
}

static bool is_in_range(const struct order_range *range, uint64_t position)
{
    return range->reverse ? position >= range->to : position <= range->to;
}

/* Of its next event, or the first one that this may have. */
static uint64_t position_at(const struct source *source)
{
    return source->events.has_head ? stored_event_position(&source->events.head)
                                   : source->scan.from;
}

/* Keys in the heap only grow, so one that is out of date is corrected when it comes first. */
enum order_step history_peek(struct history *history, uint64_t wanted,
                             const struct rec_stored_event **ret_event)
{
    history->wanted = min_u64(wanted, UINT32_MAX) + history->taken_before;
    if (!history->has_begun)
        begin(history);
    for (const struct merge_entry *first; (first = merge_first(&history->merge)) != NULL;) {
        struct source *source = &history->sources[first->source];
        if (!source->events.has_head && source->ahead.len > 0)
            take_ahead(source);
        const uint64_t position = position_at(source);
        if (!is_in_range(&history->range, position) ||
            (!source->events.has_head && source->state == SOURCE_DONE)) {
            merge_remove_first(&history->merge);
            continue;
        }
        if (key_of(source) != first->key) {
            merge_move_first(&history->merge, key_of(source));
            if (merge_first(&history->merge)->source != source_bucket(source))
                continue;
        }
        /* A source without an event may still stand at the event that was just taken. */
        history->range.from = history->range.reverse ? min_u64(history->range.from, position)
                                                     : max_u64(history->range.from, position);
        if (source->events.has_head) {
            *ret_event = &source->events.head;
            return ORDER_READY;
        }
        const enum order_step step = advance(source);
        if (step != ORDER_READY)
            return step;
    }
    if (!history->range.reverse)
        history->range.from = max_u64(history->range.from, history->range.to + 1);
    return ORDER_END;
}

void history_pop(struct history *history)
{
    const struct merge_entry *first = merge_first(&history->merge);
    ASSERT(first != NULL);
    chunk_events_pop(&history->sources[first->source].events);
    history->held--;
    history->taken++;
    history->range.from += history->range.reverse ? UINT64_MAX : 1;
    history->after = history->range.from;
}

uint64_t history_next(const struct history *history)
{
    return history->range.from;
}

uint64_t history_share_bytes(const struct order_base *base)
{
    const uint64_t share = HISTORIES_BYTES / max_u64(base->histories, 1);
    const uint64_t most =
        max_u64(HISTORY_BYTES_MAX, (uint64_t)base->bucket_count * BUCKET_BYTES_MAX);
    return max_u64(min_u64(share, most), HISTORY_BYTES_MIN);
}

/* Backwards from the end, no scan is of use before that is known. */
static void begin(struct history *history)
{
    const struct order_range *range = &history->range;
    history->has_begun = true;
    for (uint32_t bucket = 0; bucket < history->base->bucket_count; bucket++) {
        struct source *source = &history->sources[bucket];
        const struct promise promise = promises_get(history->promises, bucket);
        if (range->reverse && range->from == POSITION_MAX) {
            source->state = SOURCE_OPEN;
        } else if (!range->reverse && promise.last < range->from &&
                   promise.closed >= max_u64(range->from, POSITION_OLD_END)) {
            source->state = SOURCE_LATER;
            source->scan.from = promise.closed + 1;
        } else if (is_in_range(range, range->from)) {
            ask(source);
        }
    }
}

/* The bucket reads the next chunk while this one is merged, unless enough events are at hand. */
static void take_ahead(struct source *source)
{
    const struct history *history = source->history;
    const struct buf used = source->chunk;
    source->chunk = source->ahead;
    source->ahead = used;
    buf_clear(&source->ahead, source->scan.bytes);
    chunk_events_begin(&source->events, buf_span(&source->chunk));
    if (source->state == SOURCE_MORE && history->held + history->coming < history->wanted &&
        is_in_range(&history->range, source->scan.from))
        ask(source);
}

/* An event comes before a source that may have one at the same position: no two events have. */
static uint64_t key_of(const struct source *source)
{
    const uint64_t position = position_at(source);
    return ((source->scan.reverse ? POSITION_MAX - position : position) << 1) |
           !source->events.has_head;
}

/* The merge waits for this source. ORDER_READY: something has changed, look again. */
static enum order_step advance(struct source *source)
{
    struct history *history = source->history;
    if (source->state == SOURCE_FAILED) {
        history->waiter->failure = history->failure;
        return ORDER_FAILED;
    }
    if (source->state == SOURCE_LATER)
        ask_later_ones(history);
    if (source->state == SOURCE_MORE)
        ask(source);
    if (source->state == SOURCE_ASKED || (history->known_end == 0 && history->coming > 0))
        return ORDER_PENDING;
    const uint64_t highest = promises_highest(history->promises);
    const uint64_t upper = history->range.reverse ? source->scan.from : history->range.to;
    if (history->known_end == 0)
        history->known_end = highest;
    if (source->scan.from > history->known_end && (upper > highest || history->end.round != 0))
        return find_end(history);
    /* The other buckets whose logs have ended will need the same. */
    bool has_moved = false;
    for (uint32_t bucket = 0; bucket < history->base->bucket_count; bucket++) {
        struct source *open = &history->sources[bucket];
        if (open->state != SOURCE_OPEN || open->scan.from > min_u64(upper, highest))
            continue;
        if (use_promise(open))
            has_moved |= open == source;
        else
            (void)promises_ask(history->promises, bucket, open->scan.from);
    }
    return has_moved ? ORDER_READY
                     : promises_close(history->promises, source_bucket(source), source->scan.from,
                                      history->waiter);
}

/* Their promises end at about the same position. */
static void ask_later_ones(struct history *history)
{
    for (uint32_t bucket = 0; bucket < history->base->bucket_count; bucket++) {
        struct source *source = &history->sources[bucket];
        if (source->state == SOURCE_LATER && is_in_range(&history->range, source->scan.from))
            ask(source);
    }
}

/* Cuts the range at the end of the store. */
static enum order_step find_end(struct history *history)
{
    const enum order_step step = promises_end(history->promises, &history->end, history->waiter);
    if (step != ORDER_READY)
        return step;
    const uint64_t end = history->end.position;
    history->known_end = end;
    if (!history->range.reverse) {
        history->range.to = min_u64(history->range.to, end);
        return ORDER_READY;
    }
    for (uint32_t bucket = 0; bucket < history->base->bucket_count; bucket++) {
        struct scan_cursor *scan = &history->sources[bucket].scan;
        scan->from = min_u64(scan->from, end);
    }
    return ORDER_READY;
}

/* False: the bucket hasn't closed the position at which the source stands. */
static bool use_promise(struct source *source)
{
    const struct promise promise = promises_get(source->history->promises, source_bucket(source));
    struct scan_cursor *scan = &source->scan;
    if (promise.closed < max_u64(scan->from, POSITION_OLD_END))
        return false;
    if (!scan->reverse && source->reached >= promise.last) {
        scan->from = promise.closed + 1;
        return true;
    }
    scan->need = promise.last;
    source->is_whole = true;
    source->state = SOURCE_MORE;
    if (source->ahead.len == 0)
        ask(source);
    return true;
}

/* A bucket that is asked again has more than its share of the events: it gets a larger one. */
static void ask(struct source *source)
{
    struct history *history = source->history;
    const uint32_t bucket_count = history->base->bucket_count;
    const uint64_t wanted = min_u64(max_u64(history->wanted, 1), UINT32_MAX);
    const uint64_t share = wanted / bucket_count;
    struct scan_cursor *scan = &source->scan;
    scan->to = history->range.to;
    scan->count = min_u64(max_u64(share + (share / 8) + SPARE_EVENTS, 2 * scan->count), wanted);
    scan->bytes = min_u64(history_share_bytes(history->base) / 2 / bucket_count, SCAN_CHUNK_BYTES);
    /* The first chunk comes from a replica that is fresh enough, and no later one from an older. */
    source->call.consistency = source->reached == 0 ? history->consistency : CONSISTENCY_ANY;
    if (history->consistency != CONSISTENCY_ANY)
        scan->need = max_u64(scan->need, source->reached);
    scan_cursor_request(scan, &source->call.msg);
    source->state = SOURCE_ASKED;
    history->coming += scan->count;
    order_submit(history->base, source_bucket(source), &source->call, on_chunk);
}

static void on_chunk(struct call *call, const struct msg *reply)
{
    struct source *source = (struct source *)call;
    struct history *history = source->history;
    history->coming -= source->scan.count;
    if (reply->tag == TAG_events_reply) {
        take_chunk(source, &reply->u.events_reply);
    } else {
        history->failure = order_failure_of(source_bucket(source), reply);
        source->state = SOURCE_FAILED;
    }
    if (history->waiter != NULL)
        order_waiter_join(history->waiter, &history->base->ready);
}

/* Backwards, a chunk counts only if nothing can come between its first event and the start. */
static void take_chunk(struct source *source, const struct msg_events_reply *chunk)
{
    struct history *history = source->history;
    struct scan_cursor *scan = &source->scan;
    source->reached = chunk->watermark;
    promises_learn(history->promises, source_bucket(source), chunk->watermark);
    if (scan->reverse && !source->is_whole && chunk->watermark < scan->from) {
        source->state = SOURCE_OPEN;
        return;
    }
    buf_append_span(&source->ahead, chunk->events);
    history->held += chunk->count;
    if (chunk->more) {
        scan->from = chunk->next;
        source->state = SOURCE_MORE;
    } else if (scan->reverse) {
        source->state = SOURCE_DONE;
    } else {
        scan->from = max_u64(scan->from, chunk->watermark + 1);
        source->state = SOURCE_OPEN;
    }
}
