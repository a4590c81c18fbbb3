/* Reads for conditions that their leader won't check (far.h). Two-phase commits use far_read
 * directly. For other appends:
 *
 * 1. Every append with conditions gets on_answer as its callback, in place of its owner's.
 * 2. On ERR_FAR, each condition's filter is run as an ordinary scan, up to at least the watermark
 *    of the refusal.
 * 3. Without a match, `after` moves up to what was read. With one, `after` moves to just below it,
 *    the condition names it as a hint, and the remaining conditions aren't read.
 * 4. The append is submitted again with these conditions, until it has another reply, or its
 *    deadline has passed. */
#include "netd/routing/far.h"

#include <stdlib.h>

#include "common/partition_map.h"
#include "netd/routing/internal.h"

struct far_append {
    struct far_reader reader; /* on_read casts this first member to the struct. */
    LIST_ENTRY(far_append) in_router;
    struct router *router;
    struct call *call;
    /* The owner's callback and conditions, which the call gets back. */
    void (*done)(struct call *call, const struct msg *reply);
    struct span conditions;
    struct buf revised; /* the conditions that it is sent with after a read */
};

static void take_condition(struct far_reader *reader);
static void read_on(struct far_reader *reader);
static void on_chunk(struct call *call, const struct msg *reply);
static bool advance(struct far_reader *reader, const struct msg_events_reply *chunk);
static void on_answer(struct call *call, const struct msg *reply);
static void on_read(struct far_reader *reader, const struct msg *failure);
static void free_append(struct far_append *append);

/* Begins step 2, for one condition after the other. The scan waits until its replica has the
 * watermark. Without one, the read is linearizable instead. */
void far_read(struct far_reader *reader, struct router *router, const struct far_request *request)
{
    reader->router = router;
    reader->done = request->done;
    reader->revised.len = 0;
    reader->has_match = false;
    reader->left = request->conditions;
    reader->call = (struct call){
        .done = on_chunk,
        .deadline_ms = request->deadline_ms,
        .consistency = request->watermark == 0 ? CONSISTENCY_LINEARIZABLE : CONSISTENCY_ANY,
        .bucket = bucket_of(request->partition, router->route_count),
        .msg = {.tag = TAG_scan_partition_req,
                .u.scan_partition_req = {.partition = request->partition,
                                         .to = POSITION_MAX,
                                         .count = 1,
                                         .bytes = SCAN_CHUNK_BYTES,
                                         .watermark = UINT64_MAX,
                                         .need = request->watermark,
                                         /* Prepares aren't awaited: the leader checks the rest. */
                                         .mode = READ_FEED,
                                         .omit = PART_METADATA | PART_PAYLOAD | PART_TAGS,
                                         .by_position = 1}}};
    take_condition(reader);
}

void far_reader_release(struct far_reader *reader)
{
    if (reader->call.list != NULL)
        route_remove(&reader->router->routes[reader->call.bucket], &reader->call);
    buf_release(&reader->revised);
}

void far_watch(struct router *router, struct call *call)
{
    struct far_append *append = malloc(sizeof *append);
    ASSERT(append != NULL);
    *append = (struct far_append){.router = router,
                                  .call = call,
                                  .done = call->done,
                                  .conditions = call->msg.u.append_req.conditions};
    LIST_INSERT_HEAD(&router->far_appends, append, in_router);
    call->far = append;
    call->done = on_answer;
}

void far_forget(struct call *call)
{
    struct far_append *append = call->far;
    call->far = NULL;
    call->done = append->done;
    call->msg.u.append_req.conditions = append->conditions;
    far_reader_release(&append->reader);
    LIST_REMOVE(append, in_router);
    free_append(append);
}

void far_release(struct router *router)
{
    for (struct far_append *append = LIST_FIRST(&router->far_appends), *next; append != NULL;
         append = next) {
        next = LIST_NEXT(append, in_router);
        buf_release(&append->reader.revised);
        free_append(append);
    }
}

static void take_condition(struct far_reader *reader)
{
    const enum err err = rec_next_condition(&reader->left, &reader->condition);
    ASSERT(err == ERR_OK);
    reader->router->stats.condition_reads++;
    read_on(reader);
}

