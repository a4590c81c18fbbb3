/* The main thread takes a cut as a backup does (supervisor/backup/align.h):
 *
 * 1. It notes the commit index of each bucket that the node leads: the first points.
 * 2. It asks for the store's position. All events up to the first points are at or below it.
 * 3. It asks for the commit indexes again, until each leader is sure that it has all that was
 *    committed when the position was told: the second points.
 * 4. If something has been erased, it asks how far the other replicas have compacted.
 * 5. It tells the shippers. Each ends its cut between the two points, at the position.
 *
 * Cycles between the cuts skip steps 2 and 3. While a node stops (stop.c), they follow each other
 * closely, and take a cut whenever one is needed.
 *
 * Invariants:
 * 1. A cut has a position only if both of its points are of one term, and the second one was
 *    confirmed after the position was told. Other cuts ship the entries, but no restore ends there.
 * 2. A shipper is told of an erasure only when all replicas have compacted it, because any of them
 *    may lead next and would upload what it has.
 * 3. Staged buckets, which a split is still building, get neither a position nor an erasure: both
 *    are those of their parents, and a restore takes a position as the proof of the switch
 *    (succession.h).
 *
 * An empty node that waits for its data ships nothing. Its cycles only probe whether the archive's
 * prefix is in use.
 *
 * A point's idx is 0 if the leader can't give one yet, and its confirmed_ms is a time at which it
 * surely had all committed entries. A stop first *looks* at the cluster, then *cuts*, and then
 * waits until that cut is shipped. */
#include "archived/core/cycles.h"

#include <stdlib.h>

/* The longest pause between cycles, also between cuts, so that a change of leader is noticed. */
#define CYCLE_MS_MAX   5000
#define YOUNG_MS       10000
#define YOUNG_CYCLE_MS 200U /* the pause between cuts in the first YOUNG_MS, until one succeeds */
#define STOP_CYCLE_MS  50   /* the pause while this node or another one stops */
#define RECUT_MS       1000
#define POLL_MS        20
#define POLLS_MAX      10
#define STAGED_MS_MAX  1000U /* the longest pause between uploads that a split waits for */

static void take_first_points(struct cycles *cycles, struct span points, int64_t now_ms);
static bool takes_cut(const struct cycles *cycles);
static void take_second_points(struct cycles *cycles, struct span points, int64_t now_ms);
static int64_t take_second_point(struct cycles *cycles, const struct rec_archive_point *point);
static void end_cut(struct cycles *cycles, int64_t now_ms);
static void tell_shippers(struct cycles *cycles, int64_t now_ms);
static bool has_own_entries(const struct cycles *cycles);
static void end_cycle(struct cycles *cycles, bool is_complete, int64_t now_ms);

static void go_to(struct cycles *cycles, enum cycle_action action, int64_t due_ms)
{
    cycles->next = action;
    cycles->due_ms = due_ms;
}

static int64_t earlier(int64_t one_ms, int64_t other_ms)
{
    return one_ms < other_ms ? one_ms : other_ms;
}

static bool is_awaited(const struct cycles *cycles)
{
    return cycles->stop.phase != STOP_NOT_ASKED || cycles->wanted_position != 0;
}

void cycles_init(struct cycles *cycles, const struct cycles_config *config,
                 struct dispatch *dispatch, int64_t now_ms)
{
    *cycles = (struct cycles){.config = *config,
                              .dispatch = dispatch,
                              .young_until_ms = now_ms + YOUNG_MS,
                              .buckets = calloc(config->bucket_count, sizeof *cycles->buckets)};
    ASSERT(cycles->buckets != NULL);
    if (config->is_staged)
        cycles->config.interval_ms = min_u64(config->interval_ms, STAGED_MS_MAX);
}

void cycles_release(struct cycles *cycles)
{
    free(cycles->buckets);
    cycles->buckets = NULL;
}

enum cycle_action cycles_next(const struct cycles *cycles, int64_t now_ms)
{
    return now_ms < cycles->due_ms ? CYCLE_WAIT : cycles->next;
}

void cycles_on_wake(struct cycles *cycles, int64_t now_ms)
{
    cycles->is_woken = true;
    if (cycles->next == CYCLE_BEGIN)
        cycles->due_ms = now_ms;
}

