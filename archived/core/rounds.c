/* The main thread takes a cut as a backup does (supervisor/backup/align.h):
 *
 * 1. It notes the commit index of each bucket that the node leads: the first points.
 * 2. It asks for the store's position. All events up to the first points are at or below it.
 * 3. It asks for the commit indexes again, until each leader is sure that it has all that was
 *    committed when the position was told: the second points.
 * 4. If something has been erased, it asks how far the other replicas have compacted.
 * 5. It tells the shippers. Each ends its cut between the two points, at the position.
 *
 * Rounds between the cuts skip steps 2 and 3. While a node stops (stop.c), they follow each other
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
 * An empty node that waits for its data ships nothing. Its rounds only probe whether the archive's
 * prefix is in use.
 *
 * A point's idx is 0 if the leader can't give one yet, and its confirmed_ms is a time at which it
 * surely had all committed entries. A stop first *looks* at the cluster, then *cuts*, and then
 * waits until that cut is shipped. wanted_position is a cut that another node's stop waits for. */
#include "archived/core/rounds.h"

#include <stdlib.h>

/* The longest pause between rounds, also between cuts, so that a change of leader is noticed. */
#define ROUND_MS_MAX   5000
#define YOUNG_MS       10000
#define YOUNG_ROUND_MS 200U /* the pause between cuts in the first YOUNG_MS, until one succeeds */
#define STOP_ROUND_MS  50   /* the pause while this node or another one stops */
#define RECUT_MS       1000
#define POLL_MS        20
#define POLLS_MAX      10
#define STAGED_MS_MAX  1000U /* the longest pause between uploads that a split waits for */

static void take_first_points(struct rounds *rounds, struct span points, int64_t now_ms);
static bool takes_cut(const struct rounds *rounds);
static void take_second_points(struct rounds *rounds, struct span points, int64_t now_ms);
static int64_t take_second_point(struct rounds *rounds, const struct rec_archive_point *point);
static void end_cut(struct rounds *rounds, int64_t now_ms);
static void tell_shippers(struct rounds *rounds, int64_t now_ms);
static bool has_own_entries(const struct rounds *rounds);
static void end_round(struct rounds *rounds, bool is_complete, int64_t now_ms);

static void go_to(struct rounds *rounds, enum round_action action, int64_t due_ms)
{
    rounds->next = action;
    rounds->due_ms = due_ms;
}

static int64_t earlier(int64_t one_ms, int64_t other_ms)
{
    return one_ms < other_ms ? one_ms : other_ms;
}

static bool is_awaited(const struct rounds *rounds)
{
    return rounds->stop.phase != STOP_NOT_ASKED || rounds->wanted_position != 0;
}

void rounds_init(struct rounds *rounds, const struct rounds_config *config,
                 struct dispatch *dispatch, int64_t now_ms)
{
    *rounds = (struct rounds){.config = *config,
                              .dispatch = dispatch,
                              .young_until_ms = now_ms + YOUNG_MS,
                              .buckets = calloc(config->bucket_count, sizeof *rounds->buckets)};
    ASSERT(rounds->buckets != NULL);
    if (config->is_staged)
        rounds->config.interval_ms = min_u64(config->interval_ms, STAGED_MS_MAX);
}

void rounds_release(struct rounds *rounds)
{
    free(rounds->buckets);
    rounds->buckets = NULL;
}

enum round_action rounds_next(const struct rounds *rounds, int64_t now_ms)
{
    return now_ms < rounds->due_ms ? ROUND_WAIT : rounds->next;
}

void rounds_on_wake(struct rounds *rounds, int64_t now_ms)
{
    rounds->is_woken = true;
    if (rounds->next == ROUND_BEGIN)
        rounds->due_ms = now_ms;
}

void rounds_on_begun(struct rounds *rounds, bool can_ship, int64_t now_ms)
{
    ASSERT(rounds->next == ROUND_BEGIN);
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++)
        rounds->buckets[i].news = (struct bucket_news){0};
    rounds->is_woken = false;
    rounds->begun_ms = now_ms;
    rounds->can_ship = can_ship;
    rounds->takes_cut = now_ms >= rounds->cut_due_ms;
    rounds->polls = 0;
    rounds->position = 0;
    go_to(rounds, ROUND_ASK_FIRST_POINTS, now_ms);
}

