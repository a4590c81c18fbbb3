/* Appends one transaction: checks it, looks for duplicates, compares what it demands of streams
 * (versions.c), encodes it. These decisions see all entries of the log, committed or not. So each
 * answer waits until the entries that it rests on are committed. */
#include "bucketd/core/events/events.h"

#include <stdlib.h>

#include "bucketd/core/log/event.h"
#include "common/assert.h"
#include "common/stream_name.h"

static bool may_wait(struct events *events, uint32_t link, uint64_t req_id, size_t len);
static bool is_taken(struct events *events, uint32_t link, const struct msg_append_req *req);
static size_t first_waiting(const struct events *events, uint32_t *ret_link, struct msg *ret_msg);
static void drop_consumed(struct events *events);
static enum err append_now(struct events *events, uint32_t link, const struct msg_append_req *req);
static bool may_be_stored(struct events *events, uint32_t link, const struct msg_append_req *req);
static enum err store(struct events *events, uint32_t link, const struct msg_append_req *req);
static void fail_order(struct events *events, uint32_t link, const struct msg_append_req *req);
static void keep_waiting(struct events *events, uint32_t link, const struct msg *msg);
static bool is_valid(struct events *events, uint32_t link, const struct msg_append_req *req);
static const char *event_problem(const struct events *events, const struct msg_append_req *req,
                                 const struct rec_new_event *event);
static bool repeats_an_id(struct append_scratch *scratch, uint32_t count);
static int compare_ids(const void *a, const void *b);
static void reserve_scratch(struct append_scratch *scratch, uint32_t count);
static bool answer_duplicate(struct events *events, uint32_t link,
                             const struct msg_append_req *req);
static bool same_content(const struct rec_new_event *asked, const struct event_view *stored);
static void encode(struct events *events, uint32_t link, const struct msg_append_req *req);
static void reply_appended(struct events *events, uint32_t link, uint64_t req_id,
                           uint64_t first_seq, uint32_t count, bool duplicate);

static void resume(void *ctx)
{
    append_retry_waiting(ctx);
}

void append_init(struct events *events)
{
    events->append.reader.wait = (struct pager_wait){
        .resume = resume, .ctx = events, .link = PAGER_NO_LINK, .for_appends = true};
    stamps_init(events);
}

void append_release(struct events *events)
{
    struct append_scratch *scratch = &events->append;
    free(scratch->events);
    free(scratch->records);
    free(scratch->positions);
    free(scratch->streams);
    buf_release(&scratch->reply);
    buf_release(&scratch->deletes);
    buf_release(&scratch->versions);
    buf_release(&scratch->description);
    reader_release_memory(&scratch->reader);
    *scratch = (struct append_scratch){0};
}

void append_on_request(struct events *events, uint32_t link, const struct msg *msg)
{
    const struct msg_append_req *req = &msg->u.append_req;
    size_t len = req->events.len + req->guards.len + req->acks.len + req->deletes.len;
    if (!may_wait(events, link, req->req_id, len) || !is_taken(events, link, req))
        return;
    /* Requests take effect in the order in which they were sent: later ones wait, too. */
    bool others_wait = events->waiting.len > events->waiting_at;
    if (!others_wait && append_now(events, link, req) != ERR_AGAIN)
        return;
    keep_waiting(events, link, msg);
}

void append_on_close(struct events *events, uint32_t link, const struct msg *msg)
{
    const struct msg_close_req *req = &msg->u.close_req;
    if (!raft_leads(events->raft))
        gate_fail_not_leader(&events->gate, link, req->req_id);
    else if (stamps_close(events, link, req) == ERR_AGAIN &&
             may_wait(events, link, req->req_id, sizeof *req))
        keep_waiting(events, link, msg);
}

/* False: the queue has no room for so many bytes, and the request is failed. */
static bool may_wait(struct events *events, uint32_t link, uint64_t req_id, size_t len)
{
    if (events->waiting.len - events->waiting_at + len <= WAITING_BYTES_MAX)
        return true;
    request_fail(events->env, link, req_id, ERR_BUSY, "bucket %u: too many appends queued",
                 events->config->bucket);
    return false;
}

/* Uncommitted entries are all in one segment: the log leaves a segment only when all in it is
 * committed. */
static uint64_t uncommitted_bytes(const struct wal *wal)
{
    const struct tail_entry *first = wal_tail_entry(wal, wal_commit_idx(wal) + 1);
    const struct tail_entry *last = wal_tail_entry(wal, wal_last_idx(wal));
    return first == NULL || last == NULL ? 0 : last->at.offset + last->len - first->at.offset;
}