void cycles_on_begun(struct cycles *cycles, bool can_ship, int64_t now_ms)
{
    ASSERT(cycles->next == CYCLE_BEGIN);
    for (uint32_t i = 0; i < cycles->config.bucket_count; i++)
        cycles->buckets[i].news = (struct bucket_news){0};
    cycles->is_woken = false;
    cycles->begun_ms = now_ms;
    cycles->can_ship = can_ship;
    cycles->takes_cut = now_ms >= cycles->cut_due_ms;
    cycles->polls = 0;
    cycles->position = 0;
    go_to(cycles, CYCLE_ASK_FIRST_POINTS, now_ms);
}

void cycles_on_points(struct cycles *cycles, const struct msg_archive_reply *reply, int64_t now_ms)
{
    struct rec_archive_point point;
    cycles->is_waiting = reply->is_waiting;
    cycles->generation = reply->generation;
    cycles->format = reply->format;
    cycles->wanted_position = reply->wanted_position;
    cycles->last_position = reply->last_position;
    for (uint32_t i = 0; i < cycles->config.bucket_count; i++)
        cycles->buckets[i].leads = false;
    for (struct span list = reply->points; rec_next_archive_point(&list, &point) == ERR_OK;) {
        ASSERT(point.bucket < cycles->config.bucket_count);
        struct cycle_bucket *bucket = &cycles->buckets[point.bucket];
        bucket->leads = true;
        bucket->has_had_cut &= point.term == bucket->term;
        bucket->term = point.term;
    }
    if (reply->is_stopping && cycles->stop.phase == STOP_NOT_ASKED)
        cycles->stop.phase = STOP_LOOKING;
    if (cycles->next == CYCLE_ASK_SECOND_POINTS)
        take_second_points(cycles, reply->points, now_ms);
    else if (cycles->can_ship && !cycles->is_waiting)
        take_first_points(cycles, reply->points, now_ms);
    else if (reply->is_stopping)
        go_to(cycles, CYCLE_EXIT, now_ms);
    else if (cycles->can_ship && cycles->prefix != ARCHIVE_PREFIX_EMPTY)
        go_to(cycles, CYCLE_PROBE_PREFIX, now_ms);
    else
        end_cycle(cycles, false, now_ms);
}

void cycles_on_prefix(struct cycles *cycles, enum archive_prefix prefix, int64_t now_ms)
{
    ASSERT(cycles->next == CYCLE_PROBE_PREFIX);
    cycles->prefix = prefix;
    end_cycle(cycles, prefix == ARCHIVE_PREFIX_USED, now_ms);
}

/* A busy leader has no point while its own disk is behind those of its followers. */
static void take_first_points(struct cycles *cycles, struct span points, int64_t now_ms)
{
    struct rec_archive_point point;
    bool has_one = false;
    bool lacks_one = false;
    ASSERT(cycles->next == CYCLE_ASK_FIRST_POINTS);
    if (cycles->polls == 0)
        cycles->takes_cut = takes_cut(cycles);
    while (rec_next_archive_point(&points, &point) == ERR_OK) {
        struct bucket_news *news = &cycles->buckets[point.bucket].news;
        if (point.idx != 0)
            *news = (struct bucket_news){.point = point,
                                         .cut = {.first_idx = cycles->takes_cut ? point.idx : 0,
                                                 .second_idx = point.idx,
                                                 .taken_ms = cycles->begun_ms}};
        if (cycles->stop.phase == STOP_CUTTING)
            cycles->buckets[point.bucket].stop_idx = news->point.idx;
        has_one |= news->point.idx != 0;
        lacks_one |= news->point.idx == 0;
    }
    if (lacks_one && cycles->stop.status.obstacle != STOP_OBSTACLE_QUORUM &&
        ++cycles->polls < POLLS_MAX) {
        go_to(cycles, CYCLE_ASK_FIRST_POINTS, now_ms + POLL_MS);
        return;
    }
    const bool is_for_stop = cycles->stop.phase == STOP_CUTTING;
    if (is_for_stop) /* The position may take longer than the node waits. */
        tell_shippers(cycles, now_ms);
    if (cycles->takes_cut && (has_one || is_for_stop) && !cycles->config.is_staged &&
        cycles->stop.status.obstacle != STOP_OBSTACLE_QUORUM)
        go_to(cycles, CYCLE_ASK_POSITION, now_ms);
    else
        end_cut(cycles, now_ms);
}

