/* Refuses appends for a setting's or the clock's sake, at once or after a lookup (policy.h). */
#include "netd/commands/policy.h"

#include "netd/commands/needs.h"

static bool defer(struct request *request, const char *code, struct buf *error);

enum handled policy_check_expectation(struct request *request, const struct append_args *event,
                                      struct buf *error)
{
    if (event->expect != EXPECT_ANY && event->expect != EXPECT_EXISTS)
        return HANDLED_PASSED;
    const char *given = event->expect == EXPECT_ANY ? "is any" : "is exists";
    buf_printf(error, "EXPECTED_VERSION %s: expected empty or a number (append.strict_versioning)",
               (event->given & OPTION_EXPECTED_VERSION) == 0 ? "is missing" : given);
    return defer(request, "INVALIDARG", error) ? HANDLED_PASSED : HANDLED_FAILED;
}

/* A user who has lost the permission for XTRIM is refused at once, as for any other permission. */
enum handled policy_refuse_trim(struct request *request, struct span stream, struct buf *error)
{
    if (rights_may_delete(request, stream))
        return rights_refuse_deletion(request, stream);
    needs_print_undeletable(stream, error);
    if (defer(request, "NOPERM", error))
        return HANDLED_PASSED;
    request_error(request, "NOPERM", buf_span(error));
    return HANDLED_DONE;
}

enum handled policy_refuse_event(struct request *request, const struct append_args *event,
                                 uint64_t bytes, struct buf *error)
{
    buf_printf(error,
               "%smetadata and payload of %lu bytes exceed %lu bytes (append.max_event_bytes)",
               event->tags.len > 0 ? "tags, " : "", bytes,
               request->services->config->append.max_event_bytes);
    return defer(request, "MAXSIZE", error) ? HANDLED_PASSED : HANDLED_TOO_BIG;
}

/* No setting has ever admitted more than TRANSACTION_BYTES_MAX, and no link carries more. */
enum handled policy_refuse_events(struct request *request, struct buf *error)
{
    buf_printf(error, "the transaction's events exceed %lu bytes (append.max_transaction_bytes)",
               request->services->config->append.max_transaction_bytes);
    return request->bytes.len <= TRANSACTION_BYTES_MAX && defer(request, "MAXSIZE", error)
               ? HANDLED_PASSED
               : HANDLED_TOO_BIG;
}

/* Queued commands hold memory for as long as their client likes. So only a limit that is lower than
 * the default is deferred, and only up to the default. */
enum handled policy_check_queued(struct request *request, const struct transaction *transaction,
                                 struct buf *error)
{
    const uint64_t bytes_max = request->services->config->append.max_transaction_bytes;
    if (transaction->bytes <= bytes_max)
        return HANDLED_PASSED;
    buf_printf(error, "the transaction exceeds %lu bytes (append.max_transaction_bytes)",
               bytes_max);
    request->append.given_id |= transaction->has_ids;
    return transaction->bytes <= TRANSACTION_BYTES_DEFAULT && defer(request, "MAXSIZE", error)
               ? HANDLED_PASSED
               : HANDLED_TOO_BIG;
}

enum handled policy_refuse_due(struct request *request, uint64_t due_ms, struct buf *error)
{
    const char *code = (request->command->flags & COMMAND_EVENTS) != 0 ? "INVALIDARG" : "ERR";
    buf_printf(error, "due must be at most 10 years ahead, in Unix milliseconds, but got %lu",
               due_ms);
    return defer(request, code, error) ? HANDLED_PASSED : HANDLED_FAILED;
}

bool policy_write_refusal(struct request *request, const struct msg_fail_reply *failure)
{
    if (!policy_has_deferred(request) || failure->error != ERR_NOTFOUND)
        return false;
    request_error(request, request->append.refusal_code, buf_span(&request->note));
    return true;
}

/* Moves the refusal's text from `error` into the request, which keeps only its first one. Returns
 * false if the refusal is due at once: without ids the request is no retry. */
static bool defer(struct request *request, const char *code, struct buf *error)
{
    if (!request->append.given_id)
        return false;
    if (!policy_has_deferred(request)) {
        request->append.refusal_code = code;
        buf_append_span(&request->note, buf_span(error));
    }
    error->len = 0;
    return true;
}