/* Only a leader takes appends: in the order of their numbers, and while it doesn't have too many
 * uncommitted bytes. A refusal here changes neither the log nor the order. */
static bool is_taken(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, link, req->req_id);
        return false;
    }
    if (order_check(&events->order, req) != ERR_OK) {
        fail_order(events, link, req);
        return false;
    }
    if (!raft_is_alone(events->raft) &&
        uncommitted_bytes(events->wal) > events->uncommitted_bytes_max) {
        request_fail(events->env, link, req->req_id, ERR_BUSY,
                     "bucket %u: too many appends await a quorum (replication.uncommitted_bytes)",
                     events->config->bucket);
        return false;
    }
    order_take(&events->order, req);
    return true;
}

void append_fail_waiting(struct events *events)
{
    groups_retry_waiting(events);
    while (events->waiting_at < events->waiting.len) {
        uint32_t link;
        struct msg msg;
        events->waiting_at += first_waiting(events, &link, &msg);
        gate_fail_not_leader(&events->gate, link,
                             msg.tag == TAG_close_req ? msg.u.close_req.req_id
                                                      : msg.u.append_req.req_id);
    }
    buf_clear(&events->waiting, 1u << 20);
    events->waiting_at = 0;
}

void append_retry_waiting(struct events *events)
{
    groups_retry_waiting(events);
    while (events->waiting_at < events->waiting.len) {
        uint32_t link;
        struct msg msg;
        size_t len = first_waiting(events, &link, &msg);
        enum err err = msg.tag == TAG_close_req ? stamps_close(events, link, &msg.u.close_req)
                                                : append_now(events, link, &msg.u.append_req);
        if (err == ERR_AGAIN) {
            drop_consumed(events);
            return;
        }
        events->waiting_at += len;
    }
    buf_clear(&events->waiting, 1u << 20);
    events->waiting_at = 0;
}

/* Returns how many bytes of the queue it takes. */
static size_t first_waiting(const struct events *events, uint32_t *ret_link, struct msg *ret_msg)
{
    const uint8_t *at = events->waiting.ptr + events->waiting_at;
    size_t len = load_u32(at + 4);
    struct span frame = span_of(at + 8, len);
    enum err err = msg_unpack(&frame, ret_msg);
    ASSERT(err == ERR_OK && (ret_msg->tag == TAG_append_req || ret_msg->tag == TAG_close_req));
    *ret_link = load_u32(at);
    return 8 + len;
}

/* Under steady load the queue is never empty. Moving only where less is left than was consumed
 * makes each byte move once at most, and the queue holds at most twice what waits. */
static void drop_consumed(struct events *events)
{
    if (events->waiting_at > events->waiting.len / 2) {
        buf_consume(&events->waiting, events->waiting_at);
        events->waiting_at = 0;
    }
}

/* Answers the request, or returns ERR_AGAIN where its checks wait for the disk, or the log can't
 * take it before something else has ended. */
static enum err append_now(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct append_scratch *scratch = &events->append;
    if (!events_may_write(events) || scratch->reader.wait.pending)
        return ERR_AGAIN;
    scratch->waits = false;
    pager_enter(events->scans.pager, &scratch->reader.wait);
    const bool may = may_be_stored(events, link, req);
    pager_leave(events->scans.pager, scratch->waits);
    if (scratch->waits)
        return ERR_AGAIN;
    return may ? store(events, link, req) : ERR_OK;
}

/* The checks, in their order. False: the request is answered, or waits. */
static bool may_be_stored(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (order_is_broken(&events->order, req)) {
        fail_order(events, link, req);
        return false;
    }
    if (!is_valid(events, link, req))
        return false;
    if (PLANTED(events->config, PLANT_GUARDS_FIRST) && !versions_check_guards(events, link, req))
        return false;
    if (PLANTED(events->config, PLANT_ACKS_FIRST) && req->acks.len > 0 &&
        !acks_check(events, link, req))
        return false;
    /* With other replicas, a request may arrive after its own retry. */
    bool known =
        (req->flags & (APPEND_RETRY | APPEND_GIVEN_ID)) != 0 || !raft_is_alone(events->raft);
    if (known && answer_duplicate(events, link, req))
        return false;
    /* Behind the duplicates: what is repeated gets its first answer, whatever came since. */
    if (req->guards.len > 0 && !versions_check_guards(events, link, req))
        return false;
    if (req->acks.len > 0 && !acks_check(events, link, req))
        return false;
    return versions_check(events, link, req) &&
           ((req->flags & APPEND_DELETES) == 0 || deletes_check(events, link, req));
}

