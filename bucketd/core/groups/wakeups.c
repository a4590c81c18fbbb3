/* Each group with waiting consumers has a *wakeup*: a queue of their netds' links, and a timer. A
 * woken netd has PATIENCE_NS to read again or pass. New events find their wakeups by stream, or
 * through `clues`, an index of the groups' filters.
 *
 * Whatever concerns the group only updates the wakeup's fields and sets the timer to now. `look`
 * then runs once, at the end of the turn, however many events have arrived. It computes when a read
 * will next find something. If that is now, it wakes the links that have waited longest, and takes
 * them off the queue. Otherwise it sets the timer to that time.
 *
 * No event is missed, because a wakeup stays due while `news_idx` exceeds `seen_idx`, and only a
 * read that has left nothing more raises `seen_idx`. A wakeup in vain only costs an empty read. */
#include "bucketd/core/groups/wakeups.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"
#include "common/time_unit.h"

/* How long a netd may take to read, after it was woken or was told that there is more. */
#define PATIENCE_NS (100 * NS_PER_MS)
/* How often a group at a limit reads again. Other groups' acknowledgements may make room, and
 * nothing reports that. */
#define LIMITED_NS (1000 * NS_PER_MS)
/* How long a wakeup without links is kept after a read. Its consumers are probably at work, and
 * will be back. */
#define KEPT_NS (10000 * NS_PER_MS)
/* Events that a key doesn't show count as its group's lag until a read has passed over them. A
 * sweep therefore wakes filtered groups, at most SWEEP_WAKEUPS in each SWEEP_NS. */
#define SWEEP_NS      (1000 * NS_PER_MS)
#define SWEEP_WAKEUPS 50U
#define ANY_CLAIM     UINT64_MAX

/* The waiting consumers of one netd that read with the same claim. */
struct idle_link {
    uint32_t link;
    uint64_t claim; /* see group_claim_of */
};

struct wakeup {
    struct wakeup_hook hook; /* must be the first member */
    struct wakeups *wakeups;
    TAILQ_ENTRY(wakeup) all;
    struct clue_set clues;
    struct hash_entry of_stream;
    struct filter *filter;
    struct buf texts;
    struct label label; /* a copy in `texts`, because the group may go first */
    struct buf links;   /* struct idle_link, the one that has waited longest first */

    /* the last entry with an event of the key, and the last that a read saw */
    uint64_t news_idx, seen_idx;
    uint64_t due_ns; /* the time from which a read is wanted in any case */
    uint64_t read_ns;
    bool is_limited;         /* the last read has left events out, since too many were pending */
    uint64_t load;           /* the group's load after that read */
    uint64_t woken_until_ns; /* Nobody else is woken before this time. */
    size_t woken;            /* how many links were last woken; 0 after a read or a pass */
};

#define WAKEUP_OF(pointer, member)                                                                 \
    ((struct wakeup *)((char *)(pointer) - offsetof(struct wakeup, member)))

static struct wakeup *wakeup_new(struct wakeups *wakeups, struct group *group);
static void wakeup_free(struct wakeup *wakeup);
static void remove_link(struct wakeup *wakeup, uint32_t link, uint64_t claim);
static void look(struct timer *timer, uint64_t now_ns);
static uint64_t find_due_ns(struct wakeup *wakeup, uint64_t now_ns);
static uint64_t find_idle_ns(struct wakeup *wakeup, uint64_t now_ns);
static void wake(struct wakeup *wakeup, size_t count);
static void sweep(struct timer *timer, uint64_t now_ns);

static struct wakeup *wakeup_of(const struct group *group)
{
    return (struct wakeup *)group->wakeup;
}

static void touch(struct wakeup *wakeup)
{
    timers_set(wakeup->hook.timers, &wakeup->hook.timer, 0);
}

static size_t link_count(const struct wakeup *wakeup)
{
    return BUF_COUNT(struct idle_link, &wakeup->links);
}

static uint64_t stream_key(const struct wakeups *wakeups, uint32_t partition, struct span stream)
{
    return name_hash(wakeups->by_stream.seed + partition, stream);
}

