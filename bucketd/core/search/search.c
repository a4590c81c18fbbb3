/* Runs the searches behind `sierradb find`. Each reads backwards through the log
 * (scan/backwards.h), and its `filter` keeps or counts the matches.
 *
 * Appends come first: all searches share one background reader, and take turns chunk by chunk. A
 * chunk stays within a segment, whose index of names may spare reading it. A search answers when
 * its result is full, the log ends, or ANSWER_NS has passed.
 *
 * An answer's cursor names an event, not an offset: `partition`, and in `need` its sequence plus 1.
 * Replicas have the same events in the same order, though at other offsets, so the next request can
 * go to any replica. Within a request, the search stands at an offset, and fails if a compaction
 * moves the events. */
#include "bucketd/core/search/search.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "bucketd/core/search/search_filter.h"
#include "bucketd/core/scan/backwards.h"
#include "bucketd/core/scan/partition.h"
#include "common/assert.h"

/* Only a flood of requests exceeds this, and gets ERR_BUSY. */
#define SEARCHES_MAX 256u
/* A search answers with what it has after this time, so that its asker can show progress. */
#define ANSWER_NS (250 * NS_PER_MS)

struct search {
    TAILQ_ENTRY(search) in_turn;
    uint32_t link;
    uint64_t req_id, answer_ns;
    uint64_t partition, need; /* the cursor, as in find_req */
    bool gentle;
    bool has_begun, has_moved;
    uint32_t layout; /* see struct scans */
    uint64_t at;     /* the place, as in a backwards_source */
    struct search_filter filter;
};

static bool is_valid(struct events *events, struct search *search, const struct msg_find_req *req);
static void take_turn(struct searches *searches, struct search *search);
static enum err step(struct searches *searches, struct search *search,
                     struct backwards_event *next);
static enum err find_start(struct events *events, struct search *search);
static enum err take_counts(struct events *events, struct search *search,
                            const struct backwards_event *next);
static enum err skip_by_names(struct events *events, struct search *search,
                              const struct backwards_event *next);
static enum err read_chunk(struct searches *searches, struct search *search);
static void answer(struct events *events, struct search *search,
                   const struct backwards_event *next);
static uint64_t thousandths_before(const struct events *events, uint64_t number);
static void search_end(struct searches *searches, struct search *search);

/* Nothing is to do, because search_turn polls the reader. */
static void resume(void *)
{
}

static bool is_waiting(const struct searches *searches)
{
    return searches->reader.wait.pending || searches->reader.resting;
}

void search_init(struct searches *searches, struct events *events)
{
    *searches = (struct searches){.events = events};
    searches->reader.source = source_of_segment(0);
    searches->reader.wait = (struct pager_wait){.resume = resume, .link = PAGER_NO_LINK};
    TAILQ_INIT(&searches->list);
}

void search_on_request(struct searches *searches, uint32_t link, const struct msg_find_req *req)
{
    struct events *events = searches->events;
    if (searches->count >= SEARCHES_MAX) {
        request_fail(events->env, link, req->req_id, ERR_BUSY, "bucket %u: too many searches wait",
                     events->config->bucket);
        return;
    }
    struct search *search = calloc(1, sizeof *search);
    ASSERT(search != NULL);
    *search = (struct search){.link = link,
                              .req_id = req->req_id,
                              .answer_ns = events->env->ops->now_ns(events->env) + ANSWER_NS,
                              .partition = req->partition,
                              .need = req->need,
                              .gentle = req->gentle};
    TAILQ_INSERT_TAIL(&searches->list, search, in_turn);
    searches->count++;
    /* Each check fails the request itself. The first does if erased content might be shown. */
    if (!query_knows_erasures(events, link, req->req_id) || !is_valid(events, search, req))
        search_end(searches, search);
}

/* Sets up the search's filter, and checks its cursor. Otherwise fails the request, and returns
 * false. */
static bool is_valid(struct events *events, struct search *search, const struct msg_find_req *req)
{
    const struct partition *partition = commit_partition(&events->partitions, req->partition);
    if (search_filter_init(&search->filter, req, events->segments->config.hash_seed) == ERR_OK &&
        (req->need == 0 || (partition != NULL && req->need <= partition->watermark)))
        return true;
    request_fail(events->env, search->link, req->req_id, ERR_INVALID,
                 "invalid cursor: begin with 0, and go on with the cursor of each reply");
    return false;
}

