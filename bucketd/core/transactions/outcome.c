/* Decides whether a transaction over several keys is committed. It runs on the leader of the bucket
 * with the transaction's *commit key*, whose append is the commit record.
 *
 * 1. If the log has the commit event, with this attempt's transaction id, it is committed.
 * 2. Otherwise the leader closes the attempt's deadline in the same step: it promises durably to
 *    store nothing further at or below that position. A commit is refused above its deadline, so no
 *    copy that is still on its way can be stored. The transaction is aborted.
 *
 * Either reply waits until the log is committed, so it is final, and an abort needs neither a
 * record nor a clock. A log that can't be read gives an error, never an abort. */
#include "bucketd/core/transactions/transactions.h"

#include "bucketd/core/log/event.h"

static enum err find_commit(struct events *events, const struct msg_outcome_req *req,
                            uint64_t *ret_position);
static enum err close_deadline(struct events *events, uint64_t deadline);

enum err outcome_step(struct events *events, const struct settle_request *request)
{
    struct msg_outcome_reply reply = {.req_id = queued_request_id(&request->queued)};
    append_enter(events);
    enum err err = find_commit(events, &request->queued.msg.u.outcome_req, &reply.position);
    (void)append_must_wait(events, err);
    if (!append_leave(events))
        return ERR_AGAIN;
    reply.committed = err == ERR_OK;
    if (err == ERR_NOTFOUND)
        err = close_deadline(events, request->queued.msg.u.outcome_req.deadline);
    if (err == ERR_AGAIN)
        return err;
    if (err != ERR_OK) {
        request_fail(events->env, request->queued.link, queued_request_id(&request->queued),
                     err == ERR_FULL ? err : ERR_READ,
                     "bucket %u can't decide whether a transaction is committed: %s",
                     events->config->bucket,
                     err == ERR_FULL ? "disk full, free space and try again"
                                     : "stored data is corrupt; see sierradb verify");
        return ERR_OK;
    }
    struct buf *out = answers_begin(&events->answers, request->queued.link,
                                    queued_request_id(&request->queued), false);
    if (out != NULL)
        msg_pack_outcome_reply(out, &reply);
    answers_end(&events->answers);
    return ERR_OK;
}

/* Step 1. Finds the position of the commit record's last event. ERR_NOTFOUND also means that
 * another attempt has stored the id. */
static enum err find_commit(struct events *events, const struct msg_outcome_req *req,
                            uint64_t *ret_position)
{
    struct event_view event;
    const enum err err =
        reader_find(&events->scans, &events->append.reader, &req->commit_event, 0, 1, &event);
    if (err != ERR_OK)
        return err;
    if (!uuid_equal(&event.transaction_id, &req->transaction_id))
        return ERR_NOTFOUND;
    *ret_position = position_in_transaction(events->stamps.lane, event.position, event.count - 1);
    return ERR_OK;
}

static enum err close_deadline(struct events *events, uint64_t deadline)
{
    if (raft_is_damaged(events->raft))
        return ERR_CORRUPT;
    return stamps_promise(events, deadline);
}
