/* Searches: each walks backwards through the log (window.h) and keeps what it wants (sieve.h).
 *
 * Appends come first. Events are read in the pool and past the cache, one window at a time for all
 * searches together, and where appends arrive, the searches rest between two windows. */
#include <stdlib.h>
#include <sys/queue.h>

#include "bucketd/core/events/sieve.h"
#include "bucketd/core/scan/share.h"
#include "common/assert.h"

/* More wait only if somebody floods the bucket: they get ERR_BUSY. */
#define SEARCHES_MAX 256u
/* Then a search answers with what it has, so that its asker can show how far it is. */
#define ANSWER_NS (250 * NS_PER_MS)
/* Windows begin small, since the newest few events are often all that is wanted. Those of a gentle
 * search stay so: an append may have to wait for the processor that reads one. */
#define WINDOW_BYTES_MIN (32u << 10)
#define WINDOW_BYTES_MAX (512u << 10)
/* Each entry that comes during a window, or in the rest before it, makes the next rest so much
 * longer, up to so many times as long as the window took. A gentle search always rests so long. */
#define REST_NS_PER_ENTRY (2 * NS_PER_MS)
#define REST_TIMES_MAX    30u
#define REST_NS_MAX       (100 * NS_PER_MS)

struct search {
    TAILQ_ENTRY(search) in_turn;
    uint32_t link;
    uint64_t req_id, answer_ns;
    struct place place; /* of the next event */
    uint64_t left;      /* as in find_reply */
    uint32_t window_bytes;
    bool gentle; /* as in find_req */
    struct sieve sieve;
};

struct searches {
    struct job job; /* reads the window of the first search */
    struct events *events;
    TAILQ_HEAD(, search) list;
    uint32_t count;
    struct window window;
    uint64_t rest_until_ns, last_idx; /* of the log when the last window ended */

    struct pager_wait wait; /* for the index pages of a window */
    bool running;
    uint64_t began_ns;
    struct search *reader;
    struct format_salt salt;
    uint32_t layout; /* see struct scans */
    enum err err;
};

static bool begin(struct events *events, struct search *search, const struct msg_find_req *req);
static enum err step(struct searches *searches, struct search *search);
static enum err use_tags(struct searches *searches, struct search *search, bool *ret_used);
static enum err use_names(struct searches *searches, struct search *search, bool *ret_used);
static void job_work(struct job *job, struct disk *disk);
static void job_done(struct job *job);
static void answer(struct searches *searches, struct search *search);
static void fail_damaged(struct searches *searches, struct search *search, enum err err);
static void search_end(struct searches *searches, struct search *search);

/* The next turn goes on. */
static void resume(void *ctx)
{
    (void)ctx;
}

static bool is_reading(const struct searches *searches)
{
    return searches->running || searches->wait.pending;
}

void search_on_request(struct events *events, uint32_t link, const struct msg_find_req *req)
{
    if (events->searches == NULL) {
        events->searches = calloc(1, sizeof *events->searches);
        ASSERT(events->searches != NULL);
        events->searches->events = events;
        events->searches->wait = (struct pager_wait){.resume = resume, .link = PAGER_NO_LINK};
        TAILQ_INIT(&events->searches->list);
    }
    struct searches *searches = events->searches;
    if (searches->count >= SEARCHES_MAX) {
        request_fail(events->env, link, req->req_id, ERR_BUSY, "bucket %u: too many searches wait",
                     events->config->bucket);
        return;
    }
    struct search *search = calloc(1, sizeof *search);
    ASSERT(search != NULL);
    search->link = link;
    search->req_id = req->req_id;
    search->answer_ns = events->env->ops->now_ns(events->env) + ANSWER_NS;
    search->left = 1000;
    search->gentle = req->gentle;
    search->window_bytes = WINDOW_BYTES_MIN;
    TAILQ_INSERT_TAIL(&searches->list, search, in_turn);
    searches->count++;
    if (!query_knows_erasures(events, link, req->req_id) || !begin(events, search, req))
        search_end(searches, search);
}

/* False: the request is failed. */
static bool begin(struct events *events, struct search *search, const struct msg_find_req *req)
{
    const struct partition *partition = commit_partition(&events->partitions, req->partition);
    if (sieve_init(&search->sieve, req, events->segments->config.hash_seed) != ERR_OK ||
        (req->need > 0 && (partition == NULL || req->need > partition->watermark))) {
        request_fail(events->env, search->link, req->req_id, ERR_INVALID,
                     "invalid cursor: begin with 0, and go on with the cursor of each reply");
        return false;
    }
    search->place = (struct place){(uint32_t)req->partition, req->need};
    if (req->need > 0)
        return true;
    struct window window;
    enum err err = ERR_OK;
    do {
        window = (struct window){.part = events->segments->count - 1};
        err = window_close(events, &window, UINT64_MAX);
    } while (share_rebuilds(&events->scans, window.part, err));
    if (err != ERR_OK)
        request_fail(events->env, search->link, req->req_id, ERR_READ,
                     "bucket %u: its newest events are corrupt; see sierradb verify",
                     events->config->bucket);
    search->place = window.before;
    return err == ERR_OK;
}