static enum err store(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (raft_is_damaged(events->raft)) {
        request_fail(events->env, link, req->req_id, ERR_READONLY,
                     "bucket %u rejects appends: its log is corrupt at segment %lu offset %lu; it "
                     "can be read",
                     events->config->bucket, events->damage.segment, events->damage.offset);
        return ERR_OK;
    }
    uint64_t bound = wal_entry_bound(events->append.events, (uint32_t)req->count);
    if (bound > wal_entry_max(events->wal)) {
        request_fail(events->env, link, req->req_id, ERR_MAXSIZE,
                     "the transaction needs %lu bytes, a segment takes %lu (segment.size_bytes)",
                     bound, wal_entry_max(events->wal));
        return ERR_OK;
    }
    enum err err = events_find_room(events, bound);
    if (err == ERR_OK) {
        encode(events, link, req);
    } else if (err != ERR_AGAIN) {
        order_break(&events->order, req);
        request_fail(events->env, link, req->req_id, err,
                     "disk full, nothing was stored: free space and try again");
    }
    return err == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
}

static void fail_order(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    request_fail(events->env, link, req->req_id, ERR_ORDER,
                 "append %lu of epoch %lu isn't the next one", req->number, req->epoch);
}

static void keep_waiting(struct events *events, uint32_t link, const struct msg *msg)
{
    struct buf *waiting = &events->waiting;
    size_t head = waiting->len;
    buf_append_zeros(waiting, 8);
    msg_pack(waiting, msg);
    store_u32(waiting->ptr + head, link);
    store_u32(waiting->ptr + head + 4, (uint32_t)(waiting->len - head - 8));
}

/* Unpacks the events and checks everything that can be checked without looking at what is stored:
 * what comes from netd is trusted no more than it must be. */
static bool is_valid(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    const char *problem = NULL;
    uint64_t bytes = 0;
    if (query_partition(events, link, req->req_id, req->partition) == NULL)
        return false;
    if (uuid_hash(&req->partition_key) % events->config->partition_count != req->partition ||
        uuid_is_nil(&req->partition_key))
        problem = "the partition key doesn't belong to the partition";
    if (req->count == 0 || req->count > req->events.len)
        problem = "a transaction has at least one event, and as many as it says";
    if (req->proposal > STAMPS_ASKED_MAX)
        problem = "the proposed position is too high";
    if (problem == NULL) {
        struct append_scratch *scratch = &events->append;
        struct span list = req->events;
        reserve_scratch(scratch, (uint32_t)req->count);
        for (uint32_t i = 0; i < req->count && problem == NULL; i++) {
            struct rec_new_event *event = &scratch->records[i];
            if (rec_next_new_event(&list, event) != ERR_OK) {
                problem = "fewer events than the transaction says";
                break;
            }
            problem = event_problem(events, req, event);
            bytes += event->stream.len + event->name.len + event->metadata.len + event->payload.len;
            scratch->events[i] = (struct wal_event){
                .event_id = event->event_id,
                .timestamp_ms = event->timestamp_ms,
                .stream = event->stream,
                .name = event->name,
                .metadata = event->metadata,
                .payload = event->payload,
            };
        }
        if (problem == NULL && list.len > 0)
            problem = "more events than the transaction says";
        if (problem == NULL && (req->flags & APPEND_GIVEN_ID) != 0 &&
            repeats_an_id(scratch, (uint32_t)req->count))
            problem = "an event id occurs twice in the transaction";
        if (problem == NULL && (req->deletes.len > 0 || (req->flags & APPEND_DELETES) != 0))
            problem = deletes_problem(req, scratch->records);
        scratch->deleted = 0;
    }
    if (problem != NULL)
        request_fail(events->env, link, req->req_id, ERR_INVALID, "%s", problem);
    else if (bytes > events->transaction_bytes_max) {
        request_fail(
            events->env, link, req->req_id, ERR_MAXSIZE,
            "the transaction has %lu bytes, the limit is %lu (append.max_transaction_bytes)", bytes,
            events->transaction_bytes_max);
        return false;
    }
    return problem == NULL;
}

