/* EUNLESS: a condition of the transaction that it is queued in. The leader of its key checks it
 * (bucketd/core/events/conditions.c). */
#include "common/data_format.h"
#include "netd/commands/args_query.h"
#include "netd/commands/exec.h"

static bool add_condition(struct exec *exec, struct args *args, struct query_size *size);

/* It only checks the arguments, before the command is queued. */
enum handled cmd_eunless(struct request *request, struct args *args)
{
    if (!request->replies->client->transaction.open)
        return command_refuse(request, "ERR",
                              "EUNLESS without MULTI: send it between MULTI and EXEC, together "
                              "with the appends that it guards. Other appends are stored without "
                              "this condition");
    struct eunless_args eunless = {0};
    const bool parsed = args_eunless(args, request->services->config->partition.count,
                                     &(struct query_size){0}, &eunless);
    buf_release(&eunless.query.filter);
    return parsed ? HANDLED_LATER : HANDLED_FAILED;
}

enum handled exec_conditions_prepare(struct exec *exec, struct buf *error)
{
    struct request *request = exec->request;
    struct query_size size = {0};
    for (const struct queued *queued = exec->next; queued != NULL; queued = queued->next) {
        if ((queued->command->flags & COMMAND_CONDITION) == 0)
            continue;
        if (exec->append_count == 0)
            return command_refuse(request, "ERR",
                                  "EUNLESS without an append in its transaction: use EQUERY to "
                                  "look for matching events");
        struct args args = {.at = queued->args + 1, .left = queued->count - 1, .error = error};
        if (!add_condition(exec, &args, &size)) {
            request_error(request, "INVALIDARG", buf_span(error));
            return HANDLED_DONE;
        }
        /* An older leader would ignore the condition, and append. */
        request->append.format = (uint32_t)max_u64(request->append.format, DATA_FORMAT_TAGS);
    }
    return HANDLED_LATER;
}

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

static bool add_condition(struct exec *exec, struct args *args, struct query_size *size)
{
    struct eunless_args eunless = {0};
    const bool parsed =
        args_eunless(args, exec->request->services->config->partition.count, size, &eunless);
    if (parsed) {
        struct exec_condition condition = {.partition_key = eunless.query.key,
                                           .partition = eunless.query.partition,
                                           .record_at = exec->condition_records.len};
        rec_pack_condition(&exec->condition_records,
                           &(struct rec_condition){.after = eunless.after,
                                                   .filter = buf_span(&eunless.query.filter)});
        condition.record_end = exec->condition_records.len;
        BUF_PUSH(struct exec_condition, &exec->conditions, condition);
    }
    buf_release(&eunless.query.filter);
    return parsed;
}