uint64_t search_turn(struct events *events)
{
    struct searches *searches = events->searches;
    if (searches->count == 0)
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    struct search *search = TAILQ_FIRST(&searches->list);
    if (!is_reading(searches) && now_ns >= searches->rest_until_ns && search->place.need > 0) {
        TAILQ_REMOVE(&searches->list, search, in_turn);
        TAILQ_INSERT_TAIL(&searches->list, search, in_turn);
        searches->began_ns = now_ns;
        pager_enter(events->scans.pager, &searches->wait);
        enum err err = step(searches, search);
        pager_leave(events->scans.pager, err == ERR_AGAIN);
        if (err == ERR_BUSY)
            searches->rest_until_ns = now_ns + NS_PER_MS;
        else if (err != ERR_OK && err != ERR_AGAIN &&
                 !share_rebuilds(&events->scans, searches->window.part, err))
            fail_damaged(searches, search, err);
    }
    uint64_t next_ns = is_reading(searches) ? UINT64_MAX : max_u64(now_ns, searches->rest_until_ns);
    struct search *next = NULL;
    for (search = TAILQ_FIRST(&searches->list); search != NULL; search = next) {
        next = TAILQ_NEXT(search, in_turn);
        if (searches->running && search == searches->reader)
            continue;
        if (search->place.need == 0 || sieve_is_full(&search->sieve) || now_ns >= search->answer_ns)
            answer(searches, search);
        else
            next_ns = min_u64(next_ns, search->answer_ns);
    }
    return searches->count > 0 ? next_ns : UINT64_MAX;
}

void search_release(struct events *events)
{
    struct searches *searches = events->searches;
    if (searches == NULL)
        return;
    for (struct search *search = TAILQ_FIRST(&searches->list), *next; search; search = next) {
        next = TAILQ_NEXT(search, in_turn);
        search_end(searches, search);
    }
    buf_release(&searches->window.positions);
    pager_wait_release(&searches->wait);
    free(searches);
}

/* Passes over events that needn't be read, or begins to read a window. ERR_BUSY: other replicas
 * have committed the event, and it isn't on this disk yet. ERR_AGAIN of the pager. */
static enum err step(struct searches *searches, struct search *search)
{
    struct events *events = searches->events;
    struct window *window = &searches->window;
    enum err err = window_open(events, window, search->place);
    /* Where events are missing another replica has them; without one it shows what there is. */
    if (events->segments->holed && !raft_is_alone(events->raft)) {
        window->part = events->segments->count - 1;
        err = ERR_CORRUPT;
    }
    if (err != ERR_OK)
        return err;
    const uint64_t segment = events->segments->list[window->part].number;
    if (window->top >= wal_durable_end(events->wal, segment))
        return ERR_BUSY;
    search->left = window_left(events, window);
    bool used = false;
    err = use_tags(searches, search, &used);
    if (err == ERR_OK && !used)
        err = use_names(searches, search, &used);
    if (err == ERR_OK && used)
        search->place = window->before;
    if (err != ERR_OK || used)
        return err;
    err = window_fill(events, window, window->top - min_u64(window->top, search->window_bytes));
    if (err != ERR_OK)
        return err;
    if (!search->gentle)
        search->window_bytes = (uint32_t)min_u64(2ULL * search->window_bytes, WINDOW_BYTES_MAX);
    searches->running = true;
    searches->reader = search;
    searches->salt = events->scans.salt;
    searches->salt.segment = segment;
    searches->layout = events->scans.layout;
    searches->job = (struct job){.work = job_work, .done = job_done, .kind = JOB_READ};
    events->env->ops->submit(events->env, &searches->job);
    return ERR_OK;
}

/* If no event of the next window has one of the wanted tags, goes back to the last one that has it.
 * Not for users who may read only some streams: the cursor would tell them which others have the
 * tag. *ret_used: the window is closed. */
static enum err use_tags(struct searches *searches, struct search *search, bool *ret_used)
{
    struct segments *segments = searches->events->segments;
    struct window *window = &searches->window;
    const struct filter *filter = search->sieve.filter;
    if (filter == NULL || filter->item_count != 1 || search->sieve.readable != NULL)
        return ERR_OK;
    for (uint32_t i = 0; i < filter->items->tag_count; i++) {
        const uint64_t term = term_of_tag(&segments->term_space, NULL, filter->items->tags[i]);
        struct term_list list;
        uint32_t last = 0;
        enum err err = segments_find_term(segments, window->part, term, &list);
        if (err == ERR_OK)
            err = segments_seek_term(segments, window->part, &list, window->top, true, &last);
        if (err != ERR_OK && err != ERR_NOTFOUND)
            return err;
        if (err == ERR_OK && window->top - last < search->window_bytes)
            continue;
        *ret_used = true;
        search->window_bytes = WINDOW_BYTES_MIN;
        return window_close(searches->events, window, err == ERR_OK ? last + 1ULL : 0);
    }
    return ERR_OK;
}

