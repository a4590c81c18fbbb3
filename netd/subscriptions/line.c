/* Who of a group's waiting consumers asks, and when. */
#include "netd/subscriptions/line.h"

#include <search.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "netd/subscriptions/tail.h"
#include "netd/subscriptions/wait.h"
#include "proto/groups.h"
#include "proto/key.h"

#define LOOK_MS 200u
/* A waiter asks after so long if events are pending, or were passed over by the key's filter. */
#define ASK_AGAIN_MS 1000u
/* ... and if none are: another node may have moved or destroyed the group. */
#define ASK_ANYWAY_MS 10000u
/* In one look, about so many lines are checked for events that were passed over. Each of them then
 * asks all buckets: without a bound, every group would cost that while others' events arrive. */
#define PASSED_OVER_CHECKS 10u
/* A line outlives its last waiter, who will probably be back: following is much work. */
#define KEPT_MS 2000u

struct line_name {
    struct span key, group;
};

struct line {
    struct line_name name;
    struct buf texts; /* of the name */
    struct lines *lines;
    LIST_ENTRY(line) all;
    struct key key;
    struct filter *filter;
    struct wait *wait; /* NULL until somebody sleeps; or there is no room: then it polls */
    TAILQ_HEAD(, waiter) sleepers;
    uint32_t members, asking;
    bool due;     /* somebody is to ask, though no event is new */
    bool pending; /* so an answer has said, since the line has last asked for that reason */
    uint64_t asked_ms;
    uint32_t count;  /* of the key's partitions */
    uint64_t seen[]; /* for each: the group had nothing to give below this watermark */
};

static struct line *find(struct lines *lines, struct span key, struct span group);
static int compare_names(const void *a, const void *b);
static struct line *line_new(struct lines *lines, struct span key, struct span group);
static void line_free(struct line *line);
static void begin_wait(struct line *line);
static bool has_passed_over(const struct line *line);
static void saw(struct line *line, uint32_t source, uint64_t seen);
static void dispatch(void *ctx);
static void wake_first(struct line *line);

static uint32_t partition_of(const struct line *line, uint32_t source)
{
    return line->count > 1 ? source : line->key.partition;
}

/* Without its wait. */
static int64_t bytes_of(const struct line *line)
{
    return (int64_t)(sizeof *line + line->count * sizeof *line->seen + line->texts.cap);
}

void lines_join(struct lines *lines, struct span key, struct span group, struct waiter *waiter)
{
    waiter->line = find(lines, key, group);
    if (waiter->line == NULL)
        waiter->line = line_new(lines, key, group);
    waiter->line->members++;
}

void lines_stir(struct lines *lines, struct span key, struct span group)
{
    struct line *line = find(lines, key, group);
    if (line == NULL)
        return;
    line->due = true;
    dispatch(line);
}

void lines_tick(struct lines *lines, uint64_t now_ms, bool others)
{
    lines->now_ms = now_ms;
    if (now_ms < lines->next_look_ms)
        return;
    lines->next_look_ms = now_ms + LOOK_MS;
    const uint64_t checked_every = lines->count / PASSED_OVER_CHECKS + 1;
    uint64_t turn = lines->looks++;
    for (struct line *line = LIST_FIRST(&lines->all), *next; line != NULL; line = next) {
        next = LIST_NEXT(line, all);
        const bool is_checked = turn++ % checked_every == 0;
        uint64_t quiet_ms = now_ms - line->asked_ms;
        if (line->members == 0 && quiet_ms >= KEPT_MS) {
            line_free(line);
        } else if (quiet_ms + LOOK_MS > ASK_AGAIN_MS && !TAILQ_EMPTY(&line->sleepers) &&
                   (line->pending || line->wait == NULL || (is_checked && has_passed_over(line)) ||
                    (others && quiet_ms >= ASK_ANYWAY_MS))) {
            line->pending = false;
            line->due = true;
            dispatch(line);
        }
    }
}

uint32_t waiter_first_bucket(const struct waiter *waiter, uint32_t random)
{
    const struct line *line = waiter->line;
    /* Not always the first one: a busy partition would keep all others waiting. */
    for (uint32_t i = 0; line != NULL && line->wait != NULL && i < line->count; i++) {
        uint32_t source = (random % line->count + i) % line->count;
        if (wait_need(line->wait, source) > wait_seen(line->wait, source))
            return bucket_of(partition_of(line, source), line->lines->bucket_count);
    }
    return random;
}

void waiter_note(struct waiter *waiter, uint32_t bucket, const struct msg_group_reply *reply)
{
    struct line *line = waiter->line;
    line->pending |= reply == NULL || reply->pending;
    /* Its news wake nobody again: it is asked after a second. */
    for (uint32_t i = 0; reply == NULL && line->wait != NULL && i < line->count; i++) {
        if (bucket_of(partition_of(line, i), line->lines->bucket_count) == bucket)
            saw(line, i, wait_need(line->wait, i));
    }
    if (reply == NULL || reply->more)
        return;
    /* All who wait get the same refusal, one after another. */
    line->due |= reply->outcome == GROUP_NO_KEY || reply->outcome == GROUP_NO_GROUP;
    struct group_place place;
    for (struct span list = reply->seen; place_next(&list, &place);) {
        uint32_t source = line->count > 1 ? place.partition : 0;
        if (source < line->count)
            saw(line, source, place.number);
    }
}

