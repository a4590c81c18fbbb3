/* Lists of streams, a page at a time. The index files are read in the pool, further than one page
 * needs: later pages come from that list and from the indexes in memory. */
#include "bucketd/core/events/events.h"

#include "common/assert.h"
#include "common/glob.h"
#include "common/stream_name.h"

/* So many are read ahead. One page looks at less, so that a list always has a page. */
#define WALK_STREAMS 2048u
#define WAITING_MAX  1024u

/* A streams_req that waits for the pool. */
struct list_request {
    uint64_t req_id, from;
    uint32_t link, count, pattern_len;
    uint8_t pattern[STREAM_PATTERN_LEN_MAX];
};

static void fail_damaged(struct events *events, uint32_t link, uint64_t req_id);
static void start_walk(struct events *events);
static void on_walked(void *ctx, enum err err);
static void on_paged(void *ctx);
static struct lsn committed_end(const struct events *events);
static bool answer(struct events *events, const struct list_request *request);
static bool reply(struct events *events, const struct list_request *request,
                  const struct begun_list *page);
static enum err find_listed(struct events *events, const struct begun_stream *stream);

void streams_on_request(struct events *events, uint32_t link, const struct msg_streams_req *req)
{
    struct stream_lists *lists = &events->lists;
    struct list_request request = {.req_id = req->req_id, .from = req->from, .link = link};
    events->counts.reads++;
    if (req->from >= STREAM_HASH_END || req->pattern.len > sizeof request.pattern) {
        request_fail(events->env, link, req->req_id, ERR_INVALID,
                     "a pattern has at most %u bytes, and a hash %u bits", STREAM_PATTERN_LEN_MAX,
                     STREAM_HASH_BITS);
        return;
    }
    if (streams_may_lack(events)) {
        fail_damaged(events, link, req->req_id);
        return;
    }
    request.count = (uint32_t)max_u64(1, min_u64(req->count, STREAMS_PAGE));
    request.pattern_len = (uint32_t)req->pattern.len;
    if (req->pattern.len > 0)
        memcpy(request.pattern, req->pattern.ptr, req->pattern.len);

    bool current = !lists->walk.running && lists->walk.sealed == events->segments->sealed;
    if (current && answer(events, &request))
        return;
    if (lists->waiting.len >= WAITING_MAX * sizeof request) {
        request_fail(events->env, link, req->req_id, ERR_BUSY, "bucket %u: too many reads queued",
                     events->config->bucket);
        return;
    }
    buf_append(&lists->waiting, &request, sizeof request);
    if (!lists->walk.running && !lists->wait.pending)
        start_walk(events);
}

void streams_release(struct events *events)
{
    segments_walk_release(&events->lists.walk);
    pager_wait_release(&events->lists.wait);
    buf_release(&events->lists.waiting);
}

bool streams_may_lack(const struct events *events)
{
    return events->segments->holed || commit_is_end_unknown(&events->partitions);
}

static void fail_damaged(struct events *events, uint32_t link, uint64_t req_id)
{
    request_fail(events->env, link, req_id, ERR_READ,
                 "bucket %u: streams may be missing, a part of the log is corrupt",
                 events->config->bucket);
}

/* From where the first of the waiting requests begins. */
static void start_walk(struct events *events)
{
    struct stream_lists *lists = &events->lists;
    struct list_request first;
    memcpy(&first, lists->waiting.ptr, sizeof first);
    lists->asked = lists->waiting.len;
    segments_walk_release(&lists->walk);
    lists->walk =
        (struct stream_walk){.end = committed_end(events), .done = on_walked, .ctx = events};
    begun_init(&lists->walk.list, first.from, WALK_STREAMS);
    segments_walk(events->segments, &lists->walk);
}

/* The list has all streams of its range that there were when the walk began. Newer ones are in
 * memory, unless a segment was sealed meanwhile: then requests that came later wait for the next
 * walk. */
static void on_walked(void *ctx, enum err err)
{
    struct events *events = ctx;
    struct stream_lists *lists = &events->lists;
    bool current = lists->walk.sealed == events->segments->sealed;
    struct buf waiting = lists->waiting;
    const size_t asked = lists->asked;
    lists->waiting = (struct buf){0};
    lists->asked = 0;
    for (size_t at = 0; at < waiting.len; at += sizeof(struct list_request)) {
        struct list_request request;
        memcpy(&request, waiting.ptr + at, sizeof request);
        if (err != ERR_OK || streams_may_lack(events))
            fail_damaged(events, request.link, request.req_id);
        else if (!(current || at < asked) || !answer(events, &request))
            buf_append(&lists->waiting, &request, sizeof request);
        if (at < asked)
            lists->asked = lists->waiting.len;
    }
    buf_release(&waiting);
    if (lists->waiting.len > 0 && !lists->wait.pending)
        start_walk(events);
}