void wakeups_init(struct wakeups *wakeups, struct env *env, struct timers *timers,
                  const struct group_settings *settings, const struct groups *groups,
                  uint64_t hash_seed)
{
    *wakeups = (struct wakeups){.sweep.fire = sweep,
                                .env = env,
                                .timers = timers,
                                .settings = settings,
                                .groups = groups,
                                .by_stream.seed = hash_seed};
    TAILQ_INIT(&wakeups->all);
}

void wakeups_release(struct wakeups *wakeups)
{
    for (struct wakeup *wakeup = TAILQ_FIRST(&wakeups->all), *next; wakeup != NULL; wakeup = next) {
        next = TAILQ_NEXT(wakeup, all);
        wakeup_free(wakeup);
    }
    timers_set(wakeups->timers, &wakeups->sweep, UINT64_MAX);
}

/* --- what happens --- */

void wakeups_on_read(struct wakeups *wakeups, struct group *group, uint32_t link,
                     const struct decision *decision, uint64_t seen_idx, uint64_t commit_idx)
{
    const bool waits = (decision->req->flags & GROUP_WAKE) != 0;
    struct wakeup *wakeup = wakeup_of(group);
    if (wakeup == NULL && !waits)
        return;
    if (wakeup == NULL) {
        wakeup = wakeup_new(wakeups, group);
        wakeup->news_idx = commit_idx;
    }
    if (waits) {
        const struct idle_link idle = {link, group_claim_of(decision->req)};
        remove_link(wakeup, link, idle.claim);
        BUF_PUSH(struct idle_link, &wakeup->links, idle);
    }
    wakeup->read_ns = decision->now_ns;
    wakeup->is_limited = decision->is_limited;
    wakeup->load = group_load(group);
    wakeup->woken_until_ns = wakeup->woken = 0;
    if (decision->reply.more) { /* the asker goes on by itself, and other nodes may help */
        const bool shares = decision->found.len > 0 && link_count(wakeup) > waits;
        wakeup->due_ns = decision->now_ns;
        wakeup->woken_until_ns = shares ? 0 : decision->now_ns + PATIENCE_NS;
    } else {
        wakeup->due_ns = decision->is_limited ? decision->now_ns + LIMITED_NS : UINT64_MAX;
        wakeup->seen_idx = max_u64(wakeup->seen_idx, seen_idx);
    }
    touch(wakeup);
}

void wakeups_on_move(const struct group *group)
{
    if (group->wakeup == NULL)
        return;
    wakeup_of(group)->due_ns = 0;
    touch(wakeup_of(group));
}

void wakeups_on_pass(const struct group *group)
{
    if (group->wakeup == NULL)
        return;
    wakeup_of(group)->woken_until_ns = wakeup_of(group)->woken = 0;
    touch(wakeup_of(group));
}

void wakeups_on_link_lost(struct wakeups *wakeups, uint32_t link)
{
    struct wakeup *wakeup;
    TAILQ_FOREACH(wakeup, &wakeups->all, all)
    {
        remove_link(wakeup, link, ANY_CLAIM);
        touch(wakeup);
    }
}

static void note_news(struct wakeup *wakeup, uint64_t idx)
{
    if (wakeup->news_idx <= wakeup->seen_idx)
        touch(wakeup);
    wakeup->news_idx = idx;
}

/* A stream of another partition key may have the same name, and then wakes a group in vain. A
 * timer's `place` is 0 while it isn't set. */