static void read_on(struct far_reader *reader)
{
    struct msg_scan_partition_req *req = &reader->call.msg.u.scan_partition_req;
    req->from = min_u64(reader->condition.after, POSITION_MAX - 1) + 1;
    req->filter = reader->condition.filter;
    route_submit(&reader->router->routes[reader->call.bucket], &reader->call);
}

static void on_chunk(struct call *call, const struct msg *reply)
{
    struct far_reader *reader = (struct far_reader *)call;
    if (call->deadline_ms != 0 && reader->router->now_ms >= call->deadline_ms) {
        const struct span advice =
            span_str("a condition needed a read that didn't end within network.request_timeout_ms, "
                     "and nothing was stored: read with EQUERY first and pass its position as "
                     "AFTER, or add a tag to each item");
        reader->done(reader, &(struct msg){.tag = TAG_fail_reply,
                                           .u.fail_reply = {.error = ERR_FAR, .text = advice}});
        return;
    }
    if (reply->tag != TAG_events_reply) {
        reader->done(reader, reply);
        return;
    }
    /* Later chunks needn't ask the leader again. */
    call->consistency = CONSISTENCY_ANY;
    if (!advance(reader, &reply->u.events_reply)) {
        read_on(reader);
        return;
    }
    rec_pack_condition(&reader->revised, &reader->condition);
    if (!reader->has_match && reader->left.len > 0) {
        take_condition(reader);
        return;
    }
    buf_append_span(&reader->revised, reader->left);
    reader->done(reader, NULL);
}

/* Step 3. Returns false if the read must go on. A match may be erased before the leader looks at
 * it. The events after it are unread, so such a condition doesn't get the larger budget of
 * was_read. */
static bool advance(struct far_reader *reader, const struct msg_events_reply *chunk)
{
    struct rec_condition *condition = &reader->condition;
    struct span events = chunk->events;
    struct rec_stored_event match;
    reader->has_match = rec_next_stored_event(&events, &match) == ERR_OK;
    condition->was_read = !reader->has_match;
    /* The hint is the match's sequence plus 1, or 0 for none. */
    condition->match = reader->has_match ? match.sequence + 1 : 0;
    if (!reader->has_match) {
        condition->after = max_u64(condition->after, chunk->position);
        return !chunk->more;
    }
    condition->after = stored_event_position(&match) - 1;
    return true;
}

static void on_answer(struct call *call, const struct msg *reply)
{
    struct far_append *append = call->far;
    const struct msg_append_req *req = &call->msg.u.append_req;
    if (reply->tag == TAG_fail_reply && reply->u.fail_reply.error == ERR_FAR) {
        far_read(&append->reader, append->router,
                 &(struct far_request){.conditions = req->conditions,
                                       .partition = (uint32_t)req->partition,
                                       .watermark = reply->u.fail_reply.watermark,
                                       .deadline_ms = call->deadline_ms,
                                       .done = on_read});
        return;
    }
    far_forget(call);
    call->done(call, reply);
}

/* Step 4. An earlier copy of the append may still be unanswered, so it keeps `maybe`, and is sent
 * with APPEND_RETRY. For the same reason a failed read may have to be reported as "outcome
 * unknown". */
static void on_read(struct far_reader *reader, const struct msg *failure)
{
    struct far_append *append = (struct far_append *)reader;
    struct call *call = append->call;
    const bool maybe = call->maybe;
    if (failure != NULL) {
        const struct msg unknown = route_outcome_unknown();
        far_forget(call);
        call->done(call, call_may_be_stored(call) ? &unknown : failure);
        return;
    }
    buf_release(&append->revised);
    append->revised = reader->revised;
    reader->revised = (struct buf){0};
    call->msg.u.append_req.conditions = buf_span(&append->revised);
    route_submit(&append->router->routes[call->bucket], call);
    call->sent = call->maybe = maybe;
}

static void free_append(struct far_append *append)
{
    buf_release(&append->revised);
    free(append);
}