/* A new leader doesn't wait for the end of a long interval. A cut that a stop waits for is
 * repeated, because a shipper may have to drop one. */
static bool takes_cut(const struct cycles *cycles)
{
    const uint64_t wanted = max_u64(cycles->wanted_position, cycles->stop.status.position);
    bool lacks_it = false;
    if (cycles->stop.phase == STOP_LOOKING || cycles->stop.phase == STOP_CUTTING)
        return cycles->stop.phase == STOP_CUTTING;
    for (uint32_t i = 0; i < cycles->config.bucket_count; i++) {
        const struct cycle_bucket *bucket = &cycles->buckets[i];
        if (bucket->leads && !bucket->has_had_cut && cycles->begun_ms >= cycles->recut_ms)
            return true;
        lacks_it |= bucket->leads && !dispatch_has_cut(cycles->dispatch, i, 0, wanted);
    }
    if (lacks_it && (wanted > cycles->highest_position || cycles->begun_ms >= cycles->recut_ms))
        return true;
    return cycles->stop.phase == STOP_NOT_ASKED && cycles->begun_ms >= cycles->cut_due_ms;
}

static bool wants_second_point(const struct cycles *cycles, uint32_t bucket)
{
    const struct bucket_news *news = &cycles->buckets[bucket].news;
    return cycles->buckets[bucket].leads && news->point.idx != 0 && news->cut.position == 0 &&
           !dispatch_has_cut(cycles->dispatch, bucket, news->cut.first_idx, cycles->position);
}

void cycles_on_position(struct cycles *cycles, const struct msg_position_reply *reply,
                        int64_t now_ms)
{
    ASSERT(cycles->next == CYCLE_ASK_POSITION);
    if (reply != NULL)
        cycles->position = reply->position;
    cycles->position_ms = now_ms;
    cycles->highest_position = max_u64(cycles->highest_position, cycles->position);
    if (cycles->stop.phase == STOP_CUTTING)
        stop_on_position(&cycles->stop, cycles->position);
    for (uint32_t i = 0; i < cycles->config.bucket_count && cycles->position != 0; i++) {
        if (wants_second_point(cycles, i)) {
            go_to(cycles, CYCLE_ASK_SECOND_POINTS, now_ms + 1);
            return;
        }
    }
    end_cut(cycles, now_ms);
}

/* A leader of several replicas is sure of its commit index an election timeout later. */
static void take_second_points(struct cycles *cycles, struct span points, int64_t now_ms)
{
    const int64_t until_ms = cycles->position_ms +
                             (2 * (int64_t)cycles->config.election_timeout_ms) +
                             ((int64_t)POLLS_MAX * POLL_MS);
    struct rec_archive_point point;
    int64_t wait_ms = 0;
    while (rec_next_archive_point(&points, &point) == ERR_OK) {
        const int64_t lacks_ms = take_second_point(cycles, &point);
        wait_ms = lacks_ms > wait_ms ? lacks_ms : wait_ms;
    }
    if (wait_ms > 0 && now_ms < until_ms)
        go_to(cycles, CYCLE_ASK_SECOND_POINTS, now_ms + earlier(wait_ms, CYCLE_MS_MAX));
    else
        end_cut(cycles, now_ms);
}

/* Returns how long it will probably take until the bucket has a second point, or 0 if it needs no
 * further try. */
static int64_t take_second_point(struct cycles *cycles, const struct rec_archive_point *point)
{
    struct bucket_news *news = &cycles->buckets[point->bucket].news;
    if (!wants_second_point(cycles, (uint32_t)point->bucket) || point->term != news->point.term)
        return 0;
    if (point->idx == 0)
        return POLL_MS;
    if ((int64_t)point->confirmed_ms <= cycles->position_ms)
        return cycles->position_ms - (int64_t)point->confirmed_ms + 1;
    news->point = *point;
    news->cut.second_idx = point->idx;
    news->cut.position = cycles->position;
    return 0;
}