static void on_paged(void *ctx)
{
    on_walked(ctx, ERR_OK);
}

/* What lies behind it isn't committed, or not surely. */
static struct lsn committed_end(const struct events *events)
{
    const struct wal *wal = events->wal;
    if (raft_is_damaged(events->raft) && !raft_is_alone(events->raft))
        return (struct lsn){.segment = wal_segment(wal)};
    const struct tail_entry *next = wal_tail_entry(wal, wal_commit_idx(wal) + 1);
    return next != NULL ? next->at : (struct lsn){.segment = UINT64_MAX};
}

/* False: the list at hand doesn't have all of the page, or index pages come from the disk. */
static bool answer(struct events *events, const struct list_request *request)
{
    struct begun_list *known = &events->lists.walk.list;
    if (events->lists.wait.pending || !begun_wants(known, request->from))
        return false;
    struct begun_list page;
    begun_init(&page, request->from, request->count);
    page.until = known->until;
    segments_list_memory(events->segments, committed_end(events), &page);
    for (uint32_t i = 0; i < known->count && known->streams[i].hash < page.until; i++)
        begun_add(&page, &known->streams[i]);
    begun_finish(&page);
    const bool last = page.until == STREAM_HASH_END;
    const bool answered = (last || page.count >= page.wanted) && reply(events, request, &page);
    begun_release(&page);
    if (last && answered)
        begun_release(known);
    return answered;
}

/* False: it waits for the pager. */
static bool reply(struct events *events, const struct list_request *request,
                  const struct begun_list *page)
{
    struct buf *out = env_reply_to(events->env, request->link);
    if (out == NULL)
        return true;
    struct pager *pager = events->scans.pager;
    struct pager_wait *wait = &events->lists.wait;
    wait->resume = on_paged;
    wait->ctx = events;
    wait->link = request->link;
    struct span pattern = span_of(request->pattern, request->pattern_len);
    struct buf names = {0}, printed = {0};
    uint32_t missed = 0;
    pager_enter(pager, wait);
    for (uint32_t i = 0; i < page->count && (missed == 0 || !pager_is_full(pager)); i++) {
        const struct begun_stream *stream = &page->streams[i];
        struct span name = span_of(stream->name, stream->name_len);
        if (pattern.len > 0) {
            printed.len = 0;
            stream_name_print(&printed, &stream->partition_key, name);
            if (!glob_match(pattern, buf_span(&printed)))
                continue;
        }
        const enum err err = find_listed(events, stream);
        missed += err == ERR_AGAIN;
        pager_found(pager, i + 1 - missed);
        if (err == ERR_OK)
            rec_pack_stream_name(
                &names,
                &(struct rec_stream_name){.partition_key = stream->partition_key, .stream = name});
    }
    pager_leave(pager, missed > 0);
    uint64_t next = page->until == STREAM_HASH_END ? 0 : page->until;
    if (missed == 0)
        msg_pack_streams_reply(out, &(struct msg_streams_reply){.req_id = request->req_id,
                                                                .next = next,
                                                                .streams = buf_span(&names)});
    buf_release(&names);
    buf_release(&printed);
    return missed == 0;
}

/* ERR_OK: it is a client's, and something committed is left of it, or may be. ERR_NOTFOUND;
 * ERR_AGAIN. */
static enum err find_listed(struct events *events, const struct begun_stream *stream)
{
    struct segments *segments = events->segments;
    struct span name = span_of(stream->name, stream->name_len);
    struct uuid key = stream_name_key(&stream->partition_key, name);
    uint32_t partition = uuid_hash(&key) % events->config->partition_count, i, position;
    struct index_stream found;
    if (is_deletions(&key, name))
        return ERR_NOTFOUND;
    enum err err = runs_find_stream(events->scans.runs, partition, name, &i, &found, NULL);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? err : ERR_OK;
    uint64_t first = deletions_first(events->deletions, partition, name, found.first);
    if (first == found.first_version + found.count)
        return ERR_NOTFOUND;
    if (i == RUNS_NO_PART)
        return ERR_OK;
    struct lsn end = committed_end(events);
    /* A single replica begins a segment before all of the last one is committed. */
    while (first < found.first_version && segments->list[i].number > end.segment) {
        err = segments_find_stream(segments, partition, name, i, &i, &found, NULL);
        if (err != ERR_OK || first >= found.first_version + found.count)
            return err == ERR_AGAIN ? err : ERR_OK;
    }
    if (first < found.first_version || segments->list[i].number < end.segment)
        return ERR_OK;
    err = index_stream_position(segments->list[i].index, &found,
                                (uint32_t)(first - found.first_version), &position);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? err : ERR_OK;
    return segments->list[i].number == end.segment && position < end.offset ? ERR_OK : ERR_NOTFOUND;
}