uint64_t search_turn(struct searches *searches)
{
    struct env *env = searches->events->env;
    const struct reader *reader = &searches->reader;
    const uint64_t now_ns = env->ops->now_ns(env);
    if (searches->count > 0 && !is_waiting(searches) && now_ns >= searches->due_ns) {
        const uint64_t used_ns = env_cpu_ns(env);
        take_turn(searches, TAILQ_FIRST(&searches->list));
        const struct budget_step step = {.kind = BACKGROUND_SEARCH,
                                         .began_ns = now_ns,
                                         .cpu_ns = env_cpu_ns(env) - used_ns,
                                         .own_due_ns = reader->resting ? reader->rest_until_ns : 0};
        searches->due_ns = budget_charge(&env->core.budget, step);
    }
    if (reader->resting)
        return reader->rest_until_ns;
    return searches->count > 0 && !is_waiting(searches) ? searches->due_ns : UINT64_MAX;
}

void search_release(struct searches *searches)
{
    for (struct search *search = TAILQ_FIRST(&searches->list), *next; search; search = next) {
        next = TAILQ_NEXT(search, in_turn);
        search_end(searches, search);
    }
    reader_release_memory(&searches->reader);
}

static void take_turn(struct searches *searches, struct search *search)
{
    struct events *events = searches->events;
    struct backwards_event next = {0};
    reader_enter(&events->scans, &searches->reader);
    const enum err err = step(searches, search, &next);
    reader_leave(&events->scans, &searches->reader, err);
    if (err == ERR_AGAIN)
        return;
    searches->is_in_chunk = false;
    if (err == ERR_OK) {
        search->has_moved = true;
        TAILQ_REMOVE(&searches->list, search, in_turn);
        TAILQ_INSERT_TAIL(&searches->list, search, in_turn);
        return;
    }
    if (err == ERR_FULL || err == ERR_NOTFOUND)
        answer(events, search, err == ERR_FULL ? &next : NULL);
    else if (err == ERR_CHANGED) /* netd asks again */
        request_fail(events->env, search->link, search->req_id, ERR_AGAIN,
                     "bucket %u: a segment was compacted", events->config->bucket);
    else
        request_fail(events->env, search->link, search->req_id, ERR_READ,
                     "bucket %u: the search has met a missing or corrupt part of the log (%s); "
                     "sierradb verify locates it",
                     events->config->bucket, err_name(err));
    search_end(searches, search);
}

/* Moves the search on by a chunk, or by what an index lets it skip, and returns ERR_OK. Returns
 * ERR_FULL if it is time to answer, with *next as the cursor; ERR_NOTFOUND if no event is left; and
 * ERR_CHANGED if the search's place is void. */
static enum err step(struct searches *searches, struct search *search, struct backwards_event *next)
{
    struct events *events = searches->events;
    if (streams_may_lack(events))
        return ERR_CORRUPT;
    if (search->has_begun && search->layout != events->scans.layout)
        return ERR_CHANGED;
    if (searches->is_in_chunk)
        return read_chunk(searches, search);
    enum err err = search->has_begun ? ERR_OK : find_start(events, search);
    if (err == ERR_OK)
        err = backwards_find(&events->scans, search->at, next);
    if (streams_may_lack(events)) /* Rebuilding an index may just have found a hole. */
        return ERR_CORRUPT;
    if (err != ERR_OK)
        return err;
    search->has_begun = true;
    search->at = next->number;
    if (search_filter_is_full(&search->filter) ||
        (search->has_moved && events->env->ops->now_ns(events->env) >= search->answer_ns))
        return ERR_FULL;
    err = search_filter_takes_counts(&search->filter) ? take_counts(events, search, next)
                                                      : skip_by_names(events, search, next);
    if (err != ERR_NOTFOUND)
        return err;
    struct reader *reader = &searches->reader;
    reader->source = source_of_segment(search->at);
    reader->filter = search->filter.wanted;
    reader->skips_erased = search->filter.what != FIND_NAMES;
    reader_begin_background(&events->scans, reader, search->gentle);
    /* The cursor would tell users who may read only some streams which others have a tag. */
    reader->skips &= search->filter.readable == NULL;
    searches->is_in_chunk = true;
    return read_chunk(searches, search);
}

/* Puts the search at the event of its cursor, or without one at the last committed event. */
static enum err find_start(struct events *events, struct search *search)
{
    search->layout = events->scans.layout;
    if (search->need == 0) {
        const struct wal *wal = events->wal;
        const struct tail_entry *end = wal_tail_entry(wal, wal_commit_idx(wal) + 1);
        search->at = end != NULL ? backwards_number(end->at.segment, (uint32_t)end->at.offset - 1)
                                 : backwards_number(wal_segment(wal), UINT32_MAX);
        return ERR_OK;
    }
    struct source source = source_of_sequence((uint32_t)search->partition, search->need - 1);
    const enum err err = partition_seek(&events->scans, &source);
    if (err != ERR_OK)
        return err;
    const struct event_address place = source_place(&events->scans, &source);
    search->at = backwards_number(place.segment, place.position);
    return ERR_OK;
}