void rounds_on_points(struct rounds *rounds, const struct msg_archive_reply *reply, int64_t now_ms)
{
    struct rec_archive_point point;
    rounds->is_waiting = reply->is_waiting;
    rounds->generation = reply->generation;
    rounds->format = reply->format;
    rounds->wanted_position = reply->wanted_position;
    rounds->last_position = reply->last_position;
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++)
        rounds->buckets[i].leads = false;
    for (struct span list = reply->points; rec_next_archive_point(&list, &point) == ERR_OK;) {
        ASSERT(point.bucket < rounds->config.bucket_count);
        struct round_bucket *bucket = &rounds->buckets[point.bucket];
        bucket->leads = true;
        bucket->has_had_cut &= point.term == bucket->term;
        bucket->term = point.term;
    }
    if (reply->is_stopping && rounds->stop.phase == STOP_NOT_ASKED)
        rounds->stop.phase = STOP_LOOKING;
    if (rounds->next == ROUND_ASK_SECOND_POINTS)
        take_second_points(rounds, reply->points, now_ms);
    else if (rounds->can_ship && !rounds->is_waiting)
        take_first_points(rounds, reply->points, now_ms);
    else if (reply->is_stopping)
        go_to(rounds, ROUND_EXIT, now_ms);
    else if (rounds->can_ship && rounds->prefix != ARCHIVE_PREFIX_EMPTY)
        go_to(rounds, ROUND_PROBE_PREFIX, now_ms);
    else
        end_round(rounds, false, now_ms);
}

void rounds_on_prefix(struct rounds *rounds, enum archive_prefix prefix, int64_t now_ms)
{
    ASSERT(rounds->next == ROUND_PROBE_PREFIX);
    rounds->prefix = prefix;
    end_round(rounds, prefix == ARCHIVE_PREFIX_USED, now_ms);
}

/* A busy leader has no point while its own disk is behind those of its followers. */
static void take_first_points(struct rounds *rounds, struct span points, int64_t now_ms)
{
    struct rec_archive_point point;
    bool has_one = false;
    bool lacks_one = false;
    ASSERT(rounds->next == ROUND_ASK_FIRST_POINTS);
    if (rounds->polls == 0)
        rounds->takes_cut = takes_cut(rounds);
    while (rec_next_archive_point(&points, &point) == ERR_OK) {
        struct bucket_news *news = &rounds->buckets[point.bucket].news;
        if (point.idx != 0)
            *news = (struct bucket_news){.point = point,
                                         .cut = {.first_idx = rounds->takes_cut ? point.idx : 0,
                                                 .second_idx = point.idx,
                                                 .taken_ms = rounds->begun_ms}};
        if (rounds->stop.phase == STOP_CUTTING)
            rounds->buckets[point.bucket].stop_idx = news->point.idx;
        has_one |= news->point.idx != 0;
        lacks_one |= news->point.idx == 0;
    }
    if (lacks_one && rounds->stop.status.obstacle != STOP_OBSTACLE_QUORUM &&
        ++rounds->polls < POLLS_MAX) {
        go_to(rounds, ROUND_ASK_FIRST_POINTS, now_ms + POLL_MS);
        return;
    }
    const bool is_for_stop = rounds->stop.phase == STOP_CUTTING;
    if (is_for_stop) /* The position may take longer than the node waits. */
        tell_shippers(rounds, now_ms);
    if (rounds->takes_cut && (has_one || is_for_stop) && !rounds->config.is_staged &&
        rounds->stop.status.obstacle != STOP_OBSTACLE_QUORUM)
        go_to(rounds, ROUND_ASK_POSITION, now_ms);
    else
        end_cut(rounds, now_ms);
}

/* A new leader doesn't wait for the end of a long interval. A cut that a stop waits for is
 * repeated, because a shipper may have to drop one. */
