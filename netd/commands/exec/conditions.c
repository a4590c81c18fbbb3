/* Handles EUNLESS, which makes its transaction fail if an event that matches a query was stored
 * after a given position.
 *
 * The command is parsed twice: when it is queued, to report errors early, and at EXEC, where it
 * becomes a condition record that travels with the appends. The leader of its key checks it
 * (bucketd/core/write/conditions.c). A condition that could never work is refused: outside MULTI,
 * without an append, or with the other spelling of the appends' UUID key. */
#include "netd/commands/append.h"
#include "netd/commands/args/query.h"
#include "netd/commands/exec/exec.h"

static bool add_condition(struct exec *exec, struct args *args, const struct uuid *written,
                          struct query_size *size);
static bool is_spelled_right(struct args *args, const struct query_args *query,
                             const struct uuid *written);

/* Checks the arguments before the command is queued, and does nothing else. */
enum handled cmd_eunless(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    if (!transaction->open) {
        transaction_lose_guard(transaction);
        return command_refuse(request, "ERR",
                              "EUNLESS without MULTI: send it between MULTI and EXEC, together "
                              "with the appends that it guards. Other appends are stored without "
                              "this condition");
    }
    struct eunless_args eunless = {0};
    const bool parsed = args_eunless(args, request->services->config->partition.count,
                                     &(struct query_size){0}, &eunless);
    buf_release(&eunless.query.filter);
    return parsed ? HANDLED_PASSED : HANDLED_FAILED;
}

enum handled exec_conditions_prepare(struct exec *exec, struct buf *error)
{
    struct request *request = exec->request;
    const struct uuid written = exec_written_key(exec);
    struct query_size size = {0};
    for (const struct queued *queued = exec->next; queued != NULL; queued = queued->next) {
        if ((queued->command->flags & COMMAND_CONDITION) == 0)
            continue;
        if (exec->append_count == 0)
            return command_refuse(request, "ERR",
                                  "EUNLESS without an append in its transaction: use EQUERY to "
                                  "look for matching events");
        struct args args = {.at = queued->args + 1, .left = queued->count - 1, .error = error};
        if (!add_condition(exec, &args, &written, &size)) {
            request_error(request, "INVALIDARG", buf_span(error));
            return HANDLED_DONE;
        }
    }
    return HANDLED_PASSED;
}

/* A cluster's next read sees what the leader saw, so that a retry finds the matching event. */
void exec_conditions_failed(struct exec *exec, const struct msg_fail_reply *failure)
{
    struct services *services = exec->request->services;
    services->stats.conditions_failed++;
    if (!config_has_others(services->config))
        return;
    for (uint32_t i = 0; i < exec_condition_count(exec); i++) {
        const struct exec_condition *condition = exec_condition_at(exec, i);
        if (condition->key == failure->key) {
            session_saw(&exec->request->replies->client->session, condition->partition,
                        failure->watermark);
            return;
        }
    }
}

struct uuid exec_written_key(const struct exec *exec)
{
    for (uint32_t i = 1; i < exec->append_count; i++)
        if (!uuid_equal(&exec->appends[i].partition_key, &exec->appends[0].partition_key))
            return (struct uuid){0};
    return exec->append_count > 0 ? exec->appends[0].partition_key : (struct uuid){0};
}

bool exec_add_condition(struct exec *exec, struct args *args, const struct eunless_args *eunless,
                        const struct uuid *written, uint64_t label)
{
    struct exec_condition condition = {.partition_key = eunless->query.key,
                                       .partition = eunless->query.partition,
                                       .record_at = exec->condition_records.len};
    rec_pack_condition(&exec->condition_records,
                       &(struct rec_condition){.after = eunless->after,
                                               .filter = buf_span(&eunless->query.filter),
                                               .label = label});
    condition.record_end = exec->condition_records.len;
    BUF_PUSH(struct exec_condition, &exec->conditions, condition);
    return is_spelled_right(args, &eunless->query, written);
}

static bool add_condition(struct exec *exec, struct args *args, const struct uuid *written,
                          struct query_size *size)
{
    struct eunless_args eunless = {0};
    const bool parsed =
        args_eunless(args, exec->request->services->config->partition.count, size, &eunless) &&
        exec_add_condition(exec, args, &eunless, written, 0);
    buf_release(&eunless.query.filter);
    return parsed;
}

/* A UUID in braces is a hash tag, and without them a key itself, although the stream `{UUID}name`
 * has the latter key and the stream `UUID` the former. A condition on the wrong one would always
 * hold. */
static bool is_spelled_right(struct args *args, const struct query_args *query,
                             const struct uuid *written)
{
    const struct span given = query->spelling;
    const bool has_braces = given.ptr[0] == '{';
    const struct span text = has_braces ? span_of(given.ptr + 1, given.len - 2) : given;
    struct uuid other;
    if (uuid_is_nil(written) || uuid_equal(&query->key, written) || !uuid_parse(text, &other))
        return true;
    if (!has_braces)
        other = uuid_partition_key(text);
    if (!uuid_equal(&other, written))
        return true;
    buf_printf(args->error,
               "EUNLESS %.*s is not the partition key of the appended events: write %s%.*s%s, "
               "also in EQUERY",
               (int)given.len, (const char *)given.ptr, has_braces ? "" : "{", (int)text.len,
               (const char *)text.ptr, has_braces ? "" : "}");
    return false;
}
