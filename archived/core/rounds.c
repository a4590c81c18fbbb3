/* A round takes a cut as a backup does (supervisor/backup/align.h):
 *
 * 1. It notes the commit index of each bucket that the node leads: the first points.
 * 2. It asks for the store's position. All events up to the first points are at or below it.
 * 3. It asks for the commit indexes again, until each leader is sure that it has all that was
 *    committed when the position was told: the second points.
 * 4. If something has been erased, it asks how far the other replicas have compacted.
 * 5. It tells the shippers. Each ends its cut between the two points, at the position.
 *
 * Invariants:
 * 1. A cut has a position only if both of its points are of one term, and the second one was
 *    confirmed after the position was told. Other cuts ship the entries, but no restore ends there.
 * 2. A shipper is told of an erasure only when all replicas have compacted it, because any of them
 *    may lead next and would upload what it has. */
#include "archived/core/rounds.h"

#include <stdlib.h>

#define ROUND_MS_MAX   5000 /* also between cuts, so that a change of leader is noticed */
#define YOUNG_MS       10000
#define YOUNG_ROUND_MS 200U /* while the node starts */
#define POLL_MS        20
#define POLLS_MAX      10

static void take_first_points(struct rounds *rounds, struct span points, int64_t now_ms);
static void take_second_points(struct rounds *rounds, struct span points, int64_t now_ms);
static int64_t take_second_point(struct rounds *rounds, const struct rec_archive_point *point);
static void end_cut(struct rounds *rounds, int64_t now_ms);
static void tell_shippers(struct rounds *rounds, int64_t now_ms);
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

void rounds_init(struct rounds *rounds, const struct rounds_config *config,
                 struct dispatch *dispatch, int64_t now_ms)
{
    *rounds = (struct rounds){.config = *config,
                              .dispatch = dispatch,
                              .young_until_ms = now_ms + YOUNG_MS,
                              .buckets = calloc(config->bucket_count, sizeof *rounds->buckets)};
    ASSERT(rounds->buckets != NULL);
}

void rounds_release(struct rounds *rounds)
{
    free(rounds->buckets);
    rounds->buckets = NULL;
}

enum round_action rounds_next(struct rounds *rounds, int64_t now_ms)
{
    if (rounds->next == ROUND_DRAIN) /* the supervisor limits this time */
        go_to(rounds, dispatch_is_shipping(rounds->dispatch) ? ROUND_DRAIN : ROUND_EXIT,
              now_ms + POLL_MS);
    return now_ms < rounds->due_ms && rounds->next != ROUND_EXIT ? ROUND_WAIT : rounds->next;
}

void rounds_on_stop(struct rounds *rounds, int64_t now_ms)
{
    if (rounds->stop != ROUNDS_RUNNING)
        return;
    rounds->stop = ROUNDS_STOP_ASKED;
    if (rounds->next == ROUND_BEGIN)
        rounds->due_ms = now_ms;
}

void rounds_on_begun(struct rounds *rounds, bool can_ship, int64_t now_ms)
{
    ASSERT(rounds->next == ROUND_BEGIN);
    if (rounds->stop == ROUNDS_STOP_ASKED)
        rounds->stop = ROUNDS_LAST;
    memset(rounds->buckets, 0, rounds->config.bucket_count * sizeof *rounds->buckets);
    rounds->begun_ms = now_ms;
    rounds->takes_cut = now_ms >= rounds->cut_due_ms || rounds->stop == ROUNDS_LAST;
    rounds->polls = 0;
    rounds->position = 0;
    if (can_ship)
        go_to(rounds, ROUND_ASK_FIRST_POINTS, now_ms);
    else
        end_round(rounds, false, now_ms);
}

void rounds_on_points(struct rounds *rounds, const struct msg_archive_reply *reply, int64_t now_ms)
{
    struct rec_archive_point point;
    rounds->is_waiting = reply->is_waiting;
    rounds->generation = reply->generation;
    rounds->format = reply->format;
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++)
        rounds->buckets[i].leads = false;
    for (struct span list = reply->points; rec_next_archive_point(&list, &point) == ERR_OK;) {
        ASSERT(point.bucket < rounds->config.bucket_count);
        rounds->buckets[point.bucket].leads = true;
    }
    if (rounds->next == ROUND_ASK_SECOND_POINTS)
        take_second_points(rounds, reply->points, now_ms);
    else if (!rounds->is_waiting)
        take_first_points(rounds, reply->points, now_ms);
    else if (rounds->stop != ROUNDS_LAST && rounds->prefix != ARCHIVE_PREFIX_EMPTY)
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
    while (rec_next_archive_point(&points, &point) == ERR_OK) {
        struct bucket_news *news = &rounds->buckets[point.bucket].news;
        if (point.idx != 0)
            *news = (struct bucket_news){.point = point,
                                         .cut = {.first_idx = rounds->takes_cut ? point.idx : 0,
                                                 .second_idx = point.idx,
                                                 .taken_ms = rounds->begun_ms}};
        has_one |= news->point.idx != 0;
        lacks_one |= news->point.idx == 0;
    }
    if (lacks_one && ++rounds->polls < POLLS_MAX) {
        go_to(rounds, ROUND_ASK_FIRST_POINTS, now_ms + POLL_MS);
        return;
    }
    if (rounds->stop == ROUNDS_LAST) /* the position may take longer than the node waits */
        tell_shippers(rounds, now_ms);
    if (has_one && rounds->takes_cut)
        go_to(rounds, ROUND_ASK_POSITION, now_ms);
    else
        end_cut(rounds, now_ms);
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

/* Returns how long it will probably take until the bucket has one. 0: it needs no further try. */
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

/* The cluster is asked only once something has been erased. */
static void end_cut(struct rounds *rounds, int64_t now_ms)
{
    go_to(rounds, ROUND_ASK_CLUSTER, now_ms);
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++) {
        if (rounds->buckets[i].news.point.erased_idx > 0)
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
    end_round(rounds, rounds->position != 0, now_ms);
}

/* The shipper of a leader that has had no point goes on with its earlier news. */
static void tell_shippers(struct rounds *rounds, int64_t now_ms)
{
    for (uint32_t i = 0; i < rounds->config.bucket_count; i++) {
        struct round_bucket *bucket = &rounds->buckets[i];
        bucket->news.generation = rounds->generation;
        bucket->news.format = rounds->format;
        if (!bucket->leads || bucket->news.point.idx != 0)
            dispatch_tell(rounds->dispatch, i, bucket->leads ? &bucket->news : NULL, now_ms);
    }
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
    if (rounds->stop == ROUNDS_RUNNING)
        go_to(rounds, ROUND_BEGIN, earlier(rounds->cut_due_ms, rounds->begun_ms + ROUND_MS_MAX));
    else
        go_to(rounds, rounds->stop == ROUNDS_LAST ? ROUND_DRAIN : ROUND_BEGIN, now_ms);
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
    }
    dispatch_check_invariants(rounds->dispatch);
}
