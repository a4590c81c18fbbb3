/* Checks a transaction's *guards*: what it expects of streams that it needn't write, and of earlier
 * commands. Each is compared with the end of the leader's log, committed or not:
 *
 * - GUARD_VERSION and GUARD_WATCH: the stream's next version is `length`. WATCH also notices that
 *   all of its events were deleted.
 * - GUARD_EMPTY: the stream has no visible event.
 * - GUARD_INTACT and GUARD_KEY_INTACT: nothing of the stream, or of the partition key, was erased
 *   since the client read it, when the partition had `length` events. An erasure removes content
 *   without changing any version. In doubt, this one fails.
 * - GUARD_COMMAND: no other request has recorded the command, a client's id for one ECOMMIT.
 *   Otherwise the result is ERR_REPEAT.
 * - GUARD_CHAIN: the earlier appends of the client's chain are stored (../events/order.h).
 *
 * The first guard that fails refuses the whole transaction. The refusal waits for a proof that this
 * replica still leads, because a newer leader's log could satisfy the guard. */
#include "bucketd/core/write/write.h"

static enum err judge(struct events *events, const struct msg_append_req *req,
                      const struct rec_guard *guard, struct msg_fail_reply *refusal);
static bool is_intact(const struct events *events, const struct msg_append_req *req,
                      const struct rec_guard *guard);
static void refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                   struct msg_fail_reply *refusal);

bool guards_check(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct span list = req->guards;
    while (list.len > 0) {
        struct rec_guard guard;
        if (rec_next_guard(&list, &guard) != ERR_OK || guard.kind > GUARD_CHAIN) {
            request_fail(events->env, link, req->req_id, ERR_INVALID,
                         "the list of guards is malformed");
            return false;
        }
        struct msg_fail_reply refusal = {.req_id = req->req_id, .label = guard.label};
        refusal.error = judge(events, req, &guard, &refusal);
        if (refusal.error != ERR_OK) {
            refuse(events, link, req, &refusal);
            return false;
        }
    }
    return true;
}

/* Returns ERR_OK if the guard holds, and adds what it has found to the refusal. */
static enum err judge(struct events *events, const struct msg_append_req *req,
                      const struct rec_guard *guard, struct msg_fail_reply *refusal)
{
    if (guard->kind == GUARD_COMMAND)
        return duplicates_find_command(events, guard, &refusal->position);
    if (guard->kind == GUARD_CHAIN)
        return order_chain_holds(&events->order, guard) ? ERR_OK : ERR_CHANGED;
    if (guard->kind == GUARD_INTACT || guard->kind == GUARD_KEY_INTACT)
        return is_intact(events, req, guard) ? ERR_OK : ERR_CHANGED;
    struct stream_ends ends;
    const enum err err =
        versions_ends(events, (uint32_t)req->partition, &req->partition_key, guard->stream, &ends);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? ERR_AGAIN : ERR_READ;
    const bool is_empty = ends.first == ends.next;
    bool holds = guard->kind == GUARD_EMPTY ? is_empty : guard->length == ends.next;
    if (guard->kind == GUARD_WATCH)
        holds = holds && guard->gone == (ends.next > 0 && is_empty);
    refusal->length = is_empty ? 0 : ends.next;
    return holds ? ERR_OK : ERR_CHANGED;
}

/* A watermark beyond the log's end is from another partition or store, or from a log that was
 * truncated since. The guard then fails. */
static bool is_intact(const struct events *events, const struct msg_append_req *req,
                      const struct rec_guard *guard)
{
    const uint32_t partition = (uint32_t)req->partition;
    const uint64_t end = wal_next_seq(events->wal, partition);
    const struct span key = span_of(req->partition_key.bytes, sizeof req->partition_key);
    if (guard->length >= end)
        return guard->length == end;
    return last_erasures_find(&events->deletions->last, partition,
                              guard->kind == GUARD_INTACT ? guard->stream : key) <= guard->length;
}

static void refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                   struct msg_fail_reply *refusal)
{
    const enum err err = (enum err)refusal->error;
    if (append_must_wait(events, err))
        return;
    if (err == ERR_READ) {
        request_fail(events->env, link, req->req_id, ERR_READ,
                     "can't read the stream's version: stored data is corrupt");
        return;
    }
    events->counts.conflicts += err == ERR_CHANGED && (req->flags & APPEND_CHAINED) == 0;
    refusal->text = span_str(err_text(err));
    /* A label tells the client which guard has failed. netd takes a watermark in a refusal without
     * a label for the sign of a failed condition. */
    if (refusal->label != 0 || err == ERR_REPEAT)
        refusal->watermark = wal_next_seq(events->wal, (uint32_t)req->partition);
    checks_refuse(events, link, refusal, true);
}