void wakeups_on_event(struct wakeups *wakeups, uint64_t idx, uint32_t partition,
                      const struct filter_event *event)
{
    wakeups->event_idx = idx;
    wakeups->unswept = wakeups->count;
    if (wakeups->sweep.place == 0)
        timers_set(wakeups->timers, &wakeups->sweep,
                   wakeups->env->ops->now_ns(wakeups->env) + SWEEP_NS);
    if (event == NULL) {
        struct wakeup *wakeup;
        TAILQ_FOREACH(wakeup, &wakeups->all, all)
        note_news(wakeup, idx);
        return;
    }
    if (wakeups->by_stream.count > 0) {
        const uint64_t key = stream_key(wakeups, partition, event->stream);
        for (struct hash_entry *entry = hash_index_first(&wakeups->by_stream, key); entry != NULL;
             entry = hash_index_next(entry))
            note_news(WAKEUP_OF(entry, of_stream), idx);
    }
    clues_begin(&wakeups->clues);
    clues_look(&wakeups->clues, 0, partition, event);
    for (struct clue_set *set; (set = clues_take_found(&wakeups->clues)) != NULL;)
        note_news(WAKEUP_OF(set, clues), idx);
}

/* --- wakeups --- */

static struct wakeup *wakeup_new(struct wakeups *wakeups, struct group *group)
{
    const struct key *key = &group->key;
    struct wakeup *wakeup = calloc(1, sizeof *wakeup);
    ASSERT(wakeup != NULL);
    wakeup->hook =
        (struct wakeup_hook){.timer.fire = look, .timers = wakeups->timers, .group = group};
    wakeup->wakeups = wakeups;
    buf_append_span(&wakeup->texts, group->label.key);
    buf_append_span(&wakeup->texts, group->label.name);
    wakeup->label = (struct label){
        .key = span_of(wakeup->texts.ptr, group->label.key.len),
        .name = span_of(wakeup->texts.ptr + group->label.key.len, group->label.name.len)};
    if (key->kind == KEY_STREAM) {
        hash_index_add(&wakeups->by_stream, &wakeup->of_stream,
                       stream_key(wakeups, key->partition, key->name));
    } else {
        struct buf packed = {0};
        group_pack_filter(group, &packed);
        if (filter_new(buf_span(&packed), &wakeup->filter) != ERR_OK)
            wakeup->filter = NULL; /* The group's reads will fail too. */
        buf_release(&packed);
        const uint32_t partition =
            key->kind == KEY_PARTITION ? key->partition : CLUES_ANY_PARTITION;
        clues_add(&wakeups->clues, &wakeup->clues,
                  &(struct clue_wish){.filters = {wakeup->filter}, .partition = partition});
    }
    TAILQ_INSERT_TAIL(&wakeups->all, wakeup, all);
    wakeups->count++;
    group->wakeup = &wakeup->hook;
    return wakeup;
}

static void wakeup_free(struct wakeup *wakeup)
{
    struct wakeups *wakeups = wakeup->wakeups;
    if (wakeup->hook.group != NULL)
        wakeup->hook.group->wakeup = NULL;
    timers_set(wakeups->timers, &wakeup->hook.timer, UINT64_MAX);
    if (wakeup->of_stream.prev != NULL)
        hash_index_remove(&wakeups->by_stream, &wakeup->of_stream);
    clues_remove(&wakeups->clues, &wakeup->clues);
    TAILQ_REMOVE(&wakeups->all, wakeup, all);
    wakeups->count--;
    filter_free(wakeup->filter);
    buf_release(&wakeup->texts);
    buf_release(&wakeup->links);
    free(wakeup);
}

static void remove_link(struct wakeup *wakeup, uint32_t link, uint64_t claim)
{
    struct idle_link *all = BUF_ITEMS(struct idle_link, &wakeup->links);
    size_t kept = 0;
    for (size_t i = 0; i < link_count(wakeup); i++) {
        if (all[i].link != link || (all[i].claim != claim && claim != ANY_CLAIM))
            all[kept++] = all[i];
    }
    wakeup->links.len = kept * sizeof *all;
}

