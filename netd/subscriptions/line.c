/* A line has a source for each bucket of its key. A source is due if the bucket has sent news, if
 * its last answer said that there is more, or if its rest has ended. `dispatch` wakes sleeping
 * waiters from the head of the queue while any source is due, and each woken waiter takes one
 * question at once.
 *
 * No news is lost. A source stays due until a waiter asks it, and becomes due again if that waiter
 * leaves before the answer. If nobody is free, the news is passed back to the bucket, which wakes
 * another node. Even a bucket that has promised news is asked again after QUIET_REST_MS. */
#include "netd/subscriptions/line.h"

#include <search.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "netd/subscriptions/tail.h"
#include "proto/groups.h"
#include "proto/key.h"

/* The rest of a bucket that has failed or refused, and so has promised no news. */
#define FAILED_REST_MS 1000u
/* The rest of a bucket that has promised news, in case the news gets lost. */
#define QUIET_REST_MS 60000u
/* A line outlives its last waiter, who will probably be back, because a new line has to ask all
 * buckets. */
#define KEPT_MS    10000u
#define WANTED_MAX 1024u

struct line_name {
    struct span key, group;
    uint64_t claim;
};

/* A line's knowledge of one bucket. */
struct source {
    uint64_t rest_until_ms;  /* when it counts as having news; 0 if it isn't resting */
    uint32_t wanted;         /* how many more waiters should ask the bucket */
    uint32_t owed;           /* the node + 1 that expects a read or a pass, or 0 */
    bool has_news;           /* News has come since the bucket was last asked. */
    bool will_wake, is_full; /* taken from the bucket's last answer */
};

struct line {
    struct line_name name;
    struct buf texts; /* holds the name's texts */
    struct lines *lines;
    LIST_ENTRY(line) all;
    TAILQ_HEAD(, waiter) idle_waiters;
    uint32_t members, asking;
    uint64_t left_ms;      /* when the last member left */
    uint64_t look_ms;      /* No rest ends earlier. */
    bool may_be_due;       /* false if no source is due */
    uint32_t first, count; /* the key's buckets */
    struct source sources[];
};

static struct line *find(struct lines *lines, struct line_name name);
static int compare_names(const void *a, const void *b);
static struct line *line_new(struct lines *lines, struct line_name name);
static void line_free(struct line *line);
static void end_rests(struct line *line);
static void dispatch(struct line *line);
static void pass(struct lines *lines, uint32_t bucket, uint32_t node, struct line_name name);

static int64_t bytes_of(const struct line *line)
{
    return (int64_t)(sizeof *line + line->count * sizeof *line->sources + line->texts.cap);
}

static bool is_due(const struct source *source)
{
    return source->has_news || source->wanted > 0;
}

/* Returns NULL if the key has no partition in that bucket. */
static struct source *source_of(struct line *line, uint32_t bucket)
{
    return bucket - line->first < line->count ? &line->sources[bucket - line->first] : NULL;
}

void lines_join(struct lines *lines, struct span key, struct span group, uint64_t claim,
                struct waiter *waiter)
{
    const struct line_name name = {key, group, claim};
    waiter->line = find(lines, name);
    if (waiter->line == NULL)
        waiter->line = line_new(lines, name);
    waiter->line->members++;
}

void lines_on_news(struct lines *lines, uint32_t bucket, uint32_t node,
                   const struct msg_group_news *news)
{
    const struct line_name name = {news->key, news->group, news->claim};
    struct line *line = find(lines, name);
    struct source *source = line != NULL ? source_of(line, bucket) : NULL;
    if (source == NULL) {
        pass(lines, bucket, node, name);
        return;
    }
    source->has_news = line->may_be_due = true;
    source->owed = node + 1;
    dispatch(line);
}

void lines_on_leader_lost(struct lines *lines, uint32_t bucket)
{
    struct line *line;
    LIST_FOREACH(line, &lines->all, all)
    {
        struct source *source = source_of(line, bucket);
        if (source != NULL && (source->will_wake || line->asking > 0))
            source->has_news = line->may_be_due = true;
    }
}

void lines_tick(struct lines *lines, uint64_t now_ms)
{
    lines->now_ms = now_ms;
    for (struct line *line = LIST_FIRST(&lines->all), *next; line != NULL; line = next) {
        next = LIST_NEXT(line, all);
        if (line->members == 0 && now_ms - line->left_ms >= KEPT_MS) {
            line_free(line);
        } else if (line->members > 0) {
            if (now_ms >= line->look_ms)
                end_rests(line);
            dispatch(line);
        }
    }
}

/* --- waiters --- */

/* Prefers a due source. Otherwise picks one that is full, or for a new command one that has failed,
 * because only the bucket itself can report a full group or an error. */
uint32_t waiter_pick(const struct waiter *waiter, const bool *done, uint32_t from)
{
    const struct line *line = waiter->line;
    uint32_t second = LINE_NO_BUCKET;
    for (uint32_t i = 0, at = from; i < line->count; i++, at = at + 1 < line->count ? at + 1 : 0) {
        const struct source *source = &line->sources[at];
        const bool has_failed = !source->will_wake && source->rest_until_ms != 0;
        if (done[at])
            continue;
        if (is_due(source))
            return at;
        if (second == LINE_NO_BUCKET && (source->is_full || (has_failed && !waiter->was_woken)))
            second = at;
    }
    return second;
}

void waiter_ask(struct waiter *waiter, uint32_t bucket)
{
    struct source *source = &waiter->line->sources[bucket];
    waiter->line->asking += !waiter->asks;
    waiter->asks = true;
    waiter->open = bucket + 1;
    source->wanted -= source->wanted > 0;
    source->has_news = false;
    source->owed = 0;
    source->rest_until_ms = 0;
}