/* A sealed segment tells how many events have each name, when they were stored, and where they are.
 * *ret_used: that has spared reading, and the window is closed. */
static enum err use_names(struct searches *searches, struct search *search, bool *ret_used)
{
    struct events *events = searches->events;
    struct window *window = &searches->window;
    struct sieve *sieve = &search->sieve;
    struct index_names names;
    struct index_name name;
    if (sieve_takes_counts(sieve)) {
        enum err err = window_close(events, window, UINT64_MAX);
        bool is_last = window->before.partition == search->place.partition &&
                       window->before.need == search->place.need;
        if (err != ERR_OK || !is_last)
            return err;
        err = window_close(events, window, 0);
        if (err == ERR_OK)
            err = segments_list_names(events->segments, window->part, &names);
        *ret_used = err == ERR_OK;
        while (*ret_used && index_names_next(&names, &name))
            sieve_add_count(sieve, &name.count);
        return err == ERR_NOTFOUND ? ERR_OK : err;
    }
    bool narrows = sieve->since_ms > 0 || sieve->until_ms < UINT64_MAX ||
                   (sieve->filter != NULL && sieve->filter->name_count > 0);
    const enum err err =
        narrows ? segments_list_names(events->segments, window->part, &names) : ERR_NOTFOUND;
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_OK : err;
    struct stretches wanted = {.bytes = names.stretch_bytes};
    while (index_names_next(&names, &name))
        wanted.set |= sieve_may_want(sieve, &name) ? name.stretches : 0;
    *ret_used = !stretches_have(&wanted, window->top);
    return *ret_used ? window_close(events, window, stretches_next(&wanted, window->top, true))
                     : ERR_OK;
}

static void job_work(struct job *job, struct disk *disk)
{
    struct searches *searches = (struct searches *)job;
    searches->err = sieve_read(&searches->reader->sieve, disk, &searches->salt, &searches->window);
}

static void job_done(struct job *job)
{
    struct searches *searches = (struct searches *)job;
    struct events *events = searches->events;
    struct search *search = searches->reader;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    const uint64_t last_idx = wal_last_idx(events->wal);
    const uint64_t entries = last_idx - min_u64(last_idx, searches->last_idx);
    const uint64_t rest_ns = min_u64(REST_TIMES_MAX * (now_ns - searches->began_ns), REST_NS_MAX);
    searches->rest_until_ns =
        now_ns + (search->gentle ? rest_ns : min_u64(rest_ns, entries * REST_NS_PER_ENTRY));
    searches->last_idx = last_idx;
    searches->running = false;
    if (searches->layout != events->scans.layout) {
        /* What was found may be of the wrong file. netd asks again. */
        request_fail(events->env, search->link, search->req_id, ERR_AGAIN,
                     "bucket %u: a segment was compacted", events->config->bucket);
        search_end(searches, search);
    } else if (searches->err != ERR_OK) {
        events->scans.on_damage(events->scans.ctx, searches->salt.segment);
        fail_damaged(searches, search, searches->err);
    } else {
        if (erasures_count(&events->deletions->waiting) > 0)
            sieve_drop_erased(&search->sieve, &events->deletions->waiting);
        search->place = searches->window.before;
        if (search->place.need == 0 || sieve_is_full(&search->sieve) || now_ns >= search->answer_ns)
            answer(searches, search);
    }
}

static void answer(struct searches *searches, struct search *search)
{
    struct env *env = searches->events->env;
    struct buf *out = env->ops->outbox(env, search->link);
    if (out != NULL)
        msg_pack_find_reply(out, &(struct msg_find_reply){.req_id = search->req_id,
                                                          .partition = search->place.partition,
                                                          .need = search->place.need,
                                                          .reached_ms = search->sieve.reached_ms,
                                                          .left = search->left,
                                                          .found = sieve_finish(&search->sieve)});
    search_end(searches, search);
}

static void fail_damaged(struct searches *searches, struct search *search, enum err err)
{
    const struct events *events = searches->events;
    request_fail(events->env, search->link, search->req_id, ERR_READ,
                 "bucket %u: the search has met a missing or corrupt part of the log (%s); "
                 "sierradb verify locates it",
                 events->config->bucket, err_name(err));
    search_end(searches, search);
}

static void search_end(struct searches *searches, struct search *search)
{
    TAILQ_REMOVE(&searches->list, search, in_turn);
    searches->count--;
    sieve_release(&search->sieve);
    free(search);
}