static const char *event_problem(const struct events *events, const struct msg_append_req *req,
                                 const struct rec_new_event *event)
{
    _Static_assert(STREAM_ID_LEN_MAX == 255 && EVENT_NAME_LEN_MAX == 255, "the texts name them");
    if (event->stream.len < 1 || event->stream.len > STREAM_ID_LEN_MAX)
        return "stream id must be between 1 and 255 characters in length";
    if (event->name.len > EVENT_NAME_LEN_MAX)
        return "event name must be at most 255 bytes";
    if (event->metadata.len + event->payload.len > events->event_bytes_max)
        return "metadata and payload are larger than append.max_event_bytes";
    if (event->timestamp_ms > UINT64_MAX / NS_PER_MS)
        return "invalid timestamp format: expected milliseconds, got nanoseconds";
    if (event->expect > EXPECT_VERSION)
        return "unknown kind of expected version";
    if (uuid_hash(&event->event_id) != uuid_hash(&req->partition_key))
        return "the event id must embed the partition hash";
    return NULL;
}

static bool repeats_an_id(struct append_scratch *scratch, uint32_t count)
{
    if (count < 2)
        return false;
    struct uuid *ids = malloc(count * sizeof *ids);
    ASSERT(ids != NULL);
    for (uint32_t i = 0; i < count; i++)
        ids[i] = scratch->records[i].event_id;
    qsort(ids, count, sizeof *ids, compare_ids);
    bool repeats = false;
    for (uint32_t i = 1; i < count; i++)
        repeats |= uuid_equal(&ids[i - 1], &ids[i]);
    free(ids);
    return repeats;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct uuid));
}

static void reserve_scratch(struct append_scratch *scratch, uint32_t count)
{
    if (count > scratch->cap) {
        scratch->cap = count < 16 ? 16 : count;
        scratch->events = realloc(scratch->events, scratch->cap * sizeof *scratch->events);
        scratch->records = realloc(scratch->records, scratch->cap * sizeof *scratch->records);
        scratch->positions = realloc(scratch->positions, scratch->cap * sizeof *scratch->positions);
        uint32_t streams = 16;
        while (streams < 2 * scratch->cap)
            streams *= 2;
        scratch->streams = realloc(scratch->streams, streams * sizeof *scratch->streams);

        ASSERT(scratch->events != NULL && scratch->records != NULL && scratch->positions != NULL &&
               scratch->streams != NULL);
    }
}

/* True where the request is answered: all its events are stored, as one transaction of the same
 * content (the first answer again), or one of its ids belongs to something else. */
static bool answer_duplicate(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct append_scratch *scratch = &events->append;
    const struct uuid *found = NULL;
    struct uuid transaction_id;
    uint64_t first_seq = 0;
    bool same = true;
    memset(&transaction_id, 0, sizeof transaction_id);
    for (uint32_t i = 0; i < req->count; i++) {
        struct event_view stored;
        enum err err = reader_find(&events->scans, &scratch->reader, &scratch->records[i].event_id,
                                   req->count - i, &stored);
        if (append_must_wait(events, err))
            return true;
        if (err == ERR_NOTFOUND || (PLANTED(events->config, PLANT_RETRY_UNERASES) &&
                                    err == ERR_OK && (stored.more & MORE_EMPTIED) != 0)) {
            same = false;
            if (found == NULL && i + 1 == req->count)
                return false;
            continue;
        }
        if (err != ERR_OK) {
            /* What can't be read may be the first try of this request. */
            bool retry = (req->flags & APPEND_RETRY) != 0;
            if (retry)
                order_break(&events->order, req);
            request_fail(events->env, link, req->req_id, retry ? ERR_IO : ERR_READ,
                         "%s: stored data is corrupt",
                         retry ? "outcome unknown, a first try may be stored"
                               : "can't check whether the event ids are new");
            return true;
        }
        if (found == NULL)
            found = &scratch->records[i].event_id;
        if (i == 0) {
            transaction_id = stored.transaction_id;
            first_seq = stored.sequence;
        }
        struct uuid key = stream_name_key(&stored.partition_key, stored.stream);
        same = same && same_content(&scratch->records[i], &stored) && stored.count == req->count &&
               stored.sequence == first_seq + i &&
               uuid_equal(&transaction_id, &stored.transaction_id) &&
               uuid_equal(&key, &req->partition_key);
        if (!PLANTED(events->config, PLANT_REPEATED_ANEW))
            scratch->events[i].version = stored.version;
        scratch->events[i].timestamp_ms = stored.timestamp_ms;
        scratch->events[i].position = stored.position;
        for (struct deletion deletion; deletion_next(&stored.deletes, &deletion);)
            scratch->deleted += deletion.count;
        if (!same)
            break;
    }
    if (same) {
        events->counts.duplicates++;
        if (PLANTED(events->config, PLANT_DUPLICATE_STAMPED))
            stamps_give(events, req->proposal, scratch->events, (uint32_t)req->count);
        reply_appended(events, link, req->req_id, first_seq, (uint32_t)req->count, true);
    } else {
        char id[UUID_TEXT_LEN + 1] = {0};
        char text[96];
        uuid_format(found, id);
        int len = snprintf(text, sizeof text, "event %s already stored", id);
        answers_refuse(&events->answers, link,
                       &(struct msg_fail_reply){.req_id = req->req_id,
                                                .error = ERR_EXISTS,
                                                .text = span_of(text, (size_t)len)},
                       false);
    }
    return true;
}