/* Takes a whole sealed segment's counts from its index of names. Returns ERR_NOTFOUND if the events
 * must be read instead. */
static enum err take_counts(struct events *events, struct search *search,
                            const struct backwards_event *next)
{
    const uint64_t segment = next->number >> 32;
    struct backwards_event last;
    struct index_names names;
    struct index_name name;
    enum err err = backwards_find(&events->scans, backwards_number(segment, UINT32_MAX), &last);
    if (err == ERR_OK)
        err = last.number == next->number ? segments_list_names(events->segments, last.part, &names)
                                          : ERR_NOTFOUND;
    if (err != ERR_OK)
        return err;
    while (index_names_next(&names, &name))
        search_filter_add_count(&search->filter, &name.count);
    search->at = backwards_before(segment);
    return ERR_OK;
}

/* Skips the stretches of the segment in which its index of names shows no wanted name or time.
 * Returns ERR_NOTFOUND if the next event may be wanted. */
static enum err skip_by_names(struct events *events, struct search *search,
                              const struct backwards_event *next)
{
    const struct search_filter *filter = &search->filter;
    const uint32_t offset = next->event.offset;
    struct index_names names;
    struct index_name name;
    const bool narrows = filter->since_ms > 0 || filter->until_ms < UINT64_MAX ||
                         (filter->wanted != NULL && filter->wanted->name_count > 0);
    const enum err err =
        narrows ? segments_list_names(events->segments, next->part, &names) : ERR_NOTFOUND;
    if (err != ERR_OK)
        return err;
    struct stretches wanted = {.bytes = names.stretch_bytes};
    while (index_names_next(&names, &name))
        wanted.set |= search_filter_may_want(filter, &name) ? name.stretches : 0;
    if (stretches_have(&wanted, offset))
        return ERR_NOTFOUND;
    const uint64_t end = stretches_next(&wanted, offset, true);
    search->at = backwards_number(next->number >> 32, (uint32_t)(end - (end > 0)));
    return ERR_OK;
}

static enum err read_chunk(struct searches *searches, struct search *search)
{
    struct reader *reader = &searches->reader;
    struct search_filter *filter = &search->filter;
    struct event_view event;
    enum err err = ERR_OK;
    while (!search_filter_is_full(filter) &&
           (err = reader_next(&searches->events->scans, reader, &event)) == ERR_OK) {
        filter->reached_ms = event.timestamp_ms;
        reader_add_cost(reader, FILTER_COST_EVENT +
                                    search_filter_add(filter, &event, reader->fetcher.record_len));
    }
    if (err == ERR_FULL)
        filter->reached_ms = event.timestamp_ms;
    search->at = reader->source.at;
    return err == ERR_FULL || err == ERR_NOTFOUND ? ERR_OK : err;
}

/* `next` is NULL if the search has looked at all events. */
static void answer(struct events *events, struct search *search, const struct backwards_event *next)
{
    struct msg_find_reply reply = {.req_id = search->req_id,
                                   .reached_ms = search->filter.reached_ms,
                                   .found = search_filter_finish(&search->filter)};
    if (next != NULL) {
        reply.partition = next->event.partition;
        reply.need = next->event.sequence + 1;
        reply.left = thousandths_before(events, next->number);
    }
    struct buf *out = env_reply_to(events->env, search->link);
    if (out != NULL)
        msg_pack_find_reply(out, &reply);
}

/* Estimates how much of the log lies before this place, as if all sealed segments were equally
 * long. */
static uint64_t thousandths_before(const struct events *events, uint64_t number)
{
    const struct lsn end = wal_durable(events->wal);
    const uint64_t segment = number >> 32, offset = number & UINT32_MAX;
    const uint64_t all = max_u64(wal_disk_bytes(events->wal), end.offset);
    const uint64_t each = end.segment > 0 ? (all - end.offset) / end.segment : 0;
    const uint64_t within = segment < end.segment ? min_u64(offset, each) : offset;
    return min_u64(1000, 1000 * (segment * each + within) / (end.segment * each + end.offset + 1));
}

static void search_end(struct searches *searches, struct search *search)
{
    TAILQ_REMOVE(&searches->list, search, in_turn);
    searches->count--;
    search_filter_release(&search->filter);
    free(search);
}