void waiter_has_asked(struct waiter *waiter, bool more)
{
    struct line *line = waiter->line;
    line->asking -= waiter->asks;
    waiter->asks = false;
    for (unsigned i = 0; more && i < 2 && !TAILQ_EMPTY(&line->sleepers); i++)
        wake_first(line);
    /* After an empty answer it goes back to sleep at once, and that looks for news. */
    if (!waiter->first || more)
        dispatch(line);
}

void waiter_sleep(struct waiter *waiter)
{
    struct line *line = waiter->line;
    if (line->wait == NULL && hubs_have_room(line->lines->hubs, wait_bytes(line->count)))
        begin_wait(line);
    if (TAILQ_EMPTY(&line->sleepers))
        line->asked_ms = line->lines->now_ms;
    waiter->asleep = true;
    if (waiter->first)
        TAILQ_INSERT_HEAD(&line->sleepers, waiter, sleepers);
    else
        TAILQ_INSERT_TAIL(&line->sleepers, waiter, sleepers);
    dispatch(line);
}

void waiter_get_up(struct waiter *waiter)
{
    if (waiter->asleep)
        TAILQ_REMOVE(&waiter->line->sleepers, waiter, sleepers);
    waiter->asleep = false;
}

void waiter_leave(struct waiter *waiter)
{
    struct line *line = waiter->line;
    if (line == NULL)
        return;
    waiter_get_up(waiter);
    line->asking -= waiter->asks;
    if (--line->members == 0)
        line->asked_ms = line->lines->now_ms;
    waiter->line = NULL;
    dispatch(line);
}

static struct line *find(struct lines *lines, struct span key, struct span group)
{
    void *found = tfind(&(struct line_name){key, group}, &lines->by_name, compare_names);
    return found != NULL ? *(struct line **)found : NULL;
}

static int compare_names(const void *a, const void *b)
{
    const struct line_name *x = a, *y = b;
    int order = span_compare(x->key, y->key);
    return order != 0 ? order : span_compare(x->group, y->group);
}

static struct line *line_new(struct lines *lines, struct span key, struct span group)
{
    struct buf texts = {0};
    buf_append_span(&texts, key);
    buf_append_span(&texts, group);
    struct key parsed = key_parse(span_of(texts.ptr, key.len), lines->hubs->partition_count);
    uint32_t count = parsed.kind == KEY_OF_GROUPS ? lines->hubs->partition_count : 1;
    struct line *line = calloc(1, sizeof *line + count * sizeof *line->seen);
    ASSERT(line != NULL);
    *line = (struct line){.name = {parsed.text, span_of(texts.ptr + key.len, group.len)},
                          .texts = texts,
                          .lines = lines,
                          .key = parsed,
                          .count = count};
    TAILQ_INIT(&line->sleepers);
    LIST_INSERT_HEAD(&lines->all, line, all);
    lines->count++;
    hubs_charge(lines->hubs, bytes_of(line));
    void *added = tsearch(line, &lines->by_name, compare_names);
    ASSERT(added != NULL);
    return line;
}

static void line_free(struct line *line)
{
    (void)tdelete(line, &line->lines->by_name, compare_names);
    LIST_REMOVE(line, all);
    line->lines->count--;
    hubs_charge(line->lines->hubs, -bytes_of(line));
    if (line->wait != NULL)
        wait_free(line->wait);
    filter_free(line->filter);
    buf_release(&line->texts);
    free(line);
}

static void begin_wait(struct line *line)
{
    struct buf filter = {0}, sources = {0};
    key_pack_filter(&line->key, &filter);
    enum err err = filter_new(buf_span(&filter), &line->filter);
    ASSERT(err == ERR_OK);
    for (uint32_t i = 0; i < line->count; i++) {
        struct wait_source source = {
            .partition = partition_of(line, i), .seen = line->seen[i], .filter = line->filter};
        if (line->key.kind == KEY_STREAM) {
            source.stream = line->key.name;
            source.key = line->key.partition_key;
        }
        BUF_PUSH(struct wait_source, &sources, source);
    }
    line->wait = wait_new(line->lines->hubs, BUF_ITEMS(struct wait_source, &sources), line->count,
                          dispatch, line);
    buf_release(&filter);
    buf_release(&sources);
}

/* The buckets should look at these events, too: until then they count as the group's lag. */
static bool has_passed_over(const struct line *line)
{
    for (uint32_t i = 0; line->filter != NULL && i < line->count; i++) {
        if (wait_seen(line->wait, i) > line->seen[i])
            return true;
    }
    return false;
}

static void saw(struct line *line, uint32_t source, uint64_t seen)
{
    line->seen[source] = max_u64(line->seen[source], seen);
    if (line->wait != NULL)
        wait_saw(line->wait, source, seen);
}

/* Wakes a waiter if there is a reason to, unless one is asking: its end looks again. */
static void dispatch(void *ctx)
{
    struct line *line = ctx;
    if (line->asking > 0 || TAILQ_EMPTY(&line->sleepers) ||
        (!line->due && (line->wait == NULL || wait_begin(line->wait))))
        return;
    if (line->due)
        line->asked_ms = line->lines->now_ms;
    line->due = false;
    wake_first(line);
}

static void wake_first(struct line *line)
{
    struct waiter *waiter = TAILQ_FIRST(&line->sleepers);
    waiter_get_up(waiter);
    waiter->asks = waiter->first = true;
    line->asking++;
    waiter->woken(waiter);
}