/* A late retry must not bring erased content back. Of a deletion, the leader wrote a part. */
static bool same_content(const struct rec_new_event *asked, const struct event_view *stored)
{
    if ((stored->more & (MORE_EMPTIED | MORE_DELETES)) != 0)
        return span_equal(asked->stream, stored->stream);
    return span_equal(asked->stream, stored->stream) && span_equal(asked->name, stored->name) &&
           span_equal(asked->metadata, stored->metadata) &&
           span_equal(asked->payload, stored->payload);
}

static void encode(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct append_scratch *scratch = &events->append;
    uint32_t partition = (uint32_t)req->partition, count = (uint32_t)req->count;
    uint64_t first_seq = wal_next_seq(events->wal, partition);
    const struct uuid *id = count == 1 ? &scratch->events[0].event_id : &req->transaction_id;
    const struct uuid *key =
        (req->flags & APPEND_NAMES_KEY) != 0 ? &(const struct uuid){{0}} : &req->partition_key;
    stamps_give(events, req->proposal, scratch->events, count);
    (void)wal_append_tx(events->wal, partition, key, id, scratch->events, count,
                        scratch->positions);
    struct span acks = scratch->events[0].acks;
    if (acks.len > 0)
        ledger_on_decided(events->groups.ledger, acks, events->groups.decision.now_ns);
    if (scratch->deletes_or_trims) {
        derived_on_written(events->derived);
        parked_on_stored(events, partition, &req->partition_key, scratch->events, count);
    } else {
        derived_on_tx(events->derived, &(struct derived_tx){.partition = partition,
                                                            .count = count,
                                                            .first_seq = first_seq,
                                                            .partition_key = &req->partition_key,
                                                            .events = scratch->events,
                                                            .positions = scratch->positions});
    }
    events->counts.appends++;
    reply_appended(events, link, req->req_id, first_seq, count, false);
}

enum err append_own(struct events *events, uint32_t partition, const struct uuid *key,
                    struct wal_event *event)
{
    uint32_t i, position;
    struct index_stream found = {.partition_key = *key};
    enum err err = segments_find_stream(events->segments, partition, event->stream,
                                        events->segments->count, &i, &found, NULL);
    if (err == ERR_OK || err == ERR_NOTFOUND)
        err = uuid_equal(&found.partition_key, key) ? ERR_OK : ERR_EXISTS;
    if (err == ERR_OK)
        err = events_find_room(events, wal_entry_bound(event, 1));
    if (err != ERR_OK)
        return err;
    event->version = found.first_version + found.count;
    stamps_give(events, 0, event, 1);
    (void)wal_append_tx(events->wal, partition, key, &event->event_id, event, 1, &position);
    derived_on_written(events->derived);
    parked_on_stored(events, partition, key, event, 1);
    return ERR_OK;
}

static void reply_appended(struct events *events, uint32_t link, uint64_t req_id,
                           uint64_t first_seq, uint32_t count, bool duplicate)
{
    struct append_scratch *scratch = &events->append;
    scratch->reply.len = 0;
    for (uint32_t i = 0; i < count; i++) {
        rec_pack_appended_event(&scratch->reply,
                                &(struct rec_appended_event){
                                    .version = scratch->events[i].version,
                                    .timestamp_ms = scratch->events[i].timestamp_ms,
                                    .position = scratch->events[i].position,
                                });
    }
    struct buf *out = answers_begin(&events->answers, link, req_id, false);
    if (out == NULL)
        return;
    msg_pack_append_reply(out, &(struct msg_append_reply){
                                   .req_id = req_id,
                                   .first_sequence = first_seq,
                                   .count = count,
                                   .duplicate = duplicate,
                                   .events = buf_span(&scratch->reply),
                                   .deleted = scratch->deleted,
                               });
    answers_end(&events->answers);
}