static bool takes_cut(const struct rounds *rounds)
{
    const uint64_t wanted = max_u64(rounds->wanted_position, rounds->stop.status.position);
    bool lacks_it = false;
    if (rounds->stop.phase == STOP_LOOKING || rounds->stop.phase == STOP_CUTTING)
        return rounds->stop.phase == STOP_CUTTING;
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++) {
        const struct round_bucket *bucket = &rounds->buckets[i];
        if (bucket->leads && !bucket->has_had_cut && rounds->begun_ms >= rounds->recut_ms)
            return true;
        lacks_it |= bucket->leads && !dispatch_has_cut(rounds->dispatch, i, 0, wanted);
    }
    if (lacks_it && (wanted > rounds->highest_position || rounds->begun_ms >= rounds->recut_ms))
        return true;
    return rounds->stop.phase == STOP_NOT_ASKED && rounds->begun_ms >= rounds->cut_due_ms;
}

static bool wants_second_point(const struct rounds *rounds, uint32_t bucket)
{
    const struct bucket_news *news = &rounds->buckets[bucket].news;
    return rounds->buckets[bucket].leads && news->point.idx != 0 && news->cut.position == 0 &&
           !dispatch_has_cut(rounds->dispatch, bucket, news->cut.first_idx, rounds->position);
}

void rounds_on_position(struct rounds *rounds, const struct msg_position_reply *reply,
                        int64_t now_ms)
{
    ASSERT(rounds->next == ROUND_ASK_POSITION);
    if (reply != NULL) {
        rounds->are_positions_off = reply->are_off;
        rounds->position = reply->position;
    }
    rounds->position_ms = now_ms;
    rounds->highest_position = max_u64(rounds->highest_position, rounds->position);
    if (rounds->stop.phase == STOP_CUTTING)
        stop_on_position(&rounds->stop, rounds->position);
    for (uint32_t i = 0; i < rounds->config.bucket_count && rounds->position != 0; i++) {
        if (wants_second_point(rounds, i)) {
            go_to(rounds, ROUND_ASK_SECOND_POINTS, now_ms + 1);
            return;
        }
    }
    end_cut(rounds, now_ms);
}

/* A leader of several replicas is sure of its commit index an election timeout later. */
static void take_second_points(struct rounds *rounds, struct span points, int64_t now_ms)
{
    const int64_t until_ms = rounds->position_ms +
                             (2 * (int64_t)rounds->config.election_timeout_ms) +
                             ((int64_t)POLLS_MAX * POLL_MS);
    struct rec_archive_point point;
    int64_t wait_ms = 0;
    while (rec_next_archive_point(&points, &point) == ERR_OK) {
        const int64_t lacks_ms = take_second_point(rounds, &point);
        wait_ms = lacks_ms > wait_ms ? lacks_ms : wait_ms;
    }
    if (wait_ms > 0 && now_ms < until_ms)
        go_to(rounds, ROUND_ASK_SECOND_POINTS, now_ms + earlier(wait_ms, ROUND_MS_MAX));
    else
        end_cut(rounds, now_ms);
}

/* Returns how long it will probably take until the bucket has a second point, or 0 if it needs no
 * further try. */
static int64_t take_second_point(struct rounds *rounds, const struct rec_archive_point *point)
{
    struct bucket_news *news = &rounds->buckets[point->bucket].news;
    if (!wants_second_point(rounds, (uint32_t)point->bucket) || point->term != news->point.term)
        return 0;
    if (point->idx == 0)
        return POLL_MS;
    if ((int64_t)point->confirmed_ms <= rounds->position_ms)
        return rounds->position_ms - (int64_t)point->confirmed_ms + 1;
    news->point = *point;
    news->cut.second_idx = point->idx;
    news->cut.position = rounds->position;
    return 0;
}

/* The cluster is asked only once something has been erased, or for a stop. */
static void end_cut(struct rounds *rounds, int64_t now_ms)
{
    go_to(rounds, ROUND_ASK_CLUSTER, now_ms);
    for (uint32_t i = 0; i < rounds->config.bucket_count && !rounds->config.is_staged; i++) {
        if (rounds->buckets[i].news.point.erased_idx > 0 || rounds->stop.phase != STOP_NOT_ASKED)
            return;
    }
    rounds_on_cluster(rounds, NULL, now_ms);
}