void waiter_note(struct waiter *waiter, const struct msg_group_reply *reply)
{
    struct line *line = waiter->line;
    struct source *source = &line->sources[waiter->open - 1];
    waiter->open = 0;
    source->will_wake = reply != NULL && reply->will_wake != 0;
    source->is_full = reply != NULL && reply->outcome >= GROUP_FULL;
    if (reply != NULL && reply->more && reply->found.len > 0)
        source->wanted = (uint32_t)min_u64(source->wanted + 2, WANTED_MAX);
    else /* All waiters get the same refusal, one after another. */
        source->wanted =
            reply != NULL && (reply->more || (reply->outcome != GROUP_DONE && !source->is_full));
    line->may_be_due |= source->wanted > 0;
    source->rest_until_ms =
        line->lines->now_ms + (source->will_wake ? QUIET_REST_MS : FAILED_REST_MS);
    line->look_ms = min_u64(line->look_ms, source->rest_until_ms);
}

bool waiter_expects_news(const struct waiter *waiter)
{
    for (uint32_t i = 0; i < waiter->line->count; i++) {
        if (waiter->line->sources[i].will_wake)
            return true;
    }
    return false;
}

void waiter_has_asked(struct waiter *waiter)
{
    waiter->line->asking -= waiter->asks;
    waiter->asks = false;
    dispatch(waiter->line);
}

void waiter_sleep(struct waiter *waiter)
{
    struct line *line = waiter->line;
    waiter->asleep = true;
    if (waiter->was_woken)
        TAILQ_INSERT_HEAD(&line->idle_waiters, waiter, idle_link);
    else
        TAILQ_INSERT_TAIL(&line->idle_waiters, waiter, idle_link);
    dispatch(line);
}

void waiter_get_up(struct waiter *waiter)
{
    if (waiter->asleep)
        TAILQ_REMOVE(&waiter->line->idle_waiters, waiter, idle_link);
    waiter->asleep = false;
}

void waiter_leave(struct waiter *waiter)
{
    struct line *line = waiter->line;
    if (line == NULL)
        return;
    waiter_get_up(waiter);
    if (waiter->open != 0)
        line->sources[waiter->open - 1].has_news = line->may_be_due = true;
    if (--line->members == 0)
        line->left_ms = line->lines->now_ms;
    waiter_has_asked(waiter);
    waiter->line = NULL;
}

/* --- lines --- */

static struct line *find(struct lines *lines, struct line_name name)
{
    void *found = tfind(&name, &lines->by_name, compare_names);
    return found != NULL ? *(struct line **)found : NULL;
}

static int compare_names(const void *a, const void *b)
{
    const struct line_name *x = a, *y = b;
    int order = span_compare(x->key, y->key);
    if (order == 0)
        order = span_compare(x->group, y->group);
    return order != 0 ? order : (x->claim > y->claim) - (x->claim < y->claim);
}

static struct line *line_new(struct lines *lines, struct line_name name)
{
    const struct span key = name.key, group = name.group;
    struct buf texts = {0};
    buf_append_span(&texts, key);
    buf_append_span(&texts, group);
    const struct key parsed = key_parse(key, lines->hubs->partition_count);
    const bool is_of_all = parsed.kind == KEY_OF_GROUPS;
    const uint32_t count = is_of_all ? lines->bucket_count : 1;
    struct line *line = calloc(1, sizeof *line + count * sizeof *line->sources);
    ASSERT(line != NULL);
    *line = (struct line){
        .name = {span_of(texts.ptr, key.len), span_of(texts.ptr + key.len, group.len), name.claim},
        .texts = texts,
        .lines = lines,
        .look_ms = UINT64_MAX,
        .may_be_due = true,
        .first = is_of_all ? 0 : bucket_of(parsed.partition, lines->bucket_count),
        .count = count};
    for (uint32_t i = 0; i < count; i++)
        line->sources[i].has_news = true;
    TAILQ_INIT(&line->idle_waiters);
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
    buf_release(&line->texts);
    free(line);
}

static void end_rests(struct line *line)
{
    line->look_ms = UINT64_MAX;
    for (struct source *source = line->sources; source < line->sources + line->count; source++) {
        if (source->rest_until_ms > line->lines->now_ms)
            line->look_ms = min_u64(line->look_ms, source->rest_until_ms);
        else if (source->rest_until_ms != 0)
            source->has_news = line->may_be_due = true;
    }
}

static bool has_due(struct line *line)
{
    uint32_t i = 0;
    while (line->may_be_due && i < line->count && !is_due(&line->sources[i]))
        i++;
    return line->may_be_due &= i < line->count;
}

/* Waiters that are already asking go on to the remaining sources, or call this when they end. */
static void dispatch(struct line *line)
{
    for (struct waiter *waiter;
         (waiter = TAILQ_FIRST(&line->idle_waiters)) != NULL && has_due(line);) {
        waiter_get_up(waiter);
        waiter->was_woken = true;
        waiter->woken(waiter);
    }
    for (uint32_t i = 0; line->may_be_due && line->asking == 0 && i < line->count; i++) {
        struct source *source = &line->sources[i];
        if (source->owed != 0)
            pass(line->lines, line->first + i, source->owed - 1, line->name);
        source->owed = 0;
    }
}

static void pass(struct lines *lines, uint32_t bucket, uint32_t node, struct line_name name)
{
    const struct msg msg = {.tag = TAG_group_pass,
                            .u.group_pass = {.key = name.key, .group = name.group}};
    lines->pass(lines->ctx, bucket, node, &msg);
}