static void look(struct timer *timer, uint64_t now_ns)
{
    struct wakeup *wakeup = (struct wakeup *)timer;
    if (wakeup->hook.group == NULL)
        wake(wakeup, link_count(wakeup));
    uint64_t next_ns = wakeup->read_ns + KEPT_NS;
    if (link_count(wakeup) > 0) {
        next_ns = max_u64(find_due_ns(wakeup, now_ns), wakeup->woken_until_ns);
    } else if (wakeup->hook.group == NULL || next_ns <= now_ns) {
        wakeup_free(wakeup);
        return;
    }
    if (next_ns <= now_ns) {
        wakeup->woken = min_u64(max_u64(2 * wakeup->woken, 1), link_count(wakeup));
        wake(wakeup, wakeup->woken);
        next_ns = wakeup->woken_until_ns = now_ns + PATIENCE_NS;
    }
    timers_set(wakeup->hook.timers, timer, next_ns);
}

/* Returns the earliest time at which a read can find something. */
static uint64_t find_due_ns(struct wakeup *wakeup, uint64_t now_ns)
{
    const struct wakeups *wakeups = wakeup->wakeups;
    struct group *group = wakeup->hook.group;
    const bool has_room = wakeup->is_limited && group_load(group) < wakeup->load;
    if (has_room || wakeup->news_idx > wakeup->seen_idx || wakeup->due_ns <= now_ns)
        return now_ns;
    const struct read_terms terms =
        rules_terms(wakeups->settings, wakeups->groups, group, 0, now_ns);
    const uint64_t due_ns = min_u64(wakeup->due_ns, rules_free_ns(&terms, group));
    return due_ns <= now_ns ? due_ns : min_u64(due_ns, find_idle_ns(wakeup, now_ns));
}

/* Returns when the link with the shortest claim can get an event. If that is now, the link moves to
 * the head of the queue. */
static uint64_t find_idle_ns(struct wakeup *wakeup, uint64_t now_ns)
{
    const struct wakeups *wakeups = wakeup->wakeups;
    struct idle_link *all = BUF_ITEMS(struct idle_link, &wakeup->links);
    size_t best = 0;
    /* A claim of 0, for none, wraps to the maximum. */
    for (size_t i = 1; i < link_count(wakeup); i++) {
        if (all[i].claim - 1 < all[best].claim - 1)
            best = i;
    }
    const struct idle_link soonest = all[best];
    if (soonest.claim == 0)
        return UINT64_MAX;
    const struct read_terms terms =
        rules_terms(wakeups->settings, wakeups->groups, wakeup->hook.group, soonest.claim, now_ns);
    const uint64_t due_ns = rules_free_ns(&terms, wakeup->hook.group);
    if (due_ns <= now_ns) {
        memmove(all + 1, all, best * sizeof *all);
        all[0] = soonest;
    }
    return due_ns;
}

static void wake(struct wakeup *wakeup, size_t count)
{
    struct env *env = wakeup->wakeups->env;
    struct msg_group_news news = {.key = wakeup->label.key, .group = wakeup->label.name};
    for (size_t i = 0; i < count; i++) {
        const struct idle_link *idle = BUF_ITEMS(struct idle_link, &wakeup->links) + i;
        struct buf *out = env_reply_to(env, idle->link);
        news.claim = idle->claim;
        if (out != NULL)
            msg_pack_group_news(out, &news);
    }
    if (count > 0)
        buf_consume(&wakeup->links, count * sizeof(struct idle_link));
}

static void sweep(struct timer *timer, uint64_t now_ns)
{
    struct wakeups *wakeups = (struct wakeups *)timer;
    wakeups->unswept = min_u64(wakeups->unswept, wakeups->count);
    for (unsigned i = 0; i < SWEEP_WAKEUPS && wakeups->unswept > 0; i++, wakeups->unswept--) {
        struct wakeup *wakeup = TAILQ_FIRST(&wakeups->all);
        TAILQ_REMOVE(&wakeups->all, wakeup, all);
        TAILQ_INSERT_TAIL(&wakeups->all, wakeup, all);
        if (wakeup->filter == NULL || wakeup->seen_idx >= wakeups->event_idx)
            continue;
        wakeup->due_ns = min_u64(wakeup->due_ns, wakeup->read_ns + SWEEP_NS);
        touch(wakeup);
    }
    if (wakeups->unswept > 0)
        timers_set(wakeups->timers, timer, now_ns + SWEEP_NS);
}
