/* The checks of an append whose result may change between its first try and a retry, because they
 * depend on a setting or on the clock.
 *
 * A retry of a stored append must get the first reply. So if the append has ids, such a check only
 * *defers* its refusal. The request then asks its bucket for the first reply, and stores nothing.
 * The client gets the refusal if there is none.
 *
 * Each check returns HANDLED_PASSED if the request goes on, also with a deferred refusal. It needs
 * request->append.given_id to be set for the event in question. */
#pragma once

#include "netd/commands/command.h"

/* The check of append.strict_versioning, which is on. */
enum handled policy_check_expectation(struct request *request, const struct append_args *event,
                                      struct buf *error);
/* An XADD must trim this stream, and rights_may_trim doesn't allow that. */
enum handled policy_refuse_trim(struct request *request, struct span stream, struct buf *error);
/* The event has so many bytes, which exceed append.max_event_bytes. */
enum handled policy_refuse_event(struct request *request, const struct append_args *event,
                                 uint64_t bytes, struct buf *error);
/* The request's packed events exceed append.max_transaction_bytes. */
enum handled policy_refuse_events(struct request *request, struct buf *error);
/* The check of append.max_transaction_bytes for the commands after MULTI. `request` is the last
 * one that was queued, or EXEC. */
enum handled policy_check_queued(struct request *request, const struct transaction *transaction,
                                 struct buf *error);
/* The event is due too far ahead of this node's clock. */
enum handled policy_refuse_due(struct request *request, uint64_t due_ms, struct buf *error);

static inline bool policy_has_deferred(const struct request *request)
{
    return request->append.refusal_code != NULL;
}
/* Writes the deferred refusal if `failure` says that the events aren't stored. Otherwise it returns
 * false. */
bool policy_write_refusal(struct request *request, const struct msg_fail_reply *failure);