void rounds_on_cluster(struct rounds *rounds, const struct msg_cluster_reply *reply, int64_t now_ms)
{
    ASSERT(rounds->next == ROUND_ASK_CLUSTER);
    for (uint32_t i = 0; i < rounds->config.bucket_count && reply != NULL; i++) {
        struct bucket_news *news = &rounds->buckets[i].news;
        news->erased_idx = min_u64(news->point.erased_idx, erased_idx_everywhere(reply, i));
    }
    tell_shippers(rounds, now_ms);
    if (rounds->stop.phase != STOP_NOT_ASKED)
        stop_on_round(&rounds->stop,
                      &(struct stop_facts){.cluster = reply,
                                           .bucket_count = rounds->config.bucket_count,
                                           .are_positions_off = rounds->are_positions_off,
                                           .last_position = rounds->last_position,
                                           .has_own_entries = has_own_entries(rounds)});
    end_round(rounds, rounds->position != 0, now_ms);
}

/* The shipper of a leader that has had no point goes on with its earlier news. */
static void tell_shippers(struct rounds *rounds, int64_t now_ms)
{
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++) {
        struct round_bucket *bucket = &rounds->buckets[i];
        bucket->news.generation = rounds->generation;
        bucket->news.format = rounds->format;
        bucket->news.is_awaited = is_awaited(rounds);
        bucket->has_had_cut |=
            bucket->news.cut.first_idx != 0 && bucket->news.point.term == bucket->term;
        if (!bucket->leads || bucket->news.point.idx != 0)
            dispatch_tell(rounds->dispatch, i, bucket->leads ? &bucket->news : NULL, now_ms);
    }
}

/* A shipper whose archive has diverged uploads nothing, so it isn't waited for. */
static bool has_own_entries(const struct rounds *rounds)
{
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++) {
        const struct rec_shipped_bucket *shipped = &rounds->dispatch->buckets[i].report.bucket;
        if (rounds->buckets[i].leads && shipped->idx < rounds->buckets[i].stop_idx &&
            shipped->state < ARCHIVE_BLOCKED)
            return false;
    }
    return true;
}

static void end_round(struct rounds *rounds, bool is_complete, int64_t now_ms)
{
    if (rounds->takes_cut && is_complete)
        rounds->young_until_ms = 0;
    const bool is_young = rounds->begun_ms < rounds->young_until_ms;
    if (rounds->takes_cut)
        rounds->cut_due_ms =
            rounds->begun_ms +
            (int64_t)min_u64(rounds->config.interval_ms, is_young ? YOUNG_ROUND_MS : UINT64_MAX);
    if (rounds->takes_cut)
        rounds->recut_ms = now_ms + RECUT_MS;
    if (rounds->stop.phase == STOP_OVER)
        go_to(rounds, ROUND_EXIT, now_ms);
    else if (rounds->is_woken || is_awaited(rounds))
        go_to(rounds, ROUND_BEGIN, now_ms + STOP_ROUND_MS);
    else
        go_to(rounds, ROUND_BEGIN, earlier(rounds->cut_due_ms, rounds->begun_ms + ROUND_MS_MAX));
}

void rounds_check_invariants(const struct rounds *rounds)
{
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++) {
        const struct bucket_news *news = &rounds->buckets[i].news;
        ASSERT(news->cut.second_idx == news->point.idx && news->cut.first_idx <= news->point.idx);
        ASSERT(news->cut.position == 0 ||
               (news->cut.position == rounds->position && news->cut.first_idx != 0 &&
                (int64_t)news->point.confirmed_ms > rounds->position_ms));
        ASSERT(news->erased_idx <= news->point.erased_idx);
        ASSERT(!rounds->config.is_staged || (news->cut.position == 0 && news->erased_idx == 0));
    }
    dispatch_check_invariants(rounds->dispatch);
}