/* The cluster is asked only once something has been erased, or for a stop. */
static void end_cut(struct cycles *cycles, int64_t now_ms)
{
    go_to(cycles, CYCLE_ASK_CLUSTER, now_ms);
    for (uint32_t i = 0; i < cycles->config.bucket_count && !cycles->config.is_staged; i++) {
        if (cycles->buckets[i].news.point.erased_idx > 0 || cycles->stop.phase != STOP_NOT_ASKED)
            return;
    }
    cycles_on_cluster(cycles, NULL, now_ms);
}

void cycles_on_cluster(struct cycles *cycles, const struct msg_cluster_reply *reply, int64_t now_ms)
{
    ASSERT(cycles->next == CYCLE_ASK_CLUSTER);
    for (uint32_t i = 0; i < cycles->config.bucket_count && reply != NULL; i++) {
        struct bucket_news *news = &cycles->buckets[i].news;
        news->erased_idx = min_u64(news->point.erased_idx, erased_idx_everywhere(reply, i));
    }
    tell_shippers(cycles, now_ms);
    if (cycles->stop.phase != STOP_NOT_ASKED)
        stop_on_cycle(&cycles->stop,
                      &(struct stop_facts){.cluster = reply,
                                           .bucket_count = cycles->config.bucket_count,
                                           .last_position = cycles->last_position,
                                           .has_own_entries = has_own_entries(cycles)});
    end_cycle(cycles, cycles->position != 0, now_ms);
}

/* The shipper of a leader that has had no point goes on with its earlier news. */
static void tell_shippers(struct cycles *cycles, int64_t now_ms)
{
    for (uint32_t i = 0; i < cycles->config.bucket_count; i++) {
        struct cycle_bucket *bucket = &cycles->buckets[i];
        bucket->news.generation = cycles->generation;
        bucket->news.format = cycles->format;
        bucket->news.is_awaited = is_awaited(cycles);
        bucket->has_had_cut |=
            bucket->news.cut.first_idx != 0 && bucket->news.point.term == bucket->term;
        if (!bucket->leads || bucket->news.point.idx != 0)
            dispatch_tell(cycles->dispatch, i, bucket->leads ? &bucket->news : NULL, now_ms);
    }
}

/* A shipper whose archive has diverged uploads nothing, so it isn't waited for. */
static bool has_own_entries(const struct cycles *cycles)
{
    for (uint32_t i = 0; i < cycles->config.bucket_count; i++) {
        const struct rec_shipped_bucket *shipped = &cycles->dispatch->buckets[i].report.bucket;
        if (cycles->buckets[i].leads && shipped->idx < cycles->buckets[i].stop_idx &&
            shipped->state < ARCHIVE_BLOCKED)
            return false;
    }
    return true;
}

static void end_cycle(struct cycles *cycles, bool is_complete, int64_t now_ms)
{
    if (cycles->takes_cut && is_complete)
        cycles->young_until_ms = 0;
    const bool is_young = cycles->begun_ms < cycles->young_until_ms;
    if (cycles->takes_cut)
        cycles->cut_due_ms =
            cycles->begun_ms +
            (int64_t)min_u64(cycles->config.interval_ms, is_young ? YOUNG_CYCLE_MS : UINT64_MAX);
    if (cycles->takes_cut)
        cycles->recut_ms = now_ms + RECUT_MS;
    if (cycles->stop.phase == STOP_OVER)
        go_to(cycles, CYCLE_EXIT, now_ms);
    else if (cycles->is_woken || is_awaited(cycles))
        go_to(cycles, CYCLE_BEGIN, now_ms + STOP_CYCLE_MS);
    else
        go_to(cycles, CYCLE_BEGIN, earlier(cycles->cut_due_ms, cycles->begun_ms + CYCLE_MS_MAX));
}

void cycles_check_invariants(const struct cycles *cycles)
{
    for (uint32_t i = 0; i < cycles->config.bucket_count; i++) {
        const struct bucket_news *news = &cycles->buckets[i].news;
        ASSERT(news->cut.second_idx == news->point.idx && news->cut.first_idx <= news->point.idx);
        ASSERT(news->cut.position == 0 ||
               (news->cut.position == cycles->position && news->cut.first_idx != 0 &&
                (int64_t)news->point.confirmed_ms > cycles->position_ms));
        ASSERT(news->erased_idx <= news->point.erased_idx);
        ASSERT(!cycles->config.is_staged || (news->cut.position == 0 && news->erased_idx == 0));
    }
    dispatch_check_invariants(cycles->dispatch);
}
